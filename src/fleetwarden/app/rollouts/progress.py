"""The progress of a service's latest rollout, whoever made it, from its first proposal to the end of its watch."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.responses import rollouts as responses
from fleetwarden.app.responses.rollouts import RolloutState
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.reconciler.controller import ReconcileStatus
from fleetwarden.controllers.rollouts.rollback import AWAITS
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.controllers.state.watch_finish import PENDING
from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind, OutboxRecord, Source
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.fleet import InstanceStatus, ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, Micros, rfc3339
from fleetwarden.domain.lifecycles import OPEN_RECORDS, ApprovalState, OutboxState
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollouts import releases, revisions, versions
from fleetwarden.domain.rollouts.rollback import UNRESTORED
from fleetwarden.domain.rollouts.steps import is_rolling
from fleetwarden.domain.rollouts.summary import activity, is_paused
from fleetwarden.domain.rollouts.watch import DeployWatch, OnFail, WatchStatus
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Page, Store, Tx

__all__ = ["RolloutProgress"]

RECORDS_READ = 200
PROPOSAL_WAIT: Micros = 15 * SECOND  # then `done` no longer waits for a rollback's proposal, which a freeze may defer
_BY_WATCH = {
    WatchStatus.RUNNING: RolloutState.WATCHING,
    WatchStatus.SUCCESS: RolloutState.SUCCEEDED,
    WatchStatus.FAILED: RolloutState.FAILED,
}


class _Found(Record):
    state: RolloutState
    message: str
    record: OutboxRecord | None = None
    watch: DeployWatch | None = None
    until: Micros | None = None
    proposing: bool = False  # its rollback is about to be proposed


class RolloutProgress:
    """`reconciled` returns a service's status after the last pass."""

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        reconciled: Callable[[str], ReconcileStatus | None],
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._observations = observations
        self._reconciled = reconciled

    def of(self, caller: Caller, name: str, *, fresh: bool = True) -> responses.Rollout:
        """With `fresh`, the service is observed now. Raises Forbidden or NotFound."""
        require(caller, Role.VIEWER)
        files = self._configuration.current()
        service = self._store.read(lambda tx: effective_configuration(tx, files, [name])).last_good_fleet.services.get(
            name
        )
        if service is None:
            raise NotFound(f"no service {name!r} in the registry")
        observed = self._observations.seen(service) if fresh else self._observations.last_of(name)
        found = self._store.read(lambda tx: self._upcoming(tx, service, observed) or _latest(tx, name, observed))
        found = _unless_quarantined(found, revisions.as_rebuilt(service, observed))
        record, watch = found.record, found.watch
        version = watch.version if watch is not None else "" if record is None else record.request.params.get("version")
        rollout = None if record is None or record.state is not OutboxState.RUNNING else record.rollout
        return {
            "service": name,
            "state": found.state,
            "done": found.state.is_final and not found.proposing,
            "message": found.message,
            "version": version or None,
            "action_id": None if record is None else record.id,
            "watch_id": None if watch is None else watch.id,
            "updated": None if rollout is None else rollout.updated,
            "total": None if rollout is None else rollout.total,
            "until": rfc3339(found.until),
            "commands": _commands(found),
            "revisions": _by_revision(observed),
        }

    def _upcoming(self, tx: Tx, service: Service, observed: ObservedService | None) -> _Found | None:
        """A rollout that has not begun or been noticed yet. A pipeline must not take the one before for it."""
        name = service.name
        if tx.outbox.rollout_of(name) or ((record := tx.outbox.open_of(name)) and is_rolling(record.request)):
            return None
        for approval in tx.approvals.open_of(name):
            if is_rolling(approval.request) and approval.request.source != Source.DEPLOY_WATCH:
                return _Found(state=RolloutState.PENDING, message=f"it {_approval_state(approval)}")
        if observed is None:
            return None
        known = tx.releases.of(name)
        if (
            service.capabilities.adopts
            and (after := releases.observed_in(known, observed)).external
            and after.current != known.current
        ):
            return _Found(
                state=RolloutState.PENDING, message="another tool has released it; its watch is about to begin"
            )
        service = revisions.as_rebuilt(service, observed)
        if service.quarantined or service.rolled_back or (differs := versions.differing(service, observed)) is None:
            return None
        status = self._reconciled(name)
        if status is None or status.kind != Kind.DEPLOY:
            return _Found(state=RolloutState.PENDING, message=differs)
        refused = (status.block is not None and status.block.final) or status.code == "backing_off"
        state = RolloutState.FAILED if refused else RolloutState.PENDING
        return _Found(state=state, message=f"{differs}: {status.reason}")


