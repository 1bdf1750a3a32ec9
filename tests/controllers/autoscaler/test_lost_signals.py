"""A scaling signal that stays unusable is notified once."""

import pytest

from fleetwarden.domain.errors import Retryable
from fleetwarden.ports.stores import Page
from fleetwarden.testing import FakeSignals
from tests.app.site import site
from tests.app.test_resolved_notices import alerts

__all__ = ["site"]  # the fixture
OPENED, RESOLVED = ("no_signal:web", False), ("no_signal:web", True)
ONE, TWO = "signal: q, target: 10", "signals: [{signal: q, target: 10}, {signal: r, target: 10}]"


def start(site, scaling=ONE, fields=""):
    site.declare(f", scaling: {{min: 2, max: 2, {scaling}}}{fields}")
    site.substrate.boot("web", 2)
    site.restart()


def after(site, minutes, *signals):
    site.signals.signal_values = FakeSignals({("web", name): 1 for name in signals}).signal_values
    site.run(60 * minutes, step=60)
    return alerts(site.plane.store, "no_signal")


def test_a_lasting_gap_is_notified_once_across_a_restart_and_resolved(site):
    start(site)
    assert after(site, 4) == after(site, 1, "q") == after(site, 4) == []
    assert after(site, 3) == [OPENED]
    site.restart()
    assert after(site, 7) == after(site, 1, "q") == [OPENED]
    assert after(site, 6, "q") == [OPENED, RESOLVED]


def test_one_of_two_signals_counts_and_removing_the_block_resolves(site):
    start(site, TWO)
    assert after(site, 7, "q") == [OPENED]
    site.declare()
    assert after(site, 1) == [OPENED, RESOLVED]


def test_the_notification_names_the_cause(site):
    def fail(*_):
        raise Retryable("connection refused")

    start(site)
    site.signals.signal_values = fail
    site.run(420, step=60)
    entries = site.plane.store.read(lambda tx: tx.journal.list(Page(kind="notice", limit=50)))
    assert any(entry.summary.endswith("is not autoscaled: q: connection refused") for entry in entries)


@pytest.mark.parametrize(("scaling", "fields"), [(f"{ONE}, paused: true", ""), (ONE, ", mode: observe")])
def test_a_service_that_is_not_scaled_needs_no_signal(site, scaling, fields):
    start(site, scaling, fields)
    assert site.plane.configuration.current().fleet.services["web"].scaling
    assert after(site, 7) == []
