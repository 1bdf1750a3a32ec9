"""Show what a service's next update would copy, and take a person's standing answer for what it would not."""

from collections.abc import Callable, Iterable, Mapping, Sequence

from fleetwarden.app.auth.commands import CommandGate
from fleetwarden.app.auth.identity import Caller, Role, require, require_somewhere
from fleetwarden.app.responses import snapshots as responses
from fleetwarden.app.responses.updates import Chosen
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.state import consents
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.concerns import Topic
from fleetwarden.domain.errors import NotFound, Refused, Retryable
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.policy.commands import Command
from fleetwarden.domain.protection.record import Protection, names_of
from fleetwarden.domain.updates.unprotected import expected
from fleetwarden.ports.stores import Store, Tx


class ProtectionOperations:
    """Raises Forbidden, NotFound, Refused or Retryable. `wake` starts a pass over the updates."""

    def __init__(
        self, store: Store, observations: ObservationCollector, commands: CommandGate, wake: Callable[[], None]
    ) -> None:
        self._store, self._observations, self._commands, self._wake = store, observations, commands, wake

    def of(self, service: Service, *, fresh: bool) -> responses.Protection | None:
        """Return the record of a service's next update. Unless it is to be `fresh`, no engine is asked."""
        if not service.capabilities.adopts:
            return None
        seen = (self._observations.observe_one(service) if fresh else None) or self._observations.last_of(service.name)
        return None if seen is None else self._store.read(lambda tx: self._protection_view(tx, seen))

    def of_followers(self, caller: Caller) -> Mapping[str, responses.Protection]:
        """Return the records of the services that follow a registry, as they were last observed."""
        require(caller, Role.VIEWER)
        followers = (each for each in self._commands.services().values() if each.follow is not None)
        views = {each.name: self.of(each, fresh=False) for each in followers}
        return {name: view for name, view in views.items() if view is not None}

    def _expected(self, tx: Tx, seen: ObservedService) -> Protection | None:
        return expected(seen, tx.releases.of(seen.name), self._commands.services())

    def _protection_view(self, tx: Tx, seen: ObservedService) -> responses.Protection | None:
        if (record := self._expected(tx, seen)) is None:
            return None
        asking = record.unanswered(consents.always(tx, seen.name))
        return {
            "places": [
                {
                    "name": each.name,
                    "treatment": each.treatment.value,
                    "why": each.cause,
                    "remedy": each.remedy,
                    "asks": each in asking,
                }
                for each in record.places
            ],
            "companions": [each.service for each in record.companions],
        }

    def questions(self, caller: Caller) -> responses.Questions:
        """Return the services whose next update would ask about data without a copy."""
        require(caller, Role.VIEWER)
        found = self._store.read(lambda tx: tx.concerns.open(Topic.UNPROTECTED))
        return {
            "items": [
                {"service": each.name, "places": list(each.facts["places"]), "text": str(each.reason.args["why"])}
                for each in sorted(found, key=lambda each: each.name)
            ]
        }

    def accept(self, caller: Caller, name: str, places: Sequence[str] | None = None) -> Chosen:
        """Let the service always be updated without a copy of these places. The default is all that would ask now."""
        service = self._service(caller, name)
        record = self.of(service, fresh=True)
        if record is None and service.capabilities.adopts and self._observations.last_of(name) is None:
            raise Retryable(f"{name} cannot be observed now", hint="check fleetwarden status, then try again")
        known = [each for each in (record["places"] if record else ()) if each["treatment"] == "none"]
        chosen = [each["name"] for each in known if each["asks"]] if places is None else list(places)
        if unknown := [each for each in chosen if each not in (place["name"] for place in known)]:
            message = f"nothing was accepted: {name} has no place without a copy that is named {names_of(unknown)}"
            raise Refused(message, hint=f"fleetwarden snapshots list {name}")
        if not chosen:
            return {"service": name, "message": f"The updates of {name} ask about no data"}
        self.store_answers(caller, {name: chosen})
        return {"service": name, "message": f"The updates of {name} now go ahead without a copy of {names_of(chosen)}"}

    def store_answers(self, caller: Caller, places: Mapping[str, Iterable[str]]) -> None:
        """Store "always" for these places, by service. The caller has been shown them."""
        known = [self._service(caller, name).name for name in places]

        def write(tx: Tx) -> None:
            for name in known:
                consents.accept(tx, name, places[name], caller.person)
            tx.after_commit(self._wake)

        commands = [Command(kind=Kind.DEPLOY, target=name) for name in known]
        self._commands.run("unprotected", caller, lambda _: commands, write)

    def withdraw(self, caller: Caller, name: str) -> Chosen:
        """Make the service's updates ask again about every place without a copy."""
        self._service(caller, name)

        def write(tx: Tx) -> None:
            consents.withdraw(tx, name, caller.person)
            tx.after_commit(self._wake)

        self._commands.run("unprotected", caller, lambda _: [], write)
        return {"service": name, "message": f"The updates of {name} ask again about data without a copy"}

    def _service(self, caller: Caller, name: str) -> Service:
        """Look up a service and require the approver role, since a standing answer replaces approvals."""
        require_somewhere(caller, Role.APPROVER)
        if (service := self._commands.services().get(name)) is None:
            raise NotFound(f"no service {name!r} in the registry", hint="fleetwarden status lists the services")
        require(caller, Role.APPROVER, service.group)
        return service
