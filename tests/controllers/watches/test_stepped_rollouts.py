"""A rollout beside repairs, freezes, policy and operators, and after its plane has died."""

import math
import time
from contextlib import closing

import pytest
from msgspec.structs import replace

from fleetwarden.adapters.system import SystemClock
from fleetwarden.controllers.admission.gate import Gate
from fleetwarden.controllers.execution.recovery import take_over_from
from fleetwarden.domain.errors import Conflict
from fleetwarden.domain.releases.revisions import declared
from fleetwarden.domain.rollout_state import Verb
from fleetwarden.ports.stores import Page
from fleetwarden.testing import FakeSubstrate
from tests.acceptance.cli.world import eventually
from tests.histories.protocol.rollout_histories import Killed
from tests.histories.protocol.stepped_site import POLICY, PROCESS, SteppedSite
from tests.histories.protocol.stepped_substrate import Behaviour, SteppedSubstrate

CANARY = {"order": "start-first", "steps": [1], "pause_s": 600}


@pytest.fixture
def paused(site):
    """A release of three replicas, in its pause after the first."""
    site.running(replicas=3, rollout=CANARY)
    site.declare("web", version="2")
    site.reaches("paused")
    return site


def kill_after(site, verb):
    """The plane dies after the effect of its next such step, and is back a second later."""
    perform = site.substrate.perform

    def dying(call, rollout):
        outcome = perform(call, rollout)
        if rollout.step.verb is verb:
            site.substrate.perform = perform
            raise Killed
        return outcome

    site.substrate.perform = dying
    with pytest.raises(Killed):
        site.run(60, step=1)
    dead, site.plane = [site.plane.holder], site.new_plane()
    site.store.transact("take_over", lambda tx: take_over_from(tx, dead, {}))


def fewest_serving(site):
    """A list that gets the number of serving copies after each step."""
    perform, seen = site.substrate.perform, []

    def counting(call, rollout):
        outcome = perform(call, rollout)
        seen.append(len(site.substrate.serving("web")))
        return outcome

    site.substrate.perform = counting
    return seen


def halts_without_ending(site):
    """Release a version that exits, up to the moment before the turn that ends its rollout."""
    site.running(replicas=3)
    site.substrate.behaviours["2"], view = Behaviour(crash_s=0.0), site.substrate.view

    def interrupted(call, rollout):
        if rollout.halt is not None and not rollout.replica:
            site.substrate.view = view
            raise Killed
        return view(call, rollout)

    site.substrate.view = interrupted
    site.declare("web", version="2")
    with pytest.raises(Killed):
        site.run(60, step=1)
    site.clock.advance(1)


def test_a_replica_that_has_halted_a_release_is_not_restarted_before_its_rollback(site):
    halts_without_ending(site)
    site.until(lambda: site.substrate.serving("web") == ["1"] * 3)
    assert site.records("restart") == []


def test_a_repair_is_deferred_by_a_release_that_fails_while_it_is_proposed(site, monkeypatch):
    halts_without_ending(site)
    site.plane.tick("action_executor")
    [last_turn], admit, admissions = site.turns, Gate.admit, []
    site.turns.clear()

    def late(gate, requests, **options):
        monkeypatch.undo()
        last_turn()
        # A transaction is dated by its beginning, so the observation may be later than an end that was not committed.
        evidence = replace(requests[0].evidence, observed_at=site.store.read(lambda tx: tx.now()))
        admissions.extend(admit(gate, [replace(requests[0], evidence=evidence)], **options))
        return admissions

    monkeypatch.setattr(Gate, "admit", late)
    site.plane.tick("fleet_reconciler")
    assert admissions[0].reason == "version 2 failed, and its rollback to 1 takes precedence over a repair"
    site.until(lambda: site.substrate.serving("web") == ["1"] * 3)
    assert site.records("restart") == []


def test_a_release_that_is_rolled_back_between_two_passes_pages_nobody(site):
    halts_without_ending(site)
    while site.substrate.serving("web") != ["1"] * 3 or site.rollout() is not None:
        assert len(site.records()) <= 3
        site.tick(passes=("action_executor", "worker", "deploy_watch"))
    for _ in range(10):
        site.tick(passes=("fleet_reconciler", "service_faults", "incidents"))
    [incident] = site.store.read(lambda tx: tx.incidents.list(Page(limit=5)))
    assert incident.title == "web 2 failed and 1 runs again, 3 of 3 ready; no data was restored"
    entries = site.store.read(lambda tx: tx.journal.list(Page(kind="notice", limit=500)))
    assert [entry.summary for entry in entries if entry.severity == "critical"] == []


