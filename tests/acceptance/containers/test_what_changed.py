"""The releases of Compose and Swarm with their differences, and the time filter of a container's log."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from tests.acceptance.cli.world import eventually
from tests.acceptance.containers.test_revisions import POLICY, manage
from tests.docker_rig import not_on_podman

pytestmark = [pytest.mark.needs("docker"), pytest.mark.deep]
CHANGES = [
    {"setting": "env.DB_PASSWORD", "before": None, "after": "***"},
    {"setting": "env.POOL", "before": "20", "after": "2"},
]


def latest(world):
    return next(iter(world.ask("/services/web/releases")["items"]), {})


def test_a_release_by_compose_is_listed_with_its_difference_and_the_engine_filters_its_log(world, rig):
    command = ["sh", "-c", "echo started; trap exit TERM; sleep 999 & wait"]
    project, _ = rig.compose(replicas=1, probe=False, command=command, environment={"POOL": "20"})
    manage(world, project)
    eventually(lambda: world.ask("/services/web/versions")["known"])
    rig.compose(
        project, replicas=1, probe=False, command=command, environment={"POOL": "2", "DB_PASSWORD": "moonlight"}
    )
    eventually(lambda: latest(world)["changes"])
    assert (latest(world)["tool"], latest(world)["changes"]) == ("Docker Compose", CHANGES)

    def lines(hours):
        since = datetime.now(UTC) + timedelta(hours=hours)
        return world.ask(f"/services/web/logs?since={since:%FT%TZ}")["instances"][0]["lines"]

    assert (lines(-1), lines(1)) == (["started"], [])


@not_on_podman("it has no Swarm")
def test_an_update_of_a_swarm_service_is_listed_with_its_difference(world, rig):
    rig.swarm("web", "--env=POOL=20", replicas=1)
    world.write("fleet.yml", json.dumps({"services": {"web": {"docker": {"swarm": "web"}}}}))
    world.write("policy.yml", POLICY)
    world.up()
    eventually(lambda: world.ask("/services/web/versions")["known"])
    rig.docker("service", "update", "--detach", "--env-add=POOL=2", "--env-add=DB_PASSWORD=moonlight", "web")
    eventually(lambda: latest(world)["changes"])
    assert (latest(world)["tool"], latest(world)["changes"]) == ("Docker", CHANGES)
