"""Keep release histories in step with observations, and start the watches that no action starts.

Those are for a release by another tool, such as Helm or `docker compose up`, for one that still runs without a verdict,
and for a failed one that has recovered.
"""

from collections.abc import Mapping, Sequence
from enum import Enum, auto
from functools import partial

from fleetwarden.controllers.admission.drift import BATCH_MAX, is_settled
from fleetwarden.controllers.admission.gate import withdraw
from fleetwarden.controllers.state import releases
from fleetwarden.controllers.state.application_reports import may_be_kept
from fleetwarden.controllers.state.application_turns import take_turns
from fleetwarden.controllers.state.escalations import escalate_service
from fleetwarden.controllers.state.rollback_queue import queue_next_attempt
from fleetwarden.controllers.state.symptoms import alerts_against
from fleetwarden.controllers.state.watch_finish import cause_of, end_watch
from fleetwarden.controllers.state.watch_start import GRACE_S, open_watch
from fleetwarden.domain.actions import Kind, LeaseFence, Revision, Source
from fleetwarden.domain.availability.allowance import may_hold_data
from fleetwarden.domain.availability.judgement import has_failed, is_healthy
from fleetwarden.domain.availability.outages import outage_among
from fleetwarden.domain.fleet import Fleet, ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.images import same_tag, unpinned, with_image_id
from fleetwarden.domain.lifecycles import ApprovalState, Phase
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind
from fleetwarden.domain.releases.application_release import key_of
from fleetwarden.domain.releases.history import EXTERNAL, FailureCause, History, Origin, Release
from fleetwarden.domain.releases.progression import Running
from fleetwarden.domain.releases.ranking import has_returned, undoes_own_change
from fleetwarden.domain.releases.retrials import shares_failure
from fleetwarden.domain.releases.rollback import as_observed
from fleetwarden.domain.rollouts.steps import is_rolling
from fleetwarden.domain.updates.model import UpdateState
from fleetwarden.domain.watches.serving import awaits_port
from fleetwarden.domain.watches.watch import RECOVERY, DeployWatch, Findings, OnFail, WatchStatus, WatchVerdict
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.watches import WatchDraft

REPORTED_WITHIN: Micros = 60 * SECOND
NEXT_DEPLOY_WITHIN: Micros = 30 * SECOND  # of a cancelled rollout, whose replicas are judged if none follows


class _Need(Enum):
    VERDICT = auto()
    RECOVERY = auto()
    ONE_REVISION = auto()  # nothing will complete its rollout
    INCIDENT = auto()  # its failure has left a mixture, and a stop has ended the incident of that
    ROLLBACK = auto()  # it has failed again, so that needs no approval any more; or its fix has failed


