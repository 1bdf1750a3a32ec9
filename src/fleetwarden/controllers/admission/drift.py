"""Drift detection: record changes made outside the plane, notify once, and keep them for a hold period.

The substrate's configured state is compared with the baseline from the last settled action or first observation. A
service is skipped while one of our actions is open or may still take effect, to avoid false positives. Nothing is
reverted here: held drift is layered over the desired state for the next pass.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from threading import Lock

import msgspec
import structlog

from fleetwarden.controllers.state import concerns
from fleetwarden.controllers.state.desired import effective_configuration, end_drift
from fleetwarden.controllers.state.earlier_counts import return_to_count
from fleetwarden.controllers.state.handovers import drop_outdated, outdated
from fleetwarden.domain.actions import Kind, LeaseFence, OutboxRecord, Outcome
from fleetwarden.domain.autoscaling.parser import NATIVE
from fleetwarden.domain.availability.judgement import is_stopping
from fleetwarden.domain.concerns import Concern, Found, Topic
from fleetwarden.domain.fleet import Mode, ObservedService, Presence, Service, ServiceStatus
from fleetwarden.domain.identifiers import SECOND, Micros, rfc3339
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind
from fleetwarden.domain.policy.external import executed_externally
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.reconciliation.overrides import (
    Baseline,
    Change,
    ForeignChange,
    ForeignField,
    ForeignState,
    asked_for,
    baseline_of,
    changes_since,
    left_by,
)
from fleetwarden.domain.reconciliation.ownership import not_ours
from fleetwarden.domain.reconciliation.recovery import may_still_land
from fleetwarden.domain.records import Record
from fleetwarden.domain.sharding import covered_by
from fleetwarden.domain.specs.scaling import ScalingBlock
from fleetwarden.ports.configuration import Configuration
from fleetwarden.ports.desired import ForeignDraft
from fleetwarden.ports.stores import Store, Tx

log = structlog.get_logger(__name__)
ACTOR = "reconciler"
BATCH_MAX = 200  # services per transaction: a first observation of the fleet must not block admission or lease renewal
REMOVED_BLOCK = "its removed scaling block"
RECREATION = "its recreation"
REMOVED_HOLD_MIN_S = 60.0  # a block that is missing for a moment stops no replica, however short its cooldown


class _Finding(Record):
    """A service's new baseline and any drift found in one observation."""

    service: Service
    observed: ObservedService
    baseline: Baseline
    changes: tuple[Change, ...] = ()
    resumed: bool = False  # started externally
    recreated: bool = False


