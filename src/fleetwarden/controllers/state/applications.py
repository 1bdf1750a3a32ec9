"""Read the release of an application from its members' histories, and take it back as a whole."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from msgspec.structs import replace

from fleetwarden.controllers.state import releases
from fleetwarden.controllers.state.authors import record_rollback_author
from fleetwarden.controllers.state.watch_finish import end_watch
from fleetwarden.controllers.state.watch_start import follow_up_again, open_watch, step_of
from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind, OutboxRecord, Source
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.policy.authors import Author
from fleetwarden.domain.rollouts.applications import Application, Member, application_of
from fleetwarden.domain.rollouts.members import Others, Progress, others_of
from fleetwarden.domain.rollouts.releases import FailureCause, History, Release
from fleetwarden.domain.rollouts.splits import left_job, missed_release, split_from
from fleetwarden.domain.rollouts.watch import DeployWatch, OnFail, WatchStatus, WatchVerdict
from fleetwarden.ports.stores import Tx
from fleetwarden.ports.watches import WatchDraft

__all__ = [
    "application_to_roll_back",
    "call_others_back",
    "covering_approval",
    "is_being_restored",
    "join_waiting_rollback",
    "needed_snapshots",
    "others",
    "parts_of",
    "record_of",
    "record_recall",
    "removed_snapshot",
    "restores",
    "split_of",
    "take_back_others",
    "watch_of_release",
]


def parts_of(tx: Tx, application: str, names: Sequence[str], *, rollback: bool = False) -> dict[str, Release]:
    """Return each member's latest release within this release of the application, or within its `rollback`."""
    return {
        name: release
        for name, history in tx.releases.these(list(names)).items()
        for release in reversed(history.releases)
        if release.application == application and release.is_rollback == rollback
    }


def record_of(tx: Tx, release: Release | None) -> OutboxRecord | None:
    """Return the outbox record of the release's action. None if it has no action, or retention has removed it."""
    try:
        return None if release is None or release.action_seq is None else tx.outbox.get(release.action_seq)
    except NotFound:
        return None


def application_to_roll_back(tx: Tx, release: Release) -> Application:
    """Return the application that goes back with this release: that of its deploy, without the versions.

    If the rollback restores a snapshot, the members that will not join it are left out, so that nobody waits for them.
    """
    record = record_of(tx, release)
    if record is None or (deployed := application_of(record.request)) is None:
        return Application(id=release.application, members=tuple(Member(name=name) for name in release.members))
    alone = _without_part(tx, release) if deployed.stops_for_s else ()
    members = tuple(replace(each, version="", unconfirmed="") for each in deployed.members if each.name not in alone)
    return replace(deployed, members=members, stops_for_s=deployed.stops_for_s if restores(tx, release) else 0.0)


def _without_part(tx: Tx, release: Release) -> list[str]:
    """Return the members that will not join the release's rollback: they have gone back, or never took it."""
    parts = parts_of(tx, release.application, release.members).items()
    idle = ((name, each) for name, each in parts if each != release and not each.runs)
    untaken = (name for name, each in idle if each.undone or each.phase is Phase.CANCELLED)
    return [*_gone_back_alone(tx, release), *untaken]


def _gone_back_alone(tx: Tx, release: Release) -> list[str]:
    """Return the members that a person has rolled back since the release, by themselves and without the data."""
    now = ((name, each.rolling or each.current) for name, each in tx.releases.these(list(release.members)).items())
    return [name for name, each in now if each and each.is_rollback and not each.application and each.at > release.at]


def restores(tx: Tx, release: Release) -> bool:
    """Whether the release's rollback may restore a snapshot. A member that has not failed follows the one that has."""
    return release.cause is not FailureCause.TOGETHER or not _gone_back_alone(tx, release)


def is_being_restored(tx: Tx, release: Release) -> bool:
    """Whether a member has begun a rollback to the application's snapshot, and waits for the others to stop."""
    parts = parts_of(tx, release.application, release.members, rollback=True).values()
    records = filter(None, (record_of(tx, each) for each in parts if each.phase is Phase.ROLLING))
    applications = filter(None, (application_of(each.request) for each in records))
    return any(each.stops_for_s for each in applications)


