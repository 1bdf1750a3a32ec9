"""Actions on a Swarm service.  Each is one write of the inspected specification, conditional on its version."""

import json
from copy import deepcopy
from typing import Any

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions.images import swarm_image
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.actions.swarm_rollback import restoration
from fleetwarden.adapters.substrates.docker.client.engine import Json
from fleetwarden.adapters.substrates.docker.workloads.swarm import SwarmService, container_of, image_of
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.releases.revisions import DEFINITION
from fleetwarden.domain.releases.versions import ROLLOUTS, UNRESTORED


def act_on_swarm(operation: Operation, service: SwarmService) -> None:
    call, kind = operation.call, operation.call.request.kind
    if kind == Kind.RESTART and "replica" in operation.params:
        _restart_task(operation, service, str(operation.params["replica"]))
        return
    spec: dict[str, Any] = deepcopy(service.spec) | {"Labels": {**service.labels, labels.ACTION: call.key}}
    if kind == Kind.RESTART:
        spec["TaskTemplate"]["ForceUpdate"] = spec["TaskTemplate"].get("ForceUpdate", 0) + 1
        change = "a rolling restart"
    elif kind in ROLLOUTS:
        change = _set_image(operation, service, spec)
    else:
        change = _set_count(operation, service, spec)
    image = operation.version if kind in ROLLOUTS else service.version(service.image)
    headers = operation.engine.credentials(image) if operation.spec.registry_auth and kind != Kind.STOP else None
    path = f"/services/{service.body['ID']}"
    current = SwarmService(operation.engine.get(path), ())  # a registry lookup may have taken seconds
    if not current.precondition == service.precondition == (call.observed or service).precondition:
        raise Refused(f"{operation.spec.selector} has changed since it was observed", code="target_changed")
    operation.write(f"{path}/update", spec, headers=headers, version=current.body["Version"]["Index"])
    state, selector = operation.endpoint.state, operation.spec.selector
    state.record_swarm_names(
        selector, SwarmService(service.body | {"Spec": spec}, (), state.swarm_names(selector)).names
    )
    operation.completed.append(f"Swarm accepted {change} for {operation.spec.swarm}")


def _set_image(operation: Operation, service: SwarmService, spec: Json) -> str:
    rest = ""
    if operation.call.request.kind == Kind.ROLLBACK:
        rest = _restore_template(operation, service, spec)
    else:
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = swarm_image(operation)
    image = image_of(spec["TaskTemplate"])
    in_use = {service.image, *(image_of(task["Spec"]) for task in service.running)}
    versions = {used: service.version(used) for used in sorted(in_use)} | {image: operation.version}
    spec["Labels"][labels.VERSIONS] = json.dumps(versions)
    if "com.docker.stack.image" in spec["Labels"]:  # `stack deploy` compares it with its file to detect a change
        spec["Labels"]["com.docker.stack.image"] = operation.version
    return f"image {operation.version}{rest}"


def _restore_template(operation: Operation, service: SwarmService, spec: Json) -> str:
    restored = restoration(operation.endpoint, operation.spec.selector, service, operation.revision)
    spec["TaskTemplate"] = restored.template
    if not operation.revision.definition:
        return ""
    operation.evidence[DEFINITION] = service.definition(restored.template)
    if restored.shortfall:
        operation.evidence[UNRESTORED] = restored.shortfall
        return f" ({restored.shortfall})"
    return " with the rest of its task template"


def _set_count(operation: Operation, service: SwarmService, spec: Json) -> str:
    kind, before = operation.call.request.kind, service.replicas or service.stopped_from
    count = 0 if kind == Kind.STOP else operation.count
    spec["Labels"].pop(labels.STOPPED, None)
    if count == 0:
        spec["Labels"][labels.STOPPED] = str(max(before, 1) if kind == Kind.STOP else 0)
    for port in spec.get("EndpointSpec", {}).get("Ports", ()) if count > before else ():
        fixed = port.get("PublishMode") == "host" and port.get("PublishedPort")
        if fixed and count > (nodes := len(operation.engine.get("/nodes"))):
            reason = f"host port {fixed} allows one replica per node, {nodes} in all; publish it in ingress mode"
            raise Refused(f"cannot scale {operation.spec.selector} to {count}: {reason}", code="not_scalable")
    spec["Mode"]["Replicated"]["Replicas"] = count
    return f"a count of {count}"


def _restart_task(operation: Operation, service: SwarmService, name: str) -> None:
    """Restart one task of a Swarm service by stopping its container.

    Swarm has no call for this, but it replaces a task whose container stops.
    """
    if name not in service.slots:
        raise Refused(
            f"no replica {name}; expected one of {', '.join(list(service.slots)[:5])}", code="no_such_replica"
        )
    task, observed = service.slots[name][0], operation.call.observed
    if observed is not None and task["ID"] not in {instance.identity for instance in observed.instances}:
        raise Refused(f"{name} has changed since it was observed", code="target_changed")
    policy = task["Spec"].get("RestartPolicy", {})
    replaced = policy.get("Condition", "any") == "any" and not policy.get("MaxAttempts")
    if not (replaced and task in service.running and operation.endpoint.inventory.inspect(container_of(task))):
        reason = "it must run on this node, with an unlimited restart policy; restart the whole service"
        raise Refused(f"cannot restart {name} alone: {reason}", code="unsupported")
    grace_s = task["Spec"]["ContainerSpec"].get("StopGracePeriod", 10**10) // 10**9
    operation.write(f"/containers/{container_of(task)}/stop", t=grace_s)
    operation.completed.append(f"stopped {name} for Swarm to replace")
