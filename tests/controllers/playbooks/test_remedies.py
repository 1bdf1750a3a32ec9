"""A playbook's remedies: a rollback, a rolling restart and more replicas, each verified by its alert."""

import pytest
from msgspec.structs import replace

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.fleet.overrides import OverrideOperations
from fleetwarden.domain.actions import Kind, Source, Tier
from fleetwarden.domain.events.model import EventClass
from fleetwarden.domain.lifecycles import ApprovalState, Phase
from fleetwarden.domain.playbooks.model import has_resolved
from fleetwarden.testing import a_fleet, a_policy, a_service
from tests.controllers.conftest import Bench
from tests.controllers.playbooks.test_firing_alerts import playbook, reports, resolve
from tests.controllers.playbooks.test_runner import Ward
from tests.controllers.scaling import Scaling, scaled
from tests.controllers.watching import Watched
from tests.store.conftest import sqlite

__all__ = ["sqlite"]  # the fixture

ROLLBACK = "{action: rollback_service, released_within_s: 30m}"
RESTART = "{action: restart_service, ready: true}"
SCALE = "{action: scale_service, add: 2, for_s: 1h}"


class WithPlaybook(Watched):
    """`app` runs version 1.0 with two replicas, and has one playbook."""

    def __init__(self, bench):
        super().__init__(bench)
        self.ward = Ward(bench)
        self.verified("1.0")

    def fire(self, decide, *, ending="notify: {text: no help, when: failed}", **fields):
        self.ward.entries = playbook(f"decide: {decide}, act, resolved: 10m, {ending}")
        seq = self.ward.told("app", **{"class_": EventClass.NONE, "labels": {"alertname": "Errors"}, **fields})
        self.wait(20)
        return seq

    def resolve(self, **fields):
        resolve(self.ward, service="app", **fields)
        self.wait(20)

    def wait(self, seconds):
        for _ in range(4):
            self.bench.clock.advance(seconds / 4)
            self.ward.worker.run()
            self.pass_by(1)
            self.bench.watch()

    def grant(self):
        self.bench.approval_service.grant(self.bench.approvals()[0].seq, by="ada", reason="")
        self.wait(40)

    def status(self, seq):
        return self.ward.event(seq).remediation_status

    def remedies(self):
        started = (each for each in self.bench.records() if each.started_at)
        return [each.request.kind for each in started if each.request.source == Source.PLAYBOOK]

    def count(self):
        return len(self.bench.substrate.instances("app"))

    def override(self, **wanted):
        operations = OverrideOperations(self.bench.store, self.bench.files, self.bench.wakes)
        operations.put_override(local_admin(), "app", **{"state": None, "for_s": None, **wanted}, reason="mine")


@pytest.fixture
def world(sqlite):
    return WithPlaybook(Bench(sqlite.open(), sqlite.clock))


@pytest.mark.parametrize("watched", [True, False], ids=["after its watch", "during its watch"])
def test_a_ready_release_is_rolled_back_quarantined_and_has_helped_once_the_alert_resolves(world, watched):
    world.declare("1.1")
    world.wait(400 if watched else 20)
    seq = world.fire(ROLLBACK)
    world.wait(400)
    assert (world.versions(), world.status(seq), world.rollbacks()) == ({"1.0"}, "running", 1)
    assert [each.version for each in world.quarantines()] == ["1.1"]
    world.resolve()
    assert (world.status(seq), world.remedies(), reports(world.ward)) == ("succeeded", [Kind.ROLLBACK], [])
    assert has_resolved(world.ward.event(seq))
    rollback, failed, _ = world.bench.store.read(lambda tx: tx.releases.of("app")).releases
    assert (rollback.undoes, failed.phase, world.versions()) == (failed.number, Phase.ROLLED_BACK, {"1.0"})


def test_a_rollback_that_policy_forbids_leaves_the_release_as_it_was(world):
    world.verified("1.1")
    world.bench.policy(a_policy(Tier.FORBIDDEN))
    seq = world.fire(ROLLBACK)
    assert (world.status(seq), world.versions(), world.quarantines()) == ("failed", {"1.1"}, [])
    assert world.bench.store.read(lambda tx: tx.releases.of("app")).current.phase is Phase.PASSED


def test_an_old_release_is_not_rolled_back(world):
    world.verified("1.1")
    world.wait(1800)
    world.fire(ROLLBACK)
    [(severity, text)] = reports(world.ward)
    assert (severity, world.rollbacks()) == ("critical", 0)
    assert "app was not released in the 30 min before the alert" in text


def test_a_rollback_is_not_rolled_back_by_the_next_firing(world):
    world.verified("1.1")
    world.fire(ROLLBACK)
    world.resolve()
    world.fire(ROLLBACK)
    assert (world.rollbacks(), world.versions()) == (1, {"1.0"})
    assert "a rollback is not rolled back" in reports(world.ward)[0][1]


def test_a_rollback_has_the_reasons_for_approval_of_an_automatic_one(world):
    world.verified("1.1")
    world.bench.store.transact("job", lambda tx: tx.releases.change("app", _with_job))
    world.fire(ROLLBACK)
    [approval] = world.bench.approvals()
    assert ("a job of the release has run" in approval.reason, world.quarantines()) == (True, [])
    world.grant()
    assert (world.versions(), len(world.quarantines())) == ({"1.0"}, 1)