def _repairs(request: ActionRequest) -> bool:
    return request.kind == Kind.RESTART and request.source == Source.RECONCILER and not revisions.releases_edit(request)


def _is_rollout(request: ActionRequest) -> bool:
    """A repair of all replicas is not one: it must not hide the release that has failed."""
    return is_rolling(request) and not request.dry_run and not _repairs(request)


def _latest(tx: Tx, name: str, observed: ObservedService | None) -> _Found:
    records = (each for each in tx.outbox.list(Page(target=name, limit=RECORDS_READ)) if _is_rollout(each.request))
    record = (
        next(records, None) if (running := tx.outbox.rollout_of(name)) is None or _repairs(running.request) else running
    )
    watch = tx.watches.newest_change(name)
    if (
        record is not None
        and record.request.source == Source.DEPLOY_WATCH
        and (watch is None or watch.source != releases.EXTERNAL or watch.started < record.prepared_at)
    ):
        message = f"{record.request.reason}; {_rollback_result(tx, record)}"
        return _Found(state=RolloutState.FAILED, message=message, record=record, watch=_rolled_back(tx, record))
    if record is not None and record.state in OPEN_RECORDS:
        return _running(record)
    ended_at = 0 if record is None else record.finished_at or 0
    if record is not None and (watch is None or watch.started < ended_at):
        watch = tx.watches.of_action(record.seq)
        detail = record.note if record.outcome is None else record.outcome.detail
        if record.state is not OutboxState.SUCCEEDED:
            return _ended(tx, RolloutState.FAILED, detail, record, watch)
        if watch is None or watch.status is WatchStatus.REPLACED:
            return _Found(state=RolloutState.SUCCEEDED, message=detail, record=record)
    if watch is None:
        return _Found(state=RolloutState.NONE, message="no rollout is recorded")
    own = None if watch.source == releases.EXTERNAL else record
    if watch.status is not WatchStatus.RUNNING:
        return _ended(tx, _BY_WATCH.get(watch.status, RolloutState.UNVERIFIED), watch.reason, own, watch)
    if observed is not None and observed.rolling_out:
        return _Found(state=RolloutState.PROGRESSING, message=observed.detail or "rolling out", record=own, watch=watch)
    message = "its watch has found no failure so far"
    return _Found(state=RolloutState.WATCHING, message=message, record=own, watch=watch, until=watch.deadline)


def _unless_quarantined(found: _Found, service: Service) -> _Found:
    """A declared version that will not be deployed has failed, however the rollout before it ended."""
    by_hand = found.record is not None and found.record.request.is_manual
    if service.quarantined and found.state.is_final and found.state is not RolloutState.FAILED and not by_hand:
        return _Found(state=RolloutState.FAILED, message=service.quarantined)
    return found


def _ended(tx: Tx, state: RolloutState, reason: str, record: OutboxRecord | None, watch: DeployWatch | None) -> _Found:
    """A failed release is not done until its rollback is proposed, so that a pipeline's last line names the result."""
    if watch is None or not watch.follow_up:
        return _Found(state=state, message=reason, record=record, watch=watch)
    proposing = watch.follow_up == PENDING and tx.now() < (watch.ended_at or 0) + PROPOSAL_WAIT
    message = f"{reason}; {_follow_up(tx, watch)}"
    return _Found(state=state, message=message, record=record, watch=watch, proposing=proposing)


