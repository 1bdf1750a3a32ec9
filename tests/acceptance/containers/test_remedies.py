"""A rollback on Compose, from the alert of a real Prometheus and Alertmanager, without a `match`."""

import subprocess

import pytest

from tests.acceptance.containers.test_releases import manage
from tests.acceptance.containers.test_revisions import propose
from tests.adapters.substrates.docker.test_compose_files import up
from tests.docker_rig import NEXT_IMAGE
from tests.live.recovery.waiting import wait_for
from tests.remedies import PROBE, SERVE, assert_helped, ended_run, metrics_of, monitoring, playbooks

pytestmark = [pytest.mark.deep, *map(pytest.mark.needs, ("docker", "prometheus", "alertmanager"))]


def test_a_ready_release_that_answers_500_is_rolled_back(world, rig, tmp_path):
    def measure():
        try:
            return metrics_of(rig.docker("exec", "web-web-1", *PROBE))
        except AssertionError, subprocess.CalledProcessError:  # the container is being replaced
            return None

    world.env |= rig.client
    world.write("playbooks.yml", playbooks())
    up(rig, tmp_path, {"command": ["sh", "-c", SERVE.replace("$", "$$")]})
    manage(world)
    with monitoring(world, tmp_path, {"name": "web-web-1"}, measure):
        propose(world, "deploy", "--version", NEXT_IMAGE)
        event = wait_for(lambda: ended_run(world), lambda: world.ask("/events"))
        assert_helped(world, event, "rollback_service")
    assert rig.version("web-web-1") == "1"
    assert len(world.ask("/quarantines")["items"]) == 1
