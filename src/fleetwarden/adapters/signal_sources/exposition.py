"""Take the values of a few metrics from a page in Prometheus's text format, and follow its counters through resets."""

import re
from collections import deque
from collections.abc import Collection, Iterator, Mapping
from typing import Final, NamedTuple

from prometheus_client.parser import text_fd_to_metric_families

from fleetwarden.domain.errors import NotFound, Retryable
from fleetwarden.domain.signals.model import Metric, Scrape
from fleetwarden.domain.signals.scrapes import RANGE_S_MAX
from fleetwarden.domain.signals.validation import value_problem

SERIES_MAX: Final = 1000  # of one metric on one page
SPAN_S_MIN: Final = 3.0  # a rate over less time is mostly noise
_SUFFIX: Final = re.compile(r"_(total|count|sum|bucket)$")

type Series = Mapping[frozenset[tuple[str, str]], float]  # by labels


class Page(NamedTuple):
    """The wanted metrics that a page has, by name. `at_s` is monotonic."""

    series: Mapping[str, Series]
    counters: frozenset[str]
    at_s: float


def parse_page(body: bytes, names: Collection[str], at_s: float) -> Page:
    """Parse the named metrics from a metrics page. Raises Retryable.

    Other lines are skipped, since parsing a whole page would take ten times as long.
    """
    body, series, counters = b"\n" + body, {}, set()
    for name in names:
        lines = [line for line in _lines(body, name) if line[len(name) : len(name) + 1] in ("{", " ", "\t")]
        if len(lines) > SERIES_MAX:
            raise Retryable(f"{name} has more than {SERIES_MAX:,} series")
        if not lines and not (
            name.endswith("_total") and _declared_type(body, name)
        ):  # a counter has no series before its use
            continue
        try:
            families = text_fd_to_metric_families(iter(lines))  # type: ignore[arg-type]
            series[name] = {frozenset(each.labels.items()): each.value for one in families for each in one.samples}
        except (ValueError, IndexError) as error:
            raise Retryable(f"a line of {name} is not in Prometheus's text format") from error
        if (kind := _declared_type(body, name)) in ("counter", "histogram", "summary") or (
            kind != "gauge" and name.endswith("_total")
        ):
            counters |= {name} if kind == "counter" or _SUFFIX.search(name) else set()  # a quantile is no counter
    return Page(series, frozenset(counters), at_s)


def _lines(body: bytes, beginning: str) -> Iterator[str]:
    wanted, end = f"\n{beginning}".encode(), 0
    while (start := body.find(wanted, end)) >= 0:
        end = found if (found := body.find(b"\n", start + 1)) >= 0 else len(body)
        yield body[start + 1 : end].decode(errors="replace")


def _declared_type(body: bytes, name: str) -> str:
    """The declared type of a metric or of its family, or ""."""
    lines = (line for each in dict.fromkeys((name, _SUFFIX.sub("", name))) for line in _lines(body, f"# TYPE {each} "))
    return next(lines, "").rpartition(" ")[2].strip()


class PageHistory:
    """The recent pages of one run of a replica. Beside each it keeps how far every series has risen since the first."""

    def __init__(self) -> None:
        self._pages: deque[tuple[Page, Mapping[str, Series]]] = deque()

    def add(self, page: Page) -> None:
        while self._pages and page.at_s - self._pages[0][0].at_s > RANGE_S_MAX and len(self._pages) > 1:
            self._pages.popleft()
        before, risen = self._pages[-1] if self._pages else (page, {})
        totals = {
            name: {
                labels: risen.get(name, {}).get(labels, 0.0) + _increase(before.series.get(name, {}).get(labels), value)
                for labels, value in series.items()
            }
            for name, series in page.series.items()
            if name in page.counters or name.endswith("_total")
        }
        if not totals:
            self._pages.clear()  # gauges need no history
        self._pages.append((page, totals))

    def value(self, scrape: Scrape) -> float:
        """Return the signal's value on the latest page. Raises NotFound with the reason if it is missing."""
        page = self._pages[-1][0]
        metrics = next((each for each in scrape.choices if all(one.name in page.series for one in each)), None)
        if metrics is None:
            raise NotFound(f"its page has no {scrape.text}")
        return sum(self._metric_value(metric, scrape) for metric in metrics)

    def _metric_value(self, metric: Metric, scrape: Scrape) -> float:
        page = self._pages[-1][0]
        found = {
            labels: value for labels, value in page.series[metric.name].items() if labels.issuperset(metric.labels)
        }
        is_rate = scrape.rate or metric.name in page.counters
        if not found and (not is_rate or page.series[metric.name]):
            raise NotFound(f"its page has no {metric.text}")
        if problem := next(filter(None, map(value_problem, found.values())), None):
            raise NotFound(f"{metric.name} is invalid: {problem[1]}")
        if is_rate:
            return self._rate(metric.name, found, scrape.range_s)
        return sum(found.values()) / (len(found) if scrape.averaged else 1)

    def _rate(self, name: str, series: Series, range_s: float) -> float:
        """Return a counter's increase per second.

        The rate is measured since the latest page that is at least `range_s` old, or else since the oldest page.
        """
        page, risen = self._pages[-1]
        old_enough = (each for each in reversed(self._pages) if page.at_s - each[0].at_s >= range_s)
        earlier, risen_then = next(old_enough, self._pages[0])
        if (span_s := page.at_s - earlier.at_s) < SPAN_S_MIN:
            raise NotFound(f"{name} is a counter, and its rate needs a second reading")
        then = risen_then.get(name, {})
        return sum(max(0.0, risen[name][labels] - then.get(labels, 0.0)) for labels in series) / span_s


def _increase(before: float | None, value: float) -> float:
    """Return a counter's increase between two readings.

    A counter that has fallen, or is new, has counted from zero. An invalid value adds nothing.
    """
    if value_problem(value) or (before is not None and value_problem(before)):
        return 0.0
    return value if before is None or value < before else value - before
