"""Let a person end the alerts of a service whose sender will not resolve them."""

from fleetwarden.app.auth.commands import CommandGate
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.events.model import DISMISSED
from fleetwarden.domain.policy.commands import Command
from fleetwarden.domain.sentences import listed
from fleetwarden.ports.stores import Tx


class AlertDismissal:
    """Dismisses alerts. A dismissed alert fires again if its sender repeats it."""

    def __init__(self, commands: CommandGate) -> None:
        self._commands = commands

    def dismiss(self, caller: Caller, service: str, *, reason: str) -> list[str]:
        """End the open alerts of a service, and return their names. Raises Forbidden, Refused or NotFound.

        It is judged as a deploy, since a release can then count as verified.
        """
        declared = self._commands.services().get(service)
        require(caller, Role.OPERATOR, "" if declared is None else declared.group)

        def run(tx: Tx) -> list[str]:
            opened = tx.events.these([state.event_seq for state in tx.events.unresolved([service])]).values()
            if not opened:
                raise NotFound(f"{service!r} has no open alert", hint="fleetwarden status names the open alerts")
            tx.events.put([each.event.as_resolved(DISMISSED) for each in opened])
            names = sorted({each.event.name for each in opened})
            tx.journal.write(
                topic="alert",
                actor=caller.person,
                subject=service,
                summary=f"{caller.person} dismissed {listed(names)} of {service}",
                detail={"reason": reason},
            )
            return names

        effects = [] if declared is None else [Command(kind=Kind.DEPLOY, target=service)]
        return self._commands.run("dismiss_alerts", caller, lambda _: effects, run)