def _follow_up(tx: Tx, watch: DeployWatch) -> str:
    """The stored text, unless it is out of date."""
    if watch.follow_up == PENDING:
        return "its rollback is about to be proposed"
    if AWAITS in watch.follow_up:
        for approval in tx.approvals.list(Page(target=watch.service, limit=RECORDS_READ)):
            if (approval.request.kind, approval.request.source) == (Kind.ROLLBACK, Source.DEPLOY_WATCH):
                return f"its rollback {_approval_state(approval)}"
    return watch.follow_up


def _approval_state(approval: ActionApproval) -> str:
    if approval.status is ApprovalState.PENDING:
        return f"{AWAITS} {approval.id}: fleetwarden approvals grant {approval.id}"
    if approval.status is ApprovalState.GRANTED:
        return f"is approved ({approval.id})"
    if approval.status is ApprovalState.REJECTED:
        return f"was rejected ({approval.id})"
    return f"was not executed: approval {approval.id} is {approval.status}"


def _rollback_result(tx: Tx, rollback: OutboxRecord) -> str:
    """Only a watch shows that a rollback has helped. If a repair's watch has replaced its own, that one decides."""
    if rollback.state in OPEN_RECORDS:
        return "it is being rolled back"
    if rollback.state is not OutboxState.SUCCEEDED:
        return f"its rollback ended as {rollback.state} ({rollback.id})"
    if rollback.outcome is not None and (rest := rollback.outcome.evidence.get(UNRESTORED)):
        return f"it was rolled back in part: {rest}"
    watch = tx.watches.of_action(rollback.seq)
    for _ in range(RECORDS_READ):
        if watch is None or watch.replaced_by is None:
            break
        watch = tx.watches.get(watch.replaced_by)
    if watch is None or watch.status in (WatchStatus.UNOBSERVED, WatchStatus.REPLACED):
        return "it was rolled back"
    if watch.status is WatchStatus.RUNNING:
        return f"it was rolled back, and watch {watch.id} is running"
    if watch.status is WatchStatus.FAILED:
        return f"its rollback did not help ({watch.reason})"
    return "its rollback has succeeded"


def _rolled_back(tx: Tx, rollback: OutboxRecord) -> DeployWatch | None:
    """The failed watch that led to this rollback."""
    watches = tx.watches.of_versions(rollback.request.target, RECORDS_READ)
    failed = (each for each in watches if each.status is WatchStatus.FAILED and each.on_fail is OnFail.ROLLBACK)
    return next((each for each in failed if each.started <= rollback.prepared_at), None)


def _running(record: OutboxRecord) -> _Found:
    rollout = record.rollout
    if rollout is None or record.state is not OutboxState.RUNNING:
        return _Found(state=RolloutState.PENDING, message=f"{record.id} is {record.state}", record=record)
    if is_paused(rollout):
        return _Found(state=RolloutState.PAUSED, message=activity(rollout), record=record, until=rollout.until)
    return _Found(state=RolloutState.PROGRESSING, message=activity(rollout), record=record)


def _commands(found: _Found) -> list[str]:
    if found.state is RolloutState.FAILED:
        return []
    if found.record is not None and found.record.state is OutboxState.RUNNING and (rollout := found.record.rollout):
        promote = ["promote"] if rollout.until or rollout.needs_person else []
        return [] if rollout.halt else ["resume" if rollout.paused_by else "pause", *promote, "abort"]
    running = found.watch is not None and found.watch.status is WatchStatus.RUNNING
    return ["abort"] if running and found.watch is not None and found.watch.on_fail is OnFail.ROLLBACK else []


def _by_revision(observed: ObservedService | None) -> list[responses.RevisionCount]:
    total, ready = Counter[tuple[str, str]](), Counter[tuple[str, str]]()
    for replica in () if observed is None else observed.instances:
        template = "" if observed is None or replica.outdated else observed.template
        key = replica.version, replica.definition or template
        total[key] += 1
        ready[key] += replica.status is InstanceStatus.UP
    return [
        {
            "version": version or None,
            "definition": definition or None,
            "replicas": count,
            "ready": ready[version, definition],
        }
        for (version, definition), count in total.items()
    ]
