"""A simulated plane's watches, wired as in the product."""

from typing import TYPE_CHECKING

from fleetwarden.controllers.autoscaler.intent_writer import IntentWriter
from fleetwarden.controllers.watches.follow_up import WatchFollowUp
from fleetwarden.controllers.watches.rollback import RollbackFollowUp
from fleetwarden.controllers.watches.scale_back import ScaleBackFollowUp
from fleetwarden.controllers.watches.watcher import DeployWatches, WatchDefaults
from fleetwarden.ports.stores import Page, Tx
from tests.histories.protocol.auditor_watches import LATE

if TYPE_CHECKING:
    from tests.histories.protocol.plane import SimPlane

__all__ = ["POLL_S", "overdue", "watches_of"]

POLL_S = 5.0


def watches_of(plane: SimPlane) -> DeployWatches:
    """The watch controller, on the plane's own store, gate and observers."""
    files = plane.files
    acting, intents = (
        frozenset(plane.history.substrates),
        IntentWriter(plane.store, files, plane.wakes, plane.gate.texts),
    )
    follow_up = WatchFollowUp(
        plane.store,
        files,
        plane.observations,
        RollbackFollowUp(plane.store, files, plane.observations, plane.gate, acting=acting, refusal=plane._refusal),
        ScaleBackFollowUp(plane.store, files, intents, acting=acting),
    )
    return DeployWatches(
        plane.store,
        files,
        plane.observations,
        None,
        follow_up.step,
        holder=plane.name,
        lease_s=30.0,
        terms=WatchDefaults(poll_s=POLL_S),
    )


def overdue(tx: Tx) -> list[str]:
    """Watches long past their deadline. A stall may last into convergence, and the history must wait for it."""
    running = tx.watches.list(Page(state="running", limit=500))
    return [f"{entry.id} is overdue" for entry in running if entry.deadline < tx.now() - LATE]