class DriftDetector:
    """Detects, holds and expires drift. Replica drift is not reverted for `hold_s`."""

    def __init__(self, store: Store, *, hold_s: float) -> None:
        self._store = store
        self._hold: Micros = int(hold_s * SECOND)
        self._removals: dict[str, ScalingBlock] = {}  # by service: the removed block that was last handled
        self._lock = Lock()
        self._writes_begun = self.writes_ended = 0

    def wrote_since(self, writes_ended: int) -> bool:
        """Whether a write may have committed since that count was read, also one that was then in progress."""
        return self._writes_begun != writes_ended

    def expire(self, fence: LeaseFence) -> int:
        """End expired overrides and holds, with notices, and return the count. Raises Fenced or StoreUnavailable."""

        def run(tx: Tx) -> int:
            tx.lock_admission(exclusive=True)
            tx.leases.check(fence)
            return expire_overrides(tx)

        overdue = self._store.read(lambda tx: bool(tx.service_overrides.due() or tx.foreign.due()))
        return self._store.transact("end_wishes", run) if overdue else 0

    def run(self, configuration: Configuration, seen: Mapping[str, ObservedService], fence: LeaseFence) -> int:
        """Check an observation for drift and return the number of changes to desired state.

        `configuration` must not have overrides applied. Raises Fenced or StoreUnavailable.
        """

        def due(tx: Tx) -> list[str] | None:
            removed, restored = self._scaling_block_edits(tx, configuration, seen)
            names = [finding.service.name for finding in self._find(tx, configuration, seen)]
            names += [service.name for service, _ in removed]
            outdated_drift = (
                *restored,
                *_undone_version_drifts(tx, configuration, seen),
                *_restarted_stops(tx, configuration, seen),
            )
            names += [drift.service for drift in outdated_drift]
            return names if names or outdated(tx, configuration.fleet, covered_by(fence)) else None

        def write(names: Sequence[str], tx: Tx) -> int:
            tx.lock_admission(exclusive=True)
            tx.leases.check(fence)
            drop_outdated(tx, configuration.fleet, covered_by(fence))
            return self.judge(tx, configuration, {name: seen[name] for name in names})

        names = self._store.read(due)
        if names is None:
            return 0
        batches = [names[first : first + BATCH_MAX] for first in range(0, max(len(names), 1), BATCH_MAX)]
        with self._lock:
            self._writes_begun += 1
        try:
            return sum(self._store.transact("foreign", partial(write, batch)) for batch in batches)
        finally:
            with self._lock:
                self.writes_ended += 1

    def foreseen(self, tx: Tx, configuration: Configuration, seen: Mapping[str, ObservedService]) -> Configuration:
        """Return the desired state after this observation.

        It writes like a pass, so use it in a preview transaction.
        """
        tx.lock_admission(exclusive=True)
        expire_overrides(tx)
        self.judge(tx, configuration, seen)
        return effective_configuration(tx, configuration)

    def judge(self, tx: Tx, configuration: Configuration, seen: Mapping[str, ObservedService]) -> int:
        """Detect and record drift like `run`, but in the caller's transaction."""
        undone = _undone_version_drifts(tx, configuration, seen)
        for drift in undone:
            _end_and_journal(tx, drift, ForeignState.REPLACED, "the earlier version runs again")
        stops = _restarted_stops(tx, configuration, seen)
        for drift in stops:
            _end_and_journal(tx, drift, ForeignState.REPLACED, "started again outside fleetwarden")
        found = self._find(tx, effective_configuration(tx, configuration, list(seen)), seen)
        for finding in found:
            tx.baselines.put(finding.baseline)
            if finding.resumed:
                _resumed(tx, finding.service.name)
            if finding.changes:
                self._record_drift(tx, finding)
        changed = sum(len(finding.changes) + finding.resumed for finding in found)
        return changed + len(undone) + len(stops) + self._hold_counts(tx, configuration, seen)

    def _scaling_block_edits(
        self, tx: Tx, configuration: Configuration, seen: Mapping[str, ObservedService]
    ) -> tuple[list[tuple[Service, ScalingBlock]], list[ForeignChange]]:
        """Return the services whose scaling block was just removed, and the holds whose block is back."""
        services = configuration.fleet.services
        removed = [
            (service, block)
            for name, observed in seen.items()
            if (service := services.get(name)) is not None
            and (block := service.removed_scaling) is not None
            and self._removals.get(name) is not block
            and observed.status is not ServiceStatus.UNKNOWN
        ]
        held = [
            hold for hold in tx.foreign.active() if (hold.writer, hold.status) == (REMOVED_BLOCK, ForeignState.HELD)
        ]
        held = [hold for hold in held if hold.service in seen and hold.service in services]
        return removed, [hold for hold in held if services[hold.service].scaling]

    def _hold_counts(self, tx: Tx, configuration: Configuration, seen: Mapping[str, ObservedService]) -> int:
        """Pin the replica count of each service whose scaling block was removed.

        The hold lasts for one cooldown, or indefinitely if the block was external.
        """
        removed, restored = self._scaling_block_edits(tx, configuration, seen)
        for hold in restored:
            _end_and_journal(tx, hold, ForeignState.REPLACED, "its scaling block is back")
        for service, block in removed:
            tx.after_commit(partial(self._removals.__setitem__, service.name, block))
            observed, native = seen[service.name], block.controller_mode == NATIVE
            cooldown = int(max(block.cooldown_s(up=observed.total < service.replicas), REMOVED_HOLD_MIN_S) * SECOND)
            if observed.presence is not Presence.STARTED or service.count_as_found:
                continue
            if native and observed.total == service.replicas:
                continue
            overridden = any(override.replicas is not None for override in tx.service_overrides.active([service.name]))
            if overridden or any(hold.field is ForeignField.REPLICAS for hold in tx.foreign.active([service.name])):
                continue
            draft = ForeignDraft(
                service=service.name,
                field=ForeignField.REPLICAS,
                before=str(service.replicas),
                after=str(observed.total),
                writer=REMOVED_BLOCK,
                hold_until=tx.now() + cooldown if native else None,
                pauses=False,
                status=ForeignState.HELD,
            )
            _notify(tx, tx.foreign.add(draft))
        return len(removed) + len(restored)

    def _find(self, tx: Tx, configuration: Configuration, seen: Mapping[str, ObservedService]) -> Sequence[_Finding]:
        baseline_for = tx.baselines.all().get if len(seen) > BATCH_MAX else tx.baselines.of
        found = []
        for name, observed in seen.items():
            service = configuration.fleet.services.get(name)
            if service is None or service.capabilities.sole_writer:
                continue
            before = baseline_for(name)
            if before is not None and _as_left(before, observed):
                continue
            finding = _compare(service, observed, before)
            if finding is not None and is_settled(tx, name):
                found.append(finding)
        return found

    def _record_drift(self, tx: Tx, finding: _Finding) -> None:
        name = finding.service.name
        held = [drift for drift in tx.foreign.active() if drift.service == name and drift.status is ForeignState.HELD]
        autoscaled = finding.service.scaling is not None and finding.service.count_origin is None
        conflict = next((drift for drift in held if drift.pauses and drift.field is ForeignField.REPLICAS), None)
        for change in finding.changes:
            agreed = asked_for(finding.service, change)
            if autoscaled and conflict is not None and change.field is ForeignField.REPLICAS:
                _note_repeat(tx, conflict, change, _writer(finding.observed, change.field))
                continue
            second = bool(held) and not agreed
            counted = change.field is ForeignField.REPLICAS and not second
            if not agreed:
                for old in held:
                    if old.field is change.field:
                        _end_and_journal(tx, old, ForeignState.REPLACED, "changed again outside fleetwarden")
            recorded = tx.foreign.add(
                ForeignDraft(
                    service=name,
                    field=change.field,
                    before=change.before,
                    after=change.after,
                    writer=RECREATION if finding.recreated else _writer(finding.observed, change.field),
                    hold_until=tx.now() + self._hold if counted and not agreed else None,
                    pauses=second,
                    status=ForeignState.AGREED if agreed else ForeignState.HELD,
                )
            )
            _notify(tx, recorded, autoscaled=autoscaled)


