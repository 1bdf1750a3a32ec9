"""The fields of Kubernetes objects that the substrate reads.  The decoder skips all others.

The API omits zero counts, so they default to 0.
"""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any

import msgspec

from fleetwarden.adapters.substrates.kubernetes.spec import DEPLOYMENT, STATEFUL_SET
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.images import digest_in, same_tag
from fleetwarden.domain.wall_time import from_wall

FIELD_MANAGER = "fleetwarden"
ACTION = "fleetwarden/action"  # annotation: the key of our last write; on the pod template, of our last restart
DELETION_COST = "controller.kubernetes.io/pod-deletion-cost"
ZEROED = "fleetwarden/zeroed"  # annotation: "KIND PREVIOUS_COUNT KEY" of our write of 0 replicas
RESTARTED_AT = "kubectl.kubernetes.io/restartedAt"  # annotation of the pod template: of kubectl's last restart
USED_VERSION = "fleetwarden/resource-version"  # annotation: the declared resource_version that a write has used up
_PROGRESSING = ("NewReplicaSetCreated", "FoundNewReplicaSet", "ReplicaSetUpdated")


def micros(moment: datetime | None) -> Micros:
    return 0 if moment is None else from_wall(int(moment.timestamp() * SECOND))


class Fields(msgspec.Struct, rename="camel", gc=False):
    """Base class of all decoded structures."""


class Reference(Fields):
    kind: str = DEPLOYMENT  # KEDA's default
    name: str = ""
    api_version: str = "apps/v1"


class _OwnedContainer(Fields):
    image: Fields | None = msgspec.field(name="f:image", default=None)


class _OwnedPodSpec(Fields):
    containers: dict[str, _OwnedContainer] = msgspec.field(name="f:containers", default_factory=dict)


class _OwnedTemplate(Fields):
    spec: _OwnedPodSpec | None = msgspec.field(name="f:spec", default=None)


class _OwnedSpec(Fields):
    template: _OwnedTemplate | None = msgspec.field(name="f:template", default=None)
    replicas: Fields | None = msgspec.field(name="f:replicas", default=None)


class _Owned(Fields):
    spec: _OwnedSpec | None = msgspec.field(name="f:spec", default=None)


class _Manager(Fields):
    manager: str = ""
    time: str = ""  # of its last change, in UTC, so that texts sort as times
    fields_v1: _Owned | None = None


class _Annotations(Fields):
    action: str = msgspec.field(name=ACTION, default="")
    zeroed: str = msgspec.field(name=ZEROED, default="")
    used_version: str = msgspec.field(name=USED_VERSION, default="")
    argo_tracking_id: str = msgspec.field(name="argocd.argoproj.io/tracking-id", default="")
    deletion_cost: str = msgspec.field(name=DELETION_COST, default="")
    metrics_port: str = msgspec.field(name="prometheus.io/port", default="")
    metrics_path: str = msgspec.field(name="prometheus.io/path", default="")


class Metadata(Fields):
    name: str = ""
    namespace: str = ""
    uid: str = ""
    resource_version: str = ""
    generation: int = 0
    creation_timestamp: datetime | None = None
    deletion_timestamp: str | None = None
    labels: dict[str, str] = {}
    annotations: _Annotations = msgspec.field(default_factory=_Annotations)
    owner_references: tuple[Reference, ...] = ()
    managed_fields: tuple[_Manager, ...] = ()


class Object(Fields):
    metadata: Metadata

    @property
    def index(self) -> tuple[str, str]:
        """The kind and name under which a cache indexes this object.

        By default, all objects of a namespace share one index.
        """
        return "", ""


class _Requirement(Fields):
    key: str
    operator: str
    values: tuple[str, ...] = ()

    def matches(self, labels: Mapping[str, str]) -> bool:
        found = labels.get(self.key) in self.values if self.values else self.key in labels
        return found == (self.operator in ("In", "Exists"))

    def __str__(self) -> str:
        if self.values:
            return f"{self.key} {self.operator.lower()} ({','.join(self.values)})"
        return self.key if self.operator == "Exists" else f"!{self.key}"


