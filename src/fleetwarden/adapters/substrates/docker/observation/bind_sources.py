"""Whether the host still has a container's data folders. The engine would create empty ones at its next start."""

from __future__ import annotations

import json
from collections.abc import Sequence

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.client.engine import Engine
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
    if repairs and (risk := missing_source(endpoint.engine, container)):
        endpoint.lacking_data.add(service.name)
        raise Refused(risk, code="data_missing")


def with_missing_source(service: Service, endpoint: Endpoint, replicas: Sequence[Replica]) -> Sequence[Replica]:
    """After that refusal its failed replicas are incurable, until the folder is back."""
    if service.name not in endpoint.lacking_data:
        return replicas
    failed = [each for each in replicas if each.status is InstanceStatus.DOWN and not service.rollout.reversible]
    if failed and (risk := missing_source(endpoint.engine, failed[0].container)):
        return [replace(each, incurable=True, detail=risk) if each in failed else each for each in replicas]
    endpoint.lacking_data.discard(service.name)
    return replicas


def missing_source(engine: Engine, container: Container) -> str:
    """The risk in words, or ""."""
    path = engine.missing_source(filter(is_data_mount, json.loads(container.inspection)["Mounts"] or ()))
    return path and f"{path} is no longer on the host, so the container would start without that data (move it back)"
