"""Notifies about services that stay down because their repair is blocked.

A repair can be denied, pending approval, frozen, refused or in backoff. After a delay, one notice gives the reason and
the command that unblocks it. It repeats every four hours, with a final notice when it ends. State is stored, so a
restart or leader change neither repeats nor loses one. The input is the reconciler's status.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

import msgspec

from fleetwarden.controllers.admission.gate import AdmissionResult
from fleetwarden.controllers.observation.outages import page_severity
from fleetwarden.controllers.reconciler.backoff import BACKING_OFF, REJECTED
from fleetwarden.controllers.reconciler.controller import ReconcileStatus
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.fleet import DesiredState, Mode, ObservedService, Service, ServiceStatus
from fleetwarden.domain.identifiers import SECOND, Micros, rfc3339
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState
from fleetwarden.domain.policy.freezes import covers
from fleetwarden.domain.sharding import covered_by
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.notices import BlockedRow
from fleetwarden.ports.stores import Store, Tx

__all__ = ["AGAIN_AFTER", "CADENCE", "INCIDENT", "BlockedRepairs"]

CADENCE = "blocked_repairs"
INCIDENT = "blocked_repair"
AGAIN_AFTER: Final[Micros] = 4 * 3600 * SECOND
SINGLY_MAX = 5  # more than these at once are one notice
NAMED_MAX = 20
_HELD_UP = frozenset(
    {
        AdmissionResult.DENIED.value,
        AdmissionResult.REPEATED.value,
        AdmissionResult.QUEUED.value,
        AdmissionResult.WAITING.value,
        BACKING_OFF,
        REJECTED,
        "version_quarantined",
        "waits_for",
        "refused",
        "not_ready",
        "foreign_held",
        "foreign_paused",
    }
)


class _Due(msgspec.Struct, frozen=True):
    """Changes from one check: rows to write, rows to notify and rows that have ended."""

    rows: tuple[BlockedRow, ...]
    told: tuple[BlockedRow, ...]
    over: tuple[BlockedRow, ...]


class BlockedRepairs:
    """Reports repairs that have been blocked for longer than `after`.

    `standings` and `seen` return the last pass's statuses and observations. `lease` returns the reconciler's lease, or
    None if another plane holds it.
    """

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        *,
        standings: Callable[[], Mapping[str, ReconcileStatus]],
        seen: Callable[[], Mapping[str, ObservedService]],
        lease: Callable[[], LeaseFence | None],
        after: Micros,
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._standings = standings
        self._seen = seen
        self._lease = lease
        self._after = after

    def run(self) -> int:
        """Check once and return the number of notices. Raises StoreUnavailable, or Fenced if the lease is lost."""
        fence = self._lease()
        configuration = self._configuration.current()
        if fence is None or configuration.fleet.error:
            return 0
        services, standings, seen = configuration.fleet.services, self._standings(), self._seen()
        due = self._store.read(lambda tx: self._due(tx, services, standings, seen, covered_by(fence)))
        if not (due.rows or due.over):
            return 0
        return self._store.transact("blocked_repairs", partial(_write, fence, due, standings, services))

    def _due(
        self,
        tx: Tx,
        services: Mapping[str, Service],
        standings: Mapping[str, ReconcileStatus],
        seen: Mapping[str, ObservedService],
        covered: Callable[[str], bool],
    ) -> _Due:
        now, known = tx.now(), tx.blocked.all()
        unknown = {record.request.target: record.id for record in tx.outbox.in_state(OutboxState.RECOVERY_PENDING)}
        rows, to_notify, over = list[BlockedRow](), list[BlockedRow](), list[BlockedRow]()
        for name in filter(covered, services):
            service = services[name]
            row, observed, status = known.get(name), seen.get(name), standings.get(name)
            down = observed is not None and observed.status is ServiceStatus.DOWN
            if not _ours(service) or (observed is not None and observed.status is ServiceStatus.UP):
                over += [] if row is None else [row]
            elif down and status is not None and _is_blocked(status, name in unknown):
                fresh = self._judged(row, name, status, now)
                rows += [] if fresh == row else [fresh]
                to_notify += [fresh] if fresh.told_at == now else []
            elif row is not None and row.told_at is None and down and status is not None:
                over.append(row)  # unblocked before any notification
        over += [row for name, row in known.items() if name not in services and covered(name)]
        return _Due(rows=tuple(rows), told=tuple(to_notify), over=tuple(over))

    def _judged(self, row: BlockedRow | None, name: str, standing: ReconcileStatus, now: Micros) -> BlockedRow:
        if row is None:
            row = BlockedRow(service=name, since=min(standing.at or now, now), code=standing.code, reason="")
        late = now - row.since >= self._after if row.told_at is None else now - row.told_at >= AGAIN_AFTER
        if not late:
            return row
        return msgspec.structs.replace(
            row, code=standing.code, reason=standing.reason, told_at=now, times=row.times + 1
        )


def _ours(service: Service) -> bool:
    """Whether the plane is responsible for repairing the service."""
    return service.desired is DesiredState.RUNNING and service.mode is not Mode.OBSERVE


def _is_blocked(standing: ReconcileStatus, unknown: bool) -> bool:
    return standing.code in _HELD_UP or (unknown and standing.code == AdmissionResult.BUSY.value)


def _write(
    fence: LeaseFence, due: _Due, standings: Mapping[str, ReconcileStatus], services: Mapping[str, Service], tx: Tx
) -> int:
    tx.leases.check(fence)
    now = tx.now()
    for row in due.rows:
        # date the notification by this transaction, not by the earlier read
        tx.blocked.put(row if row not in due.told else msgspec.structs.replace(row, told_at=now))
    tx.blocked.forget([entry.service for entry in due.over])
    ended = [entry for entry in due.over if entry.told_at is not None]
    singly = due.told if len(due.told) <= SINGLY_MAX else ()
    commands = [_release(tx, row, standings[row.service], services[row.service].group) for row in singly]
    return _notify(tx, due.told, commands, now, services) + _close(tx, ended, now)


def _notify(
    tx: Tx, told: Sequence[BlockedRow], commands: Sequence[str], now: Micros, services: Mapping[str, Service]
) -> int:
    if len(told) <= SINGLY_MAX:
        for row, command in sorted(zip(told, commands, strict=True), key=lambda pair: pair[0].code == "waits_for"):
            text = (
                f"{row.service} is down and its repair has been blocked for {_minutes(now - row.since)}: "
                f"{row.reason}. To unblock it: {command}"
            )
            causes = services[row.service].depends_on if row.code == "waits_for" else ()
            _notice(tx, page_severity(tx, row.service, causes=causes), row.service, text, [row], command=command)
        return len(told)
    text = (
        f"{len(told)} services are down and their repair is blocked: {_names(told)}. For the cause and the fix: "
        "fleetwarden status; fleetwarden explain SERVICE"
    )
    _notice(tx, "critical", "", text, told, command="fleetwarden status")
    return 1


def _close(tx: Tx, ended: Sequence[BlockedRow], now: Micros) -> int:
    if len(ended) <= SINGLY_MAX:
        for row in ended:
            text = f"{row.service} no longer has a blocked repair; it was blocked for {_minutes(now - row.since)}"
            _notice(tx, "info", row.service, text, [row], closed=True)
        return len(ended)
    text = f"{len(ended)} services no longer have a blocked repair: {_names(ended)}"
    _notice(tx, "info", "", text, ended, closed=True)
    return 1


def _notice(
    tx: Tx,
    severity: str,
    subject: str,
    summary: str,
    rows: Sequence[BlockedRow],
    *,
    command: str = "",
    closed: bool = False,
) -> None:
    tx.journal.write(
        topic="notice",
        actor="reconciler",
        subject=subject,
        severity=severity,
        summary=summary,
        detail={
            "incident": INCIDENT,
            "closed": closed,
            "services": [row.service for row in rows],
            "since": rfc3339(min(row.since for row in rows)),
            "times": max(row.times for row in rows),
            "code": rows[0].code if len(rows) == 1 else "several",
            "command": command,
        },
    )


def _release(tx: Tx, row: BlockedRow, standing: ReconcileStatus, group: str) -> str:
    """Return the most specific command that unblocks the repair."""
    name, code = row.service, row.code
    waiting = [approval for approval in tx.approvals.open_of(name) if approval.status is ApprovalState.PENDING]
    if code in (AdmissionResult.QUEUED.value, AdmissionResult.WAITING.value) and waiting:
        return f"fleetwarden approvals grant {waiting[0].id}"
    if "FREEZE" in standing.reason:
        return "remove the FREEZE file"
    if "frozen" in standing.reason:
        return _unfreeze_command(tx, name, group, standing.kind)
    if "a storm since" in standing.reason:
        return "fleetwarden storm clear --reason …"
    if code == "version_quarantined":
        return f"fleetwarden quarantine clear {name} --reason …"
    if code == AdmissionResult.BUSY.value:
        record = tx.outbox.open_of(name)
        return "fleetwarden recover list" if record is None else f"fleetwarden recover settle {record.id} --as …"
    if code == "not_ready":
        return "fleetwarden doctor"
    if "forbidden" in standing.reason:
        return f"fleetwarden policy explain {standing.kind} {name}"
    if code in (AdmissionResult.DENIED.value, AdmissionResult.REPEATED.value, BACKING_OFF, REJECTED) and standing.kind:
        return f"fleetwarden action propose {standing.kind} {name} --reason …"
    return f"fleetwarden explain {name}"


def _unfreeze_command(tx: Tx, service: str, group: str, kind: str) -> str:
    """Return the command that lifts only the blocking freeze, or that lists freezes if several block it."""
    active = tx.freezes.active()
    blocking = [
        freeze for freeze in active if covers(freeze.scope, freeze.value, kind=kind, target=service, group=group)
    ]
    restored = {epoch.freeze_seq for epoch in tx.epochs.holding()}
    if any(freeze.seq in restored for freeze in blocking):
        return "fleetwarden db release --reason …"
    if len(blocking) > 1:
        return "fleetwarden freeze status"
    scoped = [f" --{freeze.scope} {freeze.value}" for freeze in blocking if freeze.value]
    return f"fleetwarden freeze off{''.join(scoped)}"


def _names(rows: Sequence[BlockedRow]) -> str:
    named = ", ".join(row.service for row in rows[:NAMED_MAX])
    return named + (f" and {len(rows) - NAMED_MAX} more" if len(rows) > NAMED_MAX else "")


def _minutes(span: Micros) -> str:
    whole = int(span // (60 * SECOND))
    if not whole:
        return f"{int(span // SECOND)} s"
    return f"{whole} min" if whole < 120 else f"{whole // 60} h"
