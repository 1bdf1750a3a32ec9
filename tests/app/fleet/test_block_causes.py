"""Every cause of a block is reported alike everywhere, and following its remedy unblocks the action.

Each scenario holds back one action of a whole plane. It has one of three reaches:

- `NOTIFIED`: it holds the repair of a down service. `status`, `explain`, `plan` and the notification give its cause.
- `SHOWN`: the three views give its cause. Nothing is notified, because the service is not seen down, or nobody
  needs to act.
- A stage: it holds only a request that has already been made, and is checked where that request meets it.
"""

import contextlib
import itertools
import json
import queue
import shlex
import threading
from collections.abc import Callable
from typing import NamedTuple

import msgspec
import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.autoscaling.busy import BusyReadings
from fleetwarden.app.storage.operations import Storage
from fleetwarden.controllers.admission import preconditions
from fleetwarden.controllers.admission.preconditions import Stage
from fleetwarden.domain.blocks import CAUSES, Cause, OnRequestOnly
from fleetwarden.domain.busy.readings import Readings
from fleetwarden.domain.health import FleetHealthEvidence, HealthStatus
from fleetwarden.domain.identifiers import SECOND, moment
from fleetwarden.domain.lifecycles import IntentState
from fleetwarden.domain.next_steps import command_of
from fleetwarden.store.repositories.autoscaling.cooldowns import StoredCooldowns
from fleetwarden.testing import Answer, Delivery, FakeSubstrate
from fleetwarden.web.server import serve
from tests.app.site import PASSES, Site
from tests.cli.conftest import Shell

NOTIFIED, SHOWN = "notified", "shown"
ADMIN = local_admin()
SCALING = {"min": 1, "max": 6, "signal": "load", "target": 1, "scale_up_step": 6, "cooldown_s": 0}
WATCH = {"window_s": 6, "poll_s": 1, "grace_s": 1}
DIAGNOSTIC = (
    *(f"fleetwarden {words}" for words in ("explain", "policy explain", "status", "doctor", "validate", "logs")),
    "fleetwarden approvals list",
    "remove the FREEZE file",
)


def without(*names):
    return tuple(name for name in PASSES if name not in names)


class Fleet(Site):
    """A site whose `web` runs one replica under an automatic policy, and that records what each check returns."""

    def __init__(self, folder, monkeypatch, capsys):
        super().__init__(folder)
        self.monkeypatch, self.shell = monkeypatch, Shell(monkeypatch, capsys, folder)
        self.passes, self.deliveries, self.blocks = PASSES, [], []
        self.substrate = FakeSubstrate(self.clock, deliver=self._deliver)
        self.environment["BLOCKED_PAGE_S"] = "2"
        self.policy()

    def _deliver(self, _):
        return self.deliveries.pop() if self.deliveries else Delivery()

    def start(self, *others, **web):
        self.services(*others, **web)
        for entry in ({"name": "web"}, *others):
            self.substrate.boot(entry["name"], version=web.get("version", ""))
        self.restart()

    def restart(self, **parts):
        return super().restart(actuators={self.substrate.substrate: self.substrate}, **parts)

    def run(self, seconds=6, *, step=2, passes=None):
        return super().run(seconds, step=step, passes=passes or self.passes)

    def services(self, *others, **web):
        self.write("fleet.yml", json.dumps({"version": 1, "services": [{"name": "web", **web}, *others]}))

    def policy(self, kind="restart", **rule):
        limits = {"rate_limit": {"max": 99, "window_s": 3600}, "blast_radius": {"max_targets": 99, "window_s": 3600}}
        rules = [{"kind": f"{kind}_service", "tier": "auto", **rule}]
        self.write("policy.yml", json.dumps({"version": 1, "defaults": {"tier": "auto", **limits}, "rules": rules}))

    def crash(self, *names):
        for name in names or ("web",):
            assert self.substrate.crash(name, 0)

    def repair_once(self, name="web"):
        """Use up one restart, and let its watch pass."""
        self.crash(name)
        self.run()
        self.run(12)

    def load(self, load):
        self.signals.set("web", "load", load)

    def executed(self, kind):
        log = self.substrate.log
        return sum((effect.what, effect.kind, effect.target) == ("landed", f"{kind}_service", "web") for effect in log)

    def views(self):
        """The block of `web` in `status`, `explain` and `plan`."""
        plan = self.plane.planning.plan(ADMIN)
        entries = [step for step in plan["steps"] if step["service"] == "web"] or [plan["at_rest"]["web"]]
        return {
            "status": self.plane.fleet.service(ADMIN, "web")["block"],
            "explain": self.plane.explaining.explain(ADMIN, "web")["block"],
            "plan": entries[0].get("block"),
        }

    def notified(self):
        """The commands of the next steps of `web`'s incident, if somebody was notified of it."""
        incident = self.plane.components.incidents.views.of_service(ADMIN, "web")
        return [step["command"] for step in incident["next_steps"]] if incident and incident["notified_at"] else []

    def type(self, command):
        """Run a printed command line through the real CLI and server, with its gaps filled in."""
        token = self.plane.administration.create_token(ADMIN, name="ann", roles=("admin",), person="ann", for_s=None)
        self.shell.setenv("FLEET_TOKEN", token["secret"])
        with served(self.plane) as url:
            self.shell.setenv("FLEET_URL", url)
            for line in command.replace("--as …", "--as failed").replace("--reason …", "--reason test").split(" && "):
                program, *words = shlex.split(line)
                ran = self.shell(*words)
                assert (program, ran.code) == ("fleetwarden", 0), ran


