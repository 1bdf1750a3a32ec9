"""`depends_on:`: unknown names, cycles and waiting."""

from itertools import pairwise
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.app.plugins.substrates import BUILT_IN
from fleetwarden.domain.actions import ActionRequest, Kind, OutboxRecord
from fleetwarden.domain.fleet import (
    DesiredState,
    Fleet,
    InstanceStatus,
    ObservedInstance,
    ObservedService,
    Service,
    ServiceStatus,
)
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.reconciliation.dependencies import DEPENDENCIES_MAX, holds_up, refuse_cycles, repairs
from fleetwarden.domain.registry.parser import read_fleet
from fleetwarden.testing import a_request, a_service, an_instance, an_observation

DB = a_service("db", replicas=2, source="fleet.yml:3")
WEB = a_service("web", depends_on=("db",))


def read(*entries: str) -> Fleet:
    text = "version: 1\nservices:\n" + "".join(f"  - {entry}\n" for entry in entries)
    return read_fleet(parse(text, "fleet.yml"), None, "/etc/fleet", "sha256:0", parsers=BUILT_IN)


def told(fleet: Fleet) -> list[str]:
    return [str(problem) for problem in fleet.problems]


# ------------------------------------------------------------------------------------------------ as declared
def test_dependencies_are_read_in_their_order() -> None:
    fleet = read("{name: web, depends_on: [db, cache]}", "{name: db}", "{name: cache}")
    assert fleet.problems == ()
    assert fleet.services["web"].depends_on == ("db", "cache")
    assert fleet.services["db"].depends_on == ()


def test_an_unknown_name_is_refused_at_its_line_and_the_others_stand() -> None:
    fleet = read("{name: web, depends_on: [dbb]}", "{name: db}")
    assert list(fleet.services) == ["db"]
    assert told(fleet) == ["fleet.yml:3  web: depends_on: no service 'dbb' in the registry (did you mean 'db'?)"]


@pytest.mark.parametrize(
    ("entries", "refused", "ring"),
    [
        (["{name: a, depends_on: [a]}", "{name: b}"], {"a": 3}, "a → a"),
        (["{name: a, depends_on: [b]}", "{name: b, depends_on: [a]}"], {"a": 3, "b": 4}, "a → b → a"),
        (
            ["{name: c, depends_on: [a]}", "{name: a, depends_on: [b]}", "{name: b, depends_on: [c, d]}", "{name: d}"],
            {"c": 3, "a": 4, "b": 5},
            "a → b → c → a",
        ),
    ],
)
def test_services_that_wait_for_each_other_are_refused_with_the_ring(
    entries: list[str], refused: dict[str, int], ring: str
) -> None:
    fleet = read(*entries)
    assert {problem.reason.split(":")[0]: problem.line for problem in fleet.problems} == refused
    assert all(problem.reason.endswith(f"dependency cycle: {ring}") for problem in fleet.problems)
    assert set(fleet.services) == {entry[7] for entry in entries} - set(refused)


def test_who_depends_on_a_ring_is_in_none_and_stands() -> None:
    fleet = read("{name: web, depends_on: [a]}", "{name: a, depends_on: [b]}", "{name: b, depends_on: [a]}")
    assert list(fleet.services) == ["web"]
    assert fleet.rejected == ("a", "b")


def test_a_name_stands_once_and_a_list_has_an_end() -> None:
    assert "'db' appears twice" in told(read("{name: web, depends_on: [db, db]}", "{name: db}"))[0]
    many = ", ".join(f"s{number}" for number in range(DEPENDENCIES_MAX + 1))
    assert f"at most {DEPENDENCIES_MAX}" in told(read(f"{{name: web, depends_on: [{many}]}}"))[0]


def test_an_override_cannot_name_dependencies() -> None:
    layer = parse("version: 1\nservices:\n  - {name: web, depends_on: [db]}\n", "desired-state.yml")
    fleet = read_fleet(
        parse("version: 1\nservices:\n  - {name: web}\n  - {name: db}\n", "f"), layer, "/", "", parsers=BUILT_IN
    )
    assert "cannot be overridden" in told(fleet)[0]


NAMES = "abcdef"


@given(st.dictionaries(st.sampled_from(NAMES), st.lists(st.sampled_from(NAMES), unique=True), min_size=1))
def test_exactly_those_that_reach_themselves_are_refused(needs: dict[str, list[str]]) -> None:
    def reached(name: str) -> set[str]:
        found: set[str] = set()
        ahead = [name]
        while ahead:
            for following in needs.get(ahead.pop(), ()):
                if following not in found and following in needs:
                    found.add(following)
                    ahead.append(following)
        return found

    refused = refuse_cycles(needs)
    assert set(refused) == {name for name in needs if name in reached(name)}
    for name, (leads_on, ring) in refused.items():
        assert leads_on in needs[name]
        way = ring.split(" → ")
        assert way[0] == way[-1]
        assert all(after in needs[before] for before, after in pairwise(way))


def test_a_very_long_chain_is_no_ring_and_needs_no_recursion() -> None:
    needs = {f"s{number}": [f"s{number + 1}"] for number in range(20_000)}
    assert refuse_cycles(needs) == {}
    needs["s20000"] = ["s0"]
    refused = refuse_cycles(needs)
    assert len(refused) == 20_001
    assert len(refused["s7"][1]) < 100


# ------------------------------------------------------------------------------------------------ what is waited for
def seen(*instances: InstanceStatus, **fields: Any) -> ObservedService:
    made = [an_instance(index, status) for index, status in enumerate(instances)]
    return an_observation(DB, at=5, instances=made, **fields)


