"""Change a workload with one conditional patch, or evict one of its pods.

The object is read right before the write.  It must have the uid and generation that were fenced, and the patch carries
its resourceVersion.  A 409 means that nothing was written: if only the status has changed, every check is repeated and
the patch is planned again, at no cost in approvals or budget.  A changed spec is a refusal.
"""

import os
import time
from collections.abc import Mapping
from threading import Event
from typing import Any

import msgspec

from fleetwarden.adapters.substrates.kubernetes import disruption, drain, events, field_owners, pod_choice, repair
from fleetwarden.adapters.substrates.kubernetes.api import WRITE_TIMEOUT_S
from fleetwarden.adapters.substrates.kubernetes.history import kept_template, template_patch, unrestored
from fleetwarden.adapters.substrates.kubernetes.objects import (
    ACTION,
    PODS,
    USED_VERSION,
    WORKLOADS,
    ZEROED,
    Pod,
    Workload,
)
from fleetwarden.adapters.substrates.kubernetes.readers import Clusters, Reader
from fleetwarden.adapters.substrates.kubernetes.scheduling import check_schedulable
from fleetwarden.adapters.substrates.kubernetes.self_target import SelfTarget
from fleetwarden.adapters.substrates.kubernetes.spec import STATEFUL_SET, KubernetesSpec, spec_of
from fleetwarden.adapters.substrates.kubernetes.status import pod_status
from fleetwarden.adapters.substrates.kubernetes.tools import synced_by
from fleetwarden.adapters.system import SystemClock
from fleetwarden.domain.actions import ACTUATED_KINDS, ActionRequest, Kind, Outcome, Source
from fleetwarden.domain.errors import Conflict, FleetError, NotCalled, OutcomeUnknown, Refused, Retryable
from fleetwarden.domain.fleet import InstanceStatus, Service
from fleetwarden.domain.reconciliation.ownership import not_ours
from fleetwarden.domain.releases.gitops import undone_by_sync
from fleetwarden.domain.releases.revisions import DEFINITION
from fleetwarden.domain.releases.versions import ROLLOUTS, STILL_DECLARED_BY, UNRESTORED
from fleetwarden.ports.actuation import ActuationCall
from fleetwarden.ports.drain import DrainEvidence, DrainProvider
from fleetwarden.ports.system import Clock

ATTEMPTS_MAX = 8
DEADLINE_S = 20.0
CONTROLLER_WAIT_S = 10.0


