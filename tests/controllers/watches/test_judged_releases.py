"""A bad release stops at its first replica, and a good one survives noise and outages that are not its fault."""

from contextlib import closing
from random import Random

import pytest

from tests.histories.protocol.stepped_site import POLICY, SteppedSite
from tests.histories.protocol.stepped_substrate import Behaviour

CANARY = {"order": "start-first", "steps": [1]}
ERRORS = {"signal": "errors", "max": 0.01}
TOLERANT = ERRORS | {"failure_limit": 2, "compare": True}
REQUESTS = 750  # per replica and sample: a quarter of 50 a second, over a minute


def release(site, *checks, rollout=CANARY, **fields):
    site.running(rollout=rollout, watch={"checks": list(checks)}, **fields)
    site.declare("web", version="2")


def rolled_back(site):
    """The reason, once the stable version serves alone again."""
    site.until(lambda: any(each.outcome for each in site.records("rollback")), step=5)
    assert site.substrate.serving("web") == ["1"] * site.services["web"]["replicas"]
    assert site.quarantined() == ["2"]
    assert site.progress()["state"] == "failed"
    return site.records("rollback")[0].request.reason


@pytest.mark.parametrize("order", ["start-first", "stop-first"])
@pytest.mark.parametrize(
    ("check", "good", "bad"),
    [(ERRORS, 0.0, 0.2), (TOLERANT, 0.0, 0.2), ({"signal": "latency", "max": 0.3, "compare": True}, 0.05, 0.8)],
    ids=["errors", "errors compared", "slow"],
)
def test_a_release_that_fails_a_check_never_reaches_a_second_replica(site, order, check, good, bad):
    site.signals.value = lambda _, version: bad if version == "2" else good
    release(site, check, rollout=CANARY | {"order": order})
    assert f"a check failed: {check['signal']} is" in rolled_back(site)
    assert len(site.substrate.reached("web", "2")) == 1


@pytest.mark.parametrize("order", ["start-first", "stop-first"])
def test_a_release_that_crashes_after_a_minute_never_reaches_a_second_replica(site, order):
    site.substrate.behaviours["2"] = Behaviour(crash_s=60)
    release(site, rollout=CANARY | {"order": order})
    assert "failed after its replacement" in rolled_back(site)
    assert len(site.substrate.reached("web", "2")) == 1


def test_a_failing_check_halts_a_rollout_without_steps(site):
    site.signals.value = lambda _, version: 0.5 * (version == "2")
    release(site, ERRORS, rollout=None, replicas=6)
    assert "a check failed" in rolled_back(site)
    assert len(site.substrate.reached("web", "2")) == 1


def test_a_second_crash_of_new_replicas_fails_the_watch(site):
    release(site, rollout=None)
    site.reaches("watching")
    site.run(20)
    for index in (0, 1):
        site.substrate.crash(site.substrate.slots["web"][index].main)
        site.run(6, step=2)
    assert "failed watch" in rolled_back(site)


@pytest.mark.parametrize(("limit", "state"), [(0, "failed"), (1, "succeeded")])
def test_one_bad_sample_fails_a_release_only_without_a_failure_limit(site, limit, state):
    site.running(watch={"window_s": 90, "checks": [ERRORS | {"failure_limit": limit}]})
    site.declare("web", version="2")
    site.reaches("watching")
    for value in (0.0, 0.0, 0.025, 0.0):
        site.signals.value = lambda *_, value=value: value
        site.tick(15.1)
    assert site.reaches("failed", "succeeded", step=15)["state"] == state


def test_a_release_without_a_value_waits_for_a_person_who_is_told_once(site):
    site.signals.value = lambda *_: None
    release(site, ERRORS)
    site.run(300, step=20)
    assert site.progress()["commands"] == ["pause", "promote", "abort"]
    assert sum("rollout promote web" in notice for notice in site.notices()) == 1
    assert len(site.substrate.reached("web", "2")) == 1
    site.command("promote")
    site.reaches("watching")
    assert site.substrate.serving("web") == ["2"] * 4


def test_a_release_that_is_taken_up_again_still_pauses(site):
    release(site)
    site.reaches("paused")
    site.write("policy.yml", POLICY + '  - {kind: deploy_service, target: "web", tier: approval_required}\n')
    site.declare("web", version="3")
    site.until(lambda: site.rollout() is None)
    site.declare("web", version="2")
    site.write("policy.yml", POLICY)
    site.until(site.rollout, step=10)
    site.run(30)
    assert site.progress()["state"] == "paused"
    assert len(site.substrate.reached("web", "2")) <= 2


