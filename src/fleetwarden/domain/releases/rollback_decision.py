"""Decide whether a release is rolled back now, and whether a person has to approve that. Pure.

`decide` answers the follow-up of a failed watch, the reconciler and incidents alike. `APPROVAL_RULES` lists the reasons
for an approval. Policy is applied afterwards, by the gate.
"""

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import Enum, auto

from fleetwarden.domain.actions import ActionRequest
from fleetwarden.domain.availability.allowance import keeps_crashing
from fleetwarden.domain.availability.judgement import is_healthy
from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService, Presence, Service
from fleetwarden.domain.identifiers import SECOND, JsonValue, rfc3339, seconds
from fleetwarden.domain.images import abbreviated
from fleetwarden.domain.protection.record import Companion, Protection, names_of
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases import rollback, versions
from fleetwarden.domain.releases.applications import Application
from fleetwarden.domain.releases.database_errors import DATABASE_UNAVAILABLE
from fleetwarden.domain.releases.gitops import undone_by_sync
from fleetwarden.domain.releases.history import APPROVAL, FailureCause, History, Origin, Release
from fleetwarden.domain.releases.restoring import leaves_volume
from fleetwarden.domain.releases.rollback import Escalate, Nothing, Restorable, Target

RESTART_S = 60.0  # the least time for a release to serve again after one crash
_MAY_NOT_FIT = "the earlier revision may not work with its data"


class DataEffect(Enum):
    """What a rollback does to the data that its release may have changed."""

    NONE = auto()  # the service holds no data, has not changed it, or declares its releases reversible
    KEEPS = auto()  # the earlier revision starts on the data as the release left it
    RESTORES = auto()  # a snapshot replaces the data


class PolicyAnswer(Enum):
    """The policy's verdict on a proposed rollback."""

    ALLOWS = auto()  # unless one of `APPROVAL_RULES` applies
    ASKS = auto()  # it requires approval in any case
    SETTLED = auto()  # no approval would be requested: it denies the rollback, or another member's approval covers it


class OpenApproval(Record):
    """A pending or granted approval of a member's rollback."""

    id: str
    provisional: bool = False  # see `Rollback.provisional`


class Members(Record):
    """What the other members of the release's application have done. The defaults describe a service on its own."""

    application: Application | None = None  # the members that go back together
    restoring: bool = False  # a member's rollback to the snapshot has begun, and waits for this one
    snapshot_skipped: bool = False  # the failed member has gone back without the snapshot, so this one does too
    leader_left: bool = False  # a member that this one waited for in the rollout no longer runs the release
    approved: bool = False  # a member's rollback has begun, under an approval that covers this one
    approvals: tuple[OpenApproval, ...] = ()

    def beside(self, name: str) -> list[str]:
        """Return the other members that go back together with this one."""
        return [] if self.application is None else [each for each in self.application.names if each != name]


class Facts(Record):
    """Everything that the decision on a rollback depends on.

    A caller that only needs the rollback's target can leave out `may_hold_data` and the fields after it, since those
    never change the target.
    """

    service: Service
    seen: ObservedService
    history: History
    release: Release  # the one to take back
    restorable: Restorable = Restorable()
    removed_snapshot: str = ""  # why the snapshot to restore is gone, with the next step
    members: Members = Members()
    may_hold_data: bool = False
    # Set if the data is as the snapshot has it, so that there is nothing to restore: the logs, caches and shared
    # folders that differ nonetheless.
    harmless_changes: tuple[str, ...] | None = None
    database_error: bool = False  # the release's output shows that a database was unavailable
    output_unread: bool = False  # the release's output could not be read in time
    database_healthy: bool = False  # the declared database passes a health check
    policy: PolicyAnswer = PolicyAnswer.ALLOWS

    @property
    def equals_snapshot(self) -> bool:
        return self.harmless_changes is not None

    @property
    def copied(self) -> Release:
        """Return the release whose snapshot the rollback would restore. Without a snapshot, its `stopped_at` is 0."""
        return self.history.copied_before(self.release)

    @property
    def data(self) -> DataEffect:
        """Return what the rollback would do to the data."""
        has_snapshot = bool(self.copied.stopped_at)
        if self.equals_snapshot:
            return DataEffect.KEEPS if self.copied.gaps else DataEffect.NONE
        if has_snapshot and not self.members.snapshot_skipped:
            return DataEffect.RESTORES
        return DataEffect.KEEPS if self.may_hold_data else DataEffect.NONE

    def params_for(self, target: Target) -> Mapping[str, JsonValue]:
        """Return the parameters of the rollback to `target`, with the snapshot that the rollback restores."""
        if self.data is DataEffect.RESTORES and self.copied.snapshot:
            return {**target.params, versions.SNAPSHOT: self.copied.snapshot}
        return target.params


