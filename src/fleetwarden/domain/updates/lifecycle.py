"""The transition table of an update's state under a person's command.

A pass needs no table: it computes each state anew from what it observes, so any state may follow any other.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from fleetwarden.domain.lifecycles import Lifecycle
from fleetwarden.domain.updates.holds import Hold, held
from fleetwarden.domain.updates.model import Update, UpdateState

_U = UpdateState
UPDATE: Lifecycle[UpdateState] = Lifecycle(
    "update",
    {
        _U.AVAILABLE: frozenset({_U.HELD}),
        _U.WAITING: frozenset({_U.HELD}),
        _U.HELD: frozenset({_U.HELD, _U.WAITING}),
        # A skip or a pause does not hide a failure. No command moves an update that is current or has begun.
        _U.FAILED: frozenset({_U.WAITING}),
        _U.ERROR: frozenset({_U.WAITING}),
    },
)


def after_hold(update: Update, hold: Hold) -> Update:
    """Return the state after a skip or a pause. It is unchanged if the table has no such transition."""
    return held(update, hold) if update.available and _allows(update, _U.HELD) else update


def after_lift(update: Update, remaining: Sequence[Hold]) -> Update:
    """Return the state after a hold on the update was lifted. `remaining` are the holds that still apply."""
    if remaining:
        return after_hold(update, remaining[0])
    if not (update.available and _allows(update, _U.WAITING)):
        return update
    return replace(update.in_state(_U.WAITING, "its hold was lifted"), choice=None)


def _allows(update: Update, to: UpdateState) -> bool:
    return to in UPDATE.moves.get(update.state, ())