class KubernetesActuator:
    """See `FleetActuator`.  An action succeeds when the API server accepts it; the watch judges the rollout."""

    substrate = KubernetesSpec.substrate
    kinds: frozenset[str] = frozenset(ACTUATED_KINDS)
    simulates = False
    lateness_s: float | None = WRITE_TIMEOUT_S + 5  # the API server abandons a write at the timeout that we send
    acknowledged_is_final = True

    def __init__(
        self,
        clock: Clock | None = None,
        clusters: Clusters | None = None,
        drain_provider: DrainProvider | None = None,
        *,
        store_url: str = "",
    ) -> None:
        self._clock = clock or SystemClock()
        self._clusters = clusters or Clusters(os.environ)
        self._drain_provider = drain_provider
        self._self_target = SelfTarget(self._clusters.environment, store_url)

    def deadline_s(self, request: ActionRequest, service: Service) -> float:  # noqa: ARG002
        return DEADLINE_S

    def refusal(self, request: ActionRequest, service: Service) -> str | None:
        """Return the reason why the request would be refused, or None, judging from the watch caches.

        Most refusals thus come before an approval or a budget is spent.
        """
        try:
            _check_request(request, service)
            cache = self._clusters.cached(spec_of(service))
            workload = cache.workload(spec_of(service))
            self._check_not_self(request, service, workload, cache)
            _check_workload(request, service, workload, cache)
            if "replica" in request.params:
                _pod_to_evict(request, service, workload, cache)
            elif _requested_count(request, service) is None:
                disruption.check_rollout(cache, spec_of(service), workload, request)
            elif self._drain_provider is None:
                self._drain_evidence(request, service, workload, cache)
        except Refused as error:
            return f"{error.code}: {error}"
        except FleetError:  # the cache is unavailable; `actuate` checks in any case
            return None
        return None

    def actuate(self, call: ActuationCall) -> Outcome:
        try:
            _check_request(call.request, call.service)
            for attempt in range(ATTEMPTS_MAX):
                try:
                    return self._attempt(call)
                except Conflict:
                    self._clock.wait(Event(), 0.01 * 2**attempt)
            raise NotCalled(f"{call.service.spec} was modified during each of {ATTEMPTS_MAX} attempts; try again")
        except OutcomeUnknown as error:
            evidence = {"rollback_required": True}
            return Outcome(ok=False, unknown_outcome=True, code="no_response", detail=str(error), evidence=evidence)
        except (NotCalled, Retryable) as error:
            raise NotCalled(str(error)) from error
        except Refused as error:
            return Outcome(ok=False, code=error.code, detail=str(error), evidence={"written": False})

    def _attempt(self, call: ActuationCall) -> Outcome:
        request, spec = call.request, spec_of(call.service)
        reader = self._clusters.direct(spec)
        self._check_deadline(call)
        workload = reader.workload(spec)
        _check_fence(call, workload)
        self._check_not_self(request, call.service, workload, reader)
        _check_workload(request, call.service, workload, reader)
        outcome = (self._evict if "replica" in request.params else self._patch_workload)(call, workload, reader)
        events.emit(reader.api, spec, workload, request, outcome.detail)
        return outcome

    def _evict(self, call: ActuationCall, workload: Workload, reader: Reader) -> Outcome:
        pod = _pod_to_evict(call.request, call.service, workload, reader)
        assert call.observed is not None
        if all(seen.identity != pod.metadata.uid for seen in call.observed.instances):
            raise Refused(f"pod {pod.metadata.name} was replaced after it was checked", code="no_such_replica")
        if not call.request.is_manual:
            repair.check_node(reader.api, pod)
        self._check_deadline(call)
        repair.evict(reader.api, pod)
        detail = f"evicted pod {pod.metadata.name} of {call.service.spec}"
        return Outcome(ok=True, detail=detail, evidence={"uid": workload.metadata.uid, "pod_uid": pod.metadata.uid})

    def _patch_workload(self, call: ActuationCall, workload: Workload, reader: Reader) -> Outcome:
        request, spec = call.request, spec_of(call.service)
        drained = self._drain_evidence(request, call.service, workload, reader)
        patch, detail = _build_patch(call, workload)
        shortfall = ""
        if _requested_count(request, call.service) is None and (
            effect := disruption.check_rollout(reader, spec, workload, request)
        ):
            detail += f" ({effect})"
        if digest := _template_digest(request):
            image_only = patch["spec"]["template"]
            template, shortfall = _earlier_template(call, digest, workload, reader, image_only)
            patch["spec"]["template"] = template
            if template is not image_only and not _names_only_template(request):
                detail += ", and restored the rest of its pod template"
        self._check_deadline(call)
        pods = pod_choice.mark(call, reader, workload, _requested_count(request, call.service) or 0)
        self._check_deadline(call)
        written = reader.api.patch(WORKLOADS[spec.workload_kind], spec.namespace, spec.name, patch)
        self._clusters.written[spec] = time.monotonic(), written
        detail += pod_choice.removed(call, reader, written, pods, self._clock) if pods else ""
        manager = ""
        if request.kind == Kind.ROLLBACK or request.source == Source.FOLLOW:
            manager, advice = self._return_template(reader, spec, written)
            detail += advice
        detail += _sync_warning(request, written)
        if spec.workload_kind == STATEFUL_SET and _requested_count(request, call.service) is None:
            try:
                detail += self._unblock(call, reader, written)
            except FleetError as error:
                detail += f"; if a failed pod blocks the rollout, delete it with kubectl: {error}"
        evidence = {"uid": workload.metadata.uid, "resource_version": workload.metadata.resource_version}
        evidence |= {STILL_DECLARED_BY: manager} if manager else {}
        if request.kind == Kind.ROLLBACK and (warning := _left_undone(call, shortfall, workload, written)):
            evidence[UNRESTORED], detail = warning, f"{detail}; {warning}"
        if drained is not None:
            evidence["drain"] = msgspec.to_builtins(drained)
        return Outcome(ok=True, detail=detail, evidence=evidence)

    def _return_template(self, reader: Reader, spec: KubernetesSpec, written: Workload) -> tuple[str, str]:
        """Return the tool that owns the pod template, and advice. The action has succeeded, whatever happens here."""
        for attempt in range(ATTEMPTS_MAX):
            try:
                manager = field_owners.return_template(reader.api, spec, written.metadata.generation)
            except Conflict:
                self._clock.wait(Event(), 0.01 * 2**attempt)
            except FleetError:
                break
            else:
                advice = f"; {manager} still declares the other revision, so correct it there"
                return (manager, advice) if manager else ("", "")
        return "", "; the next server-side apply, as by helm upgrade, may need --force-conflicts"

    def _check_deadline(self, call: ActuationCall) -> None:
        if self._clock.monotonic() >= call.deadline:
            raise NotCalled(f"the deadline for changing {call.service.spec} has passed")

    def _check_not_self(self, request: ActionRequest, service: Service, workload: Workload, reader: Reader) -> None:
        """Refuse an action that would take down a pod that the plane depends on.

        Every action but a scale-up takes a pod down.
        """
        spec, count = spec_of(service), _requested_count(request, service)
        if count is None or count < workload.spec.replicas:
            self._self_target.check(spec, workload, reader.pods(spec, workload))

    def _drain_evidence(
        self, request: ActionRequest, service: Service, workload: Workload, reader: Reader
    ) -> DrainEvidence | None:
        """Return valid drain evidence if the request is a scale-down, or else None. Raises Refused."""
        spec, count = spec_of(service), _requested_count(request, service)
        if count is None or count >= workload.spec.replicas:
            return None
        built_in = drain.assess(reader, spec, workload, count, self._clock.now())
        try:
            evidence = built_in if self._drain_provider is None else self._drain_provider.evidence(service, built_in)
        except Exception as error:  # third-party code; nothing has been written, so the outcome is known
            message = f"reducing {spec} needs drain evidence, and the drain provider failed: {error!r}"[:900]
            raise Refused(message, code="drain_missing", hint="fix the provider") from error
        return drain.validate(evidence, spec, workload, count, self._clock.now())

    def _unblock(self, call: ActuationCall, reader: Reader, written: Workload) -> str:
        """Delete broken pods of outdated revisions: a StatefulSet would wait for them to become ready for ever."""
        spec, workload = spec_of(call.service), written
        if all(pod.ready for pod in reader.pods(spec, workload)):
            return ""
        deadline = self._clock.monotonic() + CONTROLLER_WAIT_S
        while workload.status.observed_generation < written.metadata.generation:
            if self._clock.monotonic() >= deadline:
                raise Retryable("the StatefulSet controller has not processed the change")
            self._clock.wait(Event(), 0.1)
            workload = reader.workload(spec)
        if (workload.metadata.uid, workload.metadata.generation) != (written.metadata.uid, written.metadata.generation):
            raise Conflict(f"{spec} has changed again")
        deleted = []
        for pod in reader.pods(spec, workload):
            revision = pod.revision
            broken = pod_status(pod)[0] is InstanceStatus.DOWN or revision != workload.status.current_revision
            if broken and not pod.ready and revision != workload.status.update_revision:
                self._check_deadline(call)
                options = {"preconditions": {"uid": pod.metadata.uid}}
                reader.api.request("DELETE", PODS.path(spec.namespace, pod.metadata.name), json=options)
                deleted.append(pod.metadata.name)
        return f"; deleted failed pods that blocked the rollout: {', '.join(deleted)[:300]}" if deleted else ""


