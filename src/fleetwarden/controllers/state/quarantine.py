"""Quarantine: a revision that failed its watch is blocked for its service until it is cleared.

A quarantine is written with the watch's verdict and read in the deciding transaction, so there is no race. It never
blocks a repair, which restarts the revision already running.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.watches.watch import DeployWatch, Quarantine
from fleetwarden.ports.stores import Tx


class QuarantineState:
    """Active quarantines and each version's last clear time, as read in one transaction."""

    def __init__(self, active: Sequence[Quarantine], cleared: Mapping[tuple[str, str], Micros]) -> None:
        self._active: dict[str, list[Quarantine]] = defaultdict(list)
        for row in active:
            self._active[row.service].append(row)
        self._cleared = cleared
        self.services = frozenset(self._active)

    def of(self, service: str) -> Mapping[str, str]:
        """Return the service's quarantined versions with their reasons."""
        return {row.version: row.words for row in self._active.get(service, ())}

    def revisions(self, service: str) -> tuple[Revision, ...]:
        """Return the service's quarantined revisions."""
        return tuple(Revision(version=row.version, definition=row.definition) for row in self._active.get(service, ()))

    def forgiven(self, service: str, version: str, since: Micros) -> bool:
        """Whether an operator has cleared that version since then."""
        return self._cleared.get((service, version), -1) >= since


def quarantine_state(tx: Tx, services: Sequence[str] | None, undone: Sequence[str]) -> QuarantineState:
    """Read active quarantines for `services` (None for all), and clear times for the rolled-back ones, `undone`.

    Raises StoreUnavailable.
    """
    active = tx.quarantines.active(services)
    last = tx.quarantines.cleared_last(undone) if undone else ()
    cleared = {(row.service, row.version): row.cleared_at or 0 for row in last}
    return QuarantineState(active, cleared)


def quarantine(tx: Tx, watch: DeployWatch) -> Quarantine | None:
    """Quarantine a failed watch's revision, or return None if the watch was not for a version change."""
    if not watch.changes_version or not watch.version:
        return None
    return tx.quarantines.add(
        watch.service,
        watch.version,
        watch_seq=watch.seq,
        reason=watch.reason,
        definition=watch.definition,
        failure=watch.failure,
    )
