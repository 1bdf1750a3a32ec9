"""Derive the request that creates a replacement or another replica from a container's inspection.  No I/O."""

import json
from collections.abc import Collection, Iterable, Mapping
from copy import deepcopy
from typing import Any

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.client import podman
from fleetwarden.adapters.substrates.docker.client.engine import Json
from fleetwarden.adapters.substrates.docker.compose.compose_files import Declared
from fleetwarden.adapters.substrates.docker.workloads.configuration import ANONYMOUS_VOLUME
from fleetwarden.adapters.substrates.docker.workloads.image_defaults import (
    NO_ENTRYPOINT,
    SCALARS,
    Defaults,
    defaults_of,
)
from fleetwarden.adapters.substrates.docker.workloads.inventory import Listed

_FORMER_IDS_MAX = 100


def replacement(
    source: Json,
    defaults: Defaults | None,
    declared: Declared,
    *,
    hold_aliases: bool = False,
    back_to: Mapping[str, Any] | None = None,
) -> Json:
    """Return the create request for a container's replacement, with the same volumes and addresses.

    Settings inherited from the `defaults` of the old image are left out. If the defaults are unknown, the request keeps
    what the Compose files declare, and without those files everything. A rollback, to an image with the defaults
    `back_to`, leaves out the volumes that the release's image has added.
    """
    source = _with_addresses(source, declared) if podman.is_podman(source) else source
    body = _create_request_from(source, same_replica=True, macs=declared.macs, hold_aliases=hold_aliases)
    if defaults is None and not declared.problem:
        defaults = defaults_of(source["Config"] | {"Labels": {}})
    if defaults is not None:
        _remove_image_defaults(body, defaults, declared)
    host = body["HostConfig"]
    volumes = {mount["Destination"]: mount for mount in source["Mounts"] if mount["Type"] == "volume"}
    for bind in host["Binds"]:
        volumes.pop(bind.split(":")[1].rstrip("/"), None)
    for mount in host["Mounts"]:
        if volume := volumes.pop(mount["Target"].rstrip("/"), None):
            mount["Source"] = volume["Name"]
    if back_to is not None and labels.REPLACES in (source["Config"].get("Labels") or {}):
        wanted = {path.rstrip("/") for path in back_to.get("Volumes") or ()}  # a replacement names all earlier ones
        volumes = {target: volume for target, volume in volumes.items() if target in wanted}
    host["Mounts"] += [
        {"Type": "volume", "Source": volume["Name"], "Target": target, "ReadOnly": not volume["RW"]}
        for target, volume in volumes.items()
    ]
    former = [source["Id"][:12], *(source["Config"].get("Labels") or {}).get(labels.FORMER_IDS, "").split()]
    body["Labels"] |= {labels.REPLACES: source["Id"], labels.FORMER_IDS: " ".join(former[:_FORMER_IDS_MAX])}
    return body


def _with_addresses(source: Json, declared: Declared) -> Json:
    attached = source["NetworkSettings"]["Networks"] or {}
    fixed = {name: each | {"IPAMConfig": declared.addresses.get(name)} for name, each in attached.items()}
    return source | {"NetworkSettings": source["NetworkSettings"] | {"Networks": fixed}}


def anonymous_volumes(source: Json) -> dict[str, str]:
    """Return the names of a container's anonymous volumes, by destination."""
    return {mount["Destination"]: mount["Name"] for mount in source["Mounts"] if _is_anonymous(mount)}