def needed_snapshots(tx: Tx, request: ActionRequest) -> tuple[str, ...]:
    """Return the service's snapshots that a member still needs to return to its last good release."""
    application = application_of(request)
    histories = tx.releases.these([request.target] if application is None else list(application.names))
    marks = set()  # a snapshot is named by its application's release, or else by its own id
    for history in histories.values():
        last = history.rolling or history.current
        copied = None if last is None else history.copied_before(last)
        if copied is not None and not copied.is_good:
            marks.add(copied.application or copied.snapshot)
    own = histories[request.target].releases if request.target in histories else ()
    return tuple(each.snapshot for each in own if each.snapshot and (each.application or each.snapshot) in marks)


def removed_snapshot(tx: Tx, history: History, release: Release) -> str:
    """Return why the snapshot for the release's rollback is gone, with the next step, or "" if none is gone."""
    copied = history.copied_before(release)
    parts = parts_of(tx, copied.application, copied.members) if copied.stopped_at and copied.application else {}
    removed = next((each.snapshot for each in (copied, *parts.values()) if each.snapshot_removed), "")
    if not removed:
        return ""
    return (
        f"the snapshot {removed} was removed, so release a fix, or restore a backup and name a version to roll back to"
    )


def others(tx: Tx, request: ActionRequest) -> Others:
    """Return the progress of the other members in this release. Rollbacks wait for each other only for a restore."""
    application, rollback = application_of(request), request.kind == Kind.ROLLBACK
    if application is None or (rollback and not application.stops_for_s):
        return Others()
    for deployed in parts_of(tx, application.id, [request.target]).values() if rollback else ():
        alone = _without_part(tx, deployed)  # since its approval was requested
        application = replace(
            application, members=tuple(each for each in application.members if each.name not in alone)
        )
    parts = parts_of(tx, application.id, application.names, rollback=rollback)
    records = {each: record_of(tx, parts.get(each)) for each in application.names}
    progress = {
        each: Progress(release=parts.get(each), rollout=None if record is None else record.rollout)
        for each, record in records.items()
    }
    return others_of(application, request.target, progress)


def split_of(tx: Tx, history: History, declared: Collection[str]) -> str:
    """Return another member that is left on a different release than this service, or "".

    A rollback, a fix that only this service took, or its failure to catch up can cause that.
    """
    members: list[str] = []
    if history.current is not None and history.current.is_rollback:
        members += history.current.members
    if (left := left_job(history)) is not None:
        members += left.members
    if (missed := missed_release(history)) is not None:
        members += missed.catches_up
    names = [name for name in members if name != history.service and name in declared]
    return split_from(history, tx.releases.these(names).values()) if names else ""


def covering_approval(tx: Tx, request: ActionRequest) -> ActionApproval | None:
    """Return the approval that covers this request as a part of another member's action, once that action has begun."""
    if (application := application_of(request)) is None:
        return None
    names = [name for name in application.names if name != request.target]
    for release in parts_of(tx, application.id, names, rollback=request.kind == Kind.ROLLBACK).values():
        record = record_of(tx, release)
        if record is None or record.approval_seq is None:
            continue
        approval = tx.approvals.get(record.approval_seq)
        approved = application_of(approval.request)
        member = None if approved is None else approved.member(request.target)
        if member is not None and member.version in ("", request.params.get("version")):
            return approval
    return None


def take_back_others(tx: Tx, history: History) -> None:
    """End an application's release on the other members, if this member has left it before it had passed."""
    tried = (each for each in history.releases if each.phase is not Phase.CANCELLED or each.recalled)
    release, name = next((each for each in tried if each.is_deploy), None), history.service
    if release is None or not release.application or release.runs or release.cause is FailureCause.TOGETHER:
        return
    by_hand = release.recalled and history.current is not None and history.current.is_rollback
    if by_hand or release.phase is Phase.ROLLED_BACK:
        _end_on_others(tx, name, release, restoring=False)