class ReleaseDetector:
    """Records observed releases in each service's history, and starts the watches that they need.

    `window_s` is the default duration of a watch. A fleet without an open release costs one query.
    """

    def __init__(self, store: Store, *, window_s: float) -> None:
        self._store = store
        self._window_s = window_s
        self._fence: LeaseFence | None = None
        self._recorded: dict[str, Running] = {}  # under that fence, by adopted service

    def run(self, fleet: Fleet, seen: Mapping[str, ObservedService], fence: LeaseFence) -> None:
        """Update the release histories from the observations. Raises Fenced or StoreUnavailable."""
        if fence != self._fence:
            self._fence, self._recorded = fence, {}
        due = self._store.read(lambda tx: self._services_to_update(tx, fleet, seen))
        for first in range(0, len(due), BATCH_MAX):
            self._store.transact(
                "releases", partial(self._update_histories, due[first : first + BATCH_MAX], seen, fence)
            )

    def _services_to_update(self, tx: Tx, fleet: Fleet, seen: Mapping[str, ObservedService]) -> list[Service]:
        services = fleet.services
        adopted = (name for name in seen if name in services and services[name].capabilities.adopts)
        running = {name: Running.of(seen[name]) for name in adopted}
        changed = [name for name, now in running.items() if now != self._recorded.get(name)]
        histories = {name: History(service=name) for name in changed} | dict(
            tx.releases.these(changed) if changed else {}
        )
        histories |= tx.releases.open(None if len(seen) > BATCH_MAX else list(seen))
        due = []
        for name, before in histories.items():
            self._recorded.pop(name, None)
            if name not in seen or name not in services or seen[name].observed_at <= before.at:
                continue
            if before.rolling:
                due += [services[name]] * _recovers_beside_fix(tx, before, seen[name])
                continue
            after = as_observed(before, services[name], seen[name])
            if after is not before or _unmet_need(tx, after, services[name], seen) or shares_failure(after, seen[name]):
                due += [services[name]] * is_settled(tx, name)
            elif name in running and not after.is_open:
                self._recorded[name] = running[name]
        return due

    def _update_histories(
        self, due: Sequence[Service], seen: Mapping[str, ObservedService], fence: LeaseFence, tx: Tx
    ) -> None:
        tx.lock_admission(exclusive=True)
        tx.leases.check(fence)
        for service in due:
            if not is_settled(tx, service.name):
                history, observed = tx.releases.of(service.name), seen[service.name]
                if history.released is not None and _recovers_beside_fix(tx, history, observed):
                    self._start_watch(tx, history, history.released, _Need.RECOVERY, observed)
                continue
            history = releases.observed(tx, service, seen[service.name])
            if (unjudged := shares_failure(history, seen[service.name])) is not None:
                _withdraw_quarantine(tx, service.name, unjudged)
            if history.last_tried is not None:
                take_turns(tx, key_of(history.last_tried))
                history = tx.releases.of(service.name)  # it may have been called back
            if seen[service.name].observed_at >= history.at and (found := _unmet_need(tx, history, service, seen)):
                release, need = found
                if need is _Need.ROLLBACK:
                    _propose_again(tx, service.name, release)
                elif need is _Need.INCIDENT and release.failure is not None:
                    escalate_service(tx, service.name, "failed_watch", cause_of(release, _watch_of(tx, release)))
                else:
                    watch = self._start_watch(tx, history, release, need, seen[service.name])
                    if need is not _Need.ONE_REVISION and release.origin is Origin.EXTERNAL and not release.watch_seq:
                        _notify_external_release(tx, history, release, watch, service, seen[service.name])

    def _start_watch(
        self, tx: Tx, history: History, release: Release, need: _Need, observed: ObservedService
    ) -> DeployWatch:
        earlier = _watch_of(tx, release)
        previous = _replaced_by(history, release).version
        judges = need is not _Need.RECOVERY
        rolls_back = judges and release.origin is not Origin.ROLLBACK
        draft = WatchDraft(
            service=history.service,
            action_seq=None,
            kind=(Kind.ROLLBACK if release.is_rollback else Kind.DEPLOY) if judges else RECOVERY,
            source=EXTERNAL if release.origin is Origin.EXTERNAL else Source.RECONCILER,
            version=release.revision.version,
            definition=release.revision.definition,
            from_version=(previous if earlier is None else earlier.from_version) if judges else "",
            changes_version=judges,
            on_fail=(OnFail.ROLLBACK if earlier is None else earlier.on_fail) if rolls_back else OnFail.ESCALATE,
            grace_until=tx.now() + int(min(GRACE_S, self._window_s / 2) * SECOND),
            deadline=tx.now() + int(self._window_s * SECOND),
            findings=Findings(
                partial=release.partial and len(Running.of(observed).revisions) > 1,
                restored=release is not history.latest,
                unchecked=release.checks_waived,
                resumes=(earlier.findings.resumes or earlier.started) if earlier and judges else 0,
            ),
        )
        watch = open_watch(tx, draft, tx.watches.running(history.service))
        if need is _Need.ONE_REVISION:
            reason = "its rollout ended halfway, and left the replicas on different revisions"
            end_watch(tx, watch, WatchVerdict(status=WatchStatus.FAILED, reason=reason, cause=FailureCause.HALTED))
        return watch


def _watch_of(tx: Tx, release: Release) -> DeployWatch | None:
    return tx.watches.these([release.watch_seq]).get(release.watch_seq) if release.watch_seq else None


def _unmet_need(
    tx: Tx, history: History, service: Service, seen: Mapping[str, ObservedService]
) -> tuple[Release, _Need] | None:
    """Return the newest running release and the watch, rollback or incident that it lacks, or None."""
    release, observed = history.current, seen[service.name]
    if release is None or not (running := Running.of(observed)).revisions:
        return None
    mixed, outage = len(running.revisions) > 1, outage_among(service, seen, released_at=release.at)
    if release.phase is Phase.FAILED and release.rollback and release.rollback.provisional and not release.accepted:
        again = any(each.restarts > 1 for each in observed.instances) or tx.watches.running(service.name) is None
        if (release.relapsed or (again and has_failed(observed))) and not outage:
            return release, _Need.ROLLBACK
    if _has_lost_rollback(tx, service.name, release):
        return release, _Need.ROLLBACK
    if release.failure is not None and release.phase is Phase.FAILED and mixed and running.healthy:
        unreported = tx.now() > release.failure.at + REPORTED_WITHIN and not tx.faults.assigned([service.name])
        return (release, _Need.INCIDENT) if unreported else None
    if may_be_kept(tx, release):
        return (release, _Need.RECOVERY) if _recovers(tx, history, release, observed) else None
    if release.phase is Phase.WATCHING:
        watch = tx.watches.running(service.name)
        return None if watch is not None and watch.changes_version else (release, _Need.VERDICT)
    if release.partial and mixed and release.phase is Phase.UNVERIFIED and not release.is_rollback:
        if tx.now() < release.at + NEXT_DEPLOY_WITHIN:
            return None
        if _is_abandoned(tx, release, service):
            return release, _Need.ONE_REVISION
    if not release.due:
        return None
    new = release.origin is Origin.EXTERNAL and release.watch_seq is None
    fails_alone = has_failed(observed) and (observed.ready or not mixed)
    visible = (is_healthy(observed) or fails_alone) and not outage
    return (release, _Need.VERDICT) if new or (visible and not alerts_against(tx, history, release)) else None


