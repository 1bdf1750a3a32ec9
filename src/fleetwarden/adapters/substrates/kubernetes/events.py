"""Kubernetes Events for what the plane does or holds, so that `kubectl describe` shows who acted and why."""

from datetime import UTC, datetime

import structlog

from fleetwarden.adapters.substrates.kubernetes.api import Api
from fleetwarden.adapters.substrates.kubernetes.objects import FIELD_MANAGER, Workload
from fleetwarden.adapters.substrates.kubernetes.spec import KubernetesSpec
from fleetwarden.domain.actions import ActionRequest
from fleetwarden.domain.errors import FleetError
from fleetwarden.ports.workload_events import WorkloadEvent

log = structlog.get_logger(__name__)
TIMEOUT_S = 2.0


def emit(api: Api, spec: KubernetesSpec, workload: Workload, request: ActionRequest, detail: str) -> None:
    """Record an action that was executed."""
    message = f"{detail}; requested by {request.requested_by}: {request.reason}"
    record(
        api, spec, workload, WorkloadEvent(reason=request.kind.removesuffix("_service").capitalize(), message=message)
    )


def record(api: Api, spec: KubernetesSpec, workload: Workload, found: WorkloadEvent) -> None:
    """Create a Kubernetes Event on the workload.

    A failure is only logged, because an older role may not create Events.
    """
    now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    involved = {"apiVersion": "apps/v1", "kind": spec.workload_kind, "namespace": spec.namespace, "name": spec.name}
    event = {
        "metadata": {"generateName": f"{spec.name[:200].rstrip('.-')}-"},
        "involvedObject": {**involved, "uid": workload.metadata.uid},
        "type": "Warning" if found.is_warning else "Normal",
        "reason": found.reason,
        "message": found.message[:1000],
        "source": {"component": FIELD_MANAGER},
        "firstTimestamp": now,
        "lastTimestamp": now,
        "count": 1,
    }
    try:
        api.request("POST", f"/api/v1/namespaces/{spec.namespace}/events", json=event, timeout=TIMEOUT_S)
    except FleetError as error:
        log.info("event not created", workload=str(spec), error=str(error))
