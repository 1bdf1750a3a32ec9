"""Derive from a tick which signals to poll until the next one, and the values that would make their services grow."""

from collections.abc import Sequence
from typing import Final

import numpy as np

from fleetwarden.controllers.autoscaler.demand_poller import Threshold
from fleetwarden.domain.autoscaling.tracking.columns import BlockTable, Seen, Verdicts
from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.signals.model import Pair

_WAKEABLE: Final = (
    Reason.INACTIVE,
    Reason.SCALE_UP,
    Reason.SCALE_DOWN,
    Reason.STABILIZING,
    Reason.WINDOW,
    Reason.SKIP_COOLDOWN,
    Reason.SKIP_METRICS,
    Reason.NOT_ASKED,
    Reason.NO_NEWS,
)
_MAY_GROW: Final = (
    *_WAKEABLE,
    Reason.AT_TARGET,
    Reason.DEADBAND,
    Reason.AT_MIN,
    Reason.BLOCKED_DOWN,
    Reason.NOT_PLACED,
    Reason.WARMING,
    Reason.SKIP_ROLLOUT,
    Reason.PREVENTED,
    Reason.BUSY,
    Reason.SKIP_UNOBSERVED,
)


def at_zero(table: BlockTable, pairs: Sequence[Pair], seen: Seen, verdicts: Verdicts) -> dict[Pair, Threshold]:
    """Return the thresholds that would start services that have, or will have, no replica."""
    rows = ((seen.current == 0) | (verdicts.desired == 0)) & np.isin(verdicts.reason, _WAKEABLE) & (table.poll_s == 0)
    numbers = np.flatnonzero(rows[table.pair_row])
    values = table.activation[table.pair_row[numbers]].tolist()
    return {pairs[number]: Threshold(value) for number, value in zip(numbers.tolist(), values, strict=True)}


def of_surges(table: BlockTable, pairs: Sequence[Pair], seen: Seen, verdicts: Verdicts) -> dict[Pair, Threshold]:
    """Return the scale-up thresholds of services that set `poll_s` and are below their maximum."""
    rows = (table.poll_s > 0) & (verdicts.desired < table.high) & np.isin(verdicts.reason, _MAY_GROW)
    numbers = np.flatnonzero(rows[table.pair_row])
    row = table.pair_row[numbers]
    count = verdicts.desired[row]
    carried = table.pair_target[numbers] * (1 + table.upper_edge[row]) * np.where(seen.per_replica[numbers], 1, count)
    values = np.where(count == 0, table.activation[row], carried).tolist()
    thresholds = map(Threshold, values, table.poll_s[row].tolist(), strict=True)
    return dict(zip((pairs[number] for number in numbers.tolist()), thresholds, strict=True))
