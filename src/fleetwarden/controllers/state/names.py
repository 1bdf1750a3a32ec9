"""Read the short names of services' versions."""

from collections.abc import Collection, Mapping, Sequence

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.incidents.model import Incident
from fleetwarden.domain.lifecycles import OPEN_APPROVALS
from fleetwarden.domain.releases.names import Names, is_image, names_among, names_of, with_running
from fleetwarden.domain.updates.model import Update
from fleetwarden.ports.stores import Tx

READ_SINGLY_MAX = 200
NAMED_MAX = 10  # of the services of an incident, whose versions get short names


def version_names(tx: Tx, services: Collection[str], *, present: bool = False) -> dict[str, Names]:
    """Return the short names of each service's versions, by service.

    With `present`, the names describe what runs now and do not fit earlier releases.
    """
    if not services:
        return {}
    updates, histories = updates_of(tx, services), tx.releases.these(list(services))
    requested: dict[str, list[str]] = {}
    for request in (each.request for each in tx.approvals.in_state(*OPEN_APPROVALS)):
        if request.kind == Kind.DEPLOY:
            requested.setdefault(request.target, []).append(str(request.params.get("version", "")))
    names: dict[str, Names] = {
        name: names_of(history, updates[name].labels if name in updates else {}, requested.get(name, ()))
        for name, history in histories.items()
    }
    for name, history in histories.items() if present else ():
        update, current = updates.get(name), history.current
        label = update.running_label if update and current and update.running == current.revision.version else ""
        names[name] = with_running(names[name], history, requested.get(name, ()), label)
    return names


def updates_of(tx: Tx, services: Collection[str]) -> Mapping[str, Update]:
    """Return the update state of at least these services.

    Up to a page of services is read individually. For more, all states are read at once.
    """
    if len(services) > READ_SINGLY_MAX:
        return tx.updates.all()
    return {name: update for name in services if (update := tx.updates.get(name)) is not None}


def incident_names(tx: Tx, incidents: Sequence[Incident]) -> Mapping[int, Names]:
    """Return the short version names of each incident's services, by incident number."""
    about = {
        each.seq: {each.subject, *(service.name for service in each.services[:NAMED_MAX])} - {""}
        for each in incidents
        if any(is_image(service.version) for service in each.services[:NAMED_MAX])
    }
    names = version_names(tx, set[str]().union(*about.values()))
    return {each.seq: names_among(each.subject, about.get(each.seq, ()), names) for each in incidents}
