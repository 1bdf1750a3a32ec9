"""Read the record of an application's release, and what its members show."""

from collections.abc import Collection

from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind, OutboxRecord
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.releases import application_release
from fleetwarden.domain.releases.application_release import Reported, key_of
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.releases.history import History, Release
from fleetwarden.domain.releases.mixed_versions import member_apart
from fleetwarden.domain.releases.reports import Progress, Report
from fleetwarden.domain.releases.turns import Proceed, next_turn
from fleetwarden.ports.stores import Tx


def reported(tx: Tx, key: str) -> Reported | None:
    """Return the record with this id and its members' reports, or None if there is no such record."""
    record = tx.applications.get(key) if key else None
    if record is None:
        return None
    names = record.application.names
    histories = tx.releases.these(names)
    reports = {name: _member_report(tx, histories.get(name) or History(service=name), key) for name in names}
    return application_release.reported(record, reports)


def _member_report(tx: Tx, history: History, key: str) -> Report:
    requested = {each.request.kind for each in tx.approvals.open_of(history.service)}

    def progress(kind: Kind) -> tuple[Progress, OutboxRecord | None]:
        release = _part(history, key, kind)
        action = record_of(tx, release)
        rollout = None if action is None else action.rollout
        return Progress(release=release, rollout=rollout, awaits_approval=kind in requested), action

    deploy, _ = progress(Kind.DEPLOY)
    rollback, action = progress(Kind.ROLLBACK)
    returning = None if action is None else application_of(action.request)
    restores = returning is not None and bool(returning.stops_for_s)
    return Report(history=history, deploy=deploy, rollback=rollback, restores=restores)


def _part(history: History, key: str, kind: str) -> Release | None:
    """Return the member's latest deploy or rollback within the release that has this id."""
    own = (each for each in history.releases if key_of(each) == key)
    return next((each for each in own if each.is_rollback == (kind == Kind.ROLLBACK)), None)


def record_of(tx: Tx, release: Release | None) -> OutboxRecord | None:
    """Return the outbox record of the release's action. None if it has no action, or retention has removed it."""
    try:
        return None if release is None or release.action_seq is None else tx.outbox.get(release.action_seq)
    except NotFound:
        return None


def members_of(tx: Tx, release: Release) -> tuple[str, ...]:
    """Return the services that take this release together, its own included. A lone service's release has none."""
    record = tx.applications.get(release.application) if release.application else None
    return () if record is None else record.application.names


def parts_of(tx: Tx, release: Release) -> dict[str, Release]:
    """Return, by member, the deploys that have begun within the application's release that this release belongs to."""
    histories = tx.releases.these(names) if (names := members_of(tx, release)) else {}
    parts = {name: _part(history, release.application, Kind.DEPLOY) for name, history in histories.items()}
    return {name: part for name, part in parts.items() if part is not None}


def turn_of(tx: Tx, request: ActionRequest) -> Proceed:
    """Return what its application lets the request's running rollout do."""
    plan = application_of(request)
    application = None if plan is None else reported(tx, plan.id)
    turn = None if application is None else next_turn(application, request.target, tx.now())
    return turn if isinstance(turn, Proceed) else Proceed()


def may_be_aborted(tx: Tx, record: OutboxRecord) -> bool:
    """Whether an abort would change what the action's rollout does."""
    return record.rollout is not None and record.rollout.may_be_aborted(turn_of(tx, record.request).data)


def may_be_kept(tx: Tx, release: Release) -> bool:
    """Whether this is a failed release that will be kept if it passes another watch."""
    has_members = release.phase is Phase.FAILED and not release.is_rollback
    return application_release.may_be_kept(release, reported(tx, release.application) if has_members else None)


def split_of(tx: Tx, history: History, declared: Collection[str] | None = None) -> str:
    """Return another member that is left on a different release than this service, or "". It has to be `declared`."""
    last = history.last_tried
    if last is None:
        return ""
    joint = next((each.application for each in history.effective if each.application), "")
    application = reported(tx, key_of(last)) or reported(tx, joint)
    if application is None:
        return ""
    ahead = tx.releases.these(application.record.ahead).values() if application.record.ahead else ()
    other = member_apart(application, history.service, ahead)
    return other if declared is None or other in declared else ""


def covering_approval(tx: Tx, request: ActionRequest) -> ActionApproval | None:
    """Return the approval that covers this request as a part of another member's action, once that action has begun."""
    if (application := application_of(request)) is None:
        return None
    for history in tx.releases.these([name for name in application.names if name != request.target]).values():
        record = record_of(tx, _part(history, application.id, request.kind))
        if record is None or record.approval_seq is None:
            continue
        approval = tx.approvals.get(record.approval_seq)
        approved = application_of(approval.request)
        member = None if approved is None else approved.member(request.target)
        if member is not None and member.version in ("", request.params.get("version")):
            return approval
    return None