def _with_job(history):
    return replace(history, releases=(replace(history.releases[0], migrated=True), *history.releases[1:]))


def test_a_granted_rollback_does_not_undo_a_later_release(world):
    world.verified("1.1")
    world.fire(ROLLBACK, class_=EventClass.PRESSURE)
    world.verified("1.2")
    assert (world.bench.approvals()[0].status, world.versions()) == (ApprovalState.SUPERSEDED, {"1.2"})


@pytest.mark.parametrize("helps", [True, False])
def test_a_fix_that_overtakes_a_pending_rollback_gets_time_to_resolve_the_alert(world, helps):
    world.verified("1.1")
    seq = world.fire(ROLLBACK, class_=EventClass.PRESSURE)
    world.declare("1.2")
    world.wait(120)
    assert (world.bench.approvals()[0].status, len(reports(world.ward))) == (ApprovalState.SUPERSEDED, 1)
    if helps:
        world.resolve()
    world.wait(700)
    severities = [severity for severity, _ in reports(world.ward)[1:]]
    assert (world.status(seq), severities) == (("resolved", ["info"]) if helps else ("failed", ["critical"]))


def test_a_second_approval_of_a_remedy_is_named_with_the_severity_of_the_alert(world):
    world.bench.policy(a_policy(Tier.APPROVAL_REQUIRED))
    world.fire(RESTART)
    world.bench.policy(a_policy(Tier.APPROVAL_REQUIRED, blast=(0, 3600)))
    world.grant()
    severity, text = max(reports(world.ward), key=lambda report: "A-2" in report[1])
    assert (severity, "waits for another approval, A-2" in text) == ("critical", True)


def test_a_restart_that_does_not_help_is_reported_once_and_not_repeated_for_the_firing(world):
    seq = world.fire(RESTART)
    other_pod = world.fire(RESTART, fingerprint="other")
    world.wait(800)
    late_pod = world.fire(RESTART, fingerprint="late")
    world.wait(3600)
    [(severity, text)] = reports(world.ward)
    assert (severity, "no help: the remedy has not helped" in text) == ("critical", True)
    assert [world.status(each) for each in (seq, other_pod, late_pod)] == ["failed", "repeat", "repeat"]
    assert world.remedies() == [Kind.RESTART]
    for fingerprint in ("app", "other", "late"):
        world.resolve(fingerprint=fingerprint)
    assert not has_resolved(world.ward.event(seq))
    world.fire(RESTART)
    assert world.remedies() == [Kind.RESTART] * 2


def test_a_restart_is_not_repeated_for_an_alert_that_soon_returns_with_the_new_pod(world):
    world.fire(RESTART)
    world.resolve()
    world.wait(60)
    relapse = world.fire(RESTART, fingerprint="new pod")
    world.fire(RESTART, fingerprint="other new pod")
    world.wait(3600)
    assert (world.status(relapse), world.remedies()) == ("failed", [Kind.RESTART])
    [text] = [text for severity, text in reports(world.ward) if severity == "critical"]
    assert "the alert is back within 15 min" in text
    world.resolve(fingerprint="new pod")
    world.resolve(fingerprint="other new pod")
    world.fire(RESTART)
    assert world.remedies() == [Kind.RESTART] * 2


def test_a_remedy_has_not_helped_while_the_alert_fires_for_another_pod(world):
    seq = world.fire(RESTART)
    world.fire(RESTART, fingerprint="other")
    world.resolve()
    assert world.status(seq) == "running"
    world.resolve(fingerprint="other")
    assert world.status(seq) == "succeeded"


def test_a_remedy_has_not_helped_if_the_service_does_not_serve(world):
    seq = world.fire(RESTART)
    world.bench.policy(a_policy(Tier.FORBIDDEN))
    world.breaks()
    world.resolve()
    world.wait(800)
    assert world.status(seq) == "failed"
    assert "the alert has resolved, but app has 0 of 2 replicas ready" in reports(world.ward)[0][1]


def test_a_failure_without_a_notify_step_is_reported_with_the_severity_of_the_alert(world):
    world.fire(RESTART, ending="escalate: {action: investigate_resource_pressure}")
    world.wait(1200)
    assert [severity for severity, _ in reports(world.ward)] == ["critical"]


def test_a_person_can_grant_the_escalated_restart_of_a_ready_service(world):
    world.fire("restart_service", ending="escalate")
    assert world.remedies() == []
    world.grant()
    assert world.remedies() == [Kind.RESTART]


@pytest.mark.parametrize("decide", [ROLLBACK, RESTART, SCALE])
def test_a_remedy_for_pressure_waits_for_approval_whatever_the_tier(world, decide):
    world.verified("1.1")
    seq = world.fire(decide, class_=EventClass.PRESSURE)
    world.wait(3600)
    assert (world.status(seq), world.remedies()) == ("running", [])
    assert "its remedy waits for approval A-1" in reports(world.ward)[0][1]
    world.grant()
    world.resolve()
    assert (world.status(seq), len(world.remedies())) == ("succeeded", 1)


