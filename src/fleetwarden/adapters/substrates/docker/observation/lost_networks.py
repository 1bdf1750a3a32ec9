"""A running container that has lost its last network, that of its published ports, or one that Compose declares.

The engine forgets a connection, but the container's stored revision has it.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.labels import COMPOSE, SOURCE
from fleetwarden.adapters.substrates.docker.revisions.served import Served
from fleetwarden.adapters.substrates.docker.workloads.container import Container

__all__ = ["disconnection"]


def disconnection(container: Container, served: Iterable[Served]) -> tuple[Container, str]:
    """It under the revision that it had, since nobody has released another, and why it is down, or ""."""
    if not (container.disconnected or container.state == "running"):
        return container, ""
    before = _as_connected(container, [each for revision in served for each in revision.containers.values()])
    if before.inspection == container.inspection or not (lost := _needed(before, container)):
        return container, "has no network: connect it to one, or recreate it" * container.disconnected
    body = json.loads(container.inspection)
    body["NetworkSettings"]["Networks"] = {**_networks(container), **lost}
    whole = Container.removed(json.dumps(body).encode(), container.image_id)
    commands = " && ".join(_reconnection(container, *each) for each in lost.items())
    if _networks(container).keys() - _networks(before).keys():  # Compose drops the aliases in a network that it renames
        commands += "; if that network was renamed, recreate the container with --force-recreate"
    return replace(container, revision=whole.revision, settings=whole.settings), f"has lost its network: {commands}"


def _as_connected(container: Container, stored: Sequence[Container]) -> Container:
    """A canary is not stored yet, and has the networks of the container that it was cloned from."""
    by_id = {each.id: each for each in reversed(stored)}
    if container.id in by_id or any(each.revision == container.revision for each in stored):
        return by_id.get(container.id, container)
    return by_id.get(container.labels.get(SOURCE, ""), container)


def _needed(before: Container, container: Container) -> Mapping[str, Any]:
    """Of the networks that it has lost. Compose gives the service's name as an alias in those that it declares."""
    present, service = _networks(container), container.labels.get(f"{COMPOSE}service")
    moved = any(service in (present[name].get("Aliases") or ()) for name in present.keys() - _networks(before).keys())
    unreachable = container.disconnected or (container.unpublished and not before.unpublished)
    return {
        name: settings | {"Aliases": sorted(set(settings.get("Aliases") or ()) - {before.id[:12], before.name})}
        for name, settings in _networks(before).items()
        if name not in present and (unreachable or (service in (settings.get("Aliases") or ()) and not moved))
    }


def _networks(container: Container) -> Mapping[str, Any]:
    return json.loads(container.inspection)["NetworkSettings"]["Networks"] or {}


def _reconnection(container: Container, network: str, settings: Mapping[str, Any]) -> str:
    fixed, options = settings.get("IPAMConfig") or {}, [("alias", each) for each in settings["Aliases"]]
    options += [("ip", fixed.get("IPv4Address")), ("ip6", fixed.get("IPv6Address"))]
    given = (f"--{option}={value}" for option, value in options if value)
    return shlex.join(["docker", "network", "connect", *given, network, container.name])