def test_repairs_resume_at_once_after_a_plane_died_in_a_rolling_restart(site):
    site.running()
    site.substrate.behaviours["1"] = Behaviour(boot_s=8)
    site.propose("restart")
    kill_after(site, Verb.START)
    site.substrate.crash(site.substrate.slots["web"][3].main)
    site.until(lambda: site.substrate.is_alive(site.substrate.slots["web"][3].main), within_s=10)
    site.until(lambda: site.rollout() is None, step=2)
    assert site.records("restart")[0].outcome.ok


@pytest.mark.parametrize("behaviour", [Behaviour(), Behaviour(crash_s=0.2), Behaviour(boot_s=math.inf)])
def test_start_first_keeps_a_single_replica_serving(site, behaviour):
    site.running(replicas=1, rollout={"order": "start-first"})
    site.substrate.behaviours["2"], serving = behaviour, fewest_serving(site)
    site.declare("web", version="2")
    site.reaches("watching", "failed")
    assert min(serving) == 1
    assert site.substrate.serving("web") == ["2" if behaviour == Behaviour() else "1"]


@pytest.mark.parametrize("interrupt", [SteppedSite.freeze, lambda site: site.command("abort")])
def test_a_drain_without_a_response_does_not_take_both_copies_away(site, interrupt):
    site.running(replicas=1, rollout={"order": "start-first"})
    site.declare("web", version="2")
    kill_after(site, Verb.DRAIN)
    serving = fewest_serving(site)
    interrupt(site)
    site.until(lambda: site.substrate.slots["web"][0].spare is None)
    assert min(serving) == 1


def test_a_freeze_that_ends_while_the_new_copy_is_retired_loses_no_replica(site):
    site.running(replicas=1, rollout={"order": "start-first"})
    site.declare("web", version="2")
    kill_after(site, Verb.START)
    site.freeze()
    kill_after(site, Verb.STOP)
    site.thaw()
    serving = fewest_serving(site)
    assert site.reaches("watching", "failed")["state"] == "watching"
    assert min(serving) == 1


def test_a_freeze_keeps_a_ready_new_copy_whose_old_one_has_crashed(site):
    site.running(replicas=1, rollout={"order": "start-first"})
    site.declare("web", version="2")
    kill_after(site, Verb.START)
    site.freeze()
    site.substrate.crash(site.substrate.slots["web"][0].main)
    site.run(20)
    assert site.substrate.serving("web") == ["2"]


def test_a_deploy_waits_for_a_pull_of_half_an_hour(site):
    site.running(replicas=1)
    site.substrate.creates, site.substrate.pull_s = True, 1800
    site.declare("web", version="2")
    site.run(1700, step=300)
    assert (site.progress()["message"], site.substrate.serving("web")) == ("pulling", ["1"])
    site.until(lambda: site.substrate.serving("web") == ["2"], step=100)
    assert len(site.records("deploy")) == 1


def test_a_repair_and_a_scale_up_in_a_pause_run_the_stable_version(paused):
    paused.substrate.crash(paused.substrate.slots["web"][2].main)
    paused.declare("web", replicas=4)
    paused.until(lambda: len(paused.substrate.serving("web")) == 4, within_s=60)
    assert paused.substrate.serving("web") == ["2", "1", "1", "1"]
    paused.command("promote")
    paused.reaches("watching")
    assert paused.substrate.serving("web") == ["2"] * 4


def test_a_freeze_holds_a_rollout_until_it_ends(paused):
    paused.freeze()
    paused.run(700, step=100)
    assert paused.substrate.serving("web") == ["2", "1", "1"]
    paused.thaw()
    paused.reaches("watching")
    assert len(paused.records("deploy")) == 1


def test_a_forbidden_rule_ends_a_rollout(paused):
    paused.write("policy.yml", POLICY + '  - {kind: deploy_service, target: "web", tier: forbidden}\n')
    paused.until(lambda: paused.rollout() is None, within_s=5)
    assert paused.records("deploy")[0].outcome.evidence["failures"] == ["forbidden"]
    assert paused.substrate.reached("web", "2") == {0}


def test_another_declared_version_takes_over(paused):
    paused.declare("web", version="3", rollout={"order": "start-first"})
    paused.until(lambda: paused.substrate.serving("web") == ["3"] * 3, within_s=120, step=2)
    assert paused.substrate.reached("web", "2") == {0}
    assert paused.quarantined() == []


def test_a_replica_that_another_tool_has_replaced_ends_a_release_without_condemning_it(paused):
    paused.substrate.launch("web", 0, paused.substrate.slots["web"][1].main.revision)
    paused.until(lambda: paused.records("deploy")[0].outcome, within_s=5)
    assert "another tool has given #0 a different revision" in paused.records("deploy")[0].outcome.detail
    assert paused.quarantined() == []