@contextlib.contextmanager
def served(plane):
    ready, ends = queue.Queue(), threading.Event()
    options = {"host": "127.0.0.1", "port": 0, "on_ready": ready.put, "ends": ends}
    thread = threading.Thread(target=serve, args=(plane,), kwargs=options)
    thread.start()
    try:
        yield ready.get(timeout=60)
    finally:
        ends.set()
        thread.join()


@pytest.fixture
def fleet(tmp_path, monkeypatch, capsys):
    made = Fleet(tmp_path, monkeypatch, capsys)
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "no-cluster"))

    def recorded(stage, check):
        def run(context, subject):
            block = check(context, subject)
            made.blocks += [] if block is None else [(stage, block)]
            return block

        return run

    checks = {stage: [recorded(stage, check) for check in each] for stage, each in preconditions._BY_STAGE.items()}
    monkeypatch.setattr(preconditions, "_BY_STAGE", checks)
    yield made
    made.stop()


class Scenario(NamedTuple):
    """`arrange` blocks an action of `kind` on `web`.

    If the printed command only diagnoses, `arrange` returns a function that brings about the remedy's condition.
    """

    arrange: Callable
    kind: str
    reach: str | Stage


SCENARIOS = {}


def scenario(cause, kind="restart", reach=NOTIFIED):
    def register(arrange):
        assert cause not in SCENARIOS
        SCENARIOS[cause] = Scenario(arrange, kind, reach)
        return arrange

    return register


# ---------------------------------------------------------------------------- causes that hold a down service's repair
@scenario(Cause.FREEZE)
def two_freezes(fleet):
    fleet.start()
    fleet.plane.administration.freeze(ADMIN, reason="test", for_s=None)
    fleet.plane.administration.freeze(ADMIN, reason="test", for_s=None, scope="kind", value="restart_service")
    fleet.crash()


@scenario(Cause.FREEZE_FILE)
def freeze_file(fleet):
    fleet.start()
    fleet.write("FREEZE", "")
    fleet.crash()
    return (fleet.folder / "FREEZE").unlink