class Selector(Fields):
    match_labels: dict[str, str] = {}
    match_expressions: tuple[_Requirement, ...] = ()

    def matches(self, labels: Mapping[str, str]) -> bool:
        return self.match_labels.items() <= labels.items() and all(
            requirement.matches(labels) for requirement in self.match_expressions
        )

    def __str__(self) -> str:
        return ",".join([*map("=".join, self.match_labels.items()), *map(str, self.match_expressions)])


class Condition(Fields):
    type: str
    status: str
    reason: str = ""
    message: str = ""
    last_transition_time: datetime | None = None


class _Resources(Fields):
    requests: dict[str, str] = {}
    limits: dict[str, str] = {}


class _Variable(Fields):
    name: str
    value: str = ""


class _Probe(Fields):
    initial_delay_seconds: int = 0
    period_seconds: int = 10
    failure_threshold: int = 3


class _Mount(Fields):
    name: str
    mount_path: str = ""
    read_only: bool = False


class _Volume(Fields):
    """A volume of a pod. Only the volume types without persistent data are decoded."""

    name: str
    config_map: Fields | None = None
    secret: Fields | None = None
    projected: Fields | None = None
    downward_api: Fields | None = msgspec.field(name="downwardAPI", default=None)
    empty_dir: Fields | None = None

    @property
    def lasts(self) -> bool:
        return not (self.config_map or self.secret or self.projected or self.downward_api or self.empty_dir)


class _Port(Fields):
    container_port: int = 0
    name: str = ""
    protocol: str = "TCP"


class Container(Fields):
    name: str
    image: str = ""
    ports: tuple[_Port, ...] = ()
    env: tuple[_Variable, ...] = ()
    resources: _Resources = msgspec.field(default_factory=_Resources)
    restart_policy: str = ""
    readiness_probe: _Probe | None = None
    liveness_probe: _Probe | None = None
    startup_probe: _Probe | None = None
    volume_mounts: tuple[_Mount, ...] = ()

    @property
    def start_period_s(self) -> int:
        """The time that its probes declare for a start."""
        ready, start = self.readiness_probe, self.startup_probe
        return max(
            0 if ready is None else ready.initial_delay_seconds + ready.period_seconds,
            0 if start is None else start.initial_delay_seconds + start.period_seconds * start.failure_threshold,
        )


class Taint(Fields):
    key: str
    effect: str
    value: str = ""


class _NodeSpec(Fields):
    unschedulable: bool = False
    taints: tuple[Taint, ...] = ()


class Node(Object):
    spec: _NodeSpec = msgspec.field(default_factory=_NodeSpec)


class _Toleration(Fields):
    key: str = ""
    operator: str = "Equal"
    value: str = ""
    effect: str = ""

    def tolerates(self, taint: Taint) -> bool:
        same = self.key in ("", taint.key) and self.effect in ("", taint.effect)
        return same and (self.operator != "Equal" or self.value == taint.value)


class _NodeTerm(Fields):
    match_expressions: tuple[_Requirement, ...] = ()
    match_fields: tuple[_Requirement, ...] = ()

    def matches(self, node: Node) -> bool:
        """Whether the node satisfies this selector term. Numeric comparisons are assumed to match."""
        by_label = (each for each in self.match_expressions if each.operator not in ("Gt", "Lt"))
        named = all(each.matches({"metadata.name": node.metadata.name}) for each in self.match_fields)
        return named and all(each.matches(node.metadata.labels) for each in by_label)


class _NodeTerms(Fields):
    node_selector_terms: tuple[_NodeTerm, ...] = ()


class _NodeAffinity(Fields):
    required: _NodeTerms | None = msgspec.field(name="requiredDuringSchedulingIgnoredDuringExecution", default=None)


class _Affinity(Fields):
    node_affinity: _NodeAffinity | None = None

    def admits(self, node: Node) -> bool:
        required = None if self.node_affinity is None else self.node_affinity.required
        return required is None or any(term.matches(node) for term in required.node_selector_terms)


