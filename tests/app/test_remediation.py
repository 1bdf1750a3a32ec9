"""Repairs, releases, approvals and autoscaling of a whole plane, judged by the substrate's own log."""

from contextlib import ExitStack
from itertools import pairwise
from types import SimpleNamespace

import pytest

from fleetwarden import wiring
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.signals.model import Aggregation, Sample, SignalScope
from tests.acceptance.cli.world import AUTO
from tests.app.site import PASSES, site

pytestmark = pytest.mark.slow

__all__ = ["site"]

SCALING = ", scaling: {min: 1, max: 9, signal: q, target: 10, scale_up_step: 9, scale_down_step: 9, cooldown_s: 0}"
WATCH = ", watch: {window_s: 6, poll_s: 2}"


def rule(kind, tier):
    return f"{AUTO}  - {{kind: {kind}_service, target: web, tier: {tier}}}\n"


@pytest.mark.deep
def test_a_crash_loop_backs_off_from_its_first_failure_and_pages_once_per_outage(site):
    site.declare(", version: a", replicas=1)
    site.restart()
    for outage in (1, 2):
        site.substrate.log.clear()
        site.substrate.broken.add("a")
        site.substrate.crash("web", 0)
        site.run(1000, step=10)
        times = [effect.at for effect in site.substrate.log if effect.what == "called"]
        gaps = [later - earlier for earlier, later in pairwise(times)]
        assert all(
            0 <= round(gap) - delay <= 10 for gap, delay in zip(gaps, (10, 20, 40, 80, 160, 300, 300), strict=True)
        )
        site.substrate.broken.clear()
        site.run(700, step=20)
        assert (site.substrate.instances("web"), site.notifications("web").count("critical")) == ({0: True}, outage)


def test_a_repair_is_retried_when_its_backoff_ends_without_a_full_pass(site):
    site.restart()
    for _ in range(2):
        site.substrate.crash("web", 0)
        site.plane.push.ended("web")
        site.run(2, passes=("push", "action_executor"))
    assert site.calls() == ["start", "restart"]
    site.run(12, passes=("push", "action_executor"))
    assert site.calls() == ["start", "restart", "restart"]


def test_good_deploys_are_no_storm(site):
    site.declare(", version: a", names=("web", "b", "c"))
    site.restart()
    site.declare(", version: b", names=("web", "b", "c"))
    site.run(4, passes=("configuration", "fleet_reconciler"))  # all three are in flight
    site.run()
    site.substrate.crash("web", 0)
    site.run()
    assert (site.calls()[3:], site.notifications("")) == (["deploy"] * 3 + ["restart"], [])


@pytest.mark.parametrize("replicas", [1, 2], ids=["in a storm", "degraded"])
def test_rollbacks_go_before_repairs(site, replicas):
    site.substrate.broken.add("b")
    site.declare(", version: a" + WATCH, names=("web", "b", "c"), replicas=replicas)
    site.restart()
    site.run()
    site.declare(", version: b" + WATCH, names=("web", "b", "c"), replicas=replicas)
    site.run(passes=[name for name in PASSES if name != "deploy_watch"])
    site.run()
    assert site.calls()[3:] == ["deploy"] * 3 + ["rollback"] * 3


@pytest.mark.parametrize(
    ("before", "after", "version"),
    [(0.5, (0.5, 0.3, 0), "b"), (0.5, (0.5, 0.5, 0.5), "b"), (0.2, (0.2, 0.5, 0.5), "a"), (0.5, (0, 0.1, 0), "a")],
    ids=["recovers", "unchanged", "worse", "relapses"],
)
def test_a_deploy_is_not_blamed_for_errors_that_were_there_before(site, before, after, version):
    watch = ", watch: {window_s: 30, poll_s: 2, grace_s: 2, checks: [{signal: errors, max: 0.01}]}"
    site.signals.set("web", "errors", 0)
    site.declare(f", version: a{watch}")
    site.restart()
    site.run(30)
    site.signals.set("web", "errors", before)
    site.run(14)
    site.declare(f", version: b{watch}")
    for value in after:
        site.signals.set("web", "errors", value)
        site.run()
    site.run()
    assert site.substrate.versions("web") == {0: version, 1: version}