@scenario(Cause.RESTORED)
def restored_database(fleet):
    fleet.start()
    fleet.stop()
    storage = Storage(fleet.settings, fleet.clock)
    storage.back_up(fleet.folder / "backup")
    storage.restore(fleet.folder / "backup", replace=True)
    fleet.restart()
    fleet.crash()


@scenario(Cause.BREAKER)
def three_services_fail_together(fleet):
    fleet.start({"name": "db"}, {"name": "mail"})
    fleet.crash("web", "db", "mail")


@scenario(Cause.FORBIDDEN)
def forbidden_restart(fleet):
    fleet.policy(tier="forbidden")
    fleet.start()
    fleet.crash()
    return fleet.policy


@scenario(Cause.RATE)
def spent_rate_limit(fleet):
    fleet.policy(rate_limit={"max": 1, "window_s": 3600})
    fleet.start(watch=WATCH)
    fleet.repair_once()
    fleet.crash()


@scenario(Cause.RATE_ZERO)
def rate_limit_of_zero(fleet):
    fleet.policy(rate_limit={"max": 0, "window_s": 3600})
    fleet.start()
    fleet.crash()
    return lambda: fleet.policy(rate_limit={"max": 1, "window_s": 3600})


@scenario(Cause.APPROVAL)
def restart_requires_approval(fleet):
    fleet.policy(tier="approval_required")
    fleet.start()
    fleet.crash()


@scenario(Cause.WINDOW)
def closed_maintenance_window(fleet):
    opens = (moment(fleet.clock.now()).hour + 6) % 24
    fleet.policy(maintenance_window=f"{opens:02}:00-{opens:02}:30")
    fleet.start()
    fleet.crash()


@scenario(Cause.LIMIT)
def spent_blast_radius(fleet):
    fleet.policy(blast_radius={"max_targets": 1, "window_s": 3600})
    fleet.start({"name": "db"})
    fleet.repair_once("db")
    fleet.crash()


@scenario(Cause.POLICY_ERROR)
def unreadable_policy_override(fleet):
    fleet.start()
    fleet.plane.store.transact("damage", lambda tx: tx.overrides.put("odd", {"tier": "often"}, active=True, by="ann"))
    fleet.crash()
    return lambda: fleet.plane.administration.delete_override(ADMIN, "odd")


@scenario(Cause.QUARANTINE, "start")
def start_of_a_quarantined_version(fleet):
    """No version was ever ready, so there is no stable one to start instead."""
    fleet.policy(tier="forbidden")
    fleet.substrate.broken |= {"1", "2"}
    fleet.passes = without("incidents")
    fleet.start(version="1", watch=WATCH)
    fleet.services(version="2", watch=WATCH)
    fleet.run(12)
    fleet.substrate.broken.clear()
    fleet.substrate.revive("web", 0)
    fleet.services(version="2", watch=WATCH, desired="stopped")
    fleet.run()
    fleet.passes = PASSES
    fleet.services(version="2", watch=WATCH)


@scenario(Cause.CONTRACT, "start")
def start_above_the_quota(fleet):
    fleet.start(desired="stopped", unit={"max_units": 3})
    fleet.plane.overrides.put_override(ADMIN, "web", replicas=3, state=None, for_s=None, reason="test")
    fleet.services(unit={"max_units": 2})
    return lambda: fleet.services(unit={"max_units": 3})


@scenario(Cause.BACKOFF)
def failed_restarts(fleet):
    fleet.start()
    fleet.deliveries += [Delivery(answer=Answer.REFUSED)] * 3
    fleet.crash()
    fleet.run(36)


@scenario(Cause.REJECTED)
def rejected_restart(fleet):
    fleet.policy(tier="approval_required")
    fleet.start()
    fleet.crash()
    fleet.run(2)
    fleet.plane.approving.answer(ADMIN, fleet.pending()[0].id, decision="denied", reason="test")
    fleet.policy()


