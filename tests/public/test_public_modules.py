"""The public names that the manual lists exist and behave as documented."""

import re
from collections.abc import Mapping, Sequence
from importlib import import_module
from pathlib import Path

import pytest

from fleetwarden import autoscaler, contract, notify, signals, wiring
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.plugins import injection
from fleetwarden.app.settings import load_settings
from fleetwarden.testing import FakeClock, FakeSubstrate

DOCS = Path(__file__).parents[2] / "docs"


def listed_names():
    """Each module and name in the manual's table."""
    table = (DOCS / "how-to/extend-in-python.md").read_text().partition("\n### Public names\n")[2]
    rows = (re.findall(r"`([\w.]+)`", line) for line in table.splitlines() if line.startswith("| `"))
    return [(module, name) for module, *names in rows for name in names]


@pytest.mark.parametrize(("module", "name"), listed_names())
def test_every_public_name_is_exported(module, name):
    assert hasattr(import_module(module), name)
    assert name in import_module(module).__all__


def test_the_manual_imports_only_public_names():
    text = "\n".join(page.read_text() for page in DOCS.rglob("*.md"))
    imports = re.findall(r"^ *from (fleetwarden\.[\w.]+) import ([\w, ]+)$", text, re.MULTILINE)
    shown = {(module, name) for module, names in imports for name in names.split(", ")}
    assert shown
    assert shown - set(listed_names()) == set()


class Constant:
    """A custom provider that reports 45 items for every service."""

    name = "constant"

    def signal_values(self, pairs: Sequence[signals.Pair], at: int) -> Mapping[signals.Pair, signals.Reading]:
        return {
            pair: signals.Sample(
                service=pair.service,
                signal=pair.signal,
                value=45,
                source=self.name,
                aggregation=signals.Aggregation.FLEET_TOTAL,
                unit="items",
                scope=signals.SignalScope.SERVICE,
                observed_at=at,
            )
            for pair in pairs
        }


def test_a_custom_provider_drives_a_manual_tick(tmp_path: Path) -> None:
    (tmp_path / "fleet.yml").write_text(
        "version: 1\nservices: [{name: web, scaling: {min: 1, max: 6, signal: q, target: 10, scale_up_step: 9}}]\n"
    )
    (tmp_path / "policy.yml").write_text(
        "version: 1\nrules: [{kind: '*_service', target: '*', tier: auto, rate_limit: {max: 99, window_s: 60}}]\n"
    )
    (tmp_path / "data").mkdir()
    clock = FakeClock()
    fake = FakeSubstrate(clock)
    fake.boot("web")
    wiring.set_scaling_signal_provider(Constant())
    try:
        on = {"FLEET_DATA_DIR": str(tmp_path / "data"), "FLEET_RECONCILER": "1", "FLEET_AUTOSCALER": "1"}
        plane = Plane(load_settings(tmp_path, on), actuators={"": fake}, observers=[fake], clock=clock)
    finally:
        wiring.reset()
    try:
        subscription = autoscaler.fleet_autoscale_subscription(plane)
        assert subscription is not None
        assert (subscription.name, subscription.interval_s) == ("fleet_autoscaler", 60.0)
        plane.tick("fleet_reconciler")
        report = autoscaler.autoscale_fleet(plane)
        assert report is not None
        assert [(verdict.service, verdict.desired, verdict.answer) for verdict in report.verdicts] == [
            ("web", 5, "accepted")
        ]
        plane.tick("fleet_reconciler")
        plane.tick("action_executor")
        assert len(fake.instances("web")) == 5
    finally:
        plane.stop()


def test_a_catalogue_is_checked_as_a_whole() -> None:
    pool = contract.ResourcePool(name="edge", capacity=4, failure_domain="hall")
    unit = contract.ScaleUnit(
        name="web", service="web", workload="api", min_replicas=1, max_replicas=9,
        quota=contract.UnitQuota(max_units=9), failure_domain="hall",
    )  # fmt: skip
    workload = contract.WorkloadClass(
        name="api", tenant="shop", workload="api", concurrency=1, quota=contract.UnitQuota(max_units=9), pool="edge"
    )
    made = contract.Catalogue.of(
        pools={"edge": pool}, workloads={"api": workload}, domains={"hall": contract.FailureDomain(name="hall")},
        units={"web": unit}, registrations=contract.registrations_for(unit),
    )  # fmt: skip
    assert {problem.code for problem in contract.check(made)} == {"capacity", "quota"}


class Pager:
    """A custom notifier that fails on its second notice."""

    name = "pager"

    def __init__(self) -> None:
        self.heard: list[str] = []

    def notify(self, notice: notify.Notice) -> bool:
        self.heard.append(notice.summary)
        if len(self.heard) > 1:
            raise RuntimeError("no line")
        return True


def test_a_custom_notice_uses_the_default_notifier() -> None:
    pager = Pager()
    notice = notify.Notice(severity="warning", subject="shop", summary="the till is open")
    try:
        assert notify.send_notification(notice)  # logged, since no notifier is set
        notify.set_default_notifier(pager)
        assert notify.send_notification(notice)
        assert not notify.send_notification(notice)  # a delivery that fails raises nothing
    finally:
        injection.reset()
    assert pager.heard == ["the till is open"] * 2
