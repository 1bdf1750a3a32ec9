"""Correct a per-replica average for the replicas that are not in it, as HPA does.

The formula multiplies an average by the whole count. Replicas that start, crash or are silent carry none of the
measured load, so they count as 0 for growth. Otherwise each step would multiply the same load again.
"""

import re
from functools import lru_cache
from typing import Final

from fleetwarden.domain.fleet import InstanceStatus, ObservedService
from fleetwarden.domain.signals.builtin import REPLICA_CPU
from fleetwarden.domain.signals.model import Definition, Sample, SignalKind

REPLICA_LABELS: Final = frozenset({"pod", "instance"})  # Prometheus tells the replicas of a service apart by these
_GROUPING: Final = re.compile(r"(?i)\b(by|without)\s*\(([^)]*)\)")
_NOT_NAMES: Final = re.compile(r""""(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|`[^`]*`|#.*|\[[^]]*]""")
_AGGREGATION: Final = re.compile(r"(?i)\b(?:sum|avg|min|max|count|quantile|median|topk)\s*(?:\(|by\b|without\b)|:")


def is_pushed_mean(sample: Sample, definition: Definition | None, seen: ObservedService) -> bool:
    """Whether the sample is the mean of all replicas because its signal's only sender is none of them."""
    if not sample.sole_sender or (definition is not None and definition.unaggregated):
        return False
    return not names_replica(sample.source, seen)


def names_replica(sender: str, seen: ObservedService) -> bool:
    """Whether the name is a replica's id, a container's host name, or numbered like `SERVICE-2` or `replica-2`."""
    name = sender.rsplit("/", 1)[0]
    if re.fullmatch(rf"(?:(?:.*[-_.])?(?:{re.escape(seen.name)}|replica)[-_.:]?)?\d+", name):
        return True
    return any(name in (replica.id, replica.identity[:12]) for replica in seen.instances)


def reporting(sample: Sample, definition: Definition | None, seen: ObservedService) -> int:
    """The number of replicas whose load the average describes."""
    if is_mean_of_all(sample, definition):
        return seen.ready + sum(replica.unready for replica in seen.instances)
    if definition is None or definition.kind is not SignalKind.CPU:
        return sample.series
    starting = sum(replica.status is InstanceStatus.STARTING for replica in seen.instances)
    return min(sample.series, max(seen.ready, seen.total - starting))  # start-up work is not load


def corrected(mean: float, target: float, reported: int, seen: ObservedService, lower_edge: float) -> float:
    """Extend the average of `reported` replicas to the whole count, without crossing the target.

    Below the tolerance `lower_edge`, only replicas that wait for capacity count as 0: they are removed first.
    """
    if mean > target:
        return max(target, mean * min(reported, seen.total) / seen.total)
    if mean >= target * (1 - lower_edge) or not seen.instances:
        return mean
    placed = sum(
        replica.status is not InstanceStatus.STARTING or replica.started_at is not None for replica in seen.instances
    )
    return mean * min(max(placed, reported, 1), seen.total) / seen.total


def with_silent(sample: Sample, target: float, ready: int) -> float:
    """Extend a low average to all ready replicas, counting replicas without a sample as fully loaded."""
    loaded = max(100.0, target) if sample.signal.endswith(("_utilization", REPLICA_CPU)) else target
    return min(target, (sample.value * sample.series + loaded * (ready - sample.series)) / ready)


def is_mean_of_all(sample: Sample, definition: Definition | None) -> bool:
    """Whether the source has averaged over the replicas, so that the sample does not show which of them it covers."""
    if sample.series < 1:
        return True
    if definition is not None and (definition.aggregated or definition.unaggregated):
        return definition.aggregated
    return sample.series == 1 and (definition is None or aggregates(definition.query))


@lru_cache(maxsize=4096)
def aggregates(query: str) -> bool:
    """Whether the PromQL may merge the series of several replicas, by an aggregation or a recording rule."""
    code = _NOT_NAMES.sub("", query)
    operators, groupings = _AGGREGATION.findall(code), _GROUPING.findall(code)
    if ":" in operators or len(groupings) != len(operators):
        return bool(operators)
    return not all(_keeps_replicas(*each) for each in groupings)


def _keeps_replicas(keyword: str, labels: str) -> bool:
    """Whether an aggregation with this clause, such as `by (pod)`, still has one series for each replica."""
    names_replica_label = not REPLICA_LABELS.isdisjoint(re.findall(r"\w+", labels))
    return names_replica_label if keyword.lower() == "by" else not names_replica_label
