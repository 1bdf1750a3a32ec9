"""Containers that have to restart after another does: they share its namespaces, or ask for it in `depends_on`."""

from collections.abc import Iterable, Mapping, Sequence

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.inventory import Listed
from fleetwarden.adapters.substrates.docker.workloads.state import EndpointState
from fleetwarden.domain.identifiers import SECOND, Micros

FOLLOW_WITHIN: Micros = 3600 * SECOND  # a dependant that has run for longer since has evidently reconnected


def owner_among(listed: Iterable[Listed], reference: str) -> Listed | None:
    return next((each for each in listed if reference in (each.id, each.id[:12], each.name)), None)


def shared_namespaces(container: Container, owners: Mapping[str, Container | None]) -> tuple[str, str]:
    """Return how the container lost a shared namespace, and why it could not start again; each may be "".

    A container stays in the dead namespace of an owner that restarts, and names a removed owner for good.
    """
    lost = cannot_start = ""
    for namespace, owner in owners.items():
        if owner is None:
            remedy = "recreate it, for example with docker compose up --force-recreate"
            cannot_start = f"the owner of its {namespace} namespace was removed; {remedy}"
            lost = "lost its network when the owner was removed" if namespace == "network" else lost
        elif owner.state not in ("running", "paused"):
            cannot_start = cannot_start or f"it needs the {namespace} namespace of {owner.name}; start that first"
            lost = f"lost its network when {owner.name} stopped" if namespace == "network" else lost
        elif owner.started_at > container.started_at:
            what = "network" if namespace == "network" else f"{namespace} namespace"
            lost = f"lost its {what} when {owner.name} restarted"
    return lost, cannot_start


def restarted_dependency(
    container: Container, dependencies: Mapping[DockerSpec, Sequence[Container]], state: EndpointState, now: Micros
) -> str:
    """Return the reason why a dependency's restart makes this container due for a restart, or "".

    As with Compose, a restart by a restart policy does not count.
    """

    def restarted_at(other: Container) -> Micros:
        history = state.history(other.id)
        own = history.own_at if 0 <= history.own_run < other.started_at else 0
        return min(other.started_at, max(own, other.created_at if labels.REPLACES in other.labels else 0))

    for spec, replicas in dependencies.items():
        restarted = min(map(restarted_at, replicas), default=0)
        if max(container.started_at, now - FOLLOW_WITHIN) < restarted and all(each.serving for each in replicas):
            return f"its dependency {spec.service} was restarted, and depends_on says restart: true"
    return ""


def followers_by_workload(listed: Sequence[Listed]) -> dict[str, set[str]]:
    """Return, by workload selector, the running containers that must restart after that workload."""
    found: dict[str, set[str]] = {}
    for entry in listed:
        if entry.state != "running":
            continue
        leaders = labels.restarts_after(entry.labels or {})
        if entry.network_owner and (owner := owner_among(listed, entry.network_owner)):
            leaders += labels.specs_of(owner.name, owner.labels or {})
        for spec in leaders:
            found.setdefault(spec.selector, set()).add(entry.name)
    return found
