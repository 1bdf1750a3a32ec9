"""The places that people have agreed to update without a copy: for one update, or always."""

from collections.abc import Iterable

from fleetwarden.controllers.state import concerns
from fleetwarden.domain.actions import ActionRequest, Source
from fleetwarden.domain.concerns import Topic
from fleetwarden.domain.protection.record import names_of
from fleetwarden.domain.releases.versions import UNPROTECTED
from fleetwarden.ports.stores import Tx

CHANGED_AT = "unprotected_changed_at"  # a fact: when a person last gave or withdrew an answer
_ALWAYS = "unprotected:"  # the prefix of a fact, which has the names of one service's places


def always(tx: Tx, service: str) -> tuple[str, ...]:
    """Return the places of a service that no update asks about."""
    return tuple(tx.facts.get(_ALWAYS + service) or ())


def for_rollout(tx: Tx, request: ActionRequest) -> tuple[str, ...] | None:
    """Return the places that an automatic update may leave without a copy. For any other action, return None."""
    if request.source != Source.FOLLOW:
        return None
    return (*always(tx, request.target), *request.evidence.facts.get(UNPROTECTED, {}).get(request.target, ()))


def accept(tx: Tx, service: str, places: Iterable[str], by: str) -> None:
    """Store that the service's updates may always go ahead without a copy of these places."""
    before = always(tx, service)
    if new := [each for each in places if each not in before]:
        tx.facts.put(_ALWAYS + service, [*before, *new])
        _record_change(
            tx, service, by, f"{by} accepted that the updates of {service} take no copy of {names_of(new)}", new
        )
    asked = tx.concerns.get(Topic.UNPROTECTED, service)
    if asked is not None and set(asked.facts.get("places", ())).issubset(always(tx, service)):
        concerns.close(tx, Topic.UNPROTECTED, service)


def withdraw(tx: Tx, service: str, by: str) -> None:
    """Make the service's updates ask again about each place without a copy."""
    if before := always(tx, service):
        tx.facts.put(_ALWAYS + service, [])
        _record_change(
            tx, service, by, f"{by} made the updates of {service} ask again about {names_of(before)}", before
        )


def _record_change(tx: Tx, service: str, by: str, summary: str, places: Iterable[str]) -> None:
    tx.facts.put(CHANGED_AT, tx.now())
    tx.journal.write(topic="snapshot", actor=by, subject=service, summary=summary, detail={"places": list(places)})
