"""Scaling on the signals and under the limits of a real cluster."""

import pytest
from msgspec.structs import replace

from fleetwarden.domain.autoscaling.averages import aggregates
from fleetwarden.domain.fleet import INJECTED
from fleetwarden.domain.parsing.nodes import located
from fleetwarden.domain.signals.parser import read_signals_file
from fleetwarden.testing import a_service
from tests.controllers.scaling import Scaling, block


@pytest.mark.parametrize(
    ("query", "merges"),
    [
        ("rate(requests_total[1m])", False),
        ("sum by (pod, service) (rate(requests_total[1m]))", False),
        ("sum(rate(requests_total[1m])) without (code)", False),
        ("sum without (pod, code) (rate(requests_total[1m]))", True),
        ("avg by (service) (sum by (pod, service) (rate(requests_total[1m])))", True),
        ("avg(sum by (pod) (rate(requests_total[1m])))", True),
        ("service:requests:rate1m", True),
    ],
)
def test_a_query_that_keeps_the_pod_has_one_series_for_each_replica(query, merges):
    assert aggregates(query) is merges


def test_a_signal_of_one_service_needs_no_label_with_its_name():
    signal = {
        "kind": "request",
        "aggregation": "per_replica",
        "unit": "items",
        "query": "busy",
        "services": ["web.shop"],
    }
    file = {"version": 1, "sources": {"main": {"url": "http://127.0.0.1:9090"}}, "signals": {"rps": signal}}
    assert len(read_signals_file(located(file, "signals.yml")).definitions) == 1


@pytest.mark.parametrize(("least", "desired"), [(1, [1]), (2, [2]), (5, [5]), (6, [])])
def test_a_shrink_goes_as_far_as_the_orchestrator_allows(bench, monkeypatch, least, desired):
    monkeypatch.setattr("fleetwarden.domain.fleet.INJECTED", replace(INJECTED, async_rollout=True))
    scaling = block(cooldown_s=0, scale_down_stabilization_samples=1)
    fleet = Scaling(bench, a_service("web", replicas=6, scaling=scaling))
    fleet.refusal = lambda request, _: "not_drained: a budget" if request.params["replicas"] < least else None
    fleet.restart()
    bench.substrate.boot("web", 6)
    fleet.load(1)
    fleet.tick()
    assert [each.intent.desired_replicas for each in fleet.intents()] == desired