@scenario(Cause.DEPENDENCY)
def dependency_is_down(fleet):
    fleet.policy(target="db", tier="forbidden")
    fleet.start({"name": "db"}, depends_on=["db"])
    fleet.crash("web", "db")
    return lambda: fleet.substrate.revive("db", 0)


@scenario(Cause.ROLLBACK, "rollback")
def rollback_is_not_decided_yet(fleet):
    fleet.start(version="1", watch=WATCH)
    fleet.services(version="2", watch=WATCH)
    fleet.run(18)
    fleet.substrate.broken.add("3")
    fleet.services(version="3", watch=WATCH)
    fleet.passes = without("deploy_watch", "worker")
    fleet.run(2)


@scenario(Cause.DRIFT, "start")
def stopped_by_someone_else(fleet):
    fleet.start()
    fleet.substrate.stopped("web", by="ann")


@scenario(Cause.INCURABLE)
def one_replica_fails_for_a_reason_that_no_restart_cures(fleet):
    def observe(services, at):
        seen = FakeSubstrate.observe(fleet.substrate, services, at)["web"]
        marked = tuple(msgspec.structs.replace(replica, incurable=True) for replica in seen.instances)
        return {"web": msgspec.structs.replace(seen, instances=marked)}

    fleet.services(replicas=2)
    fleet.substrate.boot("web", 2)
    fleet.restart()
    fleet.substrate.observe = observe
    fleet.crash()
    return lambda: delattr(fleet.substrate, "observe")


@scenario(Cause.UNKNOWN_OUTCOME)
def lost_call_that_may_still_arrive(fleet):
    fleet.substrate.lateness_s = None
    fleet.start()
    fleet.deliveries.append(Delivery(lands=False))
    fleet.crash()
    fleet.run(20, step=10, passes=without("incidents"))


@scenario(Cause.NOT_READY)
def plane_is_unhealthy(fleet):
    troubles = [HealthStatus.UNAVAILABLE]

    def health():
        ready = dict.fromkeys(("ready", "convergence_ready", "autoscaling_ready"), not troubles)
        status = troubles[0] if troubles else HealthStatus.HEALTHY
        return FleetHealthEvidence(status=status, generated_at=fleet.clock.now(), dependencies={}, **ready)

    fleet.start()
    fleet.restart(health=health)
    fleet.crash()
    return troubles.clear


@scenario(Cause.ON_REQUEST)
def job_has_failed(fleet):
    fleet.start()
    fleet.substrate.refusal = lambda request, _: None if request.is_manual else OnRequestOnly("it is a job")
    fleet.crash()


@scenario(Cause.UNSUPPORTED)
def substrate_cannot_restart(fleet):
    fleet.start()
    fleet.substrate.refusal = lambda request, _: f"{request.kind} is not supported"
    fleet.crash()
    return lambda: delattr(fleet.substrate, "refusal")


# --------------------------------------------------------------------------------- causes that are shown, not notified
@scenario(Cause.UNVERIFIED, "deploy", SHOWN)
def version_has_not_run_on_staging(fleet):
    fleet.policy("deploy", target="web", verified_on={"target": "staging"})
    fleet.start({"name": "staging", "version": "1"}, version="1")
    fleet.services({"name": "staging", "version": "1"}, version="2")
    return lambda: fleet.services({"name": "staging", "version": "2", "watch": WATCH | {"window_s": 2}}, version="2")


@scenario(Cause.BUSY, reach=SHOWN)
def restart_is_about_to_begin(fleet):
    fleet.start()
    fleet.passes = without("action_executor")
    fleet.crash()
    return lambda: setattr(fleet, "passes", PASSES)


def shrink_beside_unknown_work(fleet, wait_s):
    """The fake substrate has no readings, so its replica never counts as idle."""
    fleet.start()
    fleet.services(replicas=0, busy={"metric": "jobs", "wait_s": wait_s})
    return lambda: fleet.services(replicas=0, busy=False)


