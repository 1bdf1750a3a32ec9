"""A running container that has lost its last network, that of its published ports, or one that Compose declares.

The engine forgets a connection, but the container's stored revision has it.
"""

import json
import shlex
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.labels import COMPOSE, SOURCE
from fleetwarden.adapters.substrates.docker.revisions.served import Served
from fleetwarden.adapters.substrates.docker.workloads.container import Container


def disconnection(container: Container, served: Iterable[Served]) -> tuple[Container, str]:
    """Check for a lost network, and return the container and the reason why it is down, or "".

    A container that has lost a network keeps its earlier revision, since nobody has released another.
    """
    if not (container.disconnected or container.state == "running"):
        return container, ""
    before = _connected_record(container, [each for revision in served for each in revision.containers.values()])
    if before.inspection == container.inspection or not (lost := _lost_connections(before, container)):
        return container, "has no network: connect it to one, or recreate it" * container.disconnected
    body = json.loads(container.inspection)
    body["NetworkSettings"]["Networks"] = {**_networks(container), **lost}
    whole = Container.removed(json.dumps(body).encode(), container.image_id)
    commands = " && ".join(_reconnect_command(container, *each) for each in lost.items())
    if _networks(container).keys() - _networks(before).keys():  # Compose drops the aliases in a network that it renames
        commands += "; if that network was renamed, recreate the container with --force-recreate"
    what = "network aliases" if lost.keys() <= _networks(container).keys() else "network"
    return replace(container, revision=whole.revision, settings=whole.settings), f"has lost its {what}: {commands}"


def _connected_record(container: Container, stored: Sequence[Container]) -> Container:
    """Return the stored record that shows which networks the container should have.

    That is its latest record, or an earlier one if it has only left a network that was added by hand. A canary has no
    record yet, and has the networks of the container that it was cloned from.
    """
    if own := [each for each in stored if each.id == container.id]:
        changed = own[0].inspection != container.inspection
        return next(
            (each for each in own if changed and _declared_networks(each) == _declared_networks(container)), own[0]
        )
    if any(each.revision == container.revision for each in stored):
        return container
    return next((each for each in stored if each.id == container.labels.get(SOURCE)), container)


def _lost_connections(before: Container, container: Container) -> Mapping[str, Any]:
    """Return the network connections that the container has lost and needs, with their settings."""
    had, present = _networks(before), _networks(container)
    declared, named = _declared_networks(before), _declared_networks(container)
    lost = set() if named - had.keys() else declared - named  # else it has moved to another network
    if before.id != container.id or container.labels.get(f"{COMPOSE}service") == container.name:
        lost -= present.keys()  # a clone gets its aliases late, and a container's own name needs none
    if container.disconnected or (container.unpublished and not before.unpublished):
        lost |= had.keys() - present.keys()
    own = {before.id[:12], before.name}
    return {name: had[name] | {"Aliases": sorted(set(had[name].get("Aliases") or ()) - own)} for name in sorted(lost)}


def _declared_networks(container: Container) -> set[str]:
    """Return the container's networks that its Compose file declares.

    Compose gives a container the name of its service as an alias in each of them.
    """
    service = container.labels.get(f"{COMPOSE}service")
    return {name for name, settings in _networks(container).items() if service in (settings.get("Aliases") or ())}


def _networks(container: Container) -> Mapping[str, Any]:
    return json.loads(container.inspection)["NetworkSettings"]["Networks"] or {}


def _reconnect_command(container: Container, network: str, settings: Mapping[str, Any]) -> str:
    fixed, options = settings.get("IPAMConfig") or {}, [("alias", each) for each in settings["Aliases"]]
    options += [("ip", fixed.get("IPv4Address")), ("ip6", fixed.get("IPv6Address"))]
    given = (f"--{option}={value}" for option, value in options if value)
    steps = [["disconnect"]] * (network in _networks(container)) + [["connect", *given]]
    return " && ".join(shlex.join(["docker", "network", *step, network, container.name]) for step in steps)