def held(
    db: ObservedService | None, *, kind: str = Kind.RESTART, direction: str = "", service: Service = DB
) -> str | None:
    request = a_request(WEB, kind=kind, direction=direction)
    block = holds_up(WEB, request, {"db": service, "web": WEB}, {} if db is None else {"db": db}, {})
    return block and block.reason


UP, DOWN, STARTING = InstanceStatus.UP, InstanceStatus.DOWN, InstanceStatus.STARTING


@pytest.mark.parametrize(
    ("db", "why"),
    [
        (seen(DOWN, DOWN), "which is down"),
        (seen(), "which is not started"),
        (seen(STARTING, STARTING), "none of 2 is ready"),
        (seen(STARTING, DOWN), "none of 2 is ready"),
        (seen(UP, DOWN), None),
        (seen(UP, UP), None),
        (seen(DOWN, DOWN, status=ServiceStatus.UNKNOWN), None),
        (None, None),
    ],
)
def test_it_waits_for_what_is_known_to_be_down_and_not_for_what_nobody_sees(
    db: ObservedService | None, why: str | None
) -> None:
    found = held(db)
    assert (found is None) if why is None else (found is not None and "depends on db" in found and why in found)


@pytest.mark.parametrize(
    ("kind", "direction", "waits"),
    [
        (Kind.START, "up", True),
        (Kind.RESTART, "", True),
        (Kind.DEPLOY, "", True),
        (Kind.SCALE, "up", True),
        (Kind.SCALE, "down", False),
        (Kind.STOP, "down", False),
        (Kind.ROLLBACK, "", False),
    ],
)
def test_stopping_and_going_back_never_wait(kind: str, direction: str, waits: bool) -> None:
    assert (held(seen(DOWN, DOWN), kind=kind, direction=direction) is not None) is waits


def test_a_dependency_that_is_declared_stopped_or_rejected_is_named() -> None:
    stopped = a_service("db", replicas=2, desired=DesiredState.STOPPED, source="fleet.yml:3")
    assert "declared stopped by fleet.yml:3" in str(held(seen(), service=stopped))
    found = holds_up(WEB, a_request(WEB), {"web": WEB}, {}, {})
    assert found is not None
    assert "rejected" in found.reason


def test_zero_replicas_on_purpose_hold_nobody_up() -> None:
    assert held(an_observation(DB, at=5, instances=[]), service=a_service("db", replicas=0)) is None


@pytest.mark.parametrize("kind", [Kind.RESTART, Kind.STOP, Kind.START, Kind.SCALE])
def test_what_is_under_repair_is_waited_for(kind: str) -> None:
    record = OutboxRecord(
        seq=4,
        key="k",
        state=OutboxState.RUNNING,
        request=a_request(DB, kind=kind),
        request_digest="d",
        decision_seq=1,
        approval_seq=None,
        policy_digest="p",
        prepared_at=1,
        expires_at=9,
    )
    found = holds_up(WEB, a_request(WEB), {"db": DB, "web": WEB}, {"db": seen(UP, UP)}, repairs([record]))
    assert (found is None) is (kind == Kind.SCALE)
    assert found is None or "under repair (X-4" in found.reason


@pytest.mark.parametrize(
    ("failed", "passed", "waits"),
    [
        pytest.param((100, 160), (0, 0), True, id="the dependency has begun to fail"),
        pytest.param((100, 160), (0, 90), True, id="it has not been probed since"),
        pytest.param((100, 160), (170, 180), True, id="it has recovered since"),
        pytest.param((100, 160), (0, 120), False, id="it passed meanwhile"),
        pytest.param((100, 500), (0, 90), False, id="it is rarely probed"),
    ],
)
def test_an_unhealthy_dependant_waits_until_its_dependency_is_ruled_out(failed, passed, waits):
    def observed(service, status, run):
        replica = an_instance(0, status, probed=(run[0] * SECOND, run[1] * SECOND))
        return an_observation(service, at=600 * SECOND, instances=[replica], existing=1)

    seen = {"web": observed(WEB, InstanceStatus.DOWN, failed), "db": observed(DB, InstanceStatus.UP, passed)}
    assert (holds_up(WEB, a_request(WEB), {"web": WEB, "db": DB}, seen, {}) is not None) == waits


@pytest.mark.parametrize(
    ("db", "waits"),
    [
        ({"status": InstanceStatus.DOWN}, True),
        ({"status": InstanceStatus.DOWN, "check_unproven": True}, False),
        ({"status": InstanceStatus.UP, "started_at": 1002 * SECOND}, True),
        ({"status": InstanceStatus.UP, "started_at": 800 * SECOND, "probed": (990 * SECOND, 999 * SECOND)}, True),
        ({"status": InstanceStatus.UP, "started_at": 800 * SECOND, "probed": (900 * SECOND, 999 * SECOND)}, False),
    ],
    ids=["down", "down by a check that never passed", "restarted meanwhile", "started slowly", "long ready"],
)
def test_a_hung_dependant_waits_only_for_a_dependency_that_may_explain_it(db, waits):
    def observed(name, **fields):
        replica = ObservedInstance(id="0", **fields)
        up = replica.status is InstanceStatus.UP
        counts = {"status": ServiceStatus.UP if up else ServiceStatus.DOWN, "ready": up, "existing": 1, "total": 1}
        return ObservedService(name=name, observed_at=1000 * SECOND, source="x", instances=(replica,), **counts)

    fleet = {"db": Service(name="db"), "web": Service(name="web", depends_on=("db",))}
    found = {"db": observed("db", **db), "web": observed("web", status=InstanceStatus.DOWN, started_at=SECOND)}
    restart = ActionRequest(kind=Kind.RESTART, target="web", source="reconciler", requested_by="r", key="k")
    assert (holds_up(fleet["web"], restart, fleet, found, {}) is not None) is waits