@scenario(Cause.WORK, "scale", SHOWN)
def replica_may_be_busy(fleet):
    return shrink_beside_unknown_work(fleet, 3600)


@scenario(Cause.WORK_OVERDUE, "scale", SHOWN)
def replica_has_been_busy_for_too_long(fleet):
    return shrink_beside_unknown_work(fleet, 1)


@scenario(Cause.UNOBSERVED, reach=SHOWN)
def service_cannot_be_observed(fleet):
    fleet.start()
    fleet.crash()
    fleet.substrate.hidden.add("web")
    return fleet.substrate.hidden.clear


@scenario(Cause.DEPENDANT, "stop", SHOWN)
def dependant_still_runs(fleet):
    fleet.policy("stop", target="proxy", tier="forbidden")
    fleet.start({"name": "proxy", "depends_on": ["web"]})
    fleet.services({"name": "proxy", "depends_on": ["web"], "desired": "stopped"}, desired="stopped")
    return fleet.policy


def accept_an_intent(fleet, load):
    """Have the autoscaler record a count, which no pass has dispatched yet."""
    fleet.load(load)
    fleet.run(2, passes=("configuration", "fleet_autoscaler"))
    fleet.passes = without("fleet_autoscaler")


def scale_twice(fleet):
    fleet.start(scaling=SCALING)
    fleet.load(2)
    fleet.run()
    accept_an_intent(fleet, 4)


@scenario(Cause.COOLDOWN, "scale", SHOWN)
def cooldown_was_lengthened(fleet):
    scale_twice(fleet)
    fleet.services(scaling=SCALING | {"cooldown_s": 60})
    return lambda: fleet.clock.advance(60)


@scenario(Cause.COOLDOWN_UNKNOWN, "scale", SHOWN)
def last_scaling_is_dated_ahead(fleet):
    """The store's clock can go back only on PostgreSQL, so the date is substituted."""
    scale_twice(fleet)
    fleet.services(scaling=SCALING | {"cooldown_s": 1})
    ahead = fleet.clock.now() + 60 * SECOND
    fleet.monkeypatch.setattr(StoredCooldowns, "last_scales", lambda *_: {"web": ahead})
    return lambda: fleet.clock.advance(60)


# ------------------------------------------------------------------------ causes that only a request already made meets
@scenario(Cause.MALFORMED, "scale", Stage.ADMIT)
def negative_count(fleet):
    fleet.start()
    fleet.propose("scale", replicas=-1)
    return lambda: fleet.propose("scale", replicas=2)


@scenario(Cause.PENDING_LIMIT, "scale", Stage.ADMIT)
def caller_has_a_full_queue(fleet):
    rules = [{"caller": "*", "tier": "approval_required", "max_pending": 1}]
    fleet.write("policy.yml", json.dumps({"rules": rules}))
    fleet.start()
    fleet.propose("restart")
    fleet.propose("scale", replicas=2)

    def approve_in_turn():
        approver = msgspec.structs.replace(ADMIN, person="bob")
        fleet.plane.approving.answer(approver, fleet.pending()[0].id, decision="denied", reason="")
        approval = fleet.propose("scale", replicas=2)["approval_id"]
        fleet.plane.approving.answer(approver, approval, decision="approved", reason="")

    return approve_in_turn


@scenario(Cause.OTHER_WRITER, "scale", Stage.ADMIT)
def count_belongs_to_an_hpa(fleet):
    fleet.substrate = FakeSubstrate(fleet.clock, "kubernetes")
    observe = fleet.substrate.observe
    fleet.substrate.observe = lambda *arguments: {  # the HPA has already been deleted
        name: msgspec.structs.replace(seen, scalers={}) for name, seen in observe(*arguments).items()
    }
    workload = {"cluster": "test", "context": "test", "namespace": "shop", "workload_kind": "Deployment", "name": "web"}
    fleet.start(kubernetes=workload, scaling=SCALING | {"controller_mode": "external_hpa"})
    fleet.load(2)
    fleet.propose("scale", replicas=2)


