"""The manual's HAProxy recipe, with the shipped program and a real HAProxy under load."""

import os
from contextlib import closing

import pytest
import yaml

from scripts.components import COMPONENTS
from tests.adapters.substrates.process.yard import free_ports
from tests.docker_rig import ROOT
from tests.live.recovery.arms.proxied import ProxiedArm, recipe, replaced
from tests.live.recovery.plane import Plane
from tests.live.recovery.release import CHANGES, ReleaseCase
from tests.live.recovery.shapes import PROCESS, Service, Shape
from tests.live.recovery.sites import host_site
from tests.live.recovery.verdict import release_harms
from tests.live.recovery.waiting import wait_for

pytestmark = [pytest.mark.needs("haproxy"), pytest.mark.deep]
[DEPLOY] = [change for change in CHANGES if change.name == "deploy"]


class HaproxyArm(ProxiedArm):
    def __init__(self, shape, site, folder):
        super().__init__(shape, site, folder)
        self.port = free_ports(shape.size + 2)

    def adoption(self):
        return {"PATH": f"{COMPONENTS['haproxy'].find().parent}:{os.environ['PATH']}"}, None, {}

    def start_under(self, plane):
        [entry] = yaml.safe_load(recipe("- name: shop"))
        changes = yaml.safe_load(recipe("drain_s: "))
        process = entry["process"] | changes["process"] | {"port": self.port + 1, "cwd": str(self.folder)}
        plane.declare(entry | changes | {"process": process, "replicas": self.shape.size})
        plane.write("base.cfg", replaced(recipe("backend shop"), "bind :80", f"bind 127.0.0.1:{self.port}") + "\n")
        plane.launch()
        wait_for((plane.config / "haproxy.cfg").exists, lambda: plane.command("status"))
        _, *options = recipe("haproxy -W").split()
        self.start_proxy("env", "-C", plane.config, COMPONENTS["haproxy"].find(), *options)


@pytest.mark.parametrize("replicas", [1, 3])
def test_no_request_fails_in_a_deploy_behind_haproxy(tmp_path, replicas):
    case = ReleaseCase(Shape(PROCESS, "haproxy", (Service("shop", replicas=replicas),)), DEPLOY)
    with (
        host_site() as site,
        closing(HaproxyArm(case.shape, site, tmp_path / "shop")) as arm,
        closing(Plane(tmp_path, ROOT, arm)) as plane,
    ):
        arm.start_under(plane)
        with case.loaded(arm) as load:
            case.with_plane(load, plane)
    assert not release_harms(load.responses), load.failed()
    assert {response.body.split()[0] for response in load.responses} == {"1.0", case.version}