def _sync_warning(request: ActionRequest, workload: Workload) -> str:
    controller = synced_by(workload) if request.kind in ROLLOUTS else ""
    return controller and f"; {undone_by_sync(controller)}"


def _requested_count(request: ActionRequest, service: Service) -> int | None:
    """The requested replica count, or None for a change of the pod template."""
    if request.kind not in (Kind.SCALE, Kind.START, Kind.STOP):
        return None
    count = 0 if request.kind == Kind.STOP else request.params.get("replicas", service.replicas)
    if type(count) is not int or count < 0:
        raise Refused(f"invalid replicas: {count!r}; expected a whole number of at least 0", code="bad_params")
    return count


def _pod_to_evict(request: ActionRequest, service: Service, workload: Workload, reader: Reader) -> Pod:
    name = str(request.params["replica"])
    return repair.check_eviction(reader, spec_of(service), workload, name, manual=request.is_manual)


def _image(request: ActionRequest) -> str:
    images = {str(request.params[name]) for name in ("version", "image") if name in request.params}
    if len(images) != 1 or (image := images.pop()).split() != [image]:
        raise Refused("expected one image reference as the version, such as shop/web:2", code="bad_params")
    return image


def _names_only_template(request: ActionRequest) -> bool:
    """Whether it returns to a revision without a version, as that of a pod with several containers and no main one."""
    return bool(_template_digest(request)) and not request.params.get("version")


