"""The decision on a rollback: one case for each rule."""

import pytest
from msgspec.structs import replace

from fleetwarden.adapters.substrates.kubernetes.spec import KubernetesSpec
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.fleet import (
    InstanceStatus,
    ObservedInstance,
    ObservedService,
    Presence,
    ProcessSpec,
    Service,
    ServiceStatus,
    VersionSpec,
)
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.reasons import untyped
from fleetwarden.domain.releases.applications import Application, Member
from fleetwarden.domain.releases.history import Failure, FailureCause, History, Origin, Release
from fleetwarden.domain.releases.rollback import Escalate, Nothing, Restorable
from fleetwarden.domain.releases.rollback_decision import (
    APPROVAL_RULES,
    ApprovalCause,
    Facts,
    Members,
    OpenApproval,
    PolicyAnswer,
    RollBack,
    WaitCause,
    decide,
    target_of,
)

FAILED_AT = 100 * SECOND
WEB = Service(name="web", spec=ProcessSpec(command=("web",), versions=dict.fromkeys("123", VersionSpec())))
GOOD = Release(number=1, revision=Revision(version="1"), origin=Origin.DEPLOY, phase=Phase.PASSED, at=1, ready_at=1)
SHOP = Members(application=Application(id="shop", members=(Member(name="web"), Member(name="queue"))))
DOWN = ObservedInstance(id="0", status=InstanceStatus.DOWN, version="2", restarts=3)
UP = replace(DOWN, status=InstanceStatus.UP, restarts=0)
STARTING = replace(UP, status=InstanceStatus.STARTING, protected=True)
OVERDUE = replace(STARTING, status=InstanceStatus.DOWN)
CRASHED_ONCE = replace(DOWN, restarts=1)
SERVES_AGAIN = replace(UP, restarts=1)
COPIED = {"stopped_at": SECOND, "snapshot": "S1"}


def failed(cause=FailureCause.UNHEALTHY, **fields):
    failure = Failure(cause=cause, at=FAILED_AT, reason=untyped("down"))
    release = replace(GOOD, number=3, revision=Revision(version="2"), phase=Phase.FAILED, failure=failure, runs=True)
    return replace(release, **fields)


def facts(release=None, *replicas, others=(GOOD,), after_s=0, rollout=None, presence=Presence.STARTED, **fields):
    """Version 2 of a service with data keeps crashing, and version 1 was good."""
    release, replicas, now = release or failed(), replicas or (DOWN,), FAILED_AT + after_s * SECOND
    up = all(each.status is InstanceStatus.UP for each in replicas)
    seen = ObservedService(
        name="web",
        source="process",
        status=ServiceStatus.UP if up else ServiceStatus.DOWN,
        presence=presence,
        ready=len(replicas) if up else 0,
        total=len(replicas),
        instances=replicas,
        observed_at=now,
    )
    releases = tuple(sorted((release, *others), key=lambda each: -each.number))
    service = replace(WEB, rollout=replace(WEB.rollout, **rollout or {}))
    history = History(service="web", releases=releases, at=now)
    return Facts(service=service, seen=seen, history=history, release=release, **{"may_hold_data": True} | fields)


def on_cluster(given):
    """The same facts for a workload with a persistent volume on Kubernetes."""
    service = replace(
        given.service,
        spec=KubernetesSpec(cluster="c", context="c", workload_kind="Deployment", namespace="shop", name="web"),
    )
    return replace(given, service=service, seen=replace(given.seen, has_volume=True))


EXTERNAL = failed(origin=Origin.EXTERNAL)
FAILED_BEFORE = replace(EXTERNAL, number=2, phase=Phase.ROLLED_BACK, runs=False)
DORMANT = replace(GOOD, origin=Origin.FOUND, phase=Phase.UNVERIFIED, ready_at=None, dormant=True)
ASKS = {
    ApprovalCause.RESTORES_SNAPSHOT: facts(failed(migrated=True, **COPIED)),
    ApprovalCause.SNAPSHOT_SKIPPED: facts(failed(**COPIED), members=replace(SHOP, snapshot_skipped=True)),
    ApprovalCause.MAY_BE_MIGRATING: facts(failed(migrated=True), OVERDUE),
    ApprovalCause.DEPENDANT_FAILED: facts(failed(FailureCause.DEPENDANT), UP, may_hold_data=False),
    ApprovalCause.PORT_CLOSED: facts(failed(FailureCause.PORT), UP),
    ApprovalCause.JOB_HAS_RUN: facts(failed(migrated=True), may_hold_data=False),
    ApprovalCause.VOLUME_NOT_COPIED: on_cluster(facts()),
    ApprovalCause.HALTED_WHILE_SERVING: facts(failed(FailureCause.HALTED), UP),
    ApprovalCause.APPLIED_AGAIN: facts(EXTERNAL, others=(GOOD, FAILED_BEFORE), rollout={"roll_back_external": True}),
    ApprovalCause.NEVER_SEEN_RUNNING: facts(EXTERNAL, others=(DORMANT,), rollout={"roll_back_external": True}),
    ApprovalCause.OWNED_BY_OTHER_TOOL: facts(EXTERNAL),
    ApprovalCause.SERVES_BESIDE_FAILED_MEMBER: facts(failed(FailureCause.TOGETHER), UP, members=SHOP),
    ApprovalCause.DATABASE_ERROR: facts(database_error=True),
    ApprovalCause.OUTPUT_UNREAD: facts(output_unread=True),
    ApprovalCause.SERVES_AFTER_ONE_CRASH: facts(failed(), SERVES_AGAIN),
}
SHARED = replace(SHOP, approvals=(OpenApproval(id="A-1"),))
PROVISIONAL = replace(SHOP, approvals=(OpenApproval(id="A-1", provisional=True),))
UNASKED = {
    "it keeps crashing": facts(),
    "it has not failed, and a caller wants it back": facts(failed(phase=Phase.PASSED, failure=None), UP),
    "its job is reversible": facts(failed(migrated=True), rollout={"reversible": True}, may_hold_data=False),
    "its volume is declared safe": on_cluster(facts(rollout={"reversible": True}, may_hold_data=False)),
    "its image never reached the volume": on_cluster(facts(failed(FailureCause.NOT_PULLED))),
    "it halted without data": facts(failed(FailureCause.HALTED), UP, may_hold_data=False),
    "it halted and does not serve": facts(failed(FailureCause.HALTED)),
    "the other tool may be overruled": facts(EXTERNAL, rollout={"roll_back_external": True}),
    "it waited for the failed member": facts(
        failed(FailureCause.TOGETHER), UP, members=replace(SHOP, leader_left=True)
    ),
    "its database is healthy": facts(database_error=True, database_healthy=True),
    "it crashed once without data": facts(failed(), SERVES_AGAIN, may_hold_data=False),
    "it crashed once and policy asks anyway": facts(failed(), SERVES_AGAIN, policy=PolicyAnswer.ASKS),
    "it crashed once and has failed again": facts(failed(relapsed=True), SERVES_AGAIN),
    "it crashed once and has not come back": facts(failed(), CRASHED_ONCE, after_s=60),
    "a person aborted its start": facts(failed(FailureCause.ABORTED), STARTING),
    "it needs none of its application's approvals": facts(members=SHARED),
    "its application's approval overrules a rejection": facts(
        failed(rejected=True), members=replace(SHOP, approved=True)
    ),
}


