"""A mean over a range still describes the replicas from before a scale-up."""

import statistics
from collections import deque

import pytest

from fleetwarden.domain.autoscaling.lagging_means import lag_of
from fleetwarden.domain.signals.model import Aggregation
from fleetwarden.testing import FakeSignals
from tests.app.site import site

__all__ = ["site"]  # the fixture
IMPORTED = "{min: 2, max: 20, signal: mean_rps, target: 0.7, cooldown_s: 0, behavior: {}}"


def counts_under(site, loads, *, range_s):
    """The count every 5 s, while each load lasts two minutes."""
    site.declare(f", scaling: {IMPORTED}")
    site.substrate.boot("web", 2)
    site.signals = FakeSignals(aggregation=Aggregation.PER_REPLICA)
    site.restart()
    means, counts = deque([0.6] * (range_s // 5), maxlen=range_s // 5), [2]
    for load in loads:
        for _ in range(24):
            means.append(load / counts[-1])
            site.signals.set("web", "mean_rps", statistics.mean(means))
            counts.append(site.run(5, step=5))
    return counts


@pytest.mark.parametrize(("loads", "need"), [((2.6,), 4), ((2.0,), 3), ((2.6, 5.5), 8)])
def test_the_imported_block_does_not_overshoot(site, loads, need):
    counts = counts_under(site, (*loads, loads[-1]), range_s=60)
    assert max(counts) == counts[-1] == need


def test_a_mean_that_predates_the_new_replicas_is_not_called_within_its_deadband(site):
    site.declare(f", scaling: {IMPORTED}")
    site.substrate.boot("web", 2)
    site.signals = FakeSignals(aggregation=Aggregation.PER_REPLICA)
    site.restart()
    for _ in range(5):
        site.signals.set("web", "mean_rps", 1.4)
        count = site.run(5, step=5)
    assert (count, site.plane.autoscaling.evaluation_of("web").code) == (4, "warming")


def test_a_proven_load_is_reached_in_several_steps_without_waiting_for_the_range(site):
    assert counts_under(site, (8.3,), range_s=5)[10:] == [12] * 15


@pytest.mark.parametrize(
    ("query", "seconds"),
    [("avg(rate(a[1m30s]))", 90), ("max_over_time(avg(rate(a[15s]))[5m:10s])", 300), ("job:mean_rps", 60), ("", 60)],
)
def test_the_lag_is_the_longest_range(query, seconds):
    assert lag_of(query) == seconds * 1_000_000