@scenario(Cause.BOUNDS, "scale", Stage.DISPATCH)
def maximum_was_lowered(fleet):
    fleet.start(scaling=SCALING)
    accept_an_intent(fleet, 4)
    fleet.services(scaling=SCALING | {"max": 1})
    fleet.run(2)
    fleet.passes = PASSES
    return lambda: fleet.services(scaling=SCALING)


@scenario(Cause.LOAD_CHANGED, "scale", Stage.START_INTENT)
def load_fell_after_the_grant(fleet):
    fleet.policy("scale", tier="approval_required")
    fleet.start(scaling=SCALING)
    fleet.load(4)
    fleet.run()
    fleet.plane.approving.answer(ADMIN, fleet.pending()[0].id, decision="approved", reason="test")
    fleet.run(2, passes=("fleet_reconciler",))
    fleet.load(1)
    fleet.run(2, passes=("worker",))
    fleet.run(2, passes=("fleet_autoscaler",))
    return lambda: fleet.load(4)


@scenario(Cause.PINNED, "scale", Stage.PROPOSE)
def override_during_an_evaluation(fleet):
    fleet.start(scaling=SCALING)
    fleet.load(4)

    def signal_values(*arguments):
        del fleet.signals.signal_values
        fleet.plane.overrides.put_override(ADMIN, "web", replicas=1, state=None, for_s=None, reason="test")
        return fleet.signals.signal_values(*arguments)

    fleet.signals.signal_values = signal_values


@scenario(Cause.REGISTRY, reach=Stage.START)
def registry_is_missing(fleet):
    fleet.start()
    fleet.propose("restart")
    fleet.environment["FLEET_REGISTRY_PATH"] = str(fleet.folder / "moved.yml")
    fleet.restart()
    return lambda: (fleet.folder / "fleet.yml").rename(fleet.folder / "moved.yml")


@scenario(Cause.STALE, reach=Stage.START)
def edited_between_observation_and_fence(fleet):
    fleet.start()
    fleet.propose("restart")
    fleet.passes = ("action_executor",)
    names = map(str, itertools.count())

    def observe(services, at):
        fleet.services(owner=f"team-{next(names)}")
        fleet.plane.configuration.refresh()
        return FakeSubstrate.observe(fleet.substrate, services, at)

    fleet.substrate.observe = observe
    return lambda: delattr(fleet.substrate, "observe")


@scenario(Cause.OUTDATED, reach=Stage.START)
def authorisation_expired(fleet):
    fleet.start()
    fleet.propose("restart")
    fleet.clock.advance(fleet.settings.fleet_prepared_ttl_s + 1)
    fleet.plane.tick("action_executor")
    return lambda: fleet.propose("restart")


@scenario(Cause.INVALID, "scale", Stage.DISPATCH)
def samples_of_an_intent_are_stale(fleet):
    fleet.start(scaling=SCALING)
    accept_an_intent(fleet, 4)
    fleet.clock.advance(fleet.settings.intent_max_age_s)
    return lambda: setattr(fleet, "passes", PASSES)


@scenario(Cause.NOT_NEEDED, reach=Stage.START)
def replica_recovered_by_itself(fleet):
    fleet.start()
    fleet.substrate.sicken("web", 0)
    fleet.run(2, passes=("fleet_reconciler",))
    fleet.substrate.heal("web", 0)
    return fleet.crash


def causes(*reaches):
    """The causes of these reaches. A remedy that acts needs a server, so only three of those run in the fast tier."""
    chosen = [cause for cause, entry in SCENARIOS.items() if entry.reach in reaches]
    fast = {cause for cause in Cause if command_of(CAUSES[cause].verb).startswith(DIAGNOSTIC)}
    fast |= {Cause.FREEZE, Cause.APPROVAL, Cause.RATE}
    return [pytest.param(cause, marks=() if cause in fast else pytest.mark.slow) for cause in chosen]