class _PodSpec(Fields):
    node_name: str = ""
    host_network: bool = False
    node_selector: dict[str, str] = {}
    affinity: _Affinity = msgspec.field(default_factory=_Affinity)
    tolerations: tuple[_Toleration, ...] = ()
    containers: tuple[Container, ...] = ()
    init_containers: tuple[Container, ...] = ()
    resources: _Resources = msgspec.field(default_factory=_Resources)  # of the whole pod
    volumes: tuple[_Volume, ...] = ()

    @property
    def has_volume(self) -> bool:
        """Whether a container can write to lasting data."""
        transient = {volume.name for volume in self.volumes if not volume.lasts}  # a template lacks its claims' volumes
        mounts = (mount for each in (*self.init_containers, *self.containers) for mount in each.volume_mounts)
        return any(
            each.name not in transient and not (each.read_only or each.mount_path.endswith(".sock")) for each in mounts
        )


class _TemplateMetadata(Fields):
    labels: dict[str, str] = {}
    annotations: dict[str, str] = {}


class Template(Fields):
    """A pod template, reduced to its images and a digest.  Our restart does not change the digest."""

    metadata: _TemplateMetadata
    spec: msgspec.Raw
    images: dict[str, str] = {}  # by container name
    init_images: dict[str, str] = {}
    digest: str = ""
    probed: bool = False
    names_node: bool = False  # its pods bypass the scheduler
    has_volume: bool = False

    def __post_init__(self) -> None:
        self.metadata.annotations.pop(ACTION, None)
        self.digest = hashlib.sha256(msgspec.json.encode([self.metadata, self.spec])).hexdigest()[:32]
        pod = msgspec.json.decode(self.spec, type=_PodSpec)
        containers, self.names_node = pod.containers, bool(pod.node_name)
        self.has_volume = pod.has_volume
        self.init_images = {container.name: container.image for container in pod.init_containers}
        self.images = {container.name: container.image for container in containers}
        self.probed = any(each.readiness_probe is not None or each.liveness_probe is not None for each in containers)
        self.spec = msgspec.Raw()  # it is a view that would keep the whole response in memory

    def image_patch(self, container: str, image: str) -> dict[str, Any]:
        """Return the patch that sets the image of a container and of all others that share its image."""
        lists = {"initContainers": self.init_images, "containers": self.images}
        changed = {
            key: [
                {"name": name, "image": image} for name in images if shares_image(images[name], self.images[container])
            ]
            for key, images in lists.items()
        }
        return {"spec": {key: entries for key, entries in changed.items() if entries}}


def shares_image(image: str, main: str) -> bool:
    """Whether a container moves with the main one. A digest of its own keeps it apart."""
    return image == main or (same_tag(image, main) and digest_in(image) in ("", digest_in(main)))


class _RollingUpdate(Fields):
    partition: int = 0
    max_unavailable: int | str = 1
    max_surge: int | str = 1


class _UpdateStrategy(Fields):
    type: str = ""
    rolling_update: _RollingUpdate = msgspec.field(default_factory=_RollingUpdate)


class _Ordinals(Fields):
    start: int = 0


class _Retention(Fields):
    when_scaled: str = "Retain"


class _WorkloadSpec(Fields):
    selector: Selector
    template: Template
    replicas: int = 0
    paused: bool = False
    strategy: _UpdateStrategy | None = None  # of a Deployment
    update_strategy: _UpdateStrategy | None = None  # of a StatefulSet
    pod_management_policy: str = ""
    ordinals: _Ordinals = msgspec.field(default_factory=_Ordinals)
    persistent_volume_claim_retention_policy: _Retention = msgspec.field(default_factory=_Retention)


class _WorkloadStatus(Fields):
    observed_generation: int = 0
    replicas: int = 0
    updated_replicas: int = 0
    ready_replicas: int = 0
    current_revision: str = ""
    update_revision: str = ""
    conditions: tuple[Condition, ...] = ()


