"""Translate between Podman's Docker-compatible API and Docker's.  No I/O."""

from __future__ import annotations

import re
import signal
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

__all__ = ["IMPLIED", "events", "inspection", "is_podman", "path"]

IMPLIED = {"StopSignal": "SIGTERM", "WorkingDir": "/"}  # shown where neither the image nor the request sets them
_ADDED_AT_START = ("io.container.manager", "org.opencontainers.image.stopSignal", "org.systemd.property.")
_SIGNALS = {str(each.value): each.name for each in signal.Signals}


def is_podman(body: Mapping[str, Any]) -> bool:
    """From a container's inspection, or a request that was derived from one."""
    return bool(body["HostConfig"].get("Runtime") == "oci")


def path(of_docker: str) -> str:
    """It takes a short image id only without the algorithm."""
    return re.sub(r"^/images/sha256:(?=[0-9a-f]{12}/)", "/images/", of_docker)


def inspection(body: dict[str, Any]) -> dict[str, Any]:
    """Without what Podman adds by itself, which would set replicas apart or be copied into a new container."""
    config, host, state = body["Config"], body["HostConfig"], body["State"]
    generated = ("container=podman", f"HOSTNAME={config['Hostname']}")
    config["Env"] = sorted(entry for entry in config.get("Env") or () if entry not in generated)
    config["StopSignal"] = _SIGNALS.get(config.get("StopSignal", ""), config.get("StopSignal", ""))
    annotations = (host.get("Annotations") or {}).items()
    host["Annotations"] = {name: value for name, value in annotations if not name.startswith(_ADDED_AT_START)}
    host["MemorySwappiness"] = host.get("MemorySwappiness") or None  # 0 means unset, and crun refuses it on cgroup v2
    if state["Status"] == "stopped":  # and not yet cleaned up
        state["Status"] = "exited"
    if not (state.get("Health") or {}).get("Status"):
        state.pop("Health", None)
    return body


def events(stream: Iterable[dict[str, Any]], was_stopped: Callable[[str], bool | None]) -> Iterator[dict[str, Any]]:
    """Podman announces no stop, and the result of every probe instead of a change of health.

    `was_stopped` tells by a container's id whether somebody ended its run. If that is unknown, so is the exit's cause.
    """
    health: dict[str, str] = {}
    for event in stream:
        action, container_id = event["Action"], event["Actor"]["ID"]
        if action == "health_status":
            if health.get(container_id) != (status := event.get("HealthStatus", "")):
                health[container_id] = status
                yield event | {"Action": f"{action}: {status}"}
        elif action == "die":
            health.pop(container_id, None)
            if stopped := was_stopped(container_id):
                yield event | {"Action": "stop"}
            yield event | {"Action": "update"} if stopped is None else event
        elif action not in ("kill", "stop"):  # these name no signal, and may follow the exit
            yield event