def _template_digest(request: ActionRequest) -> str:
    """The digest of the pod template that a rollback restores, or "". A request has no revision before its decision."""
    if request.kind != Kind.ROLLBACK:
        return ""
    return str(request.params.get(DEFINITION, "")) if request.revision is None else request.revision.definition


def _check_request(request: ActionRequest, service: Service) -> None:
    if not isinstance(service.spec, KubernetesSpec):
        raise Refused(f"{service.name} has no kubernetes block", code="no_identity", hint="add one in fleet.yml")
    if request.kind not in ACTUATED_KINDS:
        raise Refused(f"{request.kind} is not supported on Kubernetes", code="unsupported_kind")
    if "replica" in request.params and request.kind != Kind.RESTART:
        raise Refused(f"{request.kind} takes no replica", code="bad_params")
    if (reason := not_ours(service, request.kind)) is not None:
        raise Refused(reason, code="count_not_ours", hint=f"fleetwarden handover {service.name} --to native")


def _check_fence(call: ActuationCall, workload: Workload) -> None:
    spec, fenced, found = spec_of(call.service), call.observed, workload.metadata
    hint = "nothing was written; review the workload and request the action again"
    if fenced is None or not fenced.uid:
        raise NotCalled(f"{spec} was not observed before the action")
    if found.uid != fenced.uid:
        raise Refused(f"{spec} was recreated: its uid is {found.uid}, not {fenced.uid}", code="recreated", hint=hint)
    if found.generation != fenced.generation and "replica" not in call.request.params:
        message = f"{spec} changed after it was checked: resourceVersion {fenced.precondition} is stale"
        raise Refused(message, code="stale_version", hint=hint)


def _check_workload(request: ActionRequest, service: Service, workload: Workload, reader: Reader) -> None:
    spec, found = spec_of(service), workload.metadata
    if spec.resource_version not in ("", found.resource_version, found.annotations.used_version):
        message = f"{spec} is at resourceVersion {found.resource_version}, not {spec.resource_version}"
        raise Refused(message, code="stale_version", hint="update or remove kubernetes.resource_version")
    if (count := _requested_count(request, service)) is not None:
        deletes_volumes = workload.spec.persistent_volume_claim_retention_policy.when_scaled == "Delete"
        if deletes_volumes and count < workload.spec.replicas:
            raise Refused(
                f"scaling {spec} from {workload.spec.replicas} to {count} would delete the volumes of the removed pods",
                code="deletes_volumes",
                hint="set persistentVolumeClaimRetentionPolicy.whenScaled to Retain",
            )
        for mode, scaler in reader.scalers(spec).items():
            raise Refused(
                f"{scaler} also scales {spec}, and a workload has one replica writer",
                code="two_writers",
                hint=f"delete it, or run fleetwarden handover {service.name} --to {mode}",
            )
    elif "replica" not in request.params and (blocker := workload.rollout_blocker):
        raise Refused(f"{blocker} keeps {spec} from replacing its pods", code="rollout_blocked", hint="remove it first")
    elif _names_only_template(request):
        return
    elif request.kind in ROLLOUTS and _image(request) and not workload.container(spec.container):
        hint = f"set kubernetes.container to one of {', '.join(workload.spec.template.images)}"
        raise Refused(f"{spec} has several containers", code="unknown_container", hint=hint)
    elif request.kind == Kind.DEPLOY and not set("/:@").intersection(word := _image(request)):
        running = workload.spec.template.images[workload.container(spec.container)].partition("@")[0]
        repository = running.rpartition(":")[0] if ":" in running.rpartition("/")[2] else running
        if word != repository:
            message = f"invalid version {word!r}: on Kubernetes it is a whole image reference"
            raise Refused(
                message, code="unknown_version", hint=f"use {repository}:{word}, or {word}:latest for that image"
            )
    if request.kind == Kind.DEPLOY and not request.is_manual:
        check_schedulable(reader, spec, workload)