def as_earlier(source: Json, earlier: Json, volumes: Mapping[str, str]) -> Json:
    """Return the inspection that `source` would have with the configuration of an earlier container.

    The earlier container may be of another replica. The result has the anonymous `volumes`, and keeps the identity of
    `source` and its references to other containers.
    """
    body: Json = deepcopy(earlier) | {"Id": source["Id"], "Name": source["Name"]}
    config, host, now = body["Config"], body["HostConfig"], source["HostConfig"]
    own = {earlier["Id"][:12]: source["Id"][:12]}
    own[labels.replica_name(earlier["Name"])] = labels.replica_name(source["Name"])
    config["Hostname"] = source["Id"][:12] if config["Hostname"] == earlier["Id"][:12] else config["Hostname"]
    for network in (body["NetworkSettings"]["Networks"] or {}).values():
        network["Aliases"] = [own.get(alias, alias) for alias in network.get("Aliases") or ()]
    identity, found = (labels.NUMBER, labels.FORMER_IDS), source["Config"].get("Labels") or {}
    config["Labels"] = {name: value for name, value in (config.get("Labels") or {}).items() if name not in identity}
    config["Labels"] |= {name: found[name] for name in identity if name in found}
    for name in ("NetworkMode", "PidMode", "IpcMode"):
        if all(each.get(name, "").startswith("container:") for each in (host, now)):
            host[name] = now[name]
    if len(host.get("VolumesFrom") or ()) == len(now.get("VolumesFrom") or ()):
        host["VolumesFrom"] = now.get("VolumesFrom")
    _forget_anonymous_volumes(host)
    body["Mounts"] = [
        mount | {"Name": volumes[mount["Destination"]]} if _is_anonymous(mount) else mount
        for mount in body["Mounts"]
        if not _is_anonymous(mount) or mount["Destination"] in volumes
    ]
    return body


def sibling(source: Json, number: int) -> Json:
    """Return the create request for another Compose replica, with anonymous volumes of its own."""
    body = _create_request_from(source, same_replica=False)
    _forget_anonymous_volumes(body["HostConfig"])
    body["Labels"][labels.NUMBER] = str(number)
    return body


def _is_anonymous(mount: Json) -> bool:
    return mount["Type"] == "volume" and bool(ANONYMOUS_VOLUME.fullmatch(mount["Name"]))


def _forget_anonymous_volumes(host: Json) -> None:
    host["Mounts"], host["Binds"] = host.get("Mounts") or [], host.get("Binds") or []
    for mount in host["Mounts"]:
        if mount["Type"] == "volume" and ANONYMOUS_VOLUME.fullmatch(mount.get("Source", "")):
            del mount["Source"]
    for bind in list(host["Binds"]):  # Compose 1 passes inherited anonymous volumes this way
        volume, *rest = bind.split(":")
        if ANONYMOUS_VOLUME.fullmatch(volume):
            host["Binds"].remove(bind)
            host["Mounts"].append({"Type": "volume", "Target": rest[0]})


def changed(old: Json, new: Json) -> list[str]:
    """Return the names of the settings that an image can supply and that differ between two inspections."""
    return [
        name
        for name in (*SCALARS, "Entrypoint", "Cmd")
        if (old["Config"].get(name) or None) != (new["Config"].get(name) or None)
    ]


def with_image(body: Json, *, version: str, image_id: str, tag_moved: bool, key: str) -> Json:
    own = {labels.ACTION: key, labels.VERSIONS: json.dumps({image_id: version})}
    return {**body, "Image": image_id if tag_moved else version, "Labels": body["Labels"] | own}


def with_successors(body: Json, listed: Iterable[Listed]) -> Json:
    """Point the request's `VolumesFrom` at the successors of containers that the plane has replaced.

    Compose stores `volumes_from` as container ids, which a replacement changes.
    """
    names = {
        former: labels.replica_name(entry.name)
        for entry in listed
        for former in (entry.labels or {}).get(labels.FORMER_IDS, "").split()
    }
    owners = [entry.partition(":") for entry in body["HostConfig"].get("VolumesFrom") or ()]
    current = [names.get(owner[:12], owner) + colon + mode for owner, colon, mode in owners]
    return {**body, "HostConfig": body["HostConfig"] | {"VolumesFrom": current}}