def test_an_approval_is_withdrawn_when_the_alert_resolves(world):
    world.bench.policy(a_policy(Tier.APPROVAL_REQUIRED))
    seq = world.fire(RESTART)
    world.resolve()
    assert (world.status(seq), world.bench.approvals()[0].status) == ("resolved", ApprovalState.SUPERSEDED)


def test_an_approval_that_expires_fails_the_playbook(world):
    world.bench.policy(a_policy(Tier.APPROVAL_REQUIRED, approval_expires_s=60))
    seq = world.fire(RESTART)
    world.wait(80)
    world.bench.approval_service.expire_due()
    world.wait(20)
    assert (world.status(seq), world.remedies()) == ("failed", [])


def test_a_remedy_that_a_freeze_holds_for_long_is_reported(world):
    world.bench.store.transact("freeze", lambda tx: tx.freezes.add(owner="ada", reason="lunch", until=None))
    world.fire(RESTART)
    world.wait(1000)
    [(_, text)] = reports(world.ward)
    assert ("frozen by ada" in text, world.remedies()) == (True, [])


def test_a_declared_count_is_raised_for_a_time(world):
    world.fire(SCALE)
    world.resolve()
    world.wait(3400)
    assert world.count() == 4
    world.wait(400)
    assert (world.count(), world.remedies()) == (2, [Kind.SCALE])


def test_a_higher_declared_count_wins_over_the_minimum(world):
    world.fire(SCALE)
    world.declare("1.0", replicas=6)
    world.wait(20)
    assert world.count() == 6


def test_an_autoscaled_service_keeps_scaling_above_its_raised_minimum_and_later_returns(world):
    bench = world.bench
    scaling = Scaling(bench, scaled("app", min=1, max=5, scale_up_step=5, scale_down_step=5))

    def count_under(load):
        for _ in range(8):
            bench.clock.advance(30)
            scaling.load(load, "app")
            scaling.round()
            bench.watch()
        return world.count()

    assert count_under(20) == 2
    world.fire(SCALE)
    assert [count_under(load) for load in (0, 50, 0)] == [4, 5, 4]
    world.wait(3600)
    assert count_under(0) == 1


def test_a_scale_up_to_the_minimum_of_a_playbook_names_that_minimum(world):
    scaling = Scaling(world.bench, scaled("app", min=1, max=5, scale_up_step=5))
    world.fire(SCALE)
    world.bench.substrate.scaled("app", 2)
    for _ in range(8):
        world.bench.clock.advance(30)
        scaling.load(0, "app")
        scaling.round()
    assert "below the minimum that a playbook has set (O-1)" in world.bench.records()[0].request.reason


def test_scaling_stays_within_the_maximum(world):
    world.bench.files.declare(fleet=a_fleet(replace(scaled("app", max=3), version="1.0")))
    world.fire(SCALE)
    world.resolve()
    world.fire(SCALE)
    assert world.count() == 3
    assert "app is at its maximum of 3 replicas" in reports(world.ward)[0][1]


@pytest.mark.parametrize("when", ["before the alert", "before the grant"])
def test_scaling_never_replaces_the_override_of_a_person(world, when):
    if when == "before the alert":
        world.override(replicas=2)
    seq = world.fire(SCALE, class_=EventClass.PRESSURE)
    if when == "before the grant":
        world.override(replicas=2)
        world.grant()
    [override] = world.bench.store.read(lambda tx: tx.service_overrides.active())
    assert (override.reason, world.count(), world.status(seq)) == ("mine", 2, "failed")
    assert "a playbook never replaces that" in reports(world.ward)[-1][1]


@pytest.mark.parametrize(
    ("fields", "why"),
    [
        ({"delegated_to": "delegated_hpa"}, "is written by delegated_hpa"),
        ({"delegated_to": "delegated_keda"}, "is written by delegated_keda"),
        ({}, "has no count to return to"),
    ],
)
def test_scaling_is_refused_where_the_plane_does_not_own_the_count(world, fields, why):
    world.bench.files.declare(fleet=a_fleet(a_service("app", version="1.0", replicas_unmanaged=True, **fields)))
    world.fire(SCALE)
    assert (why in reports(world.ward)[0][1], world.count(), world.remedies()) == (True, 2, [])


@pytest.mark.parametrize(
    ("selectors", "name"),
    [
        ("alerts: [Other, 'Err*'],", "mine"),
        ("alerts: [Other],", "tell"),
        ("labels: {team: 'sh*', env: prod},", "mine"),
        ("labels: {team: shop, env: test},", "tell"),
        ("labels: {zone: '*'},", "tell"),
    ],
)
def test_a_playbook_selects_by_the_name_and_labels_of_an_alert(world, selectors, name):
    world.ward.entries = playbook("notify", selectors)
    seq = world.ward.told("app", class_=EventClass.NONE, labels={"alertname": "Errors", "team": "shop", "env": "prod"})
    world.wait(1)
    assert world.ward.event(seq).playbook == name
