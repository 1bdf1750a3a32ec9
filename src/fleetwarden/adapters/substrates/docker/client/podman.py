"""Translate between Podman's Docker-compatible API and Docker's.  No I/O."""

import re
import signal
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from fleetwarden.domain.images import parse_reference

CLEANUP, RESTART = OWN_EVENTS = "cleanup", "restart"
IMPLIED = {"StopSignal": "SIGTERM", "WorkingDir": "/"}  # shown where neither the image nor the request sets them
_OWN_ANNOTATIONS = (
    "io.container.manager",
    "io.podman.annotations.volumes-from",
    "org.opencontainers.image.stopSignal",
    "org.systemd.property.",
)
_SIGNALS = {str(each.value): each.name for each in signal.Signals}


def is_podman(body: Mapping[str, Any]) -> bool:
    """Whether a container's inspection, or a request derived from it, comes from Podman."""
    return bool(body["HostConfig"].get("Runtime") == "oci")


def path(of_docker: str) -> str:
    """Adapt a Docker API path for Podman, which accepts a short image id only without `sha256:`."""
    return re.sub(r"^/images/sha256:(?=[0-9a-f]{12}/)", "/images/", of_docker)


def image(body: dict[str, Any], native: Mapping[str, Any]) -> dict[str, Any]:
    """Complete an image's inspection with details from Podman's `native` inspection.

    Only the native one has the image's health check, and its digest once the image has lost its tag.
    """
    named = {each.partition("@")[0] for each in body.get("RepoDigests") or ()}
    former = {each.name for each in map(parse_reference, native.get("NamesHistory") or ()) if each} - named
    body["RepoDigests"] = [*(body.get("RepoDigests") or ()), *(f"{name}@{native['Digest']}" for name in sorted(former))]
    check = native.get("Healthcheck")
    return body | {"Config": body["Config"] | {"Healthcheck": check}} if check else body


def inspection(body: dict[str, Any]) -> dict[str, Any]:
    """Normalise a container's inspection to Docker's form, without the settings that Podman adds.

    Those settings would set replicas apart, or be copied into a new container.
    """
    config, host, state = body["Config"], body["HostConfig"], body["State"]
    generated = ("container=podman", f"HOSTNAME={config['Hostname']}")
    config["Env"] = sorted(entry for entry in config.get("Env") or () if entry not in generated)
    config["StopSignal"] = _SIGNALS.get(config.get("StopSignal", ""), config.get("StopSignal", ""))
    annotations = (host.get("Annotations") or {}).items()
    host["Annotations"] = {name: value for name, value in annotations if not name.startswith(_OWN_ANNOTATIONS)}
    host["MemorySwappiness"] = host.get("MemorySwappiness") or None  # 0 means unset, and crun refuses it on cgroup v2
    state["Status"] = _docker_status(body)
    if not (state.get("Health") or {}).get("Status"):
        state.pop("Health", None)
    return body


def _docker_status(body: Mapping[str, Any]) -> str:
    """Translate Podman's container status into Docker's.

    A container is `stopped` until its cleanup, which applies its restart policy by way of `initialized`.
    """
    state, policy = body["State"], (body["HostConfig"].get("RestartPolicy") or {}).get("Name")
    if state["Status"] == "stopped":
        restarts = policy in ("always", "unless-stopped") or (policy == "on-failure" and state["ExitCode"])
        return "restarting" if restarts else "exited"
    if state["Status"] == "initialized":
        return "restarting" if body["RestartCount"] else "created"
    return str(state["Status"])


def cannot_execute(start_error: str) -> bool:
    """Whether a start error says that the image's command cannot run. Podman sets no exit code for that."""
    return bool(re.search("executable file .* not found|open executable: ", start_error))


def has_raced(method: str, status: int | None, error: str) -> bool:
    """Whether an error comes from a race inside Podman, so that the request can be repeated.

    Podman looks a container up first, and reports an internal error if the container has gone or exited since. That
    happens in reads, and in the update of a restart policy.
    """
    race = "(no such container|container has already been removed)$" if method == "GET" else r"`\S+ update --resources="
    return status == 500 and bool(re.search(race, error))


def events(
    stream: Iterable[dict[str, Any]], state_of: Callable[[str], Mapping[str, Any] | None]
) -> Iterator[dict[str, Any]]:
    """Translate Podman's event stream into the events that Docker would send.

    Podman announces no stop, and the result of every probe instead of a change of health. An exit that a health check
    was the first to notice shows only in the cleanup after it. `state_of` returns a container's state in Podman's own
    API. If that state is unknown, so is the cause of the exit.
    """
    health: dict[str, str] = {}
    exited: set[str] = set()  # and not yet cleaned up
    restarting: set[str] = set()  # its exit is no stop, since a start that fails leaves no trace
    for event in stream:
        action, container_id = event["Action"], event["Actor"]["ID"]
        if action == "health_status":
            if health.get(container_id) != (status := event.get("HealthStatus", "")):
                health[container_id] = status
                yield event | {"Action": f"{action}: {status}"}
        elif action == RESTART:
            restarting.add(container_id)
        elif action == CLEANUP and container_id in exited:
            exited.remove(container_id)
        elif action in ("die", CLEANUP):
            health.pop(container_id, None)
            exited.update([container_id] * (action == "die"))
            yield from _exit_events(event, state_of(container_id), restarting=container_id in restarting)
        elif action not in ("kill", "stop"):  # these name no signal, and may follow the exit
            if action in ("start", "destroy"):
                exited.discard(container_id)
                restarting.discard(container_id)
            yield event


def _exit_events(
    event: dict[str, Any], state: Mapping[str, Any] | None, *, restarting: bool
) -> Iterator[dict[str, Any]]:
    if state is None:
        yield event | {"Action": "update"}
        return
    if state.get("StoppedByUser") and not restarting:
        yield event | {"Action": "stop"}
    attributes = {"exitCode": str(state.get("ExitCode", 0)), **event["Actor"]["Attributes"]}
    yield event | {"Action": "die", "Actor": event["Actor"] | {"Attributes": attributes}}
