"""Version quarantine: a version that failed its watch is blocked for its service until an operator clears it.

A quarantine is written with the watch's verdict and read in the deciding transaction, so there is no race. It never
blocks a repair, which restarts the version already running.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence

from fleetwarden.domain.actions import ActionRequest, Kind
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.rollouts.versions import ROLLOUTS, kept_from_start, ran_by
from fleetwarden.domain.rollouts.watch import DeployWatch, Quarantine
from fleetwarden.ports.stores import Tx

__all__ = ["QuarantineState", "quarantine", "quarantine_state", "refused"]


class QuarantineState:
    """Active quarantines and each version's last clear time, as read in one transaction."""

    def __init__(self, standing: Mapping[tuple[str, str], Quarantine], cleared: Mapping[tuple[str, str], Micros]):
        self._standing: dict[str, dict[str, str]] = defaultdict(dict)
        for (service, version), row in standing.items():
            self._standing[service][version] = row.words
        self._cleared = cleared
        self.services = frozenset(self._standing)

    def of(self, service: str) -> Mapping[str, str]:
        """Return the service's quarantined versions with their reasons."""
        return self._standing.get(service, {})

    def forgiven(self, service: str, version: str, since: Micros) -> bool:
        """Whether an operator has cleared that version since then."""
        return self._cleared.get((service, version), -1) >= since


def quarantine_state(tx: Tx, services: Sequence[str] | None, undone: Sequence[str]) -> QuarantineState:
    """Read active quarantines for `services` (None for all), and clear times for the rolled-back ones, `undone`.

    Raises StoreUnavailable.
    """
    active = {(row.service, row.version): row for row in tx.quarantines.standing(services)}
    last = tx.quarantines.cleared_last(undone) if undone else ()
    cleared = {(row.service, row.version): row.cleared_at or 0 for row in last}
    return QuarantineState(active, cleared)


def quarantine(tx: Tx, watch: DeployWatch, reason: str) -> Quarantine | None:
    """Quarantine a failed watch's version, or return None if the watch was not for a version change."""
    if not watch.changes_version or not watch.version:
        return None
    return tx.quarantines.add(watch.service, watch.version, watch_seq=watch.seq, reason=reason)


def refused(tx: Tx, request: ActionRequest, declared: Service | None) -> str:
    """Why this request would start a version that is in quarantine, whoever asks; "" if it would not."""
    starts = request.kind == Kind.START or (request.kind == Kind.SCALE and _from_nothing(request))
    if not (request.kind in ROLLOUTS or starts):
        return ""
    aside = {row.version: row.words for row in tx.quarantines.standing([request.target])}
    if request.kind in ROLLOUTS:
        return aside.get(str(request.params.get("version", "")), "")
    return "" if declared is None else kept_from_start(declared, ran_by(request.evidence.facts), aside)


def _from_nothing(request: ActionRequest) -> bool:
    """Whether the request scales up from zero, which like a start uses the last version that ran."""
    return request.params.get("replicas") != 0 and request.evidence.facts.get("total") == 0
