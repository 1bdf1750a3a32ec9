"""Notifies once when a service's own scaling limits keep it below what its load needs.

The timers are in memory, so a shortfall that ends in time writes nothing. The notified services are stored, so a
restart does not repeat a notification.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final

import numpy as np

from fleetwarden.controllers.autoscaler.report import ServiceEvaluation
from fleetwarden.controllers.autoscaler.status import TickSnapshot
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.autoscaling.parser import NATIVE
from fleetwarden.domain.autoscaling.tracking.columns import Reason, Seen
from fleetwarden.domain.fleet import Mode, Service
from fleetwarden.domain.identifiers import SECOND, Micros, rfc3339, seconds
from fleetwarden.domain.notifications.kinds import NoticeKind
from fleetwarden.domain.sharding import covered_by
from fleetwarden.ports.stores import Store, Tx

__all__ = ["ShortfallNotifier"]

FACT: Final = "autoscaler.shortfalls"
LASTING: Final[Micros] = 300 * SECOND  # before a shortfall is notified, and before it counts as over
NOTICES_MAX: Final = 64  # per tick
SERVICES_MAX: Final = 2_000  # remembered, newest first
_CAUSES: Final = {  # by reason code: the limit and the remedy
    "at_max": ("max", "raise max"),
    "skip_cost": ("its cost ceiling", "raise cost.ceiling_per_hour"),
    "skip_cooldown": ("its cooldown", "lower cooldown_up_s"),
    "rate_limit": ("behavior.scaleUp", "relax its policies"),
    "intent_accepted": ("its step", "raise scale_up_step, or relax behavior.scaleUp"),
}
_SILENT_REPLICAS: Final = Reason.NOT_PLACED.code
_NO_EVIDENCE = np.zeros(256, np.bool_)  # by reason: such a tick neither starts nor ends a shortfall
_NO_EVIDENCE[[Reason.NO_NEWS, Reason.NOT_ASKED, Reason.SKIP_METRICS, Reason.SKIP_UNOBSERVED, Reason.SKIP_UNKNOWN]] = (
    True
)


class ShortfallNotifier:
    """Checks each tick's results, under the autoscaler's lease."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._since: dict[str, Micros] = {}
        self._notified: dict[str, Micros] | None = None  # when each was last short; None until loaded

    def forget(self) -> None:
        """Drop cached state, after another plane has run a tick."""
        self._since, self._notified = {}, None

    def note(self, tick: TickSnapshot, columns: Seen, services: Mapping[str, Service], fence: LeaseFence) -> None:
        """Raises Fenced or StoreUnavailable."""
        if self._notified is None:
            self._notified = dict.fromkeys(filter(covered_by(fence), self._store.read(_stored)), tick.at)
        notified, short = self._notified, self._track(tick, columns, services)
        notified |= dict.fromkeys(self._since.keys() & notified.keys(), tick.at)
        over = [name for name, last in notified.items() if tick.at - last >= LASTING]
        lasting = [
            name
            for name, row in short.items()
            if name not in notified
            and tick.at - self._since[name] >= LASTING
            and tick.code(row) in (*_CAUSES, _SILENT_REPLICAS)
        ]
        due = [(evaluation, self._since[name]) for name in lasting[:NOTICES_MAX] if (evaluation := tick.of(name))]
        if over or due:
            self._store.transact("shortfalls", partial(_write, fence, over, due))
            self._notified = {name: last for name, last in notified.items() if name not in over}
            self._notified |= {evaluation.service: tick.at for evaluation, _ in due}

    def _track(self, tick: TickSnapshot, columns: Seen, services: Mapping[str, Service]) -> dict[str, int]:
        """Update the timers, and return the rows that are short at this tick."""
        reasons, table = tick.verdicts.reason, tick.table
        silent = (reasons == Reason.NOT_PLACED) & (columns.ready >= columns.current)
        short = {
            name: row
            for row in np.flatnonzero((tick.verdicts.raw > tick.verdicts.desired) | silent).tolist()
            if (service := services.get(name := table.names[row])) is not None
            and service.mode is Mode.LIVE
            and service.controller_mode == NATIVE
        }
        self._since = dict.fromkeys(short, tick.at) | {
            name: since
            for name, since in self._since.items()
            if name in short or (name in table.index and _NO_EVIDENCE[reasons[table.index[name]]])
        }
        return short


def _stored(tx: Tx) -> list[str]:
    fact = tx.facts.get(FACT)
    return [str(name) for name in fact] if isinstance(fact, list) else []


def _write(fence: LeaseFence, over: Sequence[str], due: Sequence[tuple[ServiceEvaluation, Micros]], tx: Tx) -> None:
    tx.lock_admission(exclusive=True)  # the planes of all shards share the fact
    tx.leases.check(fence)
    stored = _stored(tx)
    kept = [name for name in stored if name not in over]
    for name in sorted(set(stored) - set(kept)):
        tx.journal.write(
            topic="notice",
            actor="autoscaler",
            subject=name,
            summary=f"{name} is no longer kept from scaling up",
            detail=NoticeKind.SHORTFALL.resolves(name),
        )
    tx.facts.put(FACT, [*(evaluation.service for evaluation, _ in due), *kept][:SERVICES_MAX])
    for evaluation, since in due:
        name, minutes = evaluation.service, int(seconds(evaluation.at - since) // 60)
        summary = f"{name} has not scaled up for {minutes} minutes: {evaluation.reason}"
        if evaluation.code in _CAUSES:
            limit, remedy = _CAUSES[evaluation.code]
            summary = (
                f"{name} has had too few replicas for {minutes} minutes: the load needs {evaluation.raw}, "
                f"and {limit} limits it to {evaluation.desired}; {remedy}"
            )
        detail = {"incident": "shortfall", "cause": evaluation.code, "since": rfc3339(since)}
        tx.journal.write(
            topic="notice",
            actor="autoscaler",
            subject=name,
            severity="warning",
            summary=summary,
            detail={
                **NoticeKind.SHORTFALL.opens(name),
                **detail,
                "needed": evaluation.raw,
                "replicas": evaluation.current,
            },
        )