class ApprovalCause(Enum):
    """The reasons why a rollback requires approval whatever its tier."""

    RESTORES_SNAPSHOT = auto()
    SNAPSHOT_SKIPPED = auto()
    MAY_BE_MIGRATING = auto()
    PORT_CLOSED = auto()
    DEPENDANT_FAILED = auto()
    JOB_HAS_RUN = auto()
    VOLUME_NOT_COPIED = auto()
    HALTED_WHILE_SERVING = auto()
    APPLIED_AGAIN = auto()
    NEVER_SEEN_RUNNING = auto()
    OWNED_BY_OTHER_TOOL = auto()
    SERVES_BESIDE_FAILED_MEMBER = auto()
    DATABASE_ERROR = auto()
    OUTPUT_UNREAD = auto()
    SERVES_AFTER_ONE_CRASH = auto()


class ApprovalReason(Record):
    """Why a rollback requires approval. `text` is shown to the approver."""

    cause: ApprovalCause
    text: str


class RollBack(Record):
    """Propose the rollback now."""

    target: Target
    approval_reason: ApprovalReason | None = None

    def asks_for(self, cause: ApprovalCause) -> bool:
        """Whether the rollback requires approval for this cause."""
        return self.approval_reason is not None and self.approval_reason.cause is cause

    def applied_to(self, request: ActionRequest) -> ActionRequest:
        """Return the request for this rollback with its reason for approval, if it has one."""
        if self.asks_for(ApprovalCause.DATABASE_ERROR):
            request = request.with_fact(DATABASE_UNAVAILABLE, value=True)
        return request if self.approval_reason is None else request.with_fact(APPROVAL, self.approval_reason.text)

    @property
    def is_provisional(self) -> bool:
        """Whether another failure of the release would end the need for approval."""
        return self.asks_for(ApprovalCause.SERVES_AFTER_ONE_CRASH)


class WaitCause(Enum):
    """What a rollback waits for."""

    OBSERVATION = auto()
    START_ALLOWANCE = auto()
    RESTART = auto()  # after the release's only crash
    SHARED_APPROVAL = auto()  # which another member of the application has requested


class Wait(Record):
    """Decide again later. `target` is None while the observation is too unclear to choose one."""

    cause: WaitCause
    reason: str
    target: Target | None = None


Decision = RollBack | Wait | Escalate | Nothing


def decide(facts: Facts) -> Decision:
    """Return what to do about the release now."""
    target = find_target(facts)
    if not isinstance(target, Target):
        return target
    name = facts.service.name
    if _is_in_start_allowance(facts):
        reason = f"a replica of {name} is within its start allowance"
        return Wait(cause=WaitCause.START_ALLOWANCE, reason=reason, target=target)
    decision = RollBack(target=target, approval_reason=_approval_reason(facts))
    if decision.approval_reason is None and _may_serve_again(facts):
        return Wait(cause=WaitCause.RESTART, reason=f"{name} is starting again after one crash", target=target)
    if facts.members.application is None:
        return decision
    return _with_application(facts, decision)


def find_target(facts: Facts) -> Target | Wait | Escalate | Nothing:
    """Return the revision to go back to. This is the first step of `decide`.

    If there is no target, return the final decision instead: wait for an observation, escalate, or do nothing.
    """
    service, seen = facts.service, facts.seen
    if seen.presence is not Presence.STARTED:
        return Escalate(reason=f"{service.name} is no longer running")
    if versions.unclear(seen):
        return Wait(cause=WaitCause.OBSERVATION, reason=f"a replica of {service.name} has not reported its version yet")
    if (nothing := rollback.obsolete(facts.history, facts.release.number, service, seen)) is not None:
        return nothing
    target = rollback.stable(facts.history, facts.release.revision, service, facts.restorable, unasked=True)
    target = rollback.checked(target, service, seen)
    if isinstance(target, Target) and facts.removed_snapshot:
        return Escalate(reason=facts.removed_snapshot, unrestorable=True)
    return target


