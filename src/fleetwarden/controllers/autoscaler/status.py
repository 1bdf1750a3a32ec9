"""Autoscaler status: stored rows for changes, and an in-memory snapshot of the last tick.

A row is written only when a service's reason, streak or recommended count changes, in one transaction per tick.
Human-readable evaluations are built on demand.
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence

import numpy as np

from fleetwarden.controllers.autoscaler.inputs import TickInputs
from fleetwarden.controllers.autoscaler.intent_batch import WriteResult, WriteStatus
from fleetwarden.controllers.autoscaler.report import ServiceEvaluation, describe_reason
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.autoscaling.cooldown import CooldownView
from fleetwarden.domain.autoscaling.tracking.columns import BlockTable, Verdicts
from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.autoscaling.tracking.state import SETTLE_US, TrackingState
from fleetwarden.domain.identifiers import JsonValue, Micros, rfc3339, seconds
from fleetwarden.domain.signals.model import NoSample, Reading
from fleetwarden.ports.autoscale_rows import AutoscaleRow
from fleetwarden.ports.stores import Store, Tx

_ANSWERS = {
    WriteStatus.ACCEPTED: "intent_accepted",
    WriteStatus.PROPOSED: "waiting_for_approval",
    WriteStatus.SAME: "intent_stands",
    WriteStatus.WAITING: "waiting_for_approval",
    WriteStatus.DENIED: "denied",
    WriteStatus.REPEATED: "denied",
    WriteStatus.STALE: "stale",
    WriteStatus.BUSY: "busy",
    WriteStatus.COOLDOWN: "skip_cooldown",
    WriteStatus.UNKNOWN_COOLDOWN: "skip_unknown_cooldown",
    WriteStatus.UNIT: "contract",
    WriteStatus.SUSPENDED: "skip_override",
    WriteStatus.DEFERRED: "deferred",
}
_STREAKS = {-1: "down", 0: "", 1: "up"}
ROWS_PER_WRITE = 10_000  # bounds the memory and the lock time of a first tick


class TickSnapshot:
    """One tick's results, from which any service's evaluation can be built."""

    def __init__(
        self,
        table: BlockTable,
        inputs: TickInputs,
        verdicts: Verdicts,
        puts: Mapping[str, WriteResult],
        cooling: Mapping[str, CooldownView],
        wanting: Collection[str],
        at: Micros,
    ) -> None:
        self.table = table
        self.at = at
        self._inputs = inputs
        self.verdicts = verdicts
        self.puts = puts
        needed = np.where(verdicts.streak > 0, table.up_samples, table.down_samples)
        self.samples = np.minimum(verdicts.count, needed)  # cap at the required count
        self._cooling = cooling
        self.wanting = wanting

    def code(self, row: int) -> str:
        """Return the row's reason code, or the intent writer's result."""
        name = self.table.names[row]
        put = self.puts.get(name)
        if put is not None:
            return _ANSWERS[put.answer]
        if name in self.wanting:
            return "deferred"
        return Reason(int(self.verdicts.reason[row])).code

    def used(self, row: int) -> dict[str, Micros]:
        """Return the time of the last consumed sample of each signal."""
        return self._inputs.used_of(self.table, row)

    def of(self, name: str) -> ServiceEvaluation | None:
        """Build the service's evaluation for this tick."""
        row = self.table.index.get(name)
        if row is None:
            return None
        verdicts, columns = self.verdicts, self._inputs.columns
        reason, put = Reason(int(verdicts.reason[row])), self.puts.get(name)
        streak, block = int(verdicts.streak[row]), self.table.blocks[row]
        needed = 0 if streak == 0 else (block.up_samples if streak > 0 else block.down_samples)
        readings = self._inputs.of(self.table, row)
        numbers: dict[str, JsonValue] = {
            "current": int(columns.current[row]),
            "desired": int(verdicts.desired[row]),
            "desired_raw": int(verdicts.raw[row]),
            "ready": int(columns.ready[row]),
            "samples": int(self.samples[row]),
            "needed": needed,
        }
        until = None if put is None else put.until
        description = describe_reason(reason, numbers, self._reason_detail(row, name, reason, readings))
        if put is not None:
            description = put.reason
        elif name in self.wanting:
            description = f"{description}; other services come first in this pass"
        if (pause := self._cooling.get(name)) is not None:
            until = pause.until
        return ServiceEvaluation(
            service=name,
            at=self.at,
            code=self.code(row),
            reason=description,
            current=numbers["current"],
            desired=numbers["desired"],
            raw=numbers["desired_raw"],
            ready=numbers["ready"],
            streak=_STREAKS[streak],
            samples=numbers["samples"],
            needed=needed,
            until=until,
            intent="" if put is None or put.row is None else put.row.id,
            signals=tuple(
                _signal(reading, target.target, self.at)
                for reading, target in zip(readings, block.signals, strict=True)
            ),
            limits={"min": block.min, "max": block.max},
        )

    def _reason_detail(self, row: int, name: str, reason: Reason, readings: list[Reading]) -> str:
        if (pause := self._cooling.get(name)) is not None:
            return pause.reason
        if reason is Reason.NOT_PLACED:
            return self._inputs.diluted[row]
        if reason in (Reason.SKIP_METRICS, Reason.BLOCKED_DOWN):
            faults = [f"{reading.signal}: {reading.reason}" for reading in readings if isinstance(reading, NoSample)]
            pairs = self.table.pairs_of(row)
            return "; ".join(
                [*faults, *(self._inputs.thin[n] for n in range(pairs.start, pairs.stop) if n in self._inputs.thin)]
            )
        return self._inputs.skipped.get(row, "")


