"""The plane's own queries show that Prometheus is down, so that its alerts may only have expired."""

from contextlib import closing

import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.app.autoscaling.signal_sources import DefinedSignals
from fleetwarden.controllers.signals import outages
from fleetwarden.controllers.signals.outages import SourceOutages
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.signals.model import Pair
from fleetwarden.domain.signals.parser import read_signals_file
from tests.prometheus import exporter, prometheus
from tests.store.conftest import sqlite

__all__ = ["exporter", "sqlite"]  # the fixtures


@pytest.mark.parametrize(
    ("results", "now", "down"),
    [
        ({0: False, 10: True, 70: True}, 80, True),
        ({0: False, 10: True, 40: True}, 80, False),
        ({10: True, 70: True}, 80, False),
        ({0: False, 10: True, 70: True, 75: False}, 80, False),
        ({0: False, 10: True, 70: True}, 400, False),
    ],
    ids=["keeps failing", "fails briefly", "never answered", "answers again", "is no longer queried"],
)
def test_a_source_is_down_if_it_has_answered_and_keeps_failing(results, now, down):
    known = SourceOutages(iter([*results, now]).__next__)
    for failed in results.values():
        known.record("prometheus", failed=failed)
    assert known.any_down() is down


@pytest.mark.needs("prometheus")
def test_a_real_prometheus_that_has_stopped_is_down(sqlite, exporter, tmp_path, monkeypatch):
    monkeypatch.setattr(outages, "FAILING_MIN_S", 0)
    pairs = [Pair(service="web", signal="jobs")]
    with prometheus(tmp_path, exporter.port) as url:
        signal = "{query: jobs, by: service, kind: queue, aggregation: fleet_total, unit: items}"
        text = f"{{sources: {{main: {{url: '{url}'}}}}, signals: {{jobs: {signal}}}}}"
        document = read_signals_file(parse(text, "signals.yml"))
        signals = DefinedSignals(lambda: document, tmp_path, sqlite.open())
        signals.signal_values(pairs, sqlite.clock.now())
        assert not signals.is_prometheus_down()
    with closing(signals), pytest.raises(Retryable):
        signals.signal_values(pairs, sqlite.clock.now())
    assert signals.is_prometheus_down()