def test_dependants_that_are_declared_stopped_stop_first(site):
    registry = "version: 1\nservices: [{name: a, desired: %s}, {name: web, desired: %s, depends_on: [a]}]"
    site.write("fleet.yml", registry % ("running", "running"))
    site.restart()
    site.write("policy.yml", rule("stop", "approval_required"))
    site.write("fleet.yml", registry % ("stopped", "stopped"))
    assert (site.run(), len(site.substrate.instances("a"))) == (1, 1)
    site.plane.approval_service.grant(site.pending()[0].seq, by="operator", reason="")
    assert (site.run(), site.substrate.instances("a")) == (0, {})


def test_one_grant_starts_each_of_six_services(site):
    site.write("policy.yml", "version: 1")
    site.declare(names="abcdef")
    site.restart()
    for approval in reversed(site.pending()):
        site.plane.approval_service.grant(approval.seq, by="operator", reason="")
    site.run(20)
    assert (site.calls(), site.pending()) == (["start"] * 6, [])


@pytest.mark.parametrize(("tier", "count"), [("auto", 5), ("forbidden", 2)])
def test_a_pending_scale_is_decided_again_when_its_rule_changes(site, tier, count):
    site.write("policy.yml", rule("scale", "approval_required"))
    site.declare(SCALING)
    site.signals.set("web", "q", 50)
    assert (site.restart(), len(site.pending())) == (2, 1)
    site.write("policy.yml", rule("scale", tier))
    assert (site.run(), site.pending()) == (count, [])


def test_a_pending_rollback_goes_ahead_once_policy_allows_it(site):
    site.write("policy.yml", rule("rollback", "approval_required"))
    site.substrate.broken.add("b")
    for version in "ab":
        site.declare(f", version: {version}{WATCH}")
        site.restart()
        site.run()
    assert len(site.pending()) == 1
    site.write("policy.yml", AUTO)
    site.run()
    assert (site.substrate.versions("web"), site.pending()) == ({0: "a", 1: "a"}, [])


@pytest.mark.parametrize("names", [("web",), ()], ids=["edit reverted", "service removed"])
def test_a_needless_approval_is_withdrawn(site, names):
    site.write("policy.yml", rule("scale", "approval_required"))
    site.restart()
    site.declare(replicas=3)
    assert (site.run(), len(site.pending())) == (2, 1)
    site.declare(names=names)
    assert (site.run(), site.pending()) == (2, [])


def test_an_implied_kind_spends_its_own_budget(site):
    site.write("policy.yml", rule("stop", "auto, rate_limit: {max: 1, window_s: 3600}"))
    site.restart()
    for asked, count in ((0, 0), (2, 2), (0, 2)):
        site.propose("scale", replicas=asked)
        assert site.run() == count


@pytest.mark.parametrize(("crashed", "count"), [(1, 8), (2, 8)])
def test_crashing_replicas_do_not_block_growth(site, crashed, count):
    site.write("policy.yml", rule("restart", "forbidden"))
    site.declare(SCALING, replicas=3)
    site.restart()
    for index in range(crashed):
        site.substrate.crash("web", index)
    site.signals.set("web", "q", 80)
    assert site.run() == count


def test_during_a_version_watch_a_service_grows_and_does_not_shrink(site):
    for version in "ab":
        site.declare(f", version: {version}{SCALING}")
        site.restart()
    site.signals.set("web", "q", 80)
    assert site.run() == 8
    site.signals.set("web", "q", 10)
    assert (site.run(20), site.run(400, step=20)) == (8, 1)