def _create_request_from(
    source: Json, *, same_replica: bool, macs: Collection[str] = (), hold_aliases: bool = False
) -> Json:
    body: Json = deepcopy({**source["Config"], "HostConfig": source["HostConfig"]})
    host = body["HostConfig"]
    mode = host["NetworkMode"]
    body["Entrypoint"] = body.get("Entrypoint") or NO_ENTRYPOINT
    host["Mounts"] = host.get("Mounts") or []
    host["Mounts"] += [{"Type": "volume", "Target": bind} for bind in host.get("Binds") or () if ":" not in bind]
    host["Binds"] = [bind for bind in host.get("Binds") or () if ":" in bind]
    if body["Hostname"] == source["Id"][:12] or mode.startswith("container:") or host.get("UTSMode") == "host":
        del body["Hostname"]
    if mode.startswith("container:"):
        body.pop("ExposedPorts", None)
    networks = _network_settings(source, same_replica=same_replica)
    # Config holds a declared MAC, but on some engines also one that was generated from the IP address.
    mac = body.pop("MacAddress", "")
    if mac and networks and same_replica and mac not in _generated_macs(source):
        body["MacAddress"] = next(iter(networks.values()))["MacAddress"] = mac
    for name, network in networks.items():
        if (address := source["NetworkSettings"]["Networks"][name].get("MacAddress", "")) in macs:
            network["MacAddress"] = address
    held = {name: deepcopy(network) for name, network in networks.items() if hold_aliases and network["Aliases"]}
    for name in held:
        networks[name]["Aliases"] = []
    # Before API 1.44, a container is created with one network. Later engines take a MAC address only at its creation.
    first = {name: each for place, (name, each) in enumerate(networks.items()) if not place or "MacAddress" in each}
    body["NetworkingConfig"] = {"EndpointsConfig": first}
    body["Labels"] = {**(body.get("Labels") or {}), labels.NETWORKS: json.dumps(dict(list(networks.items())[1:]))}
    body["Labels"][labels.SOURCE] = source["Id"]
    for label in (labels.REPLACES, labels.FORMER_IDS, labels.ALIASES, labels.ADDRESSES, f"{labels.COMPOSE}replace"):
        body["Labels"].pop(label, None)
    body["Labels"] |= {labels.ALIASES: json.dumps(held)} if held else {}
    return body


def _network_settings(source: Json, *, same_replica: bool) -> dict[str, Json]:
    """Return the declared settings of each attached network, the primary network first."""
    mode = source["HostConfig"]["NetworkMode"]
    primary = "bridge" if mode == "default" else mode
    attached = source["NetworkSettings"]["Networks"] or {}
    name = labels.replica_name(source["Name"])
    dropped = {source["Id"][:12], name + labels.NEW, name + labels.OLD, "" if same_replica else name}
    return {
        name: {
            **{key: network[key] for key in ("IPAMConfig", "Links", "DriverOpts", "GwPriority") if network.get(key)},
            "Aliases": [alias for alias in network.get("Aliases") or () if alias not in dropped],
        }
        for name, network in sorted(attached.items(), key=lambda item: primary not in (item[0], item[1]["NetworkID"]))
    }


def _generated_macs(source: Json) -> set[str]:
    addresses = [network["IPAddress"] for network in source["NetworkSettings"]["Networks"].values()]
    return {"02:42:" + bytes(map(int, address.split("."))).hex(":") for address in addresses if address}


def _inherited_variables(env: list[str], defaults: list[str]) -> list[str]:
    """Return the entries at the end of `env` that the container inherited from its image.

    Docker appends an image's variables, in their order, to those that were given. Podman keeps no order.
    """
    inherited, remaining = [], list(defaults)
    for entry in reversed(env):
        if entry not in remaining:
            break
        inherited.append(entry)
        remaining = remaining[: remaining.index(entry)]
    return inherited


def _remove_image_defaults(body: Json, defaults: Defaults, declared: Declared) -> None:
    """Remove the settings that the request has inherited from the old image.

    The engine merges an image's defaults into Config, where they would override those of the next image.
    """
    inherited, implied = list(SCALARS), podman.IMPLIED if podman.is_podman(body) else {}
    if "Entrypoint" not in declared.settings and defaults.has("Entrypoint", body["Entrypoint"]):
        del body["Entrypoint"]
        inherited.append("Cmd")  # a custom entrypoint inherits no command
    for key in inherited:
        unset = body.get(key) == implied.get(key) and defaults.has(key, None)
        if key not in declared.settings and (unset or defaults.has(key, body.get(key))):
            body.pop(key, None)
    of_image = defaults.variables_among(env := body.get("Env") or [])
    dropped = _inherited_variables(env, of_image) if declared.problem and not podman.is_podman(body) else of_image
    body["Env"] = [entry for entry in env if entry not in dropped or entry.partition("=")[0] in declared.environment]
    published = body["HostConfig"].get("PortBindings") or {}
    given = {"Labels": declared.labels, "Volumes": (), "ExposedPorts": published, "Healthcheck": declared.health}
    for key, kept in given.items():
        body[key] = {
            name: value
            for name, value in (body.get(key) or {}).items()
            if not defaults.has_item(key, name, value)
            or name in kept
            or name.startswith((labels.COMPOSE, "fleetwarden."))
        } or None