def test_an_operators_rollback_ends_a_release(paused):
    paused.propose("rollback", version="1")
    paused.until(lambda: paused.substrate.serving("web") == ["1"] * 3, within_s=30)
    assert "superseded" in paused.records("deploy")[0].outcome.detail


def test_declaring_a_quarantined_version_is_no_success(paused):
    paused.command("abort")
    paused.until(lambda: paused.substrate.serving("web") == ["1"] * 3, step=2)
    paused.declare("web", version="3", rollout=None)
    paused.reaches("succeeded", step=100)
    paused.declare("web", version="2")
    assert paused.progress()["state"] == "failed"
    assert "quarantine clear web" in paused.progress()["message"]


def test_an_operators_pause_outlasts_the_steps_pause(paused):
    with pytest.raises(Conflict, match="no operator has paused"):
        paused.command("resume")
    paused.command("pause")
    paused.run(700, step=100)
    assert paused.progress()["message"] == "paused by local admin"
    assert paused.substrate.serving("web") == ["2", "1", "1"]
    paused.command("resume")
    paused.until(lambda: paused.substrate.serving("web") == ["2"] * 3, within_s=30)


@pytest.mark.parametrize(("full", "state", "updated"), [(False, "paused", 2), (True, "watching", 4)])
def test_promote_ends_one_pause_or_all(site, full, state, updated):
    site.running(rollout=CANARY | {"steps": [1, "50%"]})
    site.declare("web", version="2")
    site.reaches("paused")
    site.command("promote", full=full)
    site.run(20, step=2)
    assert (site.progress()["state"], site.substrate.serving("web").count("2")) == (state, updated)


@pytest.mark.parametrize("in_watch", [False, True])
def test_an_abort_is_followed_by_its_rollback_at_once(site, in_watch):
    site.running(replicas=2, rollout=None if in_watch else CANARY, watch={"window_s": 3600, "poll_s": 600})
    site.declare("web", version="2")
    site.reaches("watching" if in_watch else "paused")
    site.run(2, step=1)
    assert site.command("abort", reason="orders fail").endswith("its rollback is proposed")
    site.until(lambda: site.records("rollback"), within_s=3)
    site.until(lambda: site.substrate.serving("web") == ["1", "1"], within_s=30)
    site.run(60, step=20)
    assert "orders fail" in site.progress()["message"]
    assert (site.progress()["state"], len(site.records("deploy"))) == ("failed", 1)


def test_an_actuator_that_knows_no_steps_deploys_with_one_call(site):
    plugin = FakeSubstrate(site.clock, "process")
    assert not hasattr(plugin, "stepper")
    parts = {"actuators": {"process": plugin}, "observers": [plugin]}
    site.plane = site.plane_on(site.substrate, store=site.store, clock=site.clock, **parts)
    plugin.boot("web", 2, version="1")
    site.declare("web", replicas=2, version="2", rollout=CANARY)
    assert "cannot pause" in site.reaches("failed")["message"]
    site.declare("web", rollout=None)
    site.reaches("watching", step=5)
    assert plugin.versions("web") == {0: "2", 1: "2"}
    assert [each.kind for each in plugin.log if each.what == "called"] == ["deploy_service"]
    assert site.substrate.started == []


@pytest.mark.deep
def test_a_repair_does_not_wait_for_fifty_slow_rollouts(tmp_path, record_property):
    clock, names = SystemClock(), [f"slow-{number}" for number in range(50)]
    substrate = SteppedSubstrate(clock)
    substrate.behaviours["1"] = Behaviour(boot_s=0, exit_s=math.inf)
    with closing(SteppedSite(tmp_path, substrate=substrate, clock=clock, FLEET_STORM_MIN="100")) as site:
        site.declare("other", *names, replicas=1, process=PROCESS | {"stop_grace_s": 300})
        site.plane.stop()
        site.plane = site.plane_on(substrate)
        site.store = site.plane.store
        for name, service in site.plane.configuration.current().fleet.services.items():
            substrate.launch(name, 0, declared(service, "1"))
        site.plane.start()
        for name in names:
            site.propose("restart", name)

        def all_wait():
            running = site.store.read(lambda tx: tx.outbox.rollouts())
            return sum(each.rollout.wait.text.endswith("to exit") for each in running if each.rollout.wait) == len(
                names
            )

        eventually(all_wait)
        began = time.monotonic()
        substrate.crash(substrate.slots["other"][0].main)
        site.plane.push.ended("other")
        eventually(lambda: substrate.serving("other"))
        record_property("repair_s", time.monotonic() - began)
        assert all_wait()
        site.plane._started = False  # or it would wait for them at its stop
