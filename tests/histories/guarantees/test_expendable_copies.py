"""The copies that one service's deploy may remove to make room, on the simulated engine."""

from dataclasses import replace

import pytest

from fleetwarden.adapters.substrates.docker.client import helper_containers
from tests.histories.guarantees.test_quiet import WEB, approve, release, running


@pytest.mark.slow
def test_a_deploy_offers_no_copy_from_before_another_services_failed_release(monkeypatch):
    jobs, environment = [], helper_containers.environment
    monkeypatch.setattr(helper_containers, "environment", lambda name, job: jobs.append(job) or environment(name, job))
    web = replace(WEB, volume=True, rollout=(("snapshot", ("/data",)),))
    with running(web, replace(web, name="wiki")) as world:
        release(world, "late")
        world.wait(250)
        for number in (3, 4, 5):  # the first is a fix, which starts on the data as the failed release left it
            release(world, "good", number=number)
            if number == 3:
                approve(world)
            world.wait(900)
        _latest, ordinary, _before_failure = (each["id"] for each in world.get("/services/web/snapshots")["items"])
        jobs.clear()
        release(world, "good", "wiki")
        world.wait(900)
    assert {snapshot for job in jobs for snapshot in job.get("expendable", ())} == {ordinary}
