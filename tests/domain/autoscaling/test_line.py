"""The `autoscale` line, as a key, a label and an override."""

import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.app.config.scaling_advice import scaling_advice
from fleetwarden.app.config.signal_check import undefined_signals
from fleetwarden.app.plugins.substrates import BUILT_IN
from fleetwarden.domain.autoscaling.parser import read_block
from fleetwarden.domain.parsing.nodes import located
from fleetwarden.domain.registry.parser import read_fleet
from fleetwarden.domain.signals.parser import SignalsDocument
from fleetwarden.lab.blocks import alternative
from tests.domain.registry.test_labels import labelled


def fleet_with(keys, override=None):
    layer = override and parse(f"services: [{{name: web, {override}}}]", "fleet.override.yml")
    text = f"version: 1\nservices: [{{name: web, process: {{command: [web]}}, {keys}}}]"
    return read_fleet(parse(text, "fleet.yml"), layer, "/", "", parsers=BUILT_IN)


@pytest.mark.parametrize(
    ("line", "bounds", "signals"),
    [
        ("2-10 cpu=70", (2, 10), {"replica_cpu": 70}),
        ("1-8 requests=4 kv_cache=0.8", (1, 8), {"requests": 4, "kv_cache": 0.8}),
        ("0-20  jobs_waiting=100", (0, 20), {"jobs_waiting": 100}),
        ("1-3 cpu=70%, ram=512Mi", (1, 3), {"replica_cpu": 70, "ram": 2**29}),
    ],
)
def test_a_line_expands_to_an_ordinary_block_as_a_key_and_as_a_label(line, bounds, signals):
    for fleet in (fleet_with(f'autoscale: "{line}"'), labelled({"autoscale": line})[0]):
        block = fleet.services["web"].scaling
        assert ((block.min, block.max), {each.signal: each.target for each in block.signals}) == (bounds, signals)
        written = read_block(located(dict(block.raw), "fleet.yml", block.line), external_scaling=False)
        assert (written.behavior, written.poll_s, written.cooldown_up_s) == (block.behavior, 2, 0)
        assert list(undefined_signals(fleet, SignalsDocument())) == []


@pytest.mark.parametrize(
    ("keys", "reason"),
    [
        ('autoscale: "2-10"', "expected MIN-MAX and SIGNAL=TARGET"),
        ('autoscale: "cpu=70 2-10"', "expected MIN-MAX"),
        ("autoscale: {min: 2}", "expected MIN-MAX"),
        ('autoscale: "2-10 cpu"', "'cpu' is invalid"),
        ('autoscale: "2-10 jobs=many"', "'jobs=many' is invalid"),
        ('autoscale: "10-2 cpu=70"', "max 2 is below min, 10"),
        ('autoscale: "1-5000 cpu=70"', "more than the 1,000 replicas"),
        ('autoscale: "1-5 cpu=0.7"', "70 may be meant"),
        ('autoscale: "1-5 jobs=0"', "above 0"),
        ('autoscale: "1-5 jobs=1 jobs=2"', "appears twice"),
        ('autoscale: "1-5 cpu=70", scaling: {max: 2, signal: cpu, target: 5}', "keep one"),
    ],
)
def test_an_invalid_line_says_what_to_write_and_keeps_the_service(keys, reason):
    fleet = fleet_with(keys)
    [warning] = fleet.warnings
    assert (fleet.services["web"].scaling, "autoscale: " in warning.reason) == (None, True)
    assert reason in warning.reason


def test_an_override_replaces_a_line_or_a_block_with_either():
    assert fleet_with('autoscale: "1-5 cpu=70"', "scaling: null").services["web"].scaling is None
    block = fleet_with("scaling: {max: 2, signal: cpu, target: 5}", 'autoscale: "1-5 cpu=70"').services["web"].scaling
    assert block.max == 5


@pytest.mark.parametrize(
    ("line", "warnings"),
    [("1-8 requests=4", []), ("0-8 requests=4", ["keeps one replica"]), ("1-8 request=4", ["did you mean 'requests'"])],
)
def test_advice_on_a_line(line, warnings):
    found = [text for text, _ in scaling_advice(fleet_with(f'autoscale: "{line}"'), SignalsDocument(), 15)]
    assert [part in text for part, text in zip(warnings, found, strict=True)] == [True] * len(warnings)


def test_a_backtest_compares_the_line_of_another_file(tmp_path):
    (other := tmp_path / "other.yml").write_text('services: [{name: web, autoscale: "3-7 jobs=10"}]')
    _, block = alternative(str(other), "web", None)
    assert (block.min, block.max, block.cooldown_up_s) == (3, 7, 0)