def target_of(decision: Decision | None) -> Target | None:
    """Return the revision that a rollback would go back to: now, after a wait, or on a person's request."""
    return None if decision is None or isinstance(decision, Escalate) else decision.target


def _is_in_start_allowance(facts: Facts) -> bool:
    """Whether the rollback should wait for a new replica that is still starting, and may be migrating its data.

    The rollback does not wait once the application's restore has begun, since that restore replaces the data anyway.
    """
    if facts.members.restoring:
        return False
    return any(each.status is InstanceStatus.STARTING for each in _protected(facts))


def _may_serve_again(facts: Facts) -> bool:
    """Whether the rollback should wait to see if the release restarts after its only crash.

    This applies only if the rollback would leave the data as the release has changed it. The wait lasts for
    `RESTART_S`, or for the longest start time of a replica.
    """
    failure = facts.release.failure
    if failure is None or facts.data is not DataEffect.KEEPS or not _is_spared_one_crash(facts):
        return False
    start_times_s = (each.start_grace_s or each.start_period_s for each in facts.seen.instances)
    return facts.seen.observed_at < failure.at + int(max([RESTART_S, *start_times_s]) * SECOND)


def _with_application(facts: Facts, decision: RollBack) -> Decision:
    """Return the decision for a member of an application, where one approval decides for all members.

    A rejected rollback is not proposed. A rollback that requires approval waits for another member's open approval.
    """
    if facts.release.rejected and not facts.members.approved:
        return Nothing(reason="the rollback of its application was rejected", target=decision.target)
    if facts.policy is PolicyAnswer.ALLOWS:
        needs_approval = decision.approval_reason is not None
    else:
        needs_approval = facts.policy is PolicyAnswer.ASKS
    # A provisional approval expires when its release recovers, so a member that needs a firm one requests its own.
    shared = [each for each in facts.members.approvals if decision.is_provisional or not each.provisional]
    if needs_approval and shared:
        reason = f"its rollback is a part of approval {shared[0].id}"
        return Wait(cause=WaitCause.SHARED_APPROVAL, reason=reason, target=decision.target)
    return decision


# The rules of `APPROVAL_RULES`. Each returns its text for the approver, or "" if the rule does not apply.


def _restores_snapshot(facts: Facts) -> str:
    """Require approval for every restore of a snapshot, since the restore sets later writes aside."""
    return writes_at_stake(facts.copied, facts.seen, facts.members.beside(facts.service.name))


def _snapshot_skipped(facts: Facts) -> str:
    """Require approval if a snapshot exists and this rollback will not restore it."""
    if facts.equals_snapshot or not facts.copied.stopped_at:
        return ""
    return "another member has gone back without the snapshot, and the earlier release may not work with the data"


def _may_be_migrating(facts: Facts) -> str:
    """Require approval to stop a new replica that may still be migrating its data."""
    if not _protected(facts):
        return ""
    return "a new replica has never been ready, and may still be migrating its data"


def _port_closed(facts: Facts) -> str:
    """Require approval to stop a release that runs, and has failed only because it does not answer."""
    if facts.release.cause is not FailureCause.PORT:
        return ""
    return "the release does not answer yet, and may be migrating its data"


def _dependant_failed(facts: Facts) -> str:
    """Require approval if only the failure of a dependant speaks against the release."""
    if facts.release.cause is not FailureCause.DEPENDANT:
        return ""
    return "the release itself serves, and the failure of its dependant may have another cause"


def _job_has_run(facts: Facts) -> str:
    """Require approval if a job may have migrated the data, unless the service declares its releases reversible."""
    if not facts.release.migrated or facts.service.rollout.reversible is True:
        return ""
    return f"a job of the release has run, and {_MAY_NOT_FIT}"


