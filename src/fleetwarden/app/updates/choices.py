"""The commands by which a person skips an update, or pauses and resumes a service's updates.

Each is one transaction under the admission lock, with a journal entry that records who and why.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from fleetwarden.app.auth.commands import CommandGate
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.responses import updates as responses
from fleetwarden.controllers.state.authors import record_author
from fleetwarden.controllers.state.names import version_names
from fleetwarden.controllers.state.update_choices import all_choices, put_choices
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import NotFound, Refused
from fleetwarden.domain.policy.authors import version_goal
from fleetwarden.domain.policy.commands import Command
from fleetwarden.domain.updates.changes import available_change
from fleetwarden.domain.updates.choices import Choices, held_by_choice, with_skip
from fleetwarden.domain.updates.model import Choice, Update, UpdateState
from fleetwarden.ports.stores import Tx

__all__ = ["UpdateChoices"]

_LISTED = "to see what follows a registry, and its new images: fleetwarden updates"
_BEYOND_CHOICE = (UpdateState.UPDATING, UpdateState.FAILED, UpdateState.ERROR)


class UpdateChoices:
    """Each command raises Forbidden, NotFound or Refused. `wake` starts a pass."""

    def __init__(self, commands: CommandGate, wake: Callable[[], None]) -> None:
        self._commands, self._wake = commands, wake

    def skip(self, caller: Caller, name: str, *, image: str = "", reason: str = "") -> responses.Chosen:
        """Skip the available image. If `image` is given, it must still be that image."""

        def change(tx: Tx, choices: Choices) -> tuple[Choices, str]:
            update = tx.updates.all().get(name)
            if update is None or not update.available:
                raise NotFound(f"{name} has no available update", hint=_LISTED)
            if image not in ("", update.available):
                raise Refused(f"nothing was skipped: {name} is offered another image now", hint=_LISTED)
            if update.state is UpdateState.UPDATING:
                hint = f"to stop it: fleetwarden rollout abort {name}"
                raise Refused(f"nothing was skipped: the update of {name} has begun", hint=hint)
            version = available_change(update, version_names(tx, [name], present=True).get(name, {})).after
            return with_skip(choices, update, caller.person), f"{name} skips {version}, and takes a later version"

        return self._run(caller, name, reason, change)

    def pause(self, caller: Caller, name: str, *, reason: str = "") -> responses.Chosen:
        """Begin no update of the service until it is resumed. An update that has begun goes on."""

        def change(_: Tx, choices: Choices) -> tuple[Choices, str]:
            if self._commands.services()[name].follow is None:
                raise NotFound(f"{name} follows no registry", hint=_LISTED)
            return replace(choices, paused_by=caller.person), f"The updates of {name} are paused"

        return self._run(caller, name, reason, change)

    def resume(self, caller: Caller, name: str, *, reason: str = "") -> responses.Chosen:
        """End the pause. The caller becomes the author of the updates that another person's pause has held.

        Ending one's own pause allows nothing that would not have happened without that pause.
        """

        def change(tx: Tx, choices: Choices) -> tuple[Choices, str]:
            if not choices.paused_by:
                raise NotFound(f"the updates of {name} are not paused", hint=_LISTED)
            for update in _moving_with(tx, name) if choices.paused_by != caller.person else ():
                record_author(tx, update.service, caller.author, [version_goal(update.available)])
            return replace(choices, paused_by=""), f"The updates of {name} are resumed"

        return self._run(caller, name, reason, change)

    def _run(
        self, caller: Caller, name: str, reason: str, change: Callable[[Tx, Choices], tuple[Choices, str]]
    ) -> responses.Chosen:
        """Judge the command as a deploy of the service and of those that move with it, and store its result."""
        services = self._commands.services()
        require(caller, Role.OPERATOR, services[name].group if name in services else "")
        if name not in services:
            raise NotFound(f"no service {name!r} in the registry", hint=_LISTED)

        def effects(tx: Tx) -> list[Command]:
            affected = sorted({name, *(each.service for each in _moving_with(tx, name))} & services.keys())
            for each in affected:
                require(caller, Role.OPERATOR, services[each].group)
            return [Command(kind=Kind.DEPLOY, target=each) for each in affected]

        def write(tx: Tx) -> responses.Chosen:
            choices, message = change(tx, all_choices(tx).get(name, Choices()))
            put_choices(tx, name, choices)
            _show_at_once(tx, name, choices)
            summary = f"{message}: {reason}" if reason.strip() else message
            tx.journal.write(topic="update", actor=caller.person, subject=name, summary=summary, detail={})
            tx.after_commit(self._wake)
            return {"service": name, "message": message}

        return self._commands.run("update_choice", caller, effects, write)


def _moving_with(tx: Tx, name: str) -> list[Update]:
    """Return the available updates of the service and of the other members of its application."""
    updates = tx.updates.all()
    names = (name, *updates[name].moves_with) if name in updates else ()
    return [updates[each] for each in names if each in updates and updates[each].available]


def _show_at_once(tx: Tx, name: str, choices: Choices) -> None:
    """Store the state that the next pass will find, so that the page after the command already shows it."""
    update = tx.updates.all().get(name)
    if update is None or not update.available or update.state in _BEYOND_CHOICE:
        return
    held = held_by_choice(update, choices)
    if held is not None:
        tx.updates.put(held)
    elif update.choice is Choice.PAUSED:
        tx.updates.put(replace(update, state=UpdateState.WAITING, choice=None, reason="it was resumed", command=""))
