"""Raise a service's minimum to its `fallback` while one of its scaling signals is lost."""

from collections.abc import Sequence

import numpy as np

from fleetwarden.domain.autoscaling.tracking.columns import BlockTable, Seen
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.signals.model import NoSample, Reading, SampleFault

_UNUSABLE = 1  # in the column `fault`


def rows_without_signal(table: BlockTable, columns: Seen) -> list[int]:
    """Return the rows of the services that lack a signal which they should have.

    Without a ready replica, nothing reports usage. A service at zero needs only one usable signal to be started.
    """
    unusable = columns.fault == _UNUSABLE
    return [
        row
        for row in np.unique(table.pair_row[unusable]).tolist()
        if columns.ready[row] or (not columns.current[row] and unusable[table.pairs_of(row)].all())
    ]


def _has_failed(readings: Sequence[Reading]) -> bool:
    """Whether a signal is lost for another reason than an empty result."""
    harmless = SampleFault.MISSING, SampleFault.NOT_ASKED
    return any(isinstance(reading, NoSample) and reading.fault not in harmless for reading in readings)


class Fallbacks:
    """Times the lost signals of services with a fallback. The timers are in memory, so a new plane waits again."""

    def __init__(self) -> None:
        self._lost_since: dict[str, Micros] = {}

    def apply(self, table: BlockTable, columns: Seen, now: Micros, readings: Sequence[Reading]) -> None:
        """Set the floor of each row whose signal has been lost for long enough."""
        earlier, self._lost_since = self._lost_since, {}
        for row in rows_without_signal(table, columns):
            name, fallback = table.names[row], table.blocks[row].fallback
            if fallback is None or (fallback.ignore_empty and not _has_failed(readings[table.pairs_of(row)])):
                continue
            since = self._lost_since[name] = earlier.get(name, now)
            if now - since >= fallback.after_s * SECOND:
                columns.floor[row] = fallback.replicas