def _volume_not_copied(facts: Facts) -> str:
    """Require approval if the release has run with a writable volume, of which its platform takes no copy."""
    if facts.release.cause is FailureCause.NOT_PULLED or not leaves_volume(facts.service, facts.seen):
        return ""
    return f"the release could write to a volume that has no copy, and {_MAY_NOT_FIT}"


def _halted_while_serving(facts: Facts) -> str:
    """Require approval if the rollout ended halfway, and a replica of the release is ready."""
    if facts.release.cause is not FailureCause.HALTED or not _serves(facts):
        return ""
    return f"the release has not failed, and {_MAY_NOT_FIT}"


def _applied_again(facts: Facts) -> str:
    """Require approval if another tool has released a revision that had already failed here."""
    release = facts.release
    failed_before = any(each.has_failed for each in facts.history.before(release) if each.revision == release.revision)
    if release.origin is not Origin.EXTERNAL or not failed_before:
        return ""
    return "another tool has applied this failed revision again"


def _never_seen_running(facts: Facts) -> str:
    """Require approval if the target is the template that a workload had while it was scaled to zero."""
    target = find_target(facts)
    if not (isinstance(target, Target) and target.release.dormant):
        return ""
    return "the plane has never seen the earlier version run"


def _owned_by_other_tool(facts: Facts) -> str:
    """Require approval to undo another tool's release, unless `rollout.roll_back_external` allows that."""
    if facts.release.origin is not Origin.EXTERNAL or facts.service.rollout.roll_back_external:
        return ""
    if facts.seen.synced_by:
        return undone_by_sync(facts.seen.synced_by)
    return "another tool made the release, and may own it (see rollout.roll_back_external)"


def _serves_beside_failed_member(facts: Facts) -> str:
    """Require approval for a member that serves, and goes back only because another member does.

    This member may have migrated the data itself. No approval is required if it waited in the rollout for a member that
    no longer runs the release.
    """
    if facts.release.cause is not FailureCause.TOGETHER or facts.members.leader_left or not _serves(facts):
        return ""
    return f"the release has not failed, and {_MAY_NOT_FIT}"


def _database_error(facts: Facts) -> str:
    """Require approval if an outage of the database may have caused the failure.

    If the database is healthy, the error in the output is the release's own, and the rule does not apply.
    """
    if not facts.database_error or facts.database_healthy:
        return ""
    return f"its output shows that its database was unavailable, and {_MAY_NOT_FIT}"


def _output_unread(facts: Facts) -> str:
    """Ask if nothing rules out that an outage of the database has failed the release."""
    if not facts.output_unread or facts.database_healthy:
        return ""
    return f"its output could not be read to rule out a database outage, and {_MAY_NOT_FIT}"


def _serves_after_one_crash(facts: Facts) -> str:
    """Require approval if the release has crashed only once, and is healthy again."""
    if not (_is_spared_one_crash(facts) and is_healthy(facts.seen)):
        return ""
    return f"the release serves again after one crash, and {_MAY_NOT_FIT}"


_RESTORES = frozenset({DataEffect.RESTORES})
_KEEPS = frozenset({DataEffect.KEEPS})
_NO_RESTORE = frozenset({DataEffect.KEEPS, DataEffect.NONE})