def _note_repeat(tx: Tx, conflict: ForeignChange, change: Change, writer: str) -> None:
    """Journal another external change of a count that the autoscaler also sets. The conflict's page stays open."""
    tx.journal.write(
        topic="foreign_change",
        actor=writer or "somebody else",
        subject=conflict.service,
        summary=f"{conflict.service} was scaled from {change.before} to {change.after} again ({conflict.id})",
        detail={"change": conflict.id, "field": change.field.value, "before": change.before, "after": change.after},
    )


def _writer(observed: ObservedService, field: ForeignField) -> str:
    separate = observed.version_writer if field is ForeignField.VERSION else None
    return observed.writer if separate is None else separate


def _undone_version_drifts(tx: Tx, files: Configuration, seen: Mapping[str, ObservedService]) -> list[ForeignChange]:
    """Return the held version drifts whose service runs the declared or adopted version again."""
    versions = [drift for drift in tx.foreign.active() if drift.field is ForeignField.VERSION]
    adopted = {drift.service: drift.after for drift in versions if drift.status is ForeignState.ADOPTED}
    return [
        drift
        for drift in versions
        if drift.status is ForeignState.HELD
        and (observed := seen.get(drift.service)) is not None
        and (service := files.fleet.services.get(drift.service)) is not None
        and observed.observed_at > drift.at
        and observed.version not in ("", drift.after)
        and observed.version == adopted.get(drift.service, service.version)
    ]


def _restarted_stops(tx: Tx, files: Configuration, seen: Mapping[str, ObservedService]) -> list[ForeignChange]:
    """Return the adopted stops of services that have been started since, and for which no file declares a count."""
    stops = (drift for drift in tx.foreign.active() if drift.field is ForeignField.STATE)
    services = files.fleet.services
    return [
        stop
        for stop in stops
        if stop.status is ForeignState.ADOPTED and stop.service in seen and stop.service in services
        if services[stop.service].count_as_found and _has_run_since(seen[stop.service], stop.at)
    ]


