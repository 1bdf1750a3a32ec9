"""Derive the observation of a service from its workload and pods."""

import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from textwrap import shorten

from msgspec.structs import replace

from fleetwarden.adapters.substrates.kubernetes.disruption import fewest_ready
from fleetwarden.adapters.substrates.kubernetes.objects import FIELD_MANAGER, ContainerStatus, Pod, Workload, micros
from fleetwarden.adapters.substrates.kubernetes.repair import why_not_automatically, why_not_evict
from fleetwarden.adapters.substrates.kubernetes.spec import STATEFUL_SET, KubernetesSpec, spec_of
from fleetwarden.adapters.substrates.kubernetes.tools import released_by, synced_by
from fleetwarden.adapters.substrates.status import roll_up
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.availability.allowance import names_database
from fleetwarden.domain.fleet import (
    Inactive,
    InstanceStatus,
    ObservedInstance,
    ObservedService,
    Presence,
    Service,
    ServiceStatus,
)
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.releases.versions import DATA_STAYS
from fleetwarden.domain.secrets.redaction import harmless_words, redact

NEVER_READY: Micros = 600 * SECOND  # the default progress deadline
_STARTING = ("", "ContainerCreating", "PodInitializing")
_QUOTES_COMMAND = frozenset({"PostStartHookError", "PreStartHookError", "RunContainerError", "CreateContainerError"})
_NOT_PULLED = ("ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "RegistryUnavailable")
_LOST = "files outside persistent volumes are lost"
_SIDE_EFFECTS: Mapping[str, tuple[str, ...]] = {
    **dict.fromkeys((Kind.RESTART, Kind.STOP, Kind.DEPLOY), (_LOST,)),
    Kind.ROLLBACK: (_LOST, "ConfigMaps and Secrets are not restored"),
}
_UNBLOCKING = {
    kind: notes if kind == Kind.STOP else ("pods that are not ready may be deleted at once", *notes)
    for kind, notes in _SIDE_EFFECTS.items()
}


def observation(
    service: Service, workload: Workload, pods: Sequence[Pod], at: Micros, cordoned: Collection[str] = ()
) -> ObservedService:
    spec, total = spec_of(service), workload.spec.replicas
    container, stalled = workload.container(spec.container), _stall_reason(workload)
    replicas = tuple(
        _mark_standby_or_incurable(replica(pod, workload, container, stalled), spec, workload, pod, pods, at, cordoned)
        for pod in pods
    )
    if workload.rolling_out:
        latest = _latest_revision(workload, pods)
        replicas = tuple(
            replace(each, outdated=pod.revision != latest) for each, pod in zip(replicas, pods, strict=True)
        )
    blocked = spec.workload_kind == STATEFUL_SET and not all(pod.ready for pod in pods)
    presence, stop_key, stopped_from = _presence(service, workload)
    if total:
        status, detail = _service_status(workload, replicas, stalled)
    elif presence is Presence.STOPPED_BY_OTHER:
        status, detail = ServiceStatus.DOWN, "scaled to 0 outside fleetwarden"
    else:
        status, detail = roll_up((), total=0, wanted=service.wanted, presence=presence)
    return ObservedService(
        name=service.name,
        observed_at=at,
        source=spec.substrate,
        status=status,
        detail=detail,
        presence=presence,
        stop_key=stop_key,
        stopped_from=stopped_from or None,
        ready=min(total, sum(found.status is InstanceStatus.UP for found in replicas)),  # surge pods do not count
        existing=min(total, len(replicas)),
        total=total,
        version=workload.spec.template.images.get(container, ""),
        instances=replicas,
        writer=_others(workload.replica_managers),
        version_writer=_others(workload.image_managers(container)),
        released_by=released_by(workload),
        synced_by=synced_by(workload),
        ready_in_rollout=fewest_ready(spec, workload, pods),
        side_effects=_side_effects(workload, blocked=blocked),
        uid=workload.metadata.uid,
        created_at=micros(workload.metadata.creation_timestamp) or None,
        generation=workload.metadata.generation,
        precondition=workload.metadata.resource_version,
        template=workload.spec.template.digest,
        action_key=workload.metadata.annotations.action,
        rolling_out=workload.rolling_out and not stalled,
        rollout_paused=workload.rollout_paused,
        pull_error=_pull_error([pod for pod, each in zip(pods, replicas, strict=True) if not each.outdated]),
        has_volume=workload.spec.template.has_volume or any(pod.spec.has_volume for pod in pods[:1]),
        needs_volume=any(names_database(_environment(pod)) for pod in pods[:1]),
    )


def _side_effects(workload: Workload, *, blocked: bool) -> Mapping[str, tuple[str, ...]]:
    effects = _UNBLOCKING if blocked else _SIDE_EFFECTS
    if not workload.spec.template.has_volume:
        return effects
    return {**effects, Kind.ROLLBACK: (*effects[Kind.ROLLBACK], DATA_STAYS)}


def _pull_error(pods: Sequence[Pod]) -> str:
    """Why an image of these pods cannot be pulled, if that is their only failure."""
    containers = (
        each for pod in pods for each in (*pod.status.init_container_statuses, *pod.status.container_statuses)
    )
    failed = [each.state.waiting for each in containers if not each.ready and _describe_failure(each)]
    errors = [f"{each.reason}: {each.message}" for each in failed if each is not None and each.reason in _NOT_PULLED]
    if not errors or len(errors) < len(failed) or any(pod.lost_readiness for pod in pods):
        return ""
    return f"check the image's name, the registry and imagePullSecrets ({shorten(redact(errors[0]), 600)})"


def _latest_revision(workload: Workload, pods: Sequence[Pod]) -> str:
    """Return the revision of the pods that have the current template, or "".

    A Deployment reports only the number of such pods.
    """
    status, counts = workload.status, Counter(pod.revision for pod in reversed(pods))
    if status.observed_generation < workload.metadata.generation:
        return ""
    return status.update_revision or next(
        (name for name, count in counts.items() if count == status.updated_replicas), ""
    )


def _others(managers: Sequence[str]) -> str:
    return ", ".join(name for name in managers if name != FIELD_MANAGER)[:100]


def _mark_standby_or_incurable(
    found: ObservedInstance,
    spec: KubernetesSpec,
    workload: Workload,
    pod: Pod,
    pods: Sequence[Pod],
    at: Micros,
    cordoned: Collection[str],
) -> ObservedInstance:
    since = None if pod.ready else pod.running_since
    if since is not None and spec.active is not None and sum(each.ready for each in pods) >= spec.active:
        return replace(found, status=InstanceStatus.UNKNOWN, detail="standby", inactive=Inactive.STANDBY, unready=False)
    if since is not None and found.status is InstanceStatus.STARTING and at - since > NEVER_READY:
        return replace(found, incurable=True, detail="running for over 10 min, and never ready")
    if not pod.lost_readiness:
        return replace(found, incurable=True) if found.status is InstanceStatus.DOWN or pod.unschedulable else found
    harm = why_not_evict(spec, workload, pod, pods) or why_not_automatically(workload, pod, pods)
    if not harm and pod.spec.node_name in cordoned:
        harm = f"its node {pod.spec.node_name} is cordoned"
    return replace(found, incurable=True, detail=f"{found.detail}, and {harm}") if harm else found


def _presence(service: Service, workload: Workload) -> tuple[Presence, str, int]:
    """Tell apart the meanings of 0 replicas.  Our annotation is outdated once another client has written the count."""
    if workload.spec.replicas or service.controller_mode == "external_keda":
        return Presence.STARTED, "", 0
    zeroed = re.fullmatch(r"(\w+) ([0-9]{1,6}) (.+)", workload.metadata.annotations.zeroed)
    if zeroed and FIELD_MANAGER in workload.replica_managers:
        return (
            (Presence.STOPPED_BY_US, zeroed[3], int(zeroed[2])) if zeroed[1] == Kind.STOP else (Presence.STARTED, "", 0)
        )
    idle = (service.replicas if service.scaling is None else service.scaling.min) == 0
    return Presence.STARTED if idle else Presence.STOPPED_BY_OTHER, "", 0


def _stall_reason(workload: Workload) -> str:
    """Return why the controller has given up the rollout, or "".

    The `Available` condition is of no use here: the old pods keep it true.
    """
    current = workload.status.observed_generation >= workload.metadata.generation
    expired = any(condition.reason == "ProgressDeadlineExceeded" for condition in workload.status.conditions)
    return "ProgressDeadlineExceeded" if current and expired else ""


def _service_status(
    workload: Workload, replicas: Sequence[ObservedInstance], stalled: str
) -> tuple[ServiceStatus, str]:
    total = workload.spec.replicas
    status, detail = ServiceStatus.DEGRADED, ""
    if replicas:
        status, detail = roll_up(replicas, total=len(replicas), wanted=total, presence=Presence.STARTED)
    if any(each.unready for each in replicas) and all(each.status is not InstanceStatus.UP for each in replicas):
        status = ServiceStatus.DOWN  # the replacement of an evicted pod ends no outage until it is ready
    progress = ""
    if workload.rolling_out:
        progress = f"rollout stalled: {stalled}" if stalled else "rollout in progress"
    elif len(replicas) != total:
        progress = f"{len(replicas)} of {total} pods exist"
    if progress and status is ServiceStatus.UP:
        status = ServiceStatus.DEGRADED
    failures = [condition.message for condition in workload.status.conditions if condition.type == "ReplicaFailure"]
    return status, "; ".join(filter(None, (progress, *failures, detail)))


def replica(pod: Pod, workload: Workload, container: str, stalled: str = "") -> ObservedInstance:
    """Return the observation of one pod as a replica."""
    status, detail = pod_status(pod)
    if stalled and status is InstanceStatus.STARTING:
        status, detail = InstanceStatus.DOWN, detail or f"not ready in a stalled rollout ({stalled})"
    image = next((found.image for found in pod.spec.containers if found.name == container), "")
    if not (workload.rolling_out or workload.rollout_blocker):  # admission webhooks may rewrite a pod's image
        image = workload.spec.template.images.get(container, "")
    return ObservedInstance(
        id=pod.metadata.name,
        status=status,
        detail=detail,
        version=image,
        started_at=micros(pod.status.start_time) or None,
        identity=pod.metadata.uid,
        unready=pod.lost_readiness,
        node_lost=pod.node_lost,
        restarts=sum(found.restart_count for found in pod.status.container_statuses),
        crashed_after_s=None if pod.ready else _crashed_after_s(pod),
        starting_since=_starting_since(pod),
        start_period_s=0 if pod.ready else max((each.start_period_s for each in pod.spec.containers), default=0),
        unchecked=not workload.spec.template.probed,
        removal_rank=-pod.ordinal if pod.index[0] == STATEFUL_SET else None,
    )


def _environment(pod: Pod) -> dict[str, str]:
    return {each.name: each.value for part in (*pod.spec.init_containers, *pod.spec.containers) for each in part.env}


def _crashed_after_s(pod: Pod) -> float | None:
    runs = filter(None, (each.last_state.terminated for each in pod.status.container_statuses))
    lengths = ((run.finished_at - run.started_at).total_seconds() for run in runs if run.started_at and run.finished_at)
    return max(lengths, default=None)


def _starting_since(pod: Pod) -> Micros | None:
    """The latest start of a container, if the pod has not been ready since and no other container has failed."""
    if pod.ready or pod.lost_readiness:
        return None
    awaited = [each for each in (*pod.status.init_container_statuses, *pod.status.container_statuses) if not each.ready]
    if any(each.state.running is None and _describe_failure(each) for each in awaited):
        return None
    return max((micros(each.state.running.started_at) for each in awaited if each.state.running), default=None)


def pod_status(pod: Pod) -> tuple[InstanceStatus, str]:
    """Return the pod's status and a detail.

    A pod is down once it has failed; a pod that is pending or has never been ready is starting.
    """
    if pod.ready:
        return InstanceStatus.UP, ""
    if pod.lost_readiness:
        return InstanceStatus.DOWN, "no longer ready"
    for container in (*pod.status.init_container_statuses, *pod.status.container_statuses):
        if not container.ready and (failure := _describe_failure(container)):
            return InstanceStatus.DOWN, f"{container.name}: {failure}"
    if (scheduled := pod.condition("PodScheduled")).status == "False":
        return InstanceStatus.STARTING, f"{scheduled.reason}: {scheduled.message}"[:200]
    return InstanceStatus.STARTING, ""


def _describe_failure(container: ContainerStatus) -> str:
    if container.state.running is not None and container.started is False:  # within its startup probe
        return ""
    waiting = container.state.waiting
    if waiting is not None and waiting.reason not in _STARTING:
        detail = last_exit(container) or shorten(_mask_quoted_command(waiting.reason, waiting.message), 300)
        return f"{waiting.reason} ({detail})"
    ended = last_exit(container)
    return f"running, but not ready since a restart ({ended})" if ended and container.state.running else ended


def _mask_quoted_command(reason: str, message: str) -> str:
    """Mask the kubelet's message about a failed hook or start, which quotes the command and its output."""
    return harmless_words([redact(message)])[0] if reason in _QUOTES_COMMAND else message


def last_exit(container: ContainerStatus) -> str:
    ended = container.state.terminated or container.last_state.terminated
    return "" if ended is None else f"{ended.reason or 'terminated'}, exit code {ended.exit_code}"
