"""The progress of a service's latest rollout, whoever made it, from its first proposal to the end of its watch."""

from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.responses import rollouts as responses
from fleetwarden.app.responses.rollouts import RolloutState
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.reconciler.controller import ReconcileStatus
from fleetwarden.controllers.state.application_reports import may_be_aborted
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind, OutboxRecord, Source
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.fleet import InstanceStatus, ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, Micros, rfc3339, show_id
from fleetwarden.domain.lifecycles import OPEN_RECORDS, ApprovalState, OutboxState, Phase
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases import revisions, versions
from fleetwarden.domain.releases.history import History, Origin, Release, Rollback
from fleetwarden.domain.releases.rollback import as_observed
from fleetwarden.domain.rollouts.report import failure_report
from fleetwarden.domain.rollouts.steps import is_rolling
from fleetwarden.domain.rollouts.work import waits_for_work
from fleetwarden.domain.watches.watch import DeployWatch, OnFail, WatchStatus
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Page, Store, Tx
from fleetwarden.wording.outputs import in_full
from fleetwarden.wording.progress import activity, is_paused

RECORDS_READ = 200
PROPOSAL_WAIT: Micros = 15 * SECOND  # then `done` no longer waits for a rollback's proposal, which a freeze may defer
_BY_WATCH = {WatchStatus.SUCCESS: RolloutState.SUCCEEDED, WatchStatus.FAILED: RolloutState.FAILED}


class _Found(Record):
    state: RolloutState
    message: str
    record: OutboxRecord | None = None
    watch: DeployWatch | None = None
    until: Micros | None = None
    abortable: bool = False  # its running rollout
    proposing: bool = False  # its rollback is about to be proposed


class RolloutProgress:
    """Reports how far a service's latest rollout is. `reconciled` returns a service's status after the last pass."""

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
        """Return the service's latest rollout. With `fresh`, observe the service now. Raises Forbidden or NotFound."""
        require(caller, Role.VIEWER)
        files = self._configuration.current()
        service = self._store.read(lambda tx: effective_configuration(tx, files, [name])).last_good_fleet.services.get(
            name
        )
        if service is None:
            raise NotFound(f"no service {name!r} in the registry")
        observed = self._observations.seen(service) if fresh else self._observations.last_of(name)

        def read(tx: Tx) -> tuple[History, _Found]:
            history = tx.releases.of(name)
            return history, self._upcoming(tx, history, service, observed) or _last_rollout(tx, history, observed)

        history, found = self._store.read(read)
        found = _unless_quarantined(found, revisions.as_rebuilt(service, observed))
        record, watch = found.record, found.watch
        version = watch.version if watch is not None else "" if record is None else record.request.params.get("version")
        watched = (each.name for each in history.releases if watch is not None and each.watch_seq == watch.seq)
        rollout = None if record is None or record.state is not OutboxState.RUNNING else record.rollout
        return {
            "service": name,
            "state": found.state,
            "done": found.state.is_final and not found.proposing,
            "message": found.message,
            "version": version or None,
            "exact_version": next(watched, version) or None,
            "action_id": None if record is None else record.id,
            "watch_id": None if watch is None else watch.id,
            "updated": None if rollout is None else rollout.updated,
            "total": None if rollout is None else rollout.total,
            "until": rfc3339(found.until),
            "commands": _available_commands(found),
            "revisions": _replicas_by_revision(observed),
        }

    def _upcoming(self, tx: Tx, history: History, service: Service, observed: ObservedService | None) -> _Found | None:
        """Find a rollout that is due but has not begun, so that a pipeline does not mistake the previous one for it."""
        name = service.name
        if tx.outbox.rollout_of(name) or ((record := tx.outbox.open_of(name)) and is_rolling(record.request)):
            return None
        for approval in tx.approvals.open_of(name):
            if is_rolling(approval.request) and approval.request.source != Source.DEPLOY_WATCH:
                return _Found(state=RolloutState.PENDING, message=f"it {_describe_approval_state(approval)}")
        if observed is None:
            return None
        current = as_observed(history, service, observed).current
        if current is not None and current.origin is Origin.EXTERNAL and current.watch_seq is None:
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
    """Whether the request counts as a rollout. A repair does not, since it would hide the release that has failed."""
    return is_rolling(request) and not request.dry_run and not _repairs(request)


