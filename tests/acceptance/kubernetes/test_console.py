"""The console in Chromium, on a real cluster."""

import pytest

from tests.acceptance.cli.console_tour import OUTPUT, POLICY, tokens_of, tour
from tests.kubernetes_rig.plane import plane_for

pytestmark = [pytest.mark.needs("kubernetes", "chromium"), pytest.mark.deep]


def test_each_page_does_its_main_task(kube, tmp_path):
    kube.create(replicas=1, container={"command": ["sh", "-c", f"{OUTPUT}; exec sleep 900"]})
    with plane_for(kube, tmp_path) as plane:
        plane.write("policy.yml", POLICY)
        plane.declare({"name": "web", "kubernetes": kube.block(), "watch": {"window_s": 4, "poll_s": 1, "grace_s": 2}})
        running = plane.up()
        plane.wait_until_up("web")
        tour(running.url, tokens_of(plane), "web", "kubernetes")