@pytest.mark.parametrize("rates", ["", ", behavior: {}"])
def test_a_scheduled_floor_is_reached_in_one_step_while_the_source_fails(site, rates):
    site.signals.fail("503")
    site.declare(
        ', scaling: {max: 30, signal: q, target: 10, schedules: [{window: "00:00-24:00", min: 20}]' + rates + "}"
    )
    assert (site.restart(), site.calls()) == (20, ["start", "scale"])


class Meter:
    """A provider without declared definitions."""

    name = "meter"

    def __init__(self, **fields):
        self.fields = {"unit": "items", "scope": SignalScope.SERVICE, "aggregation": Aggregation.PER_REPLICA} | fields

    def signal_values(self, pairs, at):
        return {
            pair: Sample(service=pair.service, signal=pair.signal, source="meter", observed_at=at, **self.fields)
            for pair in pairs
        }


@pytest.mark.parametrize(("series", "count"), [(2, 5), (4, 8), (1, 9)])
def test_silent_replicas_count_as_idle_and_a_single_aggregate_is_taken_whole(site, series, count):
    site.declare(SCALING, replicas=5)
    assert site.restart(signals=Meter(value=20, series=series)) == count


@pytest.mark.parametrize(
    "change", [{"unit": "cores"}, {"scope": SignalScope.FLEET}, {"aggregation": Aggregation.FLEET_TOTAL}]
)
def test_an_undeclared_signal_that_changes_its_meaning_is_no_data(site, change):
    site.declare(SCALING, replicas=6)
    meter = Meter(value=10)
    site.restart(signals=meter)
    meter.fields |= {"value": 0.1, **change}
    assert site.run(20) == 6


@pytest.mark.parametrize(("scraped_again", "count"), [(False, 4), (True, 8)])
def test_new_series_add_replicas_only_once_the_old_ones_are_scraped_again(site, scraped_again, count):
    definition = "{kind: queue, query: jobs, by: service, aggregation: fleet_total, unit: items}"
    site.write(
        "signals.yml", f"version: 1\nsources: {{main: {{url: 'http://127.0.0.1:9'}}}}\nsignals: {{q: {definition}}}"
    )
    site.declare(SCALING, replicas=4)
    meter = Meter(value=40, series=4, aggregation=Aggregation.FLEET_TOTAL)  # answers in place of the source
    site.restart(signals=meter)
    meter.fields |= {"value": 80, "series": 8}
    if not scraped_again:
        read, last_scrape = meter.signal_values, site.clock.now() + SECOND
        meter.signal_values = lambda pairs, _: read(pairs, last_scrape)
    assert site.run() == count


def test_a_deployment_wired_by_the_four_setters_heals_scales_and_notifies(site):
    received = []
    notifier = SimpleNamespace(name="chat", notify=lambda notice: not received.append(notice))
    site.declare(names=("web", "delegated"))
    delegated = "{name: delegated, scaling: {min: 2, max: 9, signal: q, target: 10, controller_mode: external_hpa}}"
    site.write("desired-state.yml", f"version: 1\nservices: [{{name: web{SCALING}}}, {delegated}]")
    site.substrate.boot("delegated", 8)
    site.signals.set("web", "q", 50)
    site.signals.set("delegated", "q", 1)
    parts = {
        wiring.set_fleet_observer: site.substrate,
        wiring.set_fleet_actuator: site.substrate,
        wiring.set_scaling_signal_provider: site.signals,
        wiring.set_default_notifier: notifier,
    }
    with ExitStack() as stack:
        for setter, part in parts.items():
            setter(part)
            stack.callback(wiring.reset)
        site.restart(actuators=None, observers=None, signals=None)
        site.substrate.crash("delegated", 3)
        assert site.run(passes=list(site.plane.loop.states)) == 5
    assert list(site.substrate.instances("delegated").values()) == [True] * 8
    assert any("delegated: the restart" in str(notification) for notification in received)
