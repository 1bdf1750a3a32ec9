"""The labels of autoheal and Watchtower, from a container's labels to its service."""

import msgspec
import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.adapters.substrates.docker.label_requests import WATCHTOWER, heals, requests_of
from fleetwarden.app.plugins.substrates import BUILT_IN
from fleetwarden.domain.registry.selectors import Selected, with_selected
from tests.domain.registry.test_labels import COMPOSE, read

BOTH = ["heal", "update"]


def selected(watchtower, selector="selector: a, follow: digest", own=None, other=None):
    labels = {WATCHTOWER + name: value for name, value in watchtower.items()} | (other or {})
    requests = msgspec.to_builtins(requests_of(labels, BOTH if "opt_in" in selector else None, ()))
    entry = {"name": "web", **COMPOSE, "requests": requests, **({"labels": own} if own else {})}
    fleet = read(f"discover: [{{from: docker, {selector}}}]")
    fleet = with_selected(fleet, [[Selected(name="web", entry=entry)]], BUILT_IN, (), parse)
    return fleet.services["web"], " ".join(each.reason for each in fleet.warnings)


@pytest.mark.parametrize(
    ("label", "value"),
    [
        ("no-pull", "True"),
        ("lifecycle.post-update", "/migrate.sh"),
        ("lifecycle.pre-check", "/dump.sh"),
        ("stop-signal", "SIGHUP"),
        ("monitor_only", "true"),
        ("monitor-only", "perhaps"),
        ("enable", "disabled"),
    ],
)
def test_a_label_that_may_guard_an_update_holds_it(label, value):
    web, warnings = selected({label: value})
    assert f"{WATCHTOWER}{label} is not honoured" in web.follow.held
    assert f"web: label {WATCHTOWER}{label} is not honoured, and holds its updates" in warnings


@pytest.mark.parametrize("label", ["depends-on", "scope", "lifecycle.post-check"])
def test_another_label_without_effect_is_only_named(label):
    web, warnings = selected({label: "db"})
    assert (web.follow.held, f"{label} is not honoured:" in warnings) == ("", True)


def test_the_labels_that_are_honoured_cause_no_warning():
    labels = {"enable": "1", "monitor-only": "T", "no-pull": "false", "lifecycle.pre-update": "/dump.sh"}
    other = {"autoheal": "true", "autoheal.stop.timeout": "30"}
    web, warnings = selected(
        labels | {"lifecycle.pre-update-timeout": "5"}, "opt_in: [heal, update], hooks: true", None, other
    )
    assert (web.follow.notify_only, web.follow.held, web.mode, warnings) == (True, "", "live", "")


def test_a_mistyped_protection_is_reported_and_holds_updates():
    web, warnings = selected({}, other={"fleetwarden.protected": "ture"})
    assert "fleetwarden.protected" in web.follow.held
    assert "expected true or false, so the workload is not changed" in warnings


def test_enable_false_ends_updates_unless_our_own_label_asks_for_them():
    assert selected({"enable": "false"})[0].follow is None
    assert selected({"enable": "false"}, own={"follow": "digest"})[0].follow.track == "digest"
    assert not requests_of({f"{WATCHTOWER}enable": "false"}, None, [f"{WATCHTOWER}enable"]).no_update


def test_a_label_without_a_track_switches_no_updates_on():
    for selector in ("selector: a, follow: digest", "opt_in: [heal, update]"):
        web, warnings = selected({"enable": "false"}, selector, {"follow.min_age_s": "0"})
        assert (web.follow, "names no track" in warnings) == (None, True)


@pytest.mark.parametrize(
    ("watchtower", "own", "track"),
    [({}, None, None), ({"enable": "true"}, None, "digest"), ({}, {"follow": "major"}, "major")],
)
def test_under_opt_in_a_label_chooses_the_track(watchtower, own, track):
    web, warnings = selected(watchtower, "opt_in: [heal, update]", own)
    assert (web.follow and web.follow.track, warnings) == (track, "")


@pytest.mark.parametrize(
    ("watchtower", "other", "selector", "warning"),
    [
        ({"enable": "true"}, {}, "selector: a", "the selector has no follow"),
        ({}, {"autoheal": "true"}, "selector: a, mode: observe", "its mode is observe"),
        ({}, {"autoheal": "false"}, "selector: a", "use fleetwarden.heal=false"),
        ({}, {"fleetwarden.job": "maybe"}, "selector: a", "fleetwarden.job is not honoured: expected true or false"),
        ({}, {"fleetwarden.output": ""}, "selector: a", "fleetwarden.output is not honoured: expected true or false"),
        ({}, {"autoheal.stop.timeout": "long"}, "selector: a", "expected seconds"),
        ({"lifecycle.pre-update-timeout": "5m"}, {}, "selector: a", "a whole number of minutes"),
        ({}, {"autoheal.notify": "x"}, "selector: a", "does not know it"),
        ({"lifecycle.pre-update": "x"}, {}, "selector: a, follow: digest", "only with hooks: true"),
    ],
)
def test_a_request_that_the_selector_does_not_meet_is_named(watchtower, other, selector, warning):
    assert warning in selected(watchtower, selector, None, other)[1]


@pytest.mark.parametrize(
    ("labels", "opt_in", "healed"),
    [
        ({}, BOTH, False),
        ({}, ["update"], True),
        ({"autoheal": "True"}, BOTH, True),
        ({"autoheal": "False"}, [], False),
        ({"fleetwarden.heal": '"yes"', "fleetwarden.protected": "No"}, BOTH, True),
        ({"fleetwarden.heal": "True", "fleetwarden.protected": "True"}, BOTH, False),
        ({"fleetwarden.heal": "True", "fleetwarden.protected": "ture"}, BOTH, False),
        ({"autoheal": "false"}, None, True),
        ({"autoheal": "true", "autoheal.restart.enable": "false"}, BOTH, False),
        ({"autoheal": "true", "fleetwarden.heal": "false"}, None, False),
        ({"autoheal": "false", "fleetwarden.heal": "true"}, BOTH, True),
    ],
)
def test_which_containers_are_healed(labels, opt_in, healed):
    assert heals(labels, opt_in) == healed


@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        ("selector: a, update_scope: b", "only with opt_in"),
        ("opt_in: [], update_except: '*db'", "invalid update_except"),
    ],
)
def test_a_selector_that_cannot_narrow_its_updates_is_rejected(keys, problem):
    fleet = read(f"discover: [{{from: docker, {keys}}}]")
    assert (fleet.selectors, problem in str(fleet.problems)) == ((), True)
