"""Find the workload that an alert is about, from the labels of kube-state-metrics, the kubelet and cAdvisor.

A substrate block describes its `Workload`. An alert's labels and a workload are both turned into keys, so that a
lookup takes the same time in a fleet of any size.
"""

import re
from collections.abc import Mapping
from enum import StrEnum
from typing import Final, Protocol, runtime_checkable

from fleetwarden.domain.records import Record


class WorkloadKind(StrEnum):
    """The kinds of workload. On Kubernetes, the value is also the label that names a workload of that kind."""

    DEPLOYMENT = "deployment"
    STATEFUL_SET = "statefulset"
    COMPOSE = "compose"
    SWARM = "swarm"
    CONTAINER = "container"


type Key = tuple[WorkloadKind, str, str]  # the kind, the namespace or project (or ""), and the name

_PROJECT: Final = "container_label_com_docker_compose_project"
_COMPOSE_SERVICE: Final = "container_label_com_docker_compose_service"
_STACK: Final = "container_label_com_docker_stack_namespace"
_SWARM_SERVICE: Final = "container_label_com_docker_swarm_service_name"
# Prometheus adds `exported_` to a metric's own label if the scraped exporter has the same label.
_NAMESPACES: Final = ("exported_namespace", "namespace", "kubernetes_namespace")
_PODS: Final = ("exported_pod", "pod", "kubernetes_pod_name")
_KUBERNETES_KINDS: Final = (WorkloadKind.DEPLOYMENT, WorkloadKind.STATEFUL_SET)
# With one of these labels, `pod` names the exporter that has reported the object.
_AUTOSCALER: Final = "horizontalpodautoscaler"
_OTHER_OBJECTS: Final = ("daemonset", "job_name", _AUTOSCALER, "poddisruptionbudget", "resourcequota")
_APPLICATION_NAMES: Final = (
    "workload",
    "exported_service",
    "service",
    "service_name",
    "app",
    "app_kubernetes_io_name",
    "job",
)
PLACE_LABELS: Final = (_PROJECT, _COMPOSE_SERVICE, _STACK, _SWARM_SERVICE, *_NAMESPACES, "cluster")
WORKLOAD_LABELS: Final = (*PLACE_LABELS[:-1], *_PODS, "cluster", "name")

_DEPLOYMENT_POD = re.compile(r"(.+)-[4-9bcdf]{6,10}-[a-z0-9]{5}")  # a template's hash has only these characters
_POD_NAME_MAX: Final = 63  # Kubernetes cuts a generated name before its random suffix to stay within this length
_POD_SUFFIX_LENGTH: Final = 5
_CUT_HASH = re.compile(r"(.+)-[4-9bcdf]{0,10}")
_STATEFUL_SET_POD = re.compile(r"(.+)-\d+")
_COMPOSE_CONTAINER = re.compile(r"(.+)[-_]\d+")
_SWARM_TASK = re.compile(r"(.+)\.[a-z0-9]+\.[a-z0-9]{25}")  # the service, the slot or node, and the task's id


class Workload(Record):
    """The workload that runs a service. `scope` is its namespace, Compose project or Swarm stack."""

    kind: WorkloadKind
    name: str
    scope: str = ""
    cluster: str = ""

    @property
    def keys(self) -> tuple[Key, ...]:
        """Return the keys under which alerts find this workload."""
        if self.kind is WorkloadKind.COMPOSE:
            container_prefixes = (f"{self.scope}{separator}{self.name}" for separator in "-_")
            return ((self.kind, self.scope, self.name), *((self.kind, "", prefix) for prefix in container_prefixes))
        if self.kind is WorkloadKind.DEPLOYMENT:
            names = dict.fromkeys((self.name, self.name[: _POD_NAME_MAX - _POD_SUFFIX_LENGTH]))
            return tuple((self.kind, self.scope, name) for name in names)
        return ((self.kind, self.scope if self.kind in _KUBERNETES_KINDS else "", self.name),)

    def is_other_owner(self, labels: Mapping[str, str]) -> bool:
        """Whether the labels name a Kubernetes pod or object that does not belong to this workload."""
        if self.kind not in _KUBERNETES_KINDS or not _first(labels, (*_KUBERNETES_KINDS, *_OTHER_OBJECTS, *_PODS)):
            return False
        return set(self.keys).isdisjoint(_owner_keys(self.scope, labels))

    def is_named_in(self, labels: Mapping[str, str]) -> bool:
        """Whether its own name may stand for it among these labels. A Compose service needs its project beside it."""
        return self.kind is not WorkloadKind.COMPOSE or _PROJECT in labels

    def excludes(self, labels: Mapping[str, str]) -> bool:
        """Whether the labels place an alert elsewhere, so that the alert can only be about a namesake."""
        namespace = _first(labels, _NAMESPACES)
        project, swarm_service = labels.get(_PROJECT), labels.get(_SWARM_SERVICE)
        stack = labels.get(_STACK)
        if self.kind in _KUBERNETES_KINDS:
            return namespace != self.scope if namespace else bool(project or stack or swarm_service)
        if self.kind is WorkloadKind.COMPOSE and project:
            return (project, labels.get(_COMPOSE_SERVICE, self.name)) != (self.scope, self.name)
        if self.kind is WorkloadKind.SWARM and swarm_service:
            return swarm_service != self.name
        if self.kind is WorkloadKind.SWARM and stack:
            return not self.name.startswith(f"{stack}_")
        if project or stack or swarm_service:
            return self.kind is not WorkloadKind.CONTAINER or labels.get("name", self.name) != self.name
        return bool(namespace and _first(labels, (*_KUBERNETES_KINDS, *_PODS)))