class Workload(Object):
    """A Deployment or a StatefulSet."""

    spec: _WorkloadSpec
    status: _WorkloadStatus

    @property
    def index(self) -> tuple[str, str]:
        return "", self.metadata.name

    @property
    def replica_managers(self) -> list[str]:
        """The field managers of `spec.replicas`: often stale, and empty after a scale to 0."""
        return [
            entry.manager
            for entry in self.metadata.managed_fields
            if entry.fields_v1 is not None
            and entry.fields_v1.spec is not None
            and entry.fields_v1.spec.replicas is not None
        ]

    @property
    def template_manager(self) -> str:
        """The field manager of the pod template that has changed the workload last, other than the plane, or ""."""
        others = [
            entry
            for entry in self.metadata.managed_fields
            if entry.manager != FIELD_MANAGER and (spec := entry.fields_v1 and entry.fields_v1.spec) and spec.template
        ]
        return max(reversed(others), key=lambda entry: entry.time).manager if others else ""

    def image_managers(self, container: str) -> list[str]:
        """The field managers of a container's image."""
        key = f'k:{{"name":"{container}"}}'
        return [
            entry.manager
            for entry in self.metadata.managed_fields
            if (spec := entry.fields_v1 and entry.fields_v1.spec)
            and (pod := spec.template and spec.template.spec)
            and key in pod.containers
            and pod.containers[key].image is not None
        ]

    @property
    def rollout_blocker(self) -> str:
        """The setting that keeps a template change from reaching all pods, or ""."""
        if (strategy := self.spec.update_strategy) is None:
            return "spec.paused" if self.spec.paused else ""
        if strategy.type == "OnDelete":
            return "updateStrategy OnDelete"
        return "updateStrategy.rollingUpdate.partition" if strategy.rolling_update.partition else ""

    @property
    def rollout_paused(self) -> bool:
        """Whether it is paused, and not all its pods are known to have its template."""
        status = self.status
        behind = status.observed_generation < self.metadata.generation or status.updated_replicas < status.replicas
        return self.spec.paused and behind

    @property
    def rolling_out(self) -> bool:
        """Whether a rollout is in progress.

        Also true until `observedGeneration` catches up, because until then the status describes the previous spec.
        """
        status = self.status
        unfinished = (
            status.updated_replicas < status.replicas
            or status.current_revision != status.update_revision
            or any(condition.reason in _PROGRESSING for condition in status.conditions)
        )
        return status.observed_generation < self.metadata.generation or (unfinished and not self.rollout_blocker)

    def container(self, declared: str) -> str:
        """Return the name of the container whose image is the service's version, or "" if ambiguous."""
        images = self.spec.template.images
        default = self.spec.template.metadata.annotations.get("kubectl.kubernetes.io/default-container", "")
        return declared or (next(iter(images)) if len(images) == 1 else default if default in images else "")


class StateDetail(Fields):
    reason: str = ""
    message: str = ""
    exit_code: int = 0
    started_at: datetime | None = None
    finished_at: datetime | None = None


class _ContainerState(Fields):
    waiting: StateDetail | None = None
    running: StateDetail | None = None
    terminated: StateDetail | None = None


class ContainerStatus(Fields):
    name: str
    ready: bool = False
    image_id: str = msgspec.field(name="imageID", default="")
    started: bool | None = None  # false until its startup probe has passed
    restart_count: int = 0
    state: _ContainerState = msgspec.field(default_factory=_ContainerState)
    last_state: _ContainerState = msgspec.field(default_factory=_ContainerState)


class _PodStatus(Fields):
    phase: str = ""
    pod_ip: str = msgspec.field(name="podIP", default="")
    start_time: datetime | None = None
    conditions: tuple[Condition, ...] = ()
    container_statuses: tuple[ContainerStatus, ...] = ()
    init_container_statuses: tuple[ContainerStatus, ...] = ()


