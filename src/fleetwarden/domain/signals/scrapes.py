"""What the source `replicas` reads from the metrics page of each replica, and the parser for those keys of a signal."""

import re
from collections.abc import Mapping
from typing import Final

from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import number, quoted, text, whole
from fleetwarden.domain.signals.model import Aggregation, Definition, Metric, Scrape, SignalKind, SignalScope

REPLICAS: Final = "replicas"  # the source, which needs no entry
SCRAPE_KEYS: Final = ("metric", "port", "path", "shared", "range_s")
METRICS_MAX: Final = 16
RANGE_S_MIN, RANGE_S_MAX = 5, 120
_MATCHER: Final = r'\s*([A-Za-z_]\w*)\s*=\s*"([^"\\]*)"\s*'
_METRIC: Final = re.compile(rf"([A-Za-z_:][\w:]*)(?:\{{((?:{_MATCHER},)*{_MATCHER})\}})?", re.ASCII)


def metric_of(selector: str) -> Metric | None:
    """Parse `name` or `name{label="value"}`. Return None if it is neither."""
    found = _METRIC.fullmatch(selector)
    return None if found is None else Metric(name=found[1], labels=tuple(re.findall(_MATCHER, found[2] or "")))


def scraped(
    name: str,
    scrape: Scrape,
    kind: SignalKind = SignalKind.QUEUE,
    unit: str = "items",
    aggregation: Aggregation = Aggregation.FLEET_TOTAL,
) -> Definition:
    """Define a signal that is scraped from each replica.

    That source knows which replicas have responded, so no series need to be counted.
    """
    return Definition(
        name=name,
        kind=kind,
        unit=unit,
        scope=SignalScope.SERVICE,
        aggregation=aggregation,
        source=REPLICAS,
        query=scrape.text,
        scrape=scrape,
        series_vary=True,
        unaggregated=True,
    )


def read_scrape(found: Findings, path: str, node: Node, keys: Mapping[str, Node], *, mean: bool) -> Scrape | None:
    """Parse the keys, or record at least one problem and return None. `mean`: the signal is an average."""
    before = len(found.problems)
    if "metric" not in keys:
        found.problem(node, f"{path}: a signal of the source {REPLICAS} needs metric, such as jobs_waiting")
        return None
    metrics = _read_metrics(found, f"{path}.metric", keys["metric"])
    port = whole(found, f"{path}.port", keys["port"], 1, 65_535) if "port" in keys else None
    page = (text(found, f"{path}.path", keys["path"], longest=1024) or "") if "path" in keys else ""
    if page and not is_page_path(page):
        found.problem(keys["path"], f"{path}.path: {quoted(keys['path'])} is invalid; expected a path such as /metrics")
    shared = keys["shared"].value if "shared" in keys else False
    if not isinstance(shared, bool) or (shared and mean):
        found.problem(keys["shared"], f"{path}.shared: expected true or false, with aggregation: fleet_total")
    range_s = number(found, f"{path}.range_s", keys["range_s"], RANGE_S_MIN, RANGE_S_MAX) if "range_s" in keys else None
    if len(found.problems) > before:
        return None
    return Scrape(choices=(metrics,), port=port, path=page, shared=shared, range_s=range_s or Scrape().range_s)


def is_page_path(path: str) -> bool:
    """Whether it is a plain path, which cannot lead from a replica's address to another."""
    return re.fullmatch(r"(/[\w~-][\w.~-]*)*/?", path, re.ASCII) is not None and bool(path)


def _read_metrics(found: Findings, path: str, node: Node) -> tuple[Metric, ...]:
    items = node.items() if node.is_list else (node,)
    if not 1 <= len(items) <= METRICS_MAX:
        found.problem(node, f"{path}: expected a metric, or a list of 1 to {METRICS_MAX}")
    metrics = []
    for item in items:
        if (metric := metric_of(item.value) if isinstance(item.value, str) else None) is None:
            expected = "expected a name such as jobs_waiting, or 'jobs_waiting{queue=\"mail\"}'"
            found.problem(item, f"{path}: {quoted(item)} is invalid; {expected}")
        else:
            metrics.append(metric)
    return tuple(dict.fromkeys(metrics))