def _withdraw_quarantine(tx: Tx, name: str, release: Release) -> None:
    releases.not_judged(tx, name, release)
    for row in tx.quarantines.active([name]):
        if row.watch_seq == release.watch_seq:
            tx.quarantines.clear(row.seq, by="deploy_watch", note="the earlier version fails too")


def _recovers(tx: Tx, history: History, release: Release, observed: ObservedService) -> bool:
    """Whether a failed release serves again, so that a watch of its recovery should begin."""
    if awaits_port(history, release, observed):
        return False
    ready = Running.of(observed).complete and is_healthy(observed) and tx.now() >= release.recheck_at
    is_due = ready and may_be_kept(tx, release) and tx.watches.running(history.service) is None
    return is_due and not alerts_against(tx, history, release)


def _recovers_beside_fix(tx: Tx, history: History, observed: ObservedService) -> bool:
    """Whether a failed release is recovering while a later deploy awaits approval.

    That deploy must have changed nothing yet, so that the failed release can still be kept.
    """
    if history.released is None or not _recovers(tx, history, history.released, observed):
        return False
    rollout = None if (record := tx.outbox.rollout_of(history.service)) is None else record.rollout
    if rollout is None or not rollout.awaits_approval:
        return False
    return not (rollout.replacing or rollout.jobs or rollout.stopped)


def _has_lost_rollback(tx: Tx, name: str, release: Release) -> bool:
    displaced = release.rollback is not None and release.rollback.displaced
    due = displaced and release.phase is Phase.FAILED and not (release.accepted or release.undecided)
    return due and not tx.approvals.open_of(name, Kind.ROLLBACK)


def _propose_again(tx: Tx, name: str, release: Release) -> None:
    for approval in tx.approvals.open_of(name, Kind.ROLLBACK):
        if approval.status is ApprovalState.GRANTED:
            return
        if approval.request.source == Source.DEPLOY_WATCH:
            withdraw(tx, approval, "its release has failed again", None)
    queue_next_attempt(tx, name, release)


def _is_abandoned(tx: Tx, release: Release, service: Service) -> bool:
    """Whether a rollout that has ended halfway will stay so, since no deploy is coming."""
    if any(is_rolling(each.request) for each in tx.approvals.open_of(service.name)):
        return False
    update = tx.updates.all().get(service.name) if release.origin is Origin.FOLLOW else None
    offered = update is not None and update.state in (UpdateState.WAITING, UpdateState.UPDATING)
    deploys = offered or (release.origin is Origin.DEPLOY and service.version)
    rejected = any(each.request.kind == Kind.DEPLOY for each in tx.approvals.rejected([service.name], release.at))
    return bool(not deploys or rejected or service.quarantined or service.rolled_back)


def _replaced_by(history: History, release: Release) -> Revision:
    return next((each.revision for each in history.before(release) if each.phase is not Phase.ROLLED_BACK), Revision())


def _notify_external_release(
    tx: Tx, history: History, release: Release, watch: DeployWatch, service: Service, observed: ObservedService
) -> None:
    name, earlier = history.service, history.before(release)
    old, new = watch.from_version, watch.version
    replaced = _replaced_by(history, release)
    before = with_image_id(old, replaced.definition) if old == new else old
    after = release.name if before != old else new
    change = "a changed image or configuration" if before == after else f"{after} in place of {before}"
    undoes = undoes_own_change(history, release)
    code, severity = (
        (NoticeCode.RELEASED_OUTSIDE_UNDOING, "warning") if undoes else (NoticeCode.RELEASED_OUTSIDE, "info")
    )
    update = undoes and earlier[0].origin is Origin.FOLLOW and earlier[0].failure is None and not same_tag(old, new)
    if update and may_hold_data(service, observed, needs_volume=earlier[0].migrated or bool(service.depends_on)):
        code, severity = NoticeCode.DOWNGRADED_OUTSIDE, "critical"
    if has_returned(history, release):
        code, severity = NoticeCode.FAILED_RELEASE_RETURNED, "critical"
    notice = Notice(
        kind=NoticeKind.ROLLOUT,
        reason=code.of(service=name, change=change, image=unpinned(old), tool=release.tool or "another tool"),
        actor=release.tool or observed.version_writer or "another tool",
        subject=name,
        severity=severity,
        ref=watch.id,
        facts={"watch": watch.id},
    )
    tx.journal.notify(notice)
