"""Match an event to a service: by `match:` entries, then by its workload, then by a label equal to a service's name.

Any entry in the list may match, and all of that entry's label globs must. The entry with the most literal characters
wins. A tie matches nothing, so an ambiguous event acts on neither service. Unmatched events are stored but trigger no
action.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from fleetwarden.domain.events.model import FleetEvent
from fleetwarden.domain.events.workloads import Key, Workload, container_keys, workload_keys
from fleetwarden.domain.globs import Glob
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import described, text
from fleetwarden.domain.records import Record

type Match = tuple[tuple[str, str], ...]  # (label, glob) pairs that must all match
_UNDERSCORES: Final = str.maketrans("./", "__")
MATCHES_MAX: Final = 64
LABELS_MAX: Final = 16
_CONTAINER_LABELS: Final = ("container_name", "container")
DEFAULT_LABELS: Final = (
    "exported_service",
    "service",
    "service_name",
    "app",
    "app_kubernetes_io_name",
    "container_label_com_docker_compose_service",
    "deployment",
    "statefulset",
    *_CONTAINER_LABELS,
    "job",
    "monitor",
)


def read_match(findings: Findings, node: Node) -> tuple[Match, ...]:
    """Parse a `match:` list: 1 to MATCHES_MAX mappings, each of 1 to LABELS_MAX labels to texts."""
    if not node.is_list or not node.items():
        actual = "an empty list" if node.is_list else f"{described(node)}"
        findings.problem(node, f"match: {actual}, expected a list of labels such as [{{job: shop}}]")
        return ()
    if len(node.items()) > MATCHES_MAX:
        findings.problem(node, f"match: {len(node.items())} entries, at most {MATCHES_MAX} can be given")
        return ()
    found = []
    for place, item in enumerate(node.items()):
        if not item.mapping or not item.pairs():
            findings.problem(item, f"match[{place}]: {item.shape}, expected a mapping of labels such as {{job: shop}}")
            continue
        if len(item.pairs()) > LABELS_MAX:
            findings.problem(item, f"match[{place}]: {len(item.pairs())} labels, at most {LABELS_MAX} can be given")
            continue
        found.append(_read_label_patterns(findings, f"match[{place}]", item))
    return tuple(entry for entry in found if entry)


def _read_label_patterns(findings: Findings, field: str, item: Node) -> Match:
    labels: dict[str, str] = {}
    for key, value in item.pairs():
        name = text(findings, f"{field}: a label's name", key, longest=128)
        pattern = text(findings, f"{field}.{name}", value, longest=512)
        if name is None or pattern is None:
            continue
        if name in labels:
            findings.problem(key, f"{field}: {name!r} appears twice")
        if Glob(pattern).unclosed:
            findings.problem(value, f"{field}.{name}: a '[' that is never closed")
        if set(pattern) == {"*"} and len(item.pairs()) == 1:
            findings.problem(value, f"{field}.{name}: {pattern!r} alone matches every event that has the label")
        labels[name] = pattern
    return tuple(labels.items())


class _Entry(Record):
    service: str
    literals: int
    labels: tuple[tuple[str, Glob], ...]

    def excludes(self, labels: Mapping[str, str]) -> bool:
        """Whether one label fits and another differs, as for the same service in another cluster."""
        return {glob.matches(labels[name]) for name, glob in self.labels if name in labels} == {True, False}


class Matcher:
    """An index of all services' `match:` entries and workloads. `workloads` is by service."""

    def __init__(self, declared: Iterable[tuple[str, Sequence[Match]]], workloads: Mapping[str, Workload] = {}) -> None:
        self._workloads = workloads
        self._by_key: dict[Key, list[str]] = {}
        for service, workload in workloads.items():
            for key in workload.keys:
                self._by_key.setdefault(key, []).append(service)
        self._names: dict[str, list[_Entry]] = {}
        self._exact: dict[tuple[str, str], list[_Entry]] = {}
        self._globs: dict[str, list[_Entry]] = {}  # keyed by a required label
        for service, matches in declared:
            self._names[service] = []
            for match in matches:
                labels = tuple((name, Glob(pattern)) for name, pattern in match)
                entry = _Entry(service=service, literals=sum(glob.literals for _, glob in labels), labels=labels)
                self._names[service].append(entry)
                exact = next(((name, glob.pattern) for name, glob in labels if glob.exact), None)
                if exact is not None:
                    self._exact.setdefault(exact, []).append(entry)
                else:
                    self._globs.setdefault(labels[0][0], []).append(entry)

    def service_of(self, event: FleetEvent) -> str | None:
        """Return the service that the event is about, or None."""
        found = self._match(event, event.source)
        return found if found or event.format == event.source else self._match(event, event.format)

    def _match(self, event: FleetEvent, source: str) -> str | None:
        dotted = {name.translate(_UNDERSCORES): value for name, value in event.labels.items() if "." in name}
        labels = {"source": source, "subject": event.subject, **dotted, **event.labels}
        found = self._by_entry(labels) or self._by_workload(labels) or self._by_name(labels, event.subject)
        return found[0] if len(found) == 1 else None

    def _by_entry(self, labels: Mapping[str, str]) -> list[str]:
        """Return the services whose fitting `match:` entry has the most literal characters."""
        fitting: dict[str, int] = {}
        for name, value in labels.items():
            for entry in (*self._exact.get((name, value), ()), *self._globs.get(name, ())):
                if all(label in labels and glob.matches(labels[label]) for label, glob in entry.labels):
                    fitting[entry.service] = max(fitting.get(entry.service, 0), entry.literals)
        best = max(fitting.values(), default=0)
        return [service for service, literals in fitting.items() if literals == best]

    def _by_workload(self, labels: Mapping[str, str]) -> list[str]:
        """Return the services of the workload that the labels name. The label `cluster` chooses among several."""
        keys = workload_keys(labels)
        if labels.get("service") not in self._names:  # `name` is too common a label to outrank `service`
            keys += container_keys(labels)
        for key in keys:
            services = [service for service in self._by_key.get(key, ()) if not self._excludes(service, labels)]
            if services:
                cluster = labels.get("cluster")
                return [service for service in services if self._workloads[service].cluster == cluster] or services
        return []

    def _by_name(self, labels: Mapping[str, str], subject: str) -> list[str]:
        """Return the service whose name equals a usual label or the subject, unless the alert is about a namesake."""
        named = next((labels[name] for name in DEFAULT_LABELS if labels.get(name) in self._names), subject)
        if named not in self._names or self._excludes(named, labels):
            return []
        return [] if self._is_namesake_container(named, labels) else [named]

    def _is_namesake_container(self, service: str, labels: Mapping[str, str]) -> bool:
        """Whether only a container has the service's name, and belongs to another owner, such as a Job or a sidecar."""
        workload = self._workloads.get(service)
        naming = {name for name in DEFAULT_LABELS if labels.get(name) == service}
        only_container = bool(naming) and naming.issubset(_CONTAINER_LABELS)
        return only_container and workload is not None and workload.is_other_owner(labels)

    def _excludes(self, service: str, labels: Mapping[str, str]) -> bool:
        """Whether the labels contradict the service's workload or one of its `match:` entries."""
        workload = self._workloads.get(service)
        if workload is not None and workload.excludes(labels):
            return True
        return any(entry.excludes(labels) for entry in self._names[service])