def block_action(fleet, cause):
    """Arrange the scenario and let the plane run. Returns how to end the block, if not by its command."""
    bring_about = SCENARIOS[cause].arrange(fleet)
    before = fleet.executed(SCENARIOS[cause].kind)
    fleet.run()
    assert fleet.executed(SCENARIOS[cause].kind) == before
    return bring_about


def assert_remedy_unblocks(fleet, cause, command, bring_about):
    before = fleet.executed(SCENARIOS[cause].kind)
    if bring_about is None:
        fleet.type(command)
    else:
        assert command.startswith(DIAGNOSTIC)
        bring_about()
    fleet.run(12)  # a call that was settled as failed is followed by the first backoff
    assert fleet.executed(SCENARIOS[cause].kind) == before + 1, fleet.views()


def test_every_cause_has_a_scenario():
    assert set(SCENARIOS) == set(Cause)


@pytest.mark.parametrize("cause", causes(NOTIFIED, SHOWN))
def test_the_views_and_the_notification_agree_and_the_remedy_unblocks(fleet, cause):
    bring_about = block_action(fleet, cause)
    views = fleet.views()
    assert {name: block and block["cause"] for name, block in views.items()} == dict.fromkeys(views, cause)
    [command] = {block["command"] for block in views.values()}
    if SCENARIOS[cause].reach == NOTIFIED:
        fleet.run(0 if fleet.notified() else 4)
        root_cause = "fleetwarden policy explain restart_service db"
        assert (root_cause if cause is Cause.DEPENDENCY else command) in fleet.notified()
    assert_remedy_unblocks(fleet, cause, command, bring_about)


@pytest.mark.parametrize("cause", causes(*Stage))
def test_a_request_meets_the_cause_at_its_stage_and_the_remedy_unblocks(fleet, cause):
    bring_about = block_action(fleet, cause)
    met = {(stage, block.cause): block for stage, block in fleet.blocks}
    assert (SCENARIOS[cause].reach, cause) in met
    assert_remedy_unblocks(fleet, cause, met[SCENARIOS[cause].reach, cause].command, bring_about)


def test_work_that_begins_before_the_fence_supersedes_a_scale_down_without_a_failure(fleet):
    idle = Readings(source="busy", amounts={"0": 0})
    busy_at_the_fence = {False: idle, True: Readings(source="busy", amounts={"0": 1})}
    fleet.monkeypatch.setattr(BusyReadings, "read", lambda _, __, fresh: {"web": busy_at_the_fence[fresh]})
    scaling = SCALING | {"min": 0, "scale_down_stabilization_samples": 1}
    fleet.start(scaling=scaling, busy={"metric": "jobs", "wait_s": 5})
    fleet.load(0)
    fleet.run(20)
    assert (Stage.START_INTENT, Cause.NOT_NEEDED) in {(stage, block.cause) for stage, block in fleet.blocks}
    assert fleet.executed("scale") == 0
    assert fleet.plane.store.read(lambda tx: tx.intents.get(1)).state is IntentState.SUPERSEDED
    latest = fleet.plane.store.read(lambda tx: [tx.intents.get(seq).note for seq in (1, 5)])
    assert ["has waited since" in note for note in latest] == [False, True]  # its clock runs all the same
    busy_at_the_fence[True] = idle
    fleet.run(20)
    assert fleet.executed("scale") == 1


def test_a_count_that_is_held_at_the_fence_shows_what_holds_it(fleet):
    fleet.start(scaling=SCALING)
    accept_an_intent(fleet, 4)
    fleet.run(2, passes=("fleet_reconciler",))
    fleet.plane.administration.freeze(ADMIN, reason="test", for_s=None)
    fleet.run()
    assert {block["cause"] for block in fleet.views().values()} == {Cause.FREEZE}
    assert fleet.executed("scale") == 0