# Each row has a cause, the effects on data that it applies to, and a function that returns its text or "".
# The first row with a text wins.
APPROVAL_RULES: tuple[tuple[ApprovalCause, frozenset[DataEffect], Callable[[Facts], str]], ...] = (
    (ApprovalCause.RESTORES_SNAPSHOT, _RESTORES, _restores_snapshot),
    (ApprovalCause.SNAPSHOT_SKIPPED, _NO_RESTORE, _snapshot_skipped),
    (ApprovalCause.MAY_BE_MIGRATING, _NO_RESTORE, _may_be_migrating),
    (ApprovalCause.PORT_CLOSED, _KEEPS, _port_closed),
    (ApprovalCause.DEPENDANT_FAILED, _NO_RESTORE, _dependant_failed),
    (ApprovalCause.JOB_HAS_RUN, _NO_RESTORE, _job_has_run),
    (ApprovalCause.VOLUME_NOT_COPIED, _NO_RESTORE, _volume_not_copied),
    (ApprovalCause.HALTED_WHILE_SERVING, _KEEPS, _halted_while_serving),
    (ApprovalCause.APPLIED_AGAIN, _NO_RESTORE, _applied_again),
    (ApprovalCause.NEVER_SEEN_RUNNING, _NO_RESTORE, _never_seen_running),
    (ApprovalCause.OWNED_BY_OTHER_TOOL, _NO_RESTORE, _owned_by_other_tool),
    (ApprovalCause.SERVES_BESIDE_FAILED_MEMBER, _KEEPS, _serves_beside_failed_member),
    (ApprovalCause.DATABASE_ERROR, _KEEPS, _database_error),
    (ApprovalCause.OUTPUT_UNREAD, _KEEPS, _output_unread),
    (ApprovalCause.SERVES_AFTER_ONE_CRASH, _KEEPS, _serves_after_one_crash),
)


def _approval_reason(facts: Facts) -> ApprovalReason | None:
    """Return the first reason of `APPROVAL_RULES` that applies."""
    data = facts.data
    for cause, effects, rule in APPROVAL_RULES:
        text = rule(facts) if data in effects else ""
        if text:
            return ApprovalReason(cause=cause, text=text)
    return None


def writes_at_stake(copied: Release, seen: ObservedService, others: Sequence[str] = ()) -> str:
    """Return what an approver loses by restoring the snapshot that was taken before the release `copied`.

    `others` are the members that go back too.
    """
    minutes = math.ceil(seconds(seen.observed_at - copied.stopped_at) / 60)
    taken = f"{rfc3339(copied.stopped_at)}, {minutes} min before this request"
    clauses = [f"it restores the snapshot of {taken}, and sets aside every write since"]
    if others:
        clauses.append(f"it takes back {', '.join(others)} too")
    if copied.gaps:
        clauses.append(f"{names_of(copied.gaps)} had no copy, and is not restored")
    before, now = ((each or Protection()).companions for each in (copied.protection, seen.protection))
    clauses += [
        f"{each.service} now has another image ({abbreviated(each.image)}), and may not read the snapshot's files"
        for each in changed_servers(before, now)
    ]
    return "; ".join(clauses)


def changed_servers(copied: Iterable[Companion], present: Iterable[Companion]) -> list[Companion]:
    """Return each server whose image has changed since the snapshot, and so may not read the snapshot's files."""
    images = {each.service: each.image_id for each in copied if each.is_server}
    return [each for each in present if images.get(each.service, each.image_id) != each.image_id]


def _protected(facts: Facts) -> list[ObservedInstance]:
    """Return the replicas that may be migrating their data, which the rollback may not stop without approval.

    A replica that keeps crashing does not count. No replica counts if a person has aborted the release.
    """
    if facts.release.cause is FailureCause.ABORTED:
        return []
    seen = facts.seen
    return [each for each in seen.instances if each.protected and not keeps_crashing(each, seen.observed_at)]


def _serves(facts: Facts) -> bool:
    """Whether a replica of the release is ready."""
    version = facts.release.revision.version
    return any(each.status is InstanceStatus.UP and each.version == version for each in facts.seen.instances)


def _is_spared_one_crash(facts: Facts) -> bool:
    """Whether the release has crashed only once, and policy would not require approval of its rollback anyway."""
    return facts.policy is not PolicyAnswer.ASKS and _crashed_once(facts.release, facts.seen)


def _crashed_once(release: Release, seen: ObservedService) -> bool:
    """Whether the release had served, and its only failure is one restart by the platform or by a repair."""
    if release.cause is not FailureCause.UNHEALTHY or release.relapsed:
        return False
    has_served = release.ready_at or release.partial  # on all replicas, or on those that its rollout reached
    if not has_served:
        return False
    own = [each for each in seen.instances if not each.outdated and each.version == release.revision.version]
    restarts = max((each.restarts for each in own), default=0)
    if restarts:
        return restarts == 1
    replaced_by_repair = bool(own) and all((each.started_at or 0) > release.at for each in own)
    return replaced_by_repair and is_healthy(seen)