def _last_rollout(tx: Tx, history: History, observed: ObservedService | None) -> _Found:
    """Describe the latest release, or else a later restart or an action that has changed nothing yet."""
    name, release = history.service, history.latest
    records = (each for each in tx.outbox.list(Page(target=name, limit=RECORDS_READ)) if _is_rollout(each.request))
    running = tx.outbox.rollout_of(name)
    record = next(records, None) if running is None or _repairs(running.request) else running
    if record is not None and (release is None or (record.finished_at or release.at + 1) > release.at):
        release = None
    elif release is not None and record is not None and record.seq != release.action_seq:
        record = None
    failed = None if record is None else history.of_rollback(record.request.key)
    judged_again = release is not None and release.failure is not None and release.origin is not Origin.ROLLBACK
    if record is not None and failed is not None and not judged_again:
        message = f"{record.request.reason}; {_rollback_result(record, release)}"
        return _Found(state=RolloutState.FAILED, message=message, record=record, watch=_watch_of(tx, failed))
    if record is not None and (release is None or not (release.watch_seq or release.failure)):
        return _of_action(tx, record, observed)
    if release is None:
        return _Found(state=RolloutState.NONE, message="no rollout is recorded")
    return _of_release(tx, release, record, observed)


def _watch_of(tx: Tx, release: Release) -> DeployWatch | None:
    return None if release.watch_seq is None else tx.watches.these([release.watch_seq]).get(release.watch_seq)


def _of_action(tx: Tx, record: OutboxRecord, observed: ObservedService | None) -> _Found:
    """Describe a rolling restart, or a rollout that has not got as far as a watch."""
    if record.state in OPEN_RECORDS:
        return _progress_of_open_action(tx, record)
    detail = record.note if record.outcome is None else in_full(failure_report(record.rollout, record.outcome))
    watch = tx.watches.of_action(record.seq)
    if record.state is not OutboxState.SUCCEEDED:
        return _Found(state=RolloutState.FAILED, message=detail, record=record, watch=watch)
    if watch is None or watch.status is WatchStatus.REPLACED:
        return _Found(state=RolloutState.SUCCEEDED, message=detail, record=record)
    if watch.status is WatchStatus.RUNNING:
        return _progress_while_watching(record, watch, observed)
    state = _BY_WATCH.get(watch.status, RolloutState.UNVERIFIED)
    message = "; ".join(filter(None, (in_full(watch.failure) or watch.reason, watch.follow_up)))
    return _Found(state=state, message=message, record=record, watch=watch)


def _progress_while_watching(
    record: OutboxRecord | None, watch: DeployWatch, observed: ObservedService | None
) -> _Found:
    if observed is not None and observed.rolling_out:
        return _Found(
            state=RolloutState.PROGRESSING, message=observed.detail or "rolling out", record=record, watch=watch
        )
    message = "its watch has found no failure so far"
    return _Found(state=RolloutState.WATCHING, message=message, record=record, watch=watch, until=watch.deadline)


def _of_release(tx: Tx, release: Release, record: OutboxRecord | None, observed: ObservedService | None) -> _Found:
    """Describe a release by its phase and its watch.

    A failed release is not done until its rollback is proposed, so that a pipeline's last line names the result.
    """
    watch = _watch_of(tx, release)
    found = partial(_Found, record=record, watch=watch)
    if release.phase is Phase.KEPT:
        return found(state=RolloutState.SUCCEEDED, message="it had failed, and is kept since it has passed a watch")
    if release.failure is not None:
        proposing = release.rollback is not None and not release.rollback.decided
        text = in_full(release.failure.reason)
        if record is not None and record.outcome is not None and not (record.outcome.ok or release.ready_at):
            text = in_full(failure_report(record.rollout, record.outcome)) if record.rollout else text
        message = "; ".join(filter(None, (text, _describe_follow_up(tx, release.rollback, release.failure.at, watch))))
        proposing = proposing and tx.now() < release.failure.at + PROPOSAL_WAIT
        return found(state=RolloutState.FAILED, message=message, proposing=proposing)
    if watch is not None and watch.status is WatchStatus.RUNNING:
        return _progress_while_watching(record, watch, observed)
    if release.phase is Phase.PASSED:  # perhaps not its own watch, but a later one
        message = watch.reason if watch is not None and watch.proven else "it has passed a watch"
        return found(state=RolloutState.SUCCEEDED, message=message)
    return found(state=RolloutState.UNVERIFIED, message=f"it is {release.phase}" if watch is None else watch.reason)