def test_failing_health_checks_of_all_replicas_condemn_no_release(site):
    site.write("policy.yml", POLICY + '  - {kind: restart_service, target: "web", tier: forbidden}\n')
    release(site)
    site.reaches("paused")
    for healthy, seconds in ((False, 40), (True, 10)):
        site.substrate.healthy = healthy
        site.run(seconds)
    assert site.reaches("failed", "watching", step=10)["state"] == "watching"
    assert site.quarantined() == []


@pytest.mark.parametrize("outage_s", [40, pytest.param(400, marks=pytest.mark.deep)])
def test_an_outage_that_repairs_cannot_cure_condemns_no_revision(site, outage_s):
    release(site)
    site.reaches("paused")
    site.substrate.healthy = False
    site.run(outage_s, step=5)
    site.substrate.healthy = True
    site.until(lambda: site.substrate.serving("web") == ["2"] * 4, step=20)
    assert (site.quarantined(), len(site.records("deploy"))) == ([], 1)


def test_a_new_replica_that_starts_in_an_outage_is_tried_again_after_it(site):
    site.substrate.behaviours["2"] = Behaviour(boot_s=6)
    release(site)
    site.until(lambda: site.substrate.reached("web", "2"), step=0.2)
    site.substrate.healthy = False
    site.run(60, step=5)
    assert "could not be judged" in site.progress()["message"]
    site.substrate.healthy = True
    site.until(lambda: site.substrate.serving("web") == ["2"] * 4, step=20)
    assert (site.quarantined(), len(site.records("deploy"))) == ([], 1)


@pytest.mark.deep
def test_a_stable_revision_that_fails_after_its_rollback_is_not_quarantined(site):
    release(site, rollout=None, replicas=1)
    site.reaches("watching")
    site.substrate.healthy = False
    site.until(lambda: any("It worked before" in notice for notice in site.notices()), step=10)
    assert site.quarantined() == ["2"]
    site.substrate.healthy = True
    site.until(lambda: site.substrate.serving("web") == ["1"], step=20)
    site.substrate.behaviours["3"] = Behaviour(crash_s=60)
    site.declare("web", version="3")
    site.until(lambda: "3" in site.quarantined() and site.substrate.serving("web") == ["1"], step=10)


def test_a_release_that_is_declared_during_an_outage_waits_for_its_end(site):
    site.running()
    site.substrate.healthy = False
    site.declare("web", version="2")
    site.run(400, step=5)
    assert len(site.substrate.reached("web", "2")) == 1
    site.substrate.healthy = True
    site.until(lambda: site.substrate.serving("web") == ["2"] * 4, step=20)
    assert site.quarantined() == []


def test_errors_while_a_dependency_is_down_condemn_no_release(site):
    site.write("policy.yml", POLICY + '  - {kind: restart_service, target: "db", tier: forbidden}\n')
    site.running("db", replicas=1)
    release(site, ERRORS, depends_on=["db"])
    site.reaches("paused")
    database = site.substrate.slots["db"][0].main
    site.signals.value = lambda *_: 0.0 if site.substrate.serving("db") else 0.9
    site.substrate.crash(database)
    site.run(150, step=15)
    assert len(site.substrate.reached("web", "2")) == 1
    site.substrate.launch("db", 0, database.revision)
    assert site.reaches("failed", "watching", step=5)["state"] == "watching"


def noisy_release(folder, seed):
    """The final state of a good release on four replicas, with the manual's check.

    Each request fails with 0.4 %, and 3 % of a replica's samples have 2.5 % more. One outage of 30 to 120 s, which
    begins within the pause or the watch, fails 10 to 50 % more on all replicas.
    """
    random = Random(seed)
    with closing(SteppedSite(folder)) as site:
        release(site, TOLERANT)
        begins = site.clock.monotonic() + random.uniform(0, 420)
        ends, share = begins + random.uniform(30, 120), random.uniform(0.1, 0.5)

        def errors(*_):
            chance = 0.004 + 0.025 * (random.random() < 0.03) + share * (begins <= site.clock.monotonic() < ends)
            return sum(random.random() < chance for _ in range(REQUESTS)) / REQUESTS

        site.signals.value = errors
        site.reaches("watching", "failed", step=7.6)
        return site.reaches("failed", "succeeded", "unverified", step=15.1)["state"]


@pytest.mark.parametrize("runs", [1, pytest.param(200, marks=pytest.mark.deep)])
def test_at_most_one_good_release_in_a_hundred_is_rejected(tmp_path_factory, runs):
    states = {seed: noisy_release(tmp_path_factory.mktemp("noisy"), seed) for seed in range(runs)}
    rejected = [seed for seed, state in states.items() if state == "failed"]
    assert len(rejected) <= runs // 100, rejected
