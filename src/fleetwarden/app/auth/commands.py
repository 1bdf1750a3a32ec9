"""The one way to run a command that changes the fleet without proposing an action."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager

from msgspec.structs import replace

from fleetwarden.app.auth.identity import Caller, Role
from fleetwarden.app.auth.refusals import journaling_refusals
from fleetwarden.controllers.admission.context import PolicyContext, PolicyInputs
from fleetwarden.controllers.state.authors import record_author
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.domain.actions import ActionRequest, Kind, Source, Verdict
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.policy.authors import Goal, goals_of
from fleetwarden.domain.policy.commands import Command, Pin, command_request
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx


class _CommandRefused(Refused):
    def __init__(self, command: Command, objection: str, alternative: str) -> None:
        if command.destroys:
            message = f"nothing was removed: {objection}"
            hint = f'fleetwarden policy explain "snapshots remove" {command.target} shows the rules'
        elif command.pin is Pin.NONE:
            message = f"nothing was changed: {objection}"
            hint = f"ask an administrator, or add an automatic rule for this caller and the kind {command.kind}"
        else:
            message = f"the override is unchanged, since it would bypass a rule: {objection}"
            hint = alternative or "ask an administrator to change the rule"
        super().__init__(message, code="caller_rule", hint=hint)
        self.command = command


class CommandGate:
    """Checks commands against policy before they change anything.

    Without a `configuration` the gate refuses nothing, which suits the local administrator's offline commands.
    """

    def __init__(self, store: Store, configuration: ConfigurationSource | None = None) -> None:
        self._store = store
        self._configuration = configuration

    def services(self) -> Mapping[str, Service]:
        """The services that a command can affect, also while the registry's file is invalid."""
        return {} if self._configuration is None else self._configuration.current().last_good_fleet.services

    def run[T](
        self, name: str, caller: Caller, effects: Callable[[Tx], Iterable[Command]], change: Callable[[Tx], T]
    ) -> T:
        """Check a command's effects against policy as the caller's, then make the change.

        Both happen in one transaction under the admission lock. Raises Refused, which is journaled.
        """
        inputs = None if self._configuration is None else PolicyInputs(self._configuration)
        by_admin = caller.may(Role.ADMIN)

        def judged(tx: Tx) -> T:
            tx.lock_admission(exclusive=True)
            commands = [each for each in effects(tx) if each.binds_admins or not by_admin]
            if inputs is not None and commands:
                context = inputs.open(tx, sorted({each.target for each in commands if each.binds_admins}))
                for command in commands:
                    request = _request_for_command(context, caller, command)
                    ruling = context.decide_command(command, request, by_admin=by_admin)
                    if not ruling.allows:
                        raise _CommandRefused(command, ruling.reason, _proposal_hint(context, caller, command))
            return change(tx)

        try:
            return self._store.transact(name, judged)
        except _CommandRefused as refusal:
            with journaling_refusals(self._store, caller, refusal.command.target, refusal.command.kind):
                raise

    @contextmanager
    def authoring(self, tx: Tx, caller: Caller, name: str, *, also: Collection[Goal] = ()) -> Iterator[None]:
        """Record the caller as the author of each goal that the block gives the service, and of `also` these."""
        before = self.goals(tx, name)
        yield
        after, declared = self.goals(tx, name), self.services().get(name)
        after_expiry = set() if declared is None else goals_of(declared)
        record_author(tx, name, caller.author, {*(after - before), *also}, still_wanted=after | after_expiry)

    def goals(self, tx: Tx, name: str) -> set[Goal]:
        """The goals of the service's desired state now."""
        if self._configuration is None:
            return set()
        service = effective_configuration(tx, self._configuration.current(), [name]).last_good_fleet.services.get(name)
        return set() if service is None else goals_of(service)

    def require(self, caller: Caller, command: Command) -> None:
        """Judge a command that needs an observation or a transaction of its own. Raises like `run`."""
        self.run("judge_command", caller, lambda _: [command], lambda _: None)


def _proposal_hint(context: PolicyContext, caller: Caller, command: Command) -> str:
    """Return a hint to propose the action in place of a refused override, or "" if policy denies that too."""
    if command.pin not in (Pin.SET, Pin.CLEAR):
        return ""
    request = _request_for_command(context, caller, command)
    if command.kind == Kind.SCALE or command.by_count:
        words = f"scale {command.target} {command.replicas}"
        proposal = replace(request, kind=Kind.SCALE, params={"replicas": command.replicas})
    else:
        words = f"{'start' if command.kind == Kind.START else 'stop'} {command.target}"
        proposal = request
    if context.evaluate(proposal).verdict is Verdict.DENY:
        return ""
    hint = f"propose the action instead: fleetwarden {words}"
    afterwards = replace(command, pin=Pin.NO_ACTION)
    if command.pin is Pin.CLEAR and context.decide_command(afterwards, request, by_admin=caller.may(Role.ADMIN)).allows:
        return f"{hint}, and repeat this command once that has run"
    return hint


def _request_for_command(context: PolicyContext, caller: Caller, command: Command) -> ActionRequest:
    service = context.configuration.last_good_fleet.services.get(command.target)
    request = ActionRequest(
        kind=command.kind,
        target=command.target,
        source=Source.OPERATOR,
        requested_by=caller.person,
        key="command",
        group="" if service is None else service.group,
        substrate="" if service is None else service.substrate,
    )
    return command_request(command, caller.attribute(request))