def record_recall(tx: Tx, request: ActionRequest) -> None:
    """Record a person who rolls back one member as the author of the other members' rollbacks. Part of commit 1."""
    if request.kind != Kind.ROLLBACK or not request.is_manual:
        return
    history = tx.releases.of(request.target)
    if (left := history.rolling or history.current) is not None and left.application:
        record_rollback_author(tx, request.target, left, Author.of(request))


def call_others_back(tx: Tx, rollback: ActionRequest) -> None:
    """Have the other members roll back too, if this rollback restores a snapshot. Part of commit 1.

    No member restores the snapshot before all have stopped, each in a rollback of its own.
    """
    application = application_of(rollback)
    if rollback.kind != Kind.ROLLBACK or application is None or not application.stops_for_s:
        return
    release = parts_of(tx, application.id, [rollback.target]).get(rollback.target)
    if release is None:
        return
    # A person's rollback overrules the answers that the others' rollbacks have had, such as a rejection or an expiry.
    names = [each for each in application.names if each != rollback.target] if rollback.is_manual else []
    running = (each for each in parts_of(tx, application.id, names).values() if each.runs)
    decided = [each.watch_seq for each in running if each.watch_seq and each.rollback and each.rollback.decided]
    _end_on_others(tx, rollback.target, release, restoring=True)
    if decided:
        for watch in tx.watches.these(decided).values():
            follow_up_again(tx, watch)


def join_waiting_rollback(tx: Tx, deploy: ActionRequest) -> None:
    """Call back a member whose deploy has just ended, if another member's rollback began meanwhile and waits for it."""
    if deploy.kind != Kind.DEPLOY or (application := application_of(deploy)) is None or not application.stops_for_s:
        return
    for name, part in parts_of(tx, application.id, application.names, rollback=True).items():
        if name != deploy.target and part.phase is Phase.ROLLING and (record := record_of(tx, part)):
            call_others_back(tx, record.request)
            return


def _end_on_others(tx: Tx, name: str, release: Release, *, restoring: bool) -> None:
    """Fail the release on each other member that runs it, so that each gets a rollback of its own."""
    reason = f"{name}, which was released with it, {'goes back to a snapshot' if restoring else 'has gone back'}"
    for member, part in _running(tx, name, release, restoring=restoring):
        if part.phase is Phase.FAILED:  # its own rollback has been proposed
            releases.left_alone(tx, member, part)
            continue
        watch = watch_of_release(tx, member, part, Source.FOLLOW)
        verdict = WatchVerdict(status=WatchStatus.FAILED, reason=reason, cause=FailureCause.TOGETHER)
        tx.work.enqueue(step_of(end_watch(tx, watch, verdict), tx.now()))


def watch_of_release(tx: Tx, service: str, release: Release, source: Source) -> DeployWatch:
    """Return the running watch that judges the release. If there is none, withdraw its verdict and open one."""
    watch = tx.watches.running(service)
    if watch is not None and watch.seq == release.watch_seq:
        return watch
    releases.reopened(tx, service, release)
    draft = WatchDraft(
        service=service,
        action_seq=None,
        kind=Kind.DEPLOY,
        source=source,
        version=release.revision.version,
        definition=release.revision.definition,
        changes_version=True,
        on_fail=OnFail.ROLLBACK,
        grace_until=tx.now(),
        deadline=tx.now(),
    )
    return open_watch(tx, draft, watch)


def _running(tx: Tx, name: str, release: Release, *, restoring: bool) -> Iterator[tuple[str, Release]]:
    """Yield the other members that run the release and have not been called back yet, each with its part.

    A member that is still rolling the release out halts by itself. With `restoring`, a fix that is rolling out does not
    hide the part that it replaces.
    """
    for member, history in tx.releases.these([each for each in release.members if each != name]).items():
        fix = history.rolling if restoring and history.rolling and history.rolling.is_deploy else None
        part = next((each for each in history.releases if each.runs and each is not fix), None)
        if part is None or part.application != release.application or part.is_rollback:
            continue
        called_back = part.left_alone or part.cause is FailureCause.TOGETHER  # a person may have kept it since
        if not called_back and part.phase is not Phase.ROLLING:
            yield member, part