@runtime_checkable
class HasWorkload(Protocol):
    """Optional part of a `SubstrateSpec`, with which alerts find a service that has no `match`."""

    @property
    def workload(self) -> Workload: ...


def workload_keys(labels: Mapping[str, str]) -> list[Key]:
    """Return the keys of the workloads that these labels may name, the most certain first."""
    if labels.get(_SWARM_SERVICE):
        return [(WorkloadKind.SWARM, "", labels[_SWARM_SERVICE])]
    if labels.get(_PROJECT) and labels.get(_COMPOSE_SERVICE):
        return [(WorkloadKind.COMPOSE, labels[_PROJECT], labels[_COMPOSE_SERVICE])]
    namespace = _first(labels, _NAMESPACES)
    return _kubernetes_keys(namespace, labels) if namespace else []


def container_keys(labels: Mapping[str, str]) -> list[Key]:
    """Return the keys that follow from a container's `name`, which is all that many of cAdvisor's alerts keep."""
    name = labels.get("name", "")
    keys: list[Key] = [(WorkloadKind.CONTAINER, "", name)] if name else []
    if task := _SWARM_TASK.fullmatch(name):
        keys.append((WorkloadKind.SWARM, "", task[1]))
    if container := _COMPOSE_CONTAINER.fullmatch(name):
        keys.append((WorkloadKind.COMPOSE, "", container[1]))
    return keys


def _kubernetes_keys(namespace: str, labels: Mapping[str, str]) -> list[Key]:
    """Return the workload that a label names, or else the pod's owner and the application's names."""
    keys = _owner_keys(namespace, labels)
    if _first(labels, (*_KUBERNETES_KINDS, *_OTHER_OBJECTS)):
        return keys
    names = [labels[label] for label in _APPLICATION_NAMES if labels.get(label)]
    return keys + [(kind, namespace, name) for name in names for kind in _KUBERNETES_KINDS]


def _owner_keys(namespace: str, labels: Mapping[str, str]) -> list[Key]:
    """Return the workload that a label names, or else the possible owners of the pod."""
    keys: list[Key] = [(kind, namespace, labels[kind]) for kind in _KUBERNETES_KINDS if labels.get(kind)]
    if not keys and labels.get(_AUTOSCALER):  # charts and `kubectl autoscale` name an autoscaler after its workload
        return [(kind, namespace, labels[_AUTOSCALER]) for kind in _KUBERNETES_KINDS]
    if keys or _first(labels, _OTHER_OBJECTS):
        return keys
    pod = _first(labels, _PODS)
    if owner := _DEPLOYMENT_POD.fullmatch(pod):
        keys.append((WorkloadKind.DEPLOYMENT, namespace, owner[1]))
    if owner := _STATEFUL_SET_POD.fullmatch(pod):
        keys.append((WorkloadKind.STATEFUL_SET, namespace, owner[1]))
    if len(pod) == _POD_NAME_MAX:  # the name may have been cut within the template's hash, or before it
        prefix = pod[:-_POD_SUFFIX_LENGTH]
        if owner := _CUT_HASH.fullmatch(prefix):
            keys.append((WorkloadKind.DEPLOYMENT, namespace, owner[1]))
        keys.append((WorkloadKind.DEPLOYMENT, namespace, prefix))
    return keys


def _first(labels: Mapping[str, str], names: tuple[str, ...]) -> str:
    """Return the value of the first of these labels that is set, or ""."""
    return next((labels[name] for name in names if labels.get(name)), "")
