"""The definition in a container's revision: its image id and a digest of its configuration.  No I/O.

A configuration holds secrets, so only digests leave this module.  Whatever distinguishes the replicas of one service,
or changes when a container is stopped, renamed or cloned, is left out.
"""

import json
import re
from collections.abc import Mapping
from typing import Any

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.domain.identifiers import digest

ANONYMOUS_VOLUME = re.compile(r"[0-9a-f]{64}")
_IMAGE_LENGTH = len("sha256:") + 12  # the engine accepts this prefix of an id
_PER_REPLICA = ("Image", "MacAddress", "AttachStdin", "AttachStdout", "AttachStderr", "ConsoleSize", "ContainerIDFile")
_IN_MOUNTS = ("Binds", "Volumes", "VolumesFrom")
_ORDERED = ("Cmd", "Entrypoint", "Shell", "Dns", "DnsSearch")


def definition(image_id: str, settings: Mapping[str, str] | None = None) -> str:
    """Build a revision's definition from its image id and the digests of its settings.

    Without `settings`, the result is a prefix that matches every configuration of the image; see `Revision.matches`.
    """
    return image_id[:_IMAGE_LENGTH] + ("" if settings is None else f"+{digest(settings)[-12:]}")


def differences(one: Mapping[str, str], other: Mapping[str, str]) -> list[str]:
    return sorted({name for name, _ in one.items() ^ other.items()})


def setting_digests(body: Mapping[str, Any]) -> dict[str, str]:
    """A digest of each setting in an inspection that is not empty, by the engine's name for it."""
    config, host = body["Config"], body["HostConfig"]
    found = config.get("Labels") or {}
    settings = {**config, **host}
    for name in (*_PER_REPLICA, *_IN_MOUNTS, "RestartPolicy"):  # a replacement suspends the old container's policy
        settings.pop(name, None)
    for name in ("NetworkMode", "PidMode", "IpcMode"):  # the id of a namespace's owner changes when that is recreated
        settings[name] = host.get(name, "").partition(":")[0]
    if config.get("Hostname") == body["Id"][:12] or settings["NetworkMode"] == "container":
        settings.pop("Hostname", None)
    settings |= {
        "NetworkMode": settings["NetworkMode"] == "container",
        "Networks": _comparable_networks(body, json.loads(found.get(labels.NETWORKS, "{}"))),
        "Mounts": _comparable_mounts(body),
        "Labels": [item for item in found.items() if not item[0].startswith((labels.COMPOSE, "fleetwarden."))],
        "ComposeFile": labels.config_hash(found),  # covers hooks, and the secrets and configs that are copied in
        "Links": [(link.partition(":")[0], link.rpartition("/")[2]) for link in host.get("Links") or ()],
        "ExposedPorts": list(config.get("ExposedPorts") or ()),
        "PortBindings": list((host.get("PortBindings") or {}).items()),
        "Tmpfs": list((host.get("Tmpfs") or {}).items()),
    }
    return {
        name: digest(value if name in _ORDERED or not isinstance(value, list) else sorted(value, key=repr))[-12:]
        for name, value in _without_empty(settings).items()
    }


def _comparable_networks(body: Mapping[str, Any], pending: dict[str, Any]) -> list[object]:
    """Return a container's networks in a form that is the same for its clones.

    A clone is connected to its `pending` networks just before its first start, and may get its aliases later.
    """
    own = {body["Id"][:12], labels.replica_name(body["Name"]), body["Name"].removeprefix("/")}
    attached = (pending if body["State"]["Status"] == "created" else {}) | (body["NetworkSettings"]["Networks"] or {})
    attached |= json.loads((body["Config"].get("Labels") or {}).get(labels.ALIASES, "{}"))
    return [
        [name, sorted(set(network.get("Aliases") or ()) - own), _without_empty(network.get("IPAMConfig") or {})]
        for name, network in attached.items()
    ]


def _comparable_mounts(body: Mapping[str, Any]) -> list[object]:
    """Return a container's mounts as the engine has resolved them, since a clone names them differently."""
    options = {
        mount["Target"].rstrip("/"): {name: value for name, value in mount.items() if name.endswith("Options")}
        for mount in body["HostConfig"].get("Mounts") or ()
    }
    return [
        [
            mount["Destination"],
            ANONYMOUS_VOLUME.sub("", mount.get("Name") or mount["Source"]),
            mount["RW"],
            _without_empty(options.get(mount["Destination"], {})),
        ]
        for mount in body.get("Mounts") or ()
    ]


def _without_empty(value: Any) -> Any:
    """Drop empty values, because engines and clients write an absent setting as null, zero or empty."""
    if isinstance(value, dict):
        return {name: kept for name, each in value.items() if (kept := _without_empty(each))}
    if isinstance(value, list | tuple):
        return [_without_empty(each) for each in value] if any(value) else []
    return value
