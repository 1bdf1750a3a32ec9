"""Whether the host still has a container's data folders. The engine would create empty ones at its next start."""

from __future__ import annotations

import json

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.client.engine import Json
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.workloads.container import Container, is_data_mount
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.domain.actions import ActionRequest, Kind
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import InstanceStatus, Service

__all__ = ["check_sources", "missing_source", "with_missing_source"]


def check_sources(request: ActionRequest, service: Service, endpoint: Endpoint, container: Container) -> None:
    """Refuse an automatic repair that would serve from an empty folder, unless its data is disposable."""
    repairs = request.kind in (Kind.RESTART, Kind.START) and not (request.is_manual or service.rollout.reversible)
    if repairs and (risk := missing_source(endpoint, container)):
        raise Refused(risk, code="data_missing")


def with_missing_source(service: Service, endpoint: Endpoint, replica: Replica) -> Replica:
    """A failed replica is incurable once an action has found one of its folders missing."""
    risk = replica.status is InstanceStatus.DOWN and _recorded(endpoint, replica.container)
    if not risk or service.rollout.reversible:
        return replica
    return replace(replica, incurable=True, detail=f"{risk}, and then restart it")


def missing_source(endpoint: Endpoint, container: Container) -> str:
    """The risk in words, or "". It lasts for the container's run, since even `docker cp` creates an empty folder."""
    if not _recorded(endpoint, container) and (path := endpoint.engine.missing_source(_at_risk(container))):
        endpoint.state.update(container.id, missing_source=(container.started_at, path))
    return _recorded(endpoint, container)


def _at_risk(container: Container) -> list[Json]:
    """The engine itself refuses to start it without the source of a `--mount`."""
    body = json.loads(container.inspection)
    declared = body["HostConfig"].get("Mounts") or ()
    strict = {each["Target"] for each in declared if not (each.get("BindOptions") or {}).get("CreateMountpoint")}
    return [each for each in body["Mounts"] or () if is_data_mount(each) and each["Destination"] not in strict]


def _recorded(endpoint: Endpoint, container: Container) -> str:
    run, path = endpoint.state.history(container.id).missing_source
    risk = f"{path} went missing on the host, so the container may start without that data"
    return f"{risk}: move it back with mv -T, which replaces an empty folder" if run == container.started_at else ""
