"""Plain words: what people read instead of states and kinds."""

import os
import time
from collections.abc import Iterator
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from fleetwarden.cli.render.status import first_line
from fleetwarden.domain.actions import ExecutionState, Kind
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.web.console import formatting, prose, states
from fleetwarden.wording.labels import asked_for, done_words
from fleetwarden.wording.times import spelled

NOW = "2027-01-15T12:00:00.000000Z"


@pytest.fixture(autouse=True)
def in_berlin(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Local times are those of a zone that is not UTC."""
    monkeypatch.setitem(os.environ, "TZ", "Europe/Berlin")
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()


@pytest.mark.parametrize(
    ("seconds", "said"),
    [
        (-1, "0 s"),
        (0, "0 s"),
        (0.84, "0.8 s"),
        (9.96, "10 s"),
        (12, "12 s"),
        (59.6, "1 min"),
        (221, "3 min 41 s"),
        (3600, "1 h"),
        (7500, "2 h 5 min"),
        (86_400 * 3 + 4 * 3600, "3 d 4 h"),
    ],
)
def test_a_duration_shows_its_two_largest_units(seconds: float, said: str) -> None:
    assert spelled(seconds) == said


@given(st.floats(0, 1e9))
def test_every_duration_can_be_formatted(seconds: float) -> None:
    assert spelled(seconds).split(" ")[1] in {"s", "min", "h", "d"}


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("opens 2027-01-15T13:20:07.000000Z, then", "opens 2027-01-15 13:20:07 UTC, then"),
        ("opens 2027-01-15 13:20:07 UTC", "opens 2027-01-15 13:20:07 UTC"),
        ("2027-19-15T13:20:07Z", "2027-19-15T13:20:07Z"),
        ("3 times in the last 3600 s, then 45 s", "3 times in the last 1 h, then 45 s"),
        ("ram 512,000,000 bytes, 1.5e+09 bytes, 300 bytes", "ram 512 MB, 1,500 MB, 300 bytes"),
        ("waits for approval A-1 (policy.yml:5); see X-3 (D-2)", "waits for approval; see the action"),
        ("version 2 failed watch V-3, and 1 passed watch V-1", "version 2 failed its watch, and 1 passed its watch"),
        ("run `fleetwarden <b>`", "run fleetwarden <b>"),
    ],
)
def test_a_message_has_named_times_readable_quantities_and_no_backticks(text, said):
    assert prose.plain(text).striptags() == said


def test_ids_link_below_the_public_path():
    assert prose.exact("INC-3 A-1", "/fleet") == (
        '<a href="/fleet/incidents/INC-3">INC-3</a> <a href="/fleet/records/A-1">A-1</a>'
    )


@pytest.mark.parametrize(
    ("running", "said"),
    [
        (["1.2"], "1.2 → 1.1"),
        (["1.2", "1.1"], "1.2 → 1.1, which some replicas already run"),
        (["1.1"], "version 1.1 again"),
    ],
)
def test_a_change_of_version_names_only_what_is_replaced(running, said):
    evidence = {"instances": [{"version": version} for version in running]}
    assert formatting.change({"evidence": evidence, "params": {"version": "1.1"}}) == said


@pytest.mark.parametrize(
    ("replicas", "observed", "said"),
    [(["1.2", "1.1"], "1.1", "1.2, 1.1"), ([], None, "1.2"), (["1.1"], "1.1", "1.1 (declared 1.2)")],
)
def test_versions_include_failed_replicas_and_the_declared_one(replicas, observed, said):
    instances = [{"version": version} for version in replicas]
    service = {"instances": instances, "observed": {"version": observed}, "desired": {"version": "1.2"}}
    assert formatting.versions(service) == said


def test_a_signal_in_bytes_is_shown_in_megabytes():
    signal = {"signal": "ram", "value": 1_843_200, "target": 1e9, "unit": "bytes"}
    assert formatting.load_in_words(signal) == "ram 1.8 MB per replica, target 1,000 MB per replica"


@pytest.mark.parametrize(
    ("at", "said"),
    [
        ("2027-01-15T11:59:48.000000Z", "12 s ago"),
        ("2027-01-15T11:55:01.000000Z", "4 min ago"),
        ("2027-01-15T15:00:00.000000Z", "in 3 h"),
        (NOW, "0 s ago"),
    ],
)
def test_an_age_has_one_unit(at: str, said: str) -> None:
    assert formatting.ago(at, NOW) == said


def a_request(kind: str = "restart_service", *, dry_run: bool = False, **params: Any) -> dict[str, Any]:
    return {"kind": kind, "target": "shop", "params": params, "dry_run": dry_run}


@pytest.mark.parametrize(
    ("request_", "said"),
    [
        (a_request(), "restart shop"),
        (a_request(replica=1), "restart shop#1"),
        (a_request("scale_service", replicas=3), "scale shop to 3 replicas"),
        (a_request("start_service", replicas=1), "start shop with 1 replica"),
        (a_request("deploy_service", version="2.0"), "deploy shop (version 2.0)"),
        (a_request("merge_promotion", commit="abc"), "merge_promotion shop (commit abc)"),
        (a_request(replica=0, dry_run=True), "would restart shop#0 (dry run)"),
    ],
)
def test_a_request_is_described_by_its_effect(request_: dict[str, Any], said: str) -> None:
    assert asked_for(request_) == said


@pytest.mark.parametrize("kind", list(Kind))
@pytest.mark.parametrize("state", list(ExecutionState))
@pytest.mark.parametrize("dry_run", [True, False])
def test_every_end_of_every_kind_has_words(kind: Kind, state: ExecutionState, dry_run: bool) -> None:
    ok = state in (ExecutionState.EXECUTED, ExecutionState.SIMULATED)
    said = done_words({"kind": kind.value, "state": state.value, "ok": ok, "dry_run": dry_run})
    assert "recovery_pending" not in said
    if dry_run or state is ExecutionState.SIMULATED:
        assert said.startswith("would ")
        assert "dry run" in said
    elif state is ExecutionState.RECOVERY_PENDING:
        assert "outcome unknown" in said
    elif state is ExecutionState.FAILED:
        assert "failed" in said


@pytest.mark.parametrize("state", list(OutboxState))
def test_every_state_of_an_action_has_words_that_are_not_its_name(state: OutboxState) -> None:
    said = states.outcome({"state": state.value}, None).label.lower()
    assert "_" not in said
    assert (said == "outcome unknown") == (state is OutboxState.RECOVERY_PENDING)
    assert (said == "done") == (state is OutboxState.SUCCEEDED)


def a_status(**changes: Any) -> dict[str, Any]:
    return {
        "services_total": 3,
        "services_by_status": {"up": 2, "degraded": 0, "down": 1, "unknown": 0},
        "services": [],
        "acting_on": ["process"],
        "reconciler": "on",
        "autoscaler": "off",
        "last_pass_s": 0.8,
        "freezes": [],
        "freeze_file": None,
        "approvals_waiting": 0,
        "outcome_unknown": 0,
        "health": "healthy",
        **changes,
    }


def test_the_summary_shows_controllers_and_freezes() -> None:
    assert " · ".join(formatting.status_facts(a_status())) == (
        "3 services · 2 up · 1 down · acting on process · autoscaler off · last pass 0.8 s ago · nothing frozen · "
        "nothing waiting for approval"
    )


@pytest.mark.parametrize(
    ("change", "said"),
    [
        ({"acting_on": []}, "dry run: nothing will change"),
        ({"reconciler": "off"}, "reconciler off"),
        ({"freeze_file": "/srv/FREEZE"}, "FROZEN: nothing acts"),
        ({"freezes": [{"scope": "all", "value": ""}]}, "FROZEN: nothing acts"),
        ({"freezes": [{"scope": "group", "value": "web"}]}, "FROZEN in part: group web"),
        ({"approvals_waiting": 2}, "2 waiting for approval"),
        ({"outcome_unknown": 1}, "1 outcome unknown"),
        ({"health": "partial"}, "health partial"),
        ({"last_pass_s": None}, "no pass yet"),
        ({"services_total": 1}, "1 service"),
        ({"services": [{"desired": {"state": "stopped"}, "observed": {"existing": 0}, "status": "up"}]}, "1 stopped"),
    ],
    ids=str,
)
def test_the_summary_shows_every_abnormal_condition(change: dict[str, Any], said: str) -> None:
    assert said in formatting.status_facts(a_status(**change))
    assert said not in formatting.status_facts(a_status())


def a_service(**changes: Any) -> dict[str, Any]:
    return {
        "at": NOW,
        "status": "up",
        "ready": 2,
        "desired": {"state": "running", "replicas": 2},
        "observed": {"existing": 2},
        "open_action": None,
        "foreign": [],
        "overrides": None,
        "last_action": None,
        **changes,
    }


def test_an_unobserved_count_is_not_shown_as_zero() -> None:
    assert states.readiness(a_service()) == "2 of 2"
    assert states.readiness(a_service(observed=None, ready=0)) == "? of 2"


STOPPED = {"desired": {"state": "stopped", "replicas": 2}}
GONE = {"status": "down", "observed": {"existing": 0}}


@pytest.mark.parametrize(
    ("facts", "badge"),
    [
        ({}, ("good", "Up")),
        ({"ready": 0}, ("warn", "Not ready")),
        ({"ready": 0, "desired": {"state": "running", "replicas": 0}}, ("quiet", "Scaled to zero")),
        ({"status": "degraded"}, ("warn", "Degraded")),
        (STOPPED, ("warn", "To be stopped")),
        (STOPPED | GONE, ("quiet", "Stopped")),
        (STOPPED | GONE | {"overrides": {"state": "stopped", "by": "ann"}}, ("quiet", "Stopped by ann")),
    ],
)
def test_a_service_is_green_only_with_a_ready_replica_and_a_stop_names_its_person(facts, badge):
    assert states.condition(a_service(**facts))[:2] == badge


def an_action(state: str, started_at: str | None = "2027-01-15T11:59:48.000000Z") -> dict[str, Any]:
    return {**a_request(replica=1), "state": state, "started_at": started_at, "at": "2027-01-15T11:59:40.000000Z"}


@pytest.mark.parametrize(
    ("service", "said"),
    [
        (a_service(), "none yet"),
        (a_service(open_action=an_action("running")), "restart shop#1: running for 12 s"),
        (a_service(open_action=an_action("prepared", None)), "restart shop#1: about to begin"),
        (a_service(open_action=an_action("recovery_pending")), "restart shop#1: outcome unknown, 12 s ago"),
        (
            a_service(
                last_action={
                    "kind": "restart_service",
                    "state": "executed",
                    "ok": True,
                    "dry_run": False,
                    "at": "2027-01-15T11:59:48.000000Z",
                }
            ),
            "restarted 12 s ago",
        ),
    ],
)
def test_the_last_action_is_the_open_one_or_the_last_that_ended(service: dict[str, Any], said: str) -> None:
    assert formatting.last_action(service) == said


def test_console_and_cli_agree_on_a_stopped_service_with_dead_replicas_and_on_an_injected_actuator():
    dead = a_service(desired={"state": "stopped", "replicas": 2}, status="down", observed={"existing": 0, "total": 2})
    status = a_status(services=[dead], services_total=1, services_by_status={"down": 1}, acting_on=[""])
    for line in (" · ".join(formatting.status_facts(status)), first_line(status)):
        assert line.startswith("1 service · 1 stopped · acting on injected substrates")