def _has_run_since(observed: ObservedService, at: Micros) -> bool:
    """Whether a later observation shows a replica that runs, or one that was started after that time."""
    if observed.observed_at <= at or observed.presence is not Presence.STARTED or is_stopping(observed):
        return False
    return observed.existing > 0 or any((each.started_at or 0) > at for each in observed.instances)


def is_settled(tx: Tx, name: str) -> bool:
    """Whether none of our actions is open or may still take effect."""
    last = tx.outbox.last_called(name)
    return not (tx.outbox.open_of(name) or tx.outbox.rollout_of(name)) and not (
        last is not None and may_still_land(last, tx.now())
    )


def _as_left(before: Baseline, observed: ObservedService) -> bool:
    """Whether the observation matches the baseline. This is the fast path."""
    return (
        before.stopped is False
        and observed.presence is Presence.STARTED
        and observed.total == before.replicas
        and observed.version == (before.version or "")
    )


def _compare(service: Service, observed: ObservedService, before: Baseline | None) -> _Finding | None:
    """Return the finding to record for this observation, or None."""
    if before is not None and observed.observed_at <= before.at:
        return None
    # In observe and dry-run modes all changes are external, so none is held.
    ours = before is not None and service.mode is Mode.LIVE
    changes = _drift_since_baseline(service, before, observed) if ours and before is not None else ()
    baseline = baseline_of(service, observed, before)
    if not changes and msgspec.structs.replace(baseline, at=0) == (
        Baseline(service=service.name) if before is None else msgspec.structs.replace(before, at=0)
    ):
        return None
    resumed = before is not None and before.stopped is True and observed.presence is Presence.STARTED
    return _Finding(
        service=service,
        observed=observed,
        baseline=baseline,
        changes=changes,
        resumed=resumed,
        recreated=before is not None and _is_recreated(before, observed),
    )


def _drift_since_baseline(service: Service, before: Baseline, observed: ObservedService) -> tuple[Change, ...]:
    """Drift since the baseline, except in fields that another controller owns or that are left as found."""
    starts_anew = service.scaling is not None and service.count_origin is None and _is_recreated(before, observed)
    ignored = {
        ForeignField.REPLICAS: service.count_as_found or not_ours(service, Kind.SCALE) is not None or starts_anew,
        ForeignField.VERSION: service.capabilities.adopts and not service.version,
    }
    return tuple(change for change in changes_since(before, observed) if not ignored.get(change.field))


def _is_recreated(before: Baseline, observed: ObservedService) -> bool:
    return (observed.created_at or 0) > before.at


def _resumed(tx: Tx, name: str) -> None:
    for drift in tx.foreign.active():
        if drift.service == name and drift.field is ForeignField.STATE and drift.status is ForeignState.HELD:
            _end_and_journal(tx, drift, ForeignState.REPLACED, "started again outside fleetwarden")


def _end_and_journal(tx: Tx, change: ForeignChange, to: ForeignState, why: str) -> None:
    end_drift(tx, change, to, by=ACTOR, note=why)
    tx.journal.write(
        topic="foreign_change",
        actor=ACTOR,
        subject=change.service,
        summary=f"{change.id} of {change.service} is {to.value}: {why}",
        detail={"change": change.id, "status": to.value},
    )


def _notify(tx: Tx, change: ForeignChange, *, autoscaled: bool = False) -> None:
    """Journal the drift and notify once. A second change during a hold pages."""
    name = change.service
    agreed = change.status is ForeignState.AGREED
    detail = {
        "change": change.id,
        "field": change.field.value,
        "before": change.before,
        "after": change.after,
        "writer": change.writer or None,
        "hold_until": rfc3339(change.hold_until),
        "status": change.status.value,
    }
    summary = f"{name} was {change.words}"
    severity = "info" if agreed else "critical" if change.pauses else "warning"
    tx.journal.write(
        topic="foreign_change",
        actor=change.writer or "somebody else",
        subject=name,
        severity=severity,
        summary=f"{summary} ({change.id})",
        detail=detail,
    )
    until, code = change.hold_until, _code_of(change, autoscaled=autoscaled)
    reason = code.of(service=name, change=change.words, drift=change.id, until=until)
    if severity == "critical":
        concern = Concern(
            topic=Topic.DRIFT, name=change.id, subject=name, reason=reason, severity=severity, facts=detail
        )
        concerns.report(tx, concern)
    else:
        tx.journal.notify(
            Notice(kind=NoticeKind.DRIFT, reason=reason, actor=ACTOR, subject=name, severity=severity, facts=detail)
        )
    log.warning("foreign change", service=name, field=change.field.value, before=change.before, after=change.after)


