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


def test_the_outage_of_a_source_is_one_notification_that_counts_its_services(site):
    def fail(*_):
        raise Retryable("connection refused")

    names = ("web", "api", "mail")
    site.declare(f", scaling: {{min: 2, max: 2, {ONE}}}", names)
    for name in names:
        site.substrate.boot(name, 2)
    site.restart()
    site.signals.signal_values = fail
    site.run(420, step=60)
    site.restart()
    site.run(420, step=60)
    entries = site.plane.store.read(lambda tx: tx.journal.list(Page(kind="notice", limit=50)))
    [summary] = [entry.summary for entry in entries if "scaling signal" in entry.summary]
    assert summary.startswith(f"the source {site.signals.name} has failed")
    assert summary.endswith("3 services lack a scaling signal (api, mail and web): connection refused")
    site.signals.signal_values = FakeSignals({(name, "q"): 1 for name in names}).signal_values
    site.run(420, step=60)
    assert [resolved for _, resolved in alerts(site.plane.store, "no_signal")] == [False, True]


@pytest.mark.parametrize(
    "pace",
    [
        pytest.param("scale_down_step: 9", marks=pytest.mark.deep),
        "behavior: {scaleDown: {stabilizationWindowSeconds: 0}}",
    ],
)
@pytest.mark.parametrize("source_fails", [False, True])
@pytest.mark.parametrize(("count", "without_signal"), [(2, 4), (6, 6)])
def test_a_fallback_is_a_minimum_while_the_signal_is_lost(site, pace, source_fails, count, without_signal):
    def lost(pairs, now):
        if source_fails:
            raise Retryable("connection refused")
        return FakeSignals().signal_values(pairs, now)

    site.declare(f", scaling: {{min: 1, max: 8, {ONE}, cooldown_s: 0, {pace}, fallback: {{replicas: 4, after_s: 60}}}}")
    site.substrate.boot("web", count)
    site.signals.signal_values = lost
    site.restart()
    assert site.run(40) == count
    assert site.run(60) == without_signal
    reasons = [each.request.reason for each in site.plane.store.read(lambda tx: tx.outbox.list(Page()))]
    assert any("below its fallback for a lost signal" in reason for reason in reasons) == (count < without_signal)
    site.signals.signal_values = FakeSignals({("web", "q"): 1}).signal_values
    assert site.run(120) == 1


def test_a_fallback_that_ignores_an_empty_result_waits_for_the_source_to_fail(site):
    fallback = "{replicas: 6, after_s: 60, ignore_empty: true}"
    site.declare(f", scaling: {{min: 0, max: 8, {ONE}, cooldown_s: 0, behavior: {{}}, fallback: {fallback}}}")
    site.substrate.boot("web", 1)
    site.signals.set("web", "q", 0)
    site.restart()
    assert site.run(400, step=10) == 0
    site.signals.set_error("web", "q")
    assert site.run(200, step=10) == 0
    site.signals.fail("connection refused")
    assert site.run(200, step=10) == 6