class StatusWriter:
    """Writes rows where something changed."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._known: dict[str, tuple[str, int, int, int]] = {}
        self._stored: TickSnapshot | None = None  # the last tick, if its rows were written
        self.told: TickSnapshot | None = None

    def load(self, table: BlockTable, memory: TrackingState, covered: Callable[[str], bool] = lambda _: True) -> None:
        """Restore the state of the `covered` services after a restart.

        Streaks continue unless the service has scaled since, and no sample is counted twice.
        """
        rows, last, intents = self._store.read(
            lambda tx: (
                rows := tx.autoscale_rows.all(),
                tx.cooldowns.last_scales(list(rows)),
                tx.intents.latest_of(list(rows)),
            )
        )
        self._known = {
            name: (stored.reason, stored.streak, stored.count, stored.desired)
            for name, stored in rows.items()
            if covered(name)
        }
        for name, stored in rows.items():
            if (row := table.index.get(name)) is None:
                continue
            memory.changed_at[row] = last.get(name, 0)
            if last.get(name, 0) <= stored.at:
                memory.streak[row], memory.count[row] = stored.streak, stored.count
            pairs = table.pairs_of(row)
            memory.last_used[pairs] = [stored.used.get(signal, 0) for signal in table.pair_signal[pairs]]
            memory.series.usual[pairs] = [_series(stored, signal) for signal in table.pair_signal[pairs]]
            memory.total[row] = stored.current
            if name in intents and name in last and stored.at <= last[name] + SETTLE_US:
                # The series of removed replicas outlive them, so the stored sample may still have counted those.
                intent = intents[name].intent
                if intent.observed_replicas > intent.desired_replicas == stored.current:
                    memory.series.fewer_replicas(pairs, intent.observed_replicas, stored.current, last[name])

    def forget_others(self, names: Collection[str]) -> None:
        """Remove rows of services that are not evaluated any more."""
        kept = frozenset(names)
        gone = [name for name in self._known if name not in kept]
        if gone:
            self._store.transact("forget_autoscale_rows", lambda tx: tx.autoscale_rows.forget(gone))
        for name in gone:
            del self._known[name]

    def note(self, told: TickSnapshot, verdicts: Verdicts, fence: LeaseFence) -> int:
        """Keep this tick's snapshot, write the status rows that changed, and return their number.

        Raises Fenced or StoreUnavailable. The next tick then writes the rows that were missed.
        """
        before, self._stored, self.told = self._stored, None, told
        table = told.table
        changed = range(len(table)) if before is None or before.table is not table else _differing(before, told)
        fresh: list[AutoscaleRow] = []
        written = 0
        for row in changed:
            name = table.names[row]
            state = (
                told.code(row), int(verdicts.streak[row]), int(told.samples[row]), int(verdicts.desired[row])
            )  # fmt: skip
            if state[0] == Reason.NO_NEWS.code and name in self._known:
                continue  # no new sample, so the stored status is still valid
            if self._known.get(name) != state or (before is not None and _reason_changed(before, told, row)):
                evaluation = told.of(name)
                assert evaluation is not None
                fresh.append(_status_row(evaluation, state, told.used(row)))
                self._known.pop(name, None)  # the stored state is unknown after a failed commit
            if len(fresh) == ROWS_PER_WRITE:
                written += self._write(fresh, fence)
                fresh = []
        written += self._write(fresh, fence)
        self._stored = told
        return written

    def _write(self, rows: Sequence[AutoscaleRow], fence: LeaseFence) -> int:
        def write(tx: Tx) -> None:
            tx.leases.check(fence)
            tx.autoscale_rows.put(rows)

        if rows:
            self._store.transact("autoscale_rows", write)
        self._known |= {row.service: (row.reason, row.streak, row.count, row.desired) for row in rows}
        return len(rows)

    @staticmethod
    def counted(told: TickSnapshot, verdicts: Verdicts) -> dict[str, int]:
        """Count services by reason code."""
        numbers = np.bincount(verdicts.reason, minlength=len(Reason))
        found: Counter[str] = Counter()
        for code, number in enumerate(numbers):
            found[Reason(code).code] += int(number)  # two reasons may share a code
        for name in told.puts.keys() | set(told.wanting):
            row = told.table.index[name]
            found[Reason(int(verdicts.reason[row])).code] -= 1
            found[told.code(row)] += 1
        return {code: number for code, number in sorted(found.items()) if number > 0}


def _differing(before: TickSnapshot, now: TickSnapshot) -> list[int]:
    """Return the rows that changed since the previous tick, or that had a proposal in either tick."""
    old, new = before.verdicts, now.verdicts
    differs = (
        (old.reason != new.reason)
        | (old.streak != new.streak)
        | (before.samples != now.samples)
        | (old.desired != new.desired)
    )
    answered = {now.table.index[name] for name in (*before.puts, *now.puts, *before.wanting, *now.wanting)}
    return sorted({*map(int, np.flatnonzero(differs)), *answered})


def _reason_changed(before: TickSnapshot, now: TickSnapshot, row: int) -> bool:
    """Whether the underlying reason changed although its code did not."""
    previous_row = row if before.table is now.table else before.table.index.get(now.table.names[row])
    if previous_row is None:
        return False
    old, new = int(before.verdicts.reason[previous_row]), int(now.verdicts.reason[row])
    return old != new and Reason(old).code == Reason(new).code == now.code(row)


def _status_row(
    evaluation: ServiceEvaluation, state: tuple[str, int, int, int], used: Mapping[str, Micros]
) -> AutoscaleRow:
    code, streak, count, desired = state
    return AutoscaleRow(
        service=evaluation.service,
        at=evaluation.at,
        reason=code,
        words=evaluation.reason[:1000],
        current=evaluation.current,
        desired=desired,
        streak=streak,
        count=count,
        until=evaluation.until,
        used=used,
        numbers={
            "raw": evaluation.raw,
            "ready": evaluation.ready,
            "needed": evaluation.needed,
            "signals": list(evaluation.signals),
            "limits": dict(evaluation.limits),
        },
    )


def _series(row: AutoscaleRow, signal: str) -> int:
    """Return the signal's series count in a stored row, or 0 if unknown."""
    signals = row.numbers.get("signals")
    for entry in signals if isinstance(signals, list) else ():
        if isinstance(entry, Mapping) and entry.get("signal") == signal and type(found := entry.get("series")) is int:
            return found
    return 0


def _signal(reading: Reading, target: float, at: Micros) -> Mapping[str, JsonValue]:
    if isinstance(reading, NoSample):
        return {
            "signal": reading.signal,
            "value": None,
            "target": target,
            "fault": reading.fault.value,
            "reason": reading.reason,
            "age_s": reading.age_s,
            "source": reading.source,
        }
    return {
        "signal": reading.signal,
        "value": reading.value,
        "target": target,
        "aggregation": reading.aggregation.value,
        "unit": reading.unit,
        "series": reading.series,
        "age_s": round(seconds(at - reading.observed_at), 3),
        "observed_at": rfc3339(reading.observed_at),
        "source": reading.source,
        "fault": None,
    }
