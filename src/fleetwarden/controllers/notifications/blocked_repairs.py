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

from fleetwarden.controllers.observation.outages import page_severity
from fleetwarden.controllers.reconciler.controller import ReconcileStatus
from fleetwarden.domain.actions import Kind, LeaseFence
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.fleet import DesiredState, Mode, ObservedService, Presence, Service, ServiceStatus
from fleetwarden.domain.identifiers import SECOND, Micros, rfc3339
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


class _Due(msgspec.Struct, frozen=True):
    """Changes from one check: rows to write, rows to notify and rows that have ended."""

    rows: tuple[BlockedRow, ...]
    told: tuple[BlockedRow, ...]
    over: tuple[BlockedRow, ...]
    serving: frozenset[str]  # those of `told` that still have a ready replica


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
        self._statuses = standings
        self._seen = seen
        self._lease = lease
        self._after = after

    def run(self) -> int:
        """Check once and return the number of notices. Raises StoreUnavailable, or Fenced if the lease is lost."""
        fence = self._lease()
        configuration = self._configuration.current()
        if fence is None or configuration.fleet.error:
            return 0
        services, statuses, seen = configuration.fleet.services, self._statuses(), self._seen()
        due = self._store.read(lambda tx: self._due(tx, services, statuses, seen, covered_by(fence)))
        if not (due.rows or due.over):
            return 0
        return self._store.transact("blocked_repairs", partial(_write, fence, due, statuses, services))

    def _due(
        self,
        tx: Tx,
        services: Mapping[str, Service],
        statuses: Mapping[str, ReconcileStatus],
        seen: Mapping[str, ObservedService],
        covered: Callable[[str], bool],
    ) -> _Due:
        now, known = tx.now(), tx.blocked.all()
        rows, to_notify, over = list[BlockedRow](), list[BlockedRow](), list[BlockedRow]()
        for name in filter(covered, services):
            service = services[name]
            row, observed, status = known.get(name), seen.get(name), statuses.get(name)
            down = observed is not None and (observed.status is ServiceStatus.DOWN or _left_alone(status))
            if not _ours(service, observed) or (observed is not None and observed.status is ServiceStatus.UP):
                over += [] if row is None else [row]
            elif down and status is not None and status.block is not None and status.block.info.needs_person:
                fresh = self._judged(row, name, status, now)
                rows += [] if fresh == row else [fresh]
                to_notify += [fresh] if fresh.told_at == now else []
            elif row is not None and row.told_at is None and down and status is not None:
                over.append(row)  # unblocked before any notification
        over += [row for name, row in known.items() if name not in services and covered(name)]
        serving = frozenset(row.service for row in to_notify if seen[row.service].ready)
        return _Due(rows=tuple(rows), told=tuple(to_notify), over=tuple(over), serving=serving)

    def _judged(self, row: BlockedRow | None, name: str, status: ReconcileStatus, now: Micros) -> BlockedRow:
        if row is None:
            row = BlockedRow(service=name, since=min(status.at or now, now), code=status.code, reason="")
        late = now - row.since >= self._after if row.told_at is None else now - row.told_at >= AGAIN_AFTER
        if not late:
            return row
        return msgspec.structs.replace(row, code=status.code, reason=status.reason, told_at=now, times=row.times + 1)


def _left_alone(status: ReconcileStatus | None) -> bool:
    """Whether replicas have failed that the plane will not repair, even if others still serve."""
    block = None if status is None else status.block
    refused = block is not None and (block.cause, block.kind) == (Cause.UNSUPPORTED, Kind.RESTART)
    return refused or (block is not None and block.cause in (Cause.INCURABLE, Cause.ON_REQUEST))


def _ours(service: Service, observed: ObservedService | None) -> bool:
    """Whether the plane is responsible for repairing the service."""
    if service.count_as_found and observed is not None and observed.presence is Presence.STOPPED_BY_OTHER:
        return False  # nothing declares that it has to run
    return service.desired is DesiredState.RUNNING and service.mode is not Mode.OBSERVE


def _write(
    fence: LeaseFence, due: _Due, statuses: Mapping[str, ReconcileStatus], services: Mapping[str, Service], tx: Tx
) -> int:
    tx.leases.check(fence)
    now = tx.now()
    for row in due.rows:
        # date the notification by this transaction, not by the earlier read
        tx.blocked.put(row if row not in due.told else msgspec.structs.replace(row, told_at=now))
    tx.blocked.forget([entry.service for entry in due.over])
    ended = [entry for entry in due.over if entry.told_at is not None]
    blocks = {row.service: block for row in due.told if (block := statuses[row.service].block) is not None}
    return _notify(tx, due.told, due.serving, blocks, now, services) + _close(tx, ended, now)


def _notify(
    tx: Tx,
    rows: Sequence[BlockedRow],
    serving: frozenset[str],
    blocks: Mapping[str, Block],
    now: Micros,
    services: Mapping[str, Service],
) -> int:
    if len(rows) <= SINGLY_MAX:
        for row in sorted(rows, key=lambda row: blocks[row.service].cause is Cause.DEPENDENCY):
            block = blocks[row.service]
            text = (
                f"{row.service} is down and its repair has been blocked for {_minutes(now - row.since)}: "
                f"{row.reason}. To unblock it: {block.command}"
            )
            causes = services[row.service].depends_on if block.cause is Cause.DEPENDENCY else ()
            if block.cause is Cause.INCURABLE:
                text = f"{row.service} has failed for {_minutes(now - row.since)}: {row.reason}. See: {block.command}"
            severity = "error" if row.service in serving else page_severity(tx, row.service, causes=causes)
            _notice(tx, severity, row.service, text, [row], command=block.command, cause=block.cause)
        return len(rows)
    text = (
        f"{len(rows)} services are {'failing' if serving else 'down'} and their repair is blocked: "
        f"{_names(rows)}. For the cause and the fix: "
        "fleetwarden status; fleetwarden explain SERVICE"
    )
    _notice(tx, "critical", "", text, rows, command="fleetwarden status", cause="several")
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
    cause: str = "",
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
            "cause": cause,
            "command": command,
        },
    )


def _names(rows: Sequence[BlockedRow]) -> str:
    named = ", ".join(row.service for row in rows[:NAMED_MAX])
    return named + (f" and {len(rows) - NAMED_MAX} more" if len(rows) > NAMED_MAX else "")


def _minutes(span: Micros) -> str:
    whole = int(span // (60 * SECOND))
    if not whole:
        return f"{int(span // SECOND)} s"
    return f"{whole} min" if whole < 120 else f"{whole // 60} h"