def _unless_quarantined(found: _Found, service: Service) -> _Found:
    """Report a failure if the declared version is in quarantine, however the previous rollout has ended."""
    by_hand = found.record is not None and found.record.request.is_manual
    if service.quarantined and found.state.is_final and found.state is not RolloutState.FAILED and not by_hand:
        return _Found(state=RolloutState.FAILED, message=service.quarantined)
    return found


def _describe_follow_up(tx: Tx, rollback: Rollback | None, failed_at: Micros, watch: DeployWatch | None) -> str:
    if rollback is not None and not rollback.decided:
        late = tx.now() >= failed_at + PROPOSAL_WAIT
        return "its rollback is deferred: see fleetwarden explain" if late else "its rollback is about to be proposed"
    if rollback is not None and rollback.approval_seq is not None:
        with suppress(NotFound):  # retention has removed it
            approval = tx.approvals.get(rollback.approval_seq)
            while approval.superseded_by is not None:
                approval = tx.approvals.get(approval.superseded_by)
            return f"its rollback {_describe_approval_state(approval)}"
    if watch is not None:
        return watch.follow_up
    return f"no action is taken: {rollback.refusal}" if rollback is not None and rollback.refusal else ""


def _describe_approval_state(approval: ActionApproval) -> str:
    if approval.status is ApprovalState.PENDING:
        return f"waits for approval {approval.id}: fleetwarden approvals grant {approval.id}"
    if approval.status is ApprovalState.GRANTED:
        return f"is approved ({approval.id})"
    if approval.status is ApprovalState.REJECTED:
        return f"was rejected ({approval.id})"
    return f"was not executed: approval {approval.id} is {approval.status}"


def _rollback_result(record: OutboxRecord, restored: Release | None) -> str:
    """Say how far a rollback is. It has succeeded only once the restored revision has passed its watch."""
    if record.state in OPEN_RECORDS:
        return "it is being rolled back"
    if record.state is not OutboxState.SUCCEEDED:
        return f"its rollback ended as {record.state} ({record.id})"
    if restored is not None and restored.unrestored:
        return f"it was rolled back in part: {restored.unrestored}"
    if restored is not None and restored.verified:
        return "its rollback has succeeded"
    if restored is not None and restored.failure is not None:
        return f"its rollback did not help ({in_full(restored.failure.reason)})"
    if restored is not None and restored.phase is Phase.WATCHING:
        return f"it was rolled back, and watch {show_id('V', restored.watch_seq or 0)} is running"
    return "it was rolled back"


def _progress_of_open_action(tx: Tx, record: OutboxRecord) -> _Found:
    rollout = record.rollout
    if rollout is None or record.state is not OutboxState.RUNNING:
        return _Found(state=RolloutState.PENDING, message=f"{record.id} is {record.state}", record=record)
    found = _Found(
        state=RolloutState.PROGRESSING, message=activity(rollout), record=record, abortable=may_be_aborted(tx, record)
    )
    return replace(found, state=RolloutState.PAUSED, until=rollout.until) if is_paused(rollout) else found


def _available_commands(found: _Found) -> list[str]:
    if found.state is RolloutState.FAILED:
        return []
    if found.record is not None and found.record.state is OutboxState.RUNNING and (rollout := found.record.rollout):
        promote = ["promote"] if rollout.until or rollout.needs_person or waits_for_work(rollout) else []
        return ["resume" if rollout.paused_by else "pause", *promote, "abort"] if found.abortable else []
    running = found.watch is not None and found.watch.status is WatchStatus.RUNNING
    return ["abort"] if running and found.watch is not None and found.watch.on_fail is OnFail.ROLLBACK else []


def _replicas_by_revision(observed: ObservedService | None) -> list[responses.RevisionCount]:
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