def _code_of(change: ForeignChange, *, autoscaled: bool) -> NoticeCode | Found:
    """Return what the plane does about the drift."""
    of_autoscaled_count = autoscaled and change.field is ForeignField.REPLICAS
    if change.status is ForeignState.AGREED:
        return NoticeCode.DRIFT_AGREED
    if change.pauses and of_autoscaled_count:
        return Found.DRIFT_REPEATED_OF_AUTOSCALED_COUNT
    if change.pauses:
        return Found.DRIFT_REPEATED_WHILE_AUTOSCALED if autoscaled else Found.DRIFT_REPEATED
    return NoticeCode.DRIFT_OF_AUTOSCALED_COUNT if of_autoscaled_count else NoticeCode.DRIFT_KEPT


def expire_overrides(tx: Tx) -> int:
    """End expired overrides and holds, in the caller's transaction."""
    ended = 0
    for override in tx.service_overrides.due():
        tx.service_overrides.end(override.seq, how="expired", by=ACTOR)
        return_to_count(tx, override)
        _notice_end(
            tx,
            "override",
            override.service,
            NoticeCode.OVERRIDE_EXPIRED.of(by=override.by, setting=override.words),
            override.id,
            {"override": override.id, "how": "expired"},
        )
        ended += 1
    for change in tx.foreign.due():
        end_drift(tx, change, ForeignState.LAPSED, by=ACTOR)
        _notice_end(
            tx,
            "foreign_change",
            change.service,
            NoticeCode.DRIFT_HOLD_ENDED.of(service=change.service, change=change.words),
            change.id,
            {"change": change.id, "status": ForeignState.LAPSED.value},
        )
        ended += 1
    return ended


def _notice_end(tx: Tx, topic: str, subject: str, reason: Reason, ref: str, facts: Mapping[str, str]) -> None:
    kind = NoticeKind.OVERRIDE if topic == "override" else NoticeKind.DRIFT
    notice = Notice(kind=kind, reason=reason, actor=ACTOR, subject=subject, severity="warning", ref=ref, facts=facts)
    tx.journal.notify(notice, topic=topic)
    tx.journal.notify(notice)


def drift_reason(tx: Tx, service: Service, observed: ObservedService) -> str | None:
    """Return a reason to block a controller's action if the observation shows unprocessed drift, else None."""
    before = tx.baselines.of(service.name)
    if before is None or service.capabilities.sole_writer or service.mode is not Mode.LIVE:
        return None
    changes = _drift_since_baseline(service, before, observed)
    if not changes or tx.outbox.rollout_of(service.name) is not None:
        return None
    description = ", ".join(f"{change.field} {change.before} → {change.after}" for change in changes)
    return f"an external client changed {service.name} a moment ago: {description}"


def record_baseline(tx: Tx, record: OutboxRecord, to: OutboxState, outcome: Outcome, *, settled_by: str) -> None:
    """Update the drift baseline after an action, as part of commit 2.

    Fields that the outcome does not determine are filled in by the next observation.
    """
    request = record.request
    called = to is OutboxState.SUCCEEDED or (to is OutboxState.FAILED and outcome.code != "not_called")
    if not called or outcome.evidence.get("written") is False or request.dry_run or executed_externally(request):
        return
    before = tx.baselines.of(request.target)
    if to is OutboxState.SUCCEEDED and not settled_by:
        tx.baselines.put(left_by(before, request.target, request.kind, request.params, tx.now()))
    else:
        # A stop by hand may be what ended a rollout, and is drift all the same.
        stopped = before.stopped if before is not None and record.rollout is not None else None
        tx.baselines.put(Baseline(service=request.target, stopped=stopped, at=tx.now()))