def _build_patch(call: ActuationCall, workload: Workload) -> tuple[dict[str, Any], str]:
    """Return the patch for the request, and its description.

    The patch records the action's key, which later settles an unknown outcome.
    """
    request, spec = call.request, spec_of(call.service)
    annotations = {ACTION: call.key, USED_VERSION: spec.resource_version or None}
    change: dict[str, Any]
    if (count := _requested_count(request, call.service)) is not None:
        previous = workload.spec.replicas or (None if call.observed is None else call.observed.stopped_from) or 0
        annotations[ZEROED] = None if count else f"{request.kind} {previous} {call.key}"
        change, detail = {"replicas": count}, f"scaled {spec} from {workload.spec.replicas} to {count}"
    elif request.kind == Kind.RESTART:
        change = {"template": {"metadata": {"annotations": {ACTION: call.key}}}}
        detail = f"started a restart of {spec}"
    elif _names_only_template(request):
        change, detail = {"template": {}}, f"restored the earlier pod template of {spec}"  # the caller looks that up
    else:
        template, image = workload.spec.template, _image(request)
        change = {"template": template.image_patch(workload.container(spec.container), image)}
        names = [each["name"] for entries in change["template"]["spec"].values() for each in entries]
        detail = f"set container{'s' * (len(names) > 1)} {', '.join(names)} of {spec} to {image}"
        if request.kind == Kind.DEPLOY and all((template.init_images | template.images)[n] == image for n in names):
            detail += ", which it had: no pod is replaced"
    metadata = {"uid": workload.metadata.uid, "resourceVersion": workload.metadata.resource_version}
    return {"metadata": {**metadata, "annotations": annotations}, "spec": change}, detail


def _earlier_template(
    call: ActuationCall, digest: str, workload: Workload, reader: Reader, image_only: Mapping[str, Any]
) -> tuple[Mapping[str, Any], str]:
    """Return the patch of the pod template for a rollback, and what it fails to restore.

    Raises Refused if the patch would restore nothing.
    """
    request, spec = call.request, spec_of(call.service)
    try:
        if _names_only_template(request):
            return kept_template(reader.api, spec, workload, digest), ""
        return template_patch(reader.api, spec, workload, digest, image_only), ""
    except OutcomeUnknown as error:  # of a dry run
        raise NotCalled(str(error)) from error
    except Refused as error:
        if _names_only_template(request):
            message = f"its earlier pod template cannot be restored: {error}"
        elif workload.spec.template.images.get(workload.container(spec.container)) == _image(request):
            message = f"only other fields than the image differ, and they cannot be restored: {error}"
        else:
            shortfall = f"other fields of the pod template differ from that revision and were not restored: {error}"
            return image_only, shortfall
        raise Refused(message, code="configuration_changed", hint="use helm or kubectl") from error


def _left_undone(call: ActuationCall, shortfall: str, before: Workload, after: Workload) -> str:
    """Describe the parts that a rollback leaves, or "". A release whose image was never pulled has changed no data."""
    has_run = call.observed is None or not call.observed.pull_error
    leaves_data = has_run and before.spec.template.has_volume and call.service.rollout.reversible is not True
    data = "its volume has no copy, so the data is as the release left it" if leaves_data else ""
    return "; ".join(filter(None, (data, shortfall or unrestored(before, after))))
