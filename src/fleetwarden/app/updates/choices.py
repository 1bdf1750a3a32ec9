"""The commands by which a person places and lifts holds: skip, pause, resume and unhold.

Each is one transaction under the admission lock, with a journal entry that records who and why.
"""

from collections.abc import Callable, Container, Sequence
from typing import Protocol

from fleetwarden.app.auth.commands import CommandGate
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.responses import updates as responses
from fleetwarden.controllers.state import update_holds
from fleetwarden.controllers.state.authors import record_author
from fleetwarden.controllers.state.names import version_names
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import NotFound, Refused
from fleetwarden.domain.policy.authors import version_goal
from fleetwarden.domain.policy.commands import Command
from fleetwarden.domain.sentences import listed
from fleetwarden.domain.updates import hold_events
from fleetwarden.domain.updates.changes import available_change
from fleetwarden.domain.updates.holds import Hold, HoldCause, applying
from fleetwarden.domain.updates.lifecycle import after_hold, after_lift
from fleetwarden.domain.updates.model import Update, UpdateState
from fleetwarden.ports.stores import Store, Tx

_LISTED = "to see what follows a registry, and its new images: fleetwarden updates"


class Quarantines(Protocol):
    def clear(self, caller: Caller, service: str, *, reason: str) -> object:
        """Clear all of the service's quarantines."""


class UpdateChoices:
    """The commands that place and lift holds on updates. Each may raise Forbidden, NotFound or Refused.

    `wake` starts a pass.
    """

    def __init__(self, store: Store, commands: CommandGate, quarantines: Quarantines, wake: Callable[[], None]) -> None:
        self._store, self._commands, self._quarantines, self._wake = store, commands, quarantines, wake

    def skip(self, caller: Caller, name: str, *, image: str = "", reason: str = "") -> responses.Chosen:
        """Skip the available image. If `image` is given, it must still be that image."""

        def change(tx: Tx) -> str:
            update = tx.updates.get(name)
            if update is None or not update.available:
                raise NotFound(f"{name} has no available update", hint=_LISTED)
            if image not in ("", update.available):
                raise Refused(f"nothing was skipped: {name} is offered another image now", hint=_LISTED)
            if update.state is UpdateState.UPDATING:
                hint = f"to stop it: fleetwarden rollout abort {name}"
                raise Refused(f"nothing was skipped: the update of {name} has begun", hint=hint)
            _place(tx, hold_events.skip(update, caller.person, tx.now()))
            version = available_change(update, version_names(tx, [name], present=True).get(name, {})).after
            return f"{name} skips {version}, and takes a later version"

        return self._run_command(caller, name, reason, change)

    def pause(self, caller: Caller, name: str, *, reason: str = "") -> responses.Chosen:
        """Begin no update of the service until it is resumed. An update that has begun goes on."""

        def change(tx: Tx) -> str:
            if self._commands.services()[name].follow is None:
                raise NotFound(f"{name} follows no registry", hint=_LISTED)
            _place(tx, hold_events.pause(name, caller.person, tx.now()))
            return f"The updates of {name} are paused"

        return self._run_command(caller, name, reason, change)

    def resume(self, caller: Caller, name: str, *, reason: str = "") -> responses.Chosen:
        """Lift the service's pause, and no other hold."""

        def change(tx: Tx) -> str:
            if not (pauses := [each for each in tx.updates.holds(name) if each.cause is HoldCause.PAUSED]):
                raise NotFound(f"the updates of {name} are not paused", hint=_LISTED)
            _lift(tx, caller, name, pauses)
            return f"The updates of {name} are resumed{_of_others(pauses, caller)}"

        return self._run_command(caller, name, reason, change)

    def unhold(
        self, caller: Caller, name: str, *, reason: str = "", only: Container[str] | None = None
    ) -> responses.Chosen:
        """Lift every hold of the service, or `only` those with the given causes.

        Its quarantines are cleared first, in a transaction of their own.
        """
        self._require(caller, name)
        causes = tuple(HoldCause) if only is None else only
        quarantines = self._store.read(lambda tx: tx.quarantines.active([name]))
        if quarantined := [each for each in map(update_holds.hold_of_quarantine, quarantines) if each.cause in causes]:
            self._quarantines.clear(caller, name, reason=reason.strip() or "its holds were lifted")

        def change(tx: Tx) -> str:
            holds = [*(each for each in tx.updates.holds(name) if each.cause in causes), *quarantined]
            if not holds:
                raise NotFound(f"{name} has no holds", hint="to see what its update waits for: fleetwarden updates")
            _lift(tx, caller, name, holds)
            is_paused = any(each.cause is HoldCause.PAUSED for each in tx.updates.holds(name))
            lifted = f"The holds of {name} are lifted{_of_others(holds, caller)}"
            return f"{lifted}, and its updates stay paused" if is_paused else lifted

        return self._run_command(caller, name, reason, change)

    def _require(self, caller: Caller, name: str) -> None:
        services = self._commands.services()
        require(caller, Role.OPERATOR, services[name].group if name in services else "")
        if name not in services:
            raise NotFound(f"no service {name!r} in the registry", hint=_LISTED)

    def _run_command(self, caller: Caller, name: str, reason: str, change: Callable[[Tx], str]) -> responses.Chosen:
        """Check a command against policy and make its change.

        The command is judged as a deploy of the service and of the services that move with it.
        """
        self._require(caller, name)
        services = self._commands.services()

        def effects(tx: Tx) -> list[Command]:
            affected = sorted({name, *(each.service for each in _moving_with(tx, name))} & services.keys())
            for each in affected:
                require(caller, Role.OPERATOR, services[each].group)
            return [Command(kind=Kind.DEPLOY, target=each) for each in affected]

        def write(tx: Tx) -> responses.Chosen:
            message = change(tx)
            summary = f"{message}: {reason}" if reason.strip() else message
            tx.journal.write(topic="update", actor=caller.person, subject=name, summary=summary, detail={})
            tx.after_commit(self._wake)
            return {"service": name, "message": message}

        return self._commands.run("update_choice", caller, effects, write)


def _of_others(holds: Sequence[Hold], caller: Caller) -> str:
    """Return the clause that names the other people whose holds these are, or ""."""
    authors = sorted({each.author for each in holds} - {"", caller.person})
    return f" (held by {listed(authors)})" if authors else ""


def _moving_with(tx: Tx, name: str) -> list[Update]:
    """Return the available updates of the service and of the other members of its application."""
    own = tx.updates.get(name)
    updates = () if own is None else (own, *map(tx.updates.get, own.moves_with))
    return [each for each in updates if each is not None and each.available]


def _place(tx: Tx, hold: Hold) -> None:
    """Store the hold with the state that the next pass will find, so that the page after the command shows that."""
    update_holds.place(tx, hold)
    if (update := tx.updates.get(hold.service)) is not None:
        tx.updates.put(after_hold(update, applying(tx.updates.holds(hold.service), update, tx.now())[0]))


def _lift(tx: Tx, caller: Caller, name: str, holds: Sequence[Hold]) -> None:
    """Lift these holds. The caller becomes the author of the updates that another person's hold has stopped.

    Lifting one's own hold allows nothing that would not have happened without that hold.
    """
    update_holds.lift(tx, holds)
    if (update := tx.updates.get(name)) is None or not (lifted := applying(holds, update, tx.now())):
        return
    if any(each.author not in ("", caller.person) for each in lifted):
        for each in _moving_with(tx, name):
            record_author(tx, each.service, caller.author, [version_goal(each.available)])
    tx.updates.put(after_lift(update, applying(tx.updates.holds(name), update, tx.now())))