@pytest.mark.parametrize("cause", [cause for cause, _, _ in APPROVAL_RULES])
def test_a_rollback_requires_approval(cause):
    decision = decide(ASKS[cause])
    assert (decision.target.name, decision.approval_reason.cause) == ("1", cause)
    assert decision.is_provisional == (cause is ApprovalCause.SERVES_AFTER_ONE_CRASH)


@pytest.mark.parametrize("case", UNASKED)
def test_a_rollback_is_left_to_policy(case):
    decision = decide(UNASKED[case])
    assert (type(decision), decision.target.name, decision.approval_reason) == (RollBack, "1", None)


@pytest.mark.parametrize(
    ("given", "cause"),
    [
        (facts(failed(), DOWN, replace(DOWN, id="1", version="")), WaitCause.OBSERVATION),
        (facts(failed(), STARTING), WaitCause.START_ALLOWANCE),
        (facts(failed(), CRASHED_ONCE, after_s=59), WaitCause.RESTART),
        (facts(failed(), replace(CRASHED_ONCE, start_period_s=300), after_s=299), WaitCause.RESTART),
        (facts(failed(migrated=True), members=SHARED), WaitCause.SHARED_APPROVAL),
        (facts(members=SHARED, policy=PolicyAnswer.ASKS), WaitCause.SHARED_APPROVAL),
        (facts(failed(), SERVES_AGAIN, members=PROVISIONAL), WaitCause.SHARED_APPROVAL),
    ],
)
def test_a_rollback_waits(given, cause):
    assert decide(given).cause is cause


@pytest.mark.parametrize(
    "given",
    [
        facts(failed(**COPIED), STARTING, members=replace(SHOP, restoring=True)),
        facts(failed(migrated=True), members=PROVISIONAL),
        facts(failed(migrated=True), members=SHARED, policy=PolicyAnswer.SETTLED),
    ],
    ids=["the restore has begun", "the other approval is provisional", "no approval would be requested"],
)
def test_a_member_does_not_wait(given):
    assert isinstance(decide(given), RollBack)


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        (facts(presence=Presence.STOPPED_BY_OTHER), "web is no longer running"),
        (facts(others=()), "no other version of web is known to have worked here"),
        (
            facts(restorable=Restorable(irreversible={"2"})),
            "version 2, which it would leave, is marked irreversible",
        ),
    ],
)
def test_a_release_without_a_target_is_escalated(given, reason):
    assert decide(given) == Escalate(reason=reason)


def test_a_removed_snapshot_is_escalated():
    decision = decide(facts(failed(**COPIED), removed_snapshot="S1 was removed"))
    assert decision == Escalate(reason="S1 was removed", unrestorable=True)


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        (facts(failed(phase=Phase.KEPT), UP), "version 2 has recovered and passed a watch"),
        (facts(failed(phase=Phase.ROLLED_BACK, runs=False)), "version 2 is no longer running"),
        (
            facts(others=(GOOD, replace(GOOD, number=4, runs=True, watch_seq=9))),
            "there is a later release of web since",
        ),
    ],
)
def test_no_rollback_is_needed(given, reason):
    assert decide(given) == Nothing(reason=reason)


def test_a_rejected_rollback_of_an_application_is_not_proposed_and_keeps_its_target_for_a_person():
    decision = decide(facts(failed(rejected=True), members=SHOP))
    assert (type(decision), target_of(decision).name) == (Nothing, "1")


def test_a_failed_fix_goes_back_to_the_snapshot_of_the_last_good_release():
    first = failed(number=2, revision=Revision(version="3"), phase=Phase.SUPERSEDED, runs=False, **COPIED)
    given = facts(failed(stopped_at=2 * SECOND, snapshot="S2"), others=(GOOD, first))
    assert given.params_for(decide(given).target) == {"version": "1", "snapshot": "S1"}
