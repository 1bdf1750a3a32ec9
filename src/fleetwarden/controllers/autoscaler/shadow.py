"""Shadow mode: record recommendations for services that another controller scales, or that are observe-only.

Equal consecutive verdicts form one run. An unchanged verdict writes nothing, so an idle fleet costs a few array
comparisons and a liveness mark every few minutes. A run never extends over a long gap in evaluations. Nothing is
proposed.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final

import numpy as np

from fleetwarden.controllers.autoscaler.shadow_runs import SEEN_FACT, in_shadow, last_seen
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.autoscaling.shadow import ShadowRun
from fleetwarden.domain.autoscaling.tracking.columns import BlockTable, Seen, Verdicts
from fleetwarden.domain.autoscaling.tracking.rates import with_rates
from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.autoscaling.tracking.state import Ints
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.sharding import covered_by
from fleetwarden.ports.stores import Store, Tx

MARK_EVERY: Micros = 300 * SECOND
CHUNK: Final = 500  # services per write transaction
SILENCE_MAX: Micros = 900 * SECOND  # a longer gap between evaluations ends all runs

_REASONS = {reason.code: int(reason) for reason in Reason}
_ALIKE = np.array([_REASONS[reason.code] for reason in Reason], np.int64)  # reasons that share a code map to one number
_Verdict = tuple[int, int, int, int]  # current, desired, raw, reason


class ShadowRecorder:
    """Records consecutive ticks, under the autoscaler's lease."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._table: BlockTable | None = None
        self._rows: Ints = np.zeros(0, np.int64)
        self._last: Ints = np.zeros((4, 0), np.int64)
        self._known: dict[str, _Verdict] | None = None  # None until loaded from the store
        self._marked: Micros = 0
        self.seen: Micros = 0  # the last tick that this process recorded

    def forget(self) -> None:
        """Drop the cached runs, because another plane has ticked."""
        self._table, self._known, self.seen = None, None, 0

    def note(
        self,
        table: BlockTable,
        services: Mapping[str, Service],
        columns: Seen,
        verdicts: Verdicts,
        at: Micros,
        fence: LeaseFence,
    ) -> int:
        """Store changed verdicts, and return the number of new runs. Raises Fenced or StoreUnavailable."""
        try:
            return self._record_changed_verdicts(table, services, columns, verdicts, at, fence)
        except FleetError:
            self.forget()  # the cache may now differ from the store
            raise

    def _record_changed_verdicts(
        self,
        table: BlockTable,
        services: Mapping[str, Service],
        columns: Seen,
        verdicts: Verdicts,
        at: Micros,
        fence: LeaseFence,
    ) -> int:
        ended: dict[str, Micros] = {}
        if self._known is None:
            self._load(fence)
        if self.seen and at - self.seen > SILENCE_MAX:
            ended = self._silenced()
        if table is not self._table:
            ended |= self._compile(table, services, at)
        if not len(self._rows) and not ended:
            return 0
        now = self._current_verdicts(table, columns, verdicts)
        silent = np.isin(now[3], (Reason.NOT_ASKED, Reason.NO_NEWS))  # no new information: the previous verdict stays
        changed = np.flatnonzero((now != self._last).any(axis=0) & ~silent)
        begun = [self._run(table.names[int(self._rows[place])], now[:, place], at) for place in changed]
        known = self._known
        assert known is not None
        ended |= {run.service: at for run in begun if run.service in known and run.service not in ended}
        if begun or ended or at - self._marked >= MARK_EVERY:
            self._keep(ended, begun, at, fence)
        for name in ended:
            known.pop(name, None)
        for run, place in zip(begun, changed, strict=True):
            known[run.service] = _verdict(now[:, place])
        self._last[:, changed] = now[:, changed]
        self.seen = at
        return len(begun)

    def _keep(self, ended: Mapping[str, Micros], begun: Sequence[ShadowRun], at: Micros, fence: LeaseFence) -> None:
        """Write in batches of services, so that a fleet-wide change does not block other writers."""
        starts = {run.service: run for run in begun}
        names = [*ended, *(name for name in starts if name not in ended)]
        for first in range(0, max(len(names), 1), CHUNK):
            chunk = names[first : first + CHUNK]
            self._store.transact("shadow", partial(_write_shadow_runs, fence, chunk, ended, starts, at))
        self._marked = at

    def _load(self, fence: LeaseFence) -> None:
        """Load the open runs of an earlier process, and continue from its last mark."""
        runs, self.seen = self._store.read(lambda tx: (tx.shadows.open(), last_seen(tx)))
        self._marked, self._table = self.seen, None
        self._known = {
            name: (run.current, run.desired, run.raw, _REASONS.get(run.reason, -1))
            for name, run in runs.items()
            if covered_by(fence)(name)
        }

    def _silenced(self) -> dict[str, Micros]:
        """End all open runs after a long gap in evaluations."""
        assert self._known is not None
        self._last[:] = -1
        ended = dict.fromkeys(self._known, self.seen)
        self._known = {}
        return ended

    def _compile(self, table: BlockTable, services: Mapping[str, Service], at: Micros) -> dict[str, Micros]:
        """Select the rows in shadow mode, and end the runs of services that have left it."""
        assert self._known is not None
        names = [name for name in table.names if name in services and in_shadow(services[name])]
        self._table = table
        self._rows = np.array([table.index[name] for name in names], np.int64)
        unknown: _Verdict = (-1, -1, -1, -1)
        before = [self._known.get(name, unknown) for name in names]
        self._last = np.array(before, np.int64).reshape(len(names), 4).T.copy()
        return dict.fromkeys(self._known.keys() - set(names), at)

    def _current_verdicts(self, table: BlockTable, columns: Seen, verdicts: Verdicts) -> Ints:
        """Return this tick's verdicts for the rows in shadow mode: current, desired, raw, reason."""
        rows = self._rows
        found: Ints = np.stack(
            [columns.current[rows], verdicts.desired[rows], verdicts.raw[rows], _ALIKE[verdicts.reason[rows]]]
        )
        moving = (found[3] <= Reason.SCALE_DOWN) & table.with_behavior[rows]
        for place in np.flatnonzero(moving):
            current, desired, _, reason = _verdict(found[:, place])
            block = table.blocks[int(rows[place])]
            found[1, place], found[3, place] = with_rates(block, current, desired, Reason(reason), ())
        return found

    @staticmethod
    def _run(name: str, verdict: Ints, at: Micros) -> ShadowRun:
        current, desired, raw, reason = _verdict(verdict)
        return ShadowRun(service=name, at=at, current=current, desired=desired, raw=raw, reason=Reason(reason).code)


def _verdict(column: Ints) -> _Verdict:
    current, desired, raw, reason = (int(value) for value in column)
    return current, desired, raw, reason


def _write_shadow_runs(
    fence: LeaseFence,
    names: Sequence[str],
    ended: Mapping[str, Micros],
    starts: Mapping[str, ShadowRun],
    at: Micros,
    tx: Tx,
) -> None:
    tx.leases.check(fence)
    for name in names:
        if name in ended:
            tx.shadows.end(name, ended[name])
        if name in starts:
            tx.shadows.begin(starts[name])
    tx.facts.put(SEEN_FACT, at)
