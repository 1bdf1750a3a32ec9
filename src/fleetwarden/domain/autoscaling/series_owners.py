"""Find the services that a Prometheus series is about, by the rules that alerts follow."""

from collections.abc import Iterable, Mapping

from fleetwarden.domain.events.workloads import PLACE_LABELS, HasWorkload, Workload
from fleetwarden.domain.fleet import Service


def place_of(labels: Mapping[str, str]) -> frozenset[tuple[str, str]]:
    """Return the labels that tell namesakes apart."""
    return frozenset((label, labels[label]) for label in PLACE_LABELS if label in labels)


class SeriesOwners:
    """An index of one fleet. A name that the fleet lacks stands for the service of that name."""

    def __init__(self, services: Iterable[Service] = ()) -> None:
        self._workloads: dict[str, Workload | None] = {}
        self._namesakes: dict[str, list[tuple[str, Workload]]] = {}  # by the name of the workload
        for service in services:
            spec: object = service.spec
            workload = self._workloads[service.name] = spec.workload if isinstance(spec, HasWorkload) else None
            if workload is not None and workload.name != service.name:
                self._namesakes.setdefault(workload.name, []).append((service.name, workload))

    def of(self, name: str, labels: Mapping[str, str]) -> list[str]:
        """Return the services that a series may belong to. `name` is the value of its label `by`."""
        found: dict[str, Workload | None] = {
            service: workload for service, workload in self._namesakes.get(name, ()) if workload.is_named_in(labels)
        }
        if name in self._workloads or not found:
            found[name] = self._workloads.get(name)
        fitting = {service: each for service, each in found.items() if each is None or not each.excludes(labels)}
        cluster = labels.get("cluster")
        in_cluster = [service for service, each in fitting.items() if cluster and each and each.cluster == cluster]
        return sorted(in_cluster or fitting)

    def names_of(self, service: str) -> set[str]:
        """Return the values of the label `by` that can stand for this service."""
        workload = self._workloads.get(service)
        return {service} if workload is None else {service, workload.name}
