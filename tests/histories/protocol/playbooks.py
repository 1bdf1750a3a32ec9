"""A simulated plane's event ingestion and playbooks, wired as in the product."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from fleetwarden.controllers.events.matching import EventMatcher
from fleetwarden.controllers.events.queue import IngestQueue
from fleetwarden.controllers.playbooks.runner import PlaybookRunner
from fleetwarden.controllers.playbooks.steps import PlaybookSteps
from fleetwarden.controllers.runtime.worker import Handler
from fleetwarden.ports.events import TRIAGE, Receipt
from fleetwarden.ports.stores import Tx

if TYPE_CHECKING:
    from tests.histories.protocol.plane import SimPlane

__all__ = ["admission_of", "playbooks_of"]

WAITING_MAX = 1_000


def admission_of(plane: SimPlane) -> IngestQueue:
    """The plane's ingest queue, which wakes the worker after each commit."""

    def taken(tx: Tx, receipts: Sequence[Receipt]) -> None:
        if receipts:
            tx.after_commit(plane.wakes.waker("worker"))

    placing = EventMatcher(plane.files)
    return IngestQueue(plane.store, placing.placed, taken, waiting_max=WAITING_MAX)


def playbooks_of(plane: SimPlane) -> Mapping[str, Handler]:
    """The built-in playbooks, on the plane's own store, gate and observers."""
    files = plane.files
    steps = PlaybookSteps(
        plane.store,
        files,
        plane.observations,
        plane.gate,
        plane.deferrals,
        plane._refusal,
        acting=frozenset(plane.history.substrates),
        unready=plane.readiness.of,
    )
    triage = PlaybookRunner(plane.store, files, plane.gate, steps, entries=lambda: (), written=dict)
    return {TRIAGE: triage.handle}
