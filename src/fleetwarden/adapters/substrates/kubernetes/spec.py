"""The `kubernetes:` block of a service, and its parser."""

import re
from collections.abc import Mapping
from typing import Any, ClassVar, Self

from fleetwarden.domain.autoscaling.parser import CONTROLLER_MODES
from fleetwarden.domain.events.workloads import Workload, WorkloadKind
from fleetwarden.domain.fleet import Capabilities, ObservedService, Service, VersionSpec
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import number, quoted, text, whole, word
from fleetwarden.domain.records import Record

DEPLOYMENT, STATEFUL_SET = "Deployment", "StatefulSet"
OBJECT_NAME = re.compile(r"[a-z0-9]([a-z0-9.-]*[a-z0-9])?")
_KINDS = {kind.lower(): kind for kind in (DEPLOYMENT, STATEFUL_SET)}
_REQUIRED = ("cluster", "context", "namespace", "workload_kind", "name")
_OPTIONAL = ("container", "uid", "resource_version", "controller_mode", "quorum", "stable_s", "active")


class KubernetesSpec(Record):
    """Identifies one workload.  The registry moves the block's `controller_mode` to the service."""

    cluster: str
    context: str
    namespace: str
    workload_kind: str
    name: str
    container: str = ""
    uid: str = ""
    resource_version: str = ""
    quorum: int | None = None
    stable_s: float = 10.0
    active: int | None = None  # with this many pods ready, others that run are standbys

    substrate: ClassVar[str] = "kubernetes"
    capabilities: ClassVar[Capabilities] = Capabilities(
        adopts=True,
        self_healing_s=300,
        async_rollout=True,
        external_scaling=True,
        progress_deadline_s=600,
        grows_in_rollout=True,
        replica_restart=True,
        runs_images=True,
        guards_volumes=True,
    )
    host: ClassVar[None] = None
    versions: ClassVar[Mapping[str, VersionSpec]] = {}
    env: ClassVar[Mapping[str, str]] = {}

    @property
    def application(self) -> str:
        return self.namespace

    @property
    def workload(self) -> Workload:
        """Return the workload as alerts name it."""
        kind = WorkloadKind(self.workload_kind.lower())
        return Workload(kind=kind, name=self.name, scope=self.namespace, cluster=self.cluster)

    def __str__(self) -> str:
        return f"{self.workload_kind} {self.namespace}/{self.name}"

    def identity(self, version: str, observed: ObservedService | None) -> Mapping[str, JsonValue]:  # noqa: ARG002
        """Return the fields that identify the workload and its pod template.

        resourceVersion is left out, because every status update changes it.
        """
        return {
            **{field: getattr(self, field) for field in (*_REQUIRED, "container")},
            "uid": self.uid if observed is None else observed.uid,
            "template": "" if observed is None else observed.template,
        }

    def scaling_advice(self) -> list[tuple[str, str]]:
        if self.workload_kind != STATEFUL_SET or self.quorum is not None:
            return []
        warning = "a StatefulSet without kubernetes.quorum is never scaled down"
        return [(warning, "set quorum: 0 if it needs no quorum; otherwise remove the scaling block")]

    def definition(self, version: str) -> str:  # noqa: ARG002 -- pods are defined outside the registry
        return ""

    def with_host(self, host: str) -> Self:  # noqa: ARG002 -- any plane may act
        return self


def spec_of(service: Service) -> KubernetesSpec:
    assert isinstance(service.spec, KubernetesSpec)
    return service.spec


def read_kubernetes(findings: Findings, node: Node) -> KubernetesSpec | None:
    """Parse the block, or record at least one problem and return None."""
    before = len(findings.problems)
    keys = findings.keys(node, (*_REQUIRED, *_OPTIONAL)) if node.mapping else {}
    if missing := [field for field in _REQUIRED if field not in keys]:
        remedy = "`fleetwarden discover kubernetes` prints complete entries"
        findings.problem(node, f"kubernetes: missing {', '.join(missing)}; {remedy}")
    values = {field: _parse_field(findings, field, value) for field, value in keys.items()}
    values.pop("controller_mode", None)
    if "quorum" in keys and values.get("workload_kind") == DEPLOYMENT:
        findings.problem(keys["quorum"], "kubernetes quorum applies to StatefulSets only; use a PodDisruptionBudget")
    return KubernetesSpec(**values) if len(findings.problems) == before else None


def _parse_field(findings: Findings, field: str, node: Node) -> Any:
    label = f"kubernetes {field}"
    if field == "quorum":
        return whole(findings, label, node, 0, KubernetesSpec.capabilities.replicas_max)
    if field == "active":
        return whole(findings, label, node, 1, KubernetesSpec.capabilities.replicas_max)
    if field == "stable_s":
        return number(findings, label, node, 0, 3_600)
    if field == "controller_mode":
        return word(findings, label, node, CONTROLLER_MODES)
    if field == "resource_version" and type(node.value) is int:
        return node.text
    if (value := text(findings, label, node, longest=253)) is None:
        return None
    if field == "workload_kind":
        if value.lower() not in _KINDS:
            findings.problem(node, f"unsupported {label}: {quoted(node)}; expected Deployment or StatefulSet")
        return _KINDS.get(value.lower())
    if field in ("namespace", "name", "container") and not OBJECT_NAME.fullmatch(value):
        findings.problem(node, f"invalid {label}: {quoted(node)}; expected lowercase letters, digits, '-' and '.'")
    return value