class Pod(Object):
    spec: _PodSpec
    status: _PodStatus

    @property
    def index(self) -> tuple[str, str]:
        """The kind and name of the pod's workload. A Deployment names its ReplicaSets NAME-TEMPLATE_HASH."""
        for owner in self.metadata.owner_references:
            if owner.kind == STATEFUL_SET:
                return STATEFUL_SET, owner.name
            if owner.kind == "ReplicaSet" and (suffix := self.metadata.labels.get("pod-template-hash")):
                return DEPLOYMENT, owner.name.removesuffix(f"-{suffix}")
        return "", ""

    @property
    def active(self) -> bool:
        """Whether the pod counts as a replica: it is not terminating, evicted or finished."""
        return self.metadata.deletion_timestamp is None and self.status.phase not in ("Succeeded", "Failed")

    @property
    def ready(self) -> bool:
        return self.condition("Ready").status == "True"

    @property
    def readiness_since(self) -> Micros:
        return micros(self.condition("Ready").last_transition_time)

    @property
    def running_since(self) -> Micros | None:
        """When the pod's last container started; None unless all run and have passed their startup probes."""
        runs = [None if found.started is False else found.state.running for found in self.status.container_statuses]
        return max(micros(run.started_at) for run in runs if run) if runs and all(runs) else None

    @property
    def lost_readiness(self) -> bool:
        """Whether it has been ready since its containers started, and is not now."""
        return not self.ready and (since := self.running_since) is not None and since < self.readiness_since

    @property
    def node_lost(self) -> bool:
        """Whether the node controller has marked the pod as not ready, since its kubelet no longer reports.

        The containers then keep their last status. A kubelet would give a reason, such as a readiness gate.
        """
        containers_ready = all(each.ready for each in self.status.container_statuses)
        return self.lost_readiness and containers_ready and self.condition("Ready").reason in ("", "NodeNotReady")

    @property
    def unschedulable(self) -> bool:
        return self.condition("PodScheduled").status == "False"

    @property
    def revision(self) -> str:
        return self.metadata.labels.get("controller-revision-hash") or self.metadata.labels.get("pod-template-hash", "")

    @property
    def ordinal(self) -> int:
        """The number at the end of a StatefulSet pod's name."""
        return int(self.metadata.name.rpartition("-")[2])

    def condition(self, name: str) -> Condition:
        return next((found for found in self.status.conditions if found.type == name), Condition(name, "Unknown"))


class _ScalerSpec(Fields):
    scale_target_ref: Reference


class Scaler(Object):
    """A HorizontalPodAutoscaler or a KEDA ScaledObject."""

    spec: _ScalerSpec

    @property
    def index(self) -> tuple[str, str]:
        return self.spec.scale_target_ref.kind, self.spec.scale_target_ref.name


class _BudgetSpec(Fields):
    selector: Selector | None = None
    min_available: int | str | None = None
    max_unavailable: int | str | None = None
    unhealthy_pod_eviction_policy: str = ""


class _BudgetStatus(Fields):
    current_healthy: int = 0
    desired_healthy: int = 0
    disruptions_allowed: int = 0


class Budget(Object):
    """A PodDisruptionBudget."""

    spec: _BudgetSpec
    status: _BudgetStatus = msgspec.field(default_factory=_BudgetStatus)


class _ContainerMetrics(Fields):
    name: str
    usage: dict[str, str]


class PodMetrics(Object):
    timestamp: datetime
    window: str = ""  # the period before `timestamp` that the CPU rate covers, such as 1m0.5s
    containers: tuple[_ContainerMetrics, ...] = ()


@dataclass(frozen=True)
class Resource[T]:
    """An API collection, and the type that its items are decoded to."""

    kind: str
    api: str
    plural: str
    model: type[T]
    optional: bool = False  # a custom resource: 404 means that there are no such objects

    def path(self, namespace: str, name: str = "") -> str:
        """Return the API path of an object or collection. An empty namespace addresses all namespaces."""
        return "/".join(filter(None, (self.api, namespace and f"namespaces/{namespace}", self.plural, name)))


WORKLOADS = {kind: Resource(kind, "/apis/apps/v1", f"{kind.lower()}s", Workload) for kind in (DEPLOYMENT, STATEFUL_SET)}
SCALERS = {  # by controller mode
    "external_keda": Resource("ScaledObject", "/apis/keda.sh/v1alpha1", "scaledobjects", Scaler, optional=True),
    "external_hpa": Resource("HorizontalPodAutoscaler", "/apis/autoscaling/v2", "horizontalpodautoscalers", Scaler),
}
NODES = Resource("Node", "/api/v1", "nodes", Node)
PODS = Resource("Pod", "/api/v1", "pods", Pod)
BUDGETS = Resource("PodDisruptionBudget", "/apis/policy/v1", "poddisruptionbudgets", Budget)
METRICS = Resource("PodMetrics", "/apis/metrics.k8s.io/v1beta1", "pods", PodMetrics)
