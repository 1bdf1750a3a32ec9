"""Which replicas go, which requests wait, and what the `busy` block accepts."""

import pytest
from msgspec.structs import replace

from fleetwarden.adapters.files.yaml_tree import parse as parse_yaml
from fleetwarden.domain.actions import ActionRequest, Kind, Source
from fleetwarden.domain.blocks import Cause
from fleetwarden.domain.busy import choice, waits
from fleetwarden.domain.busy.readings import cut_by
from fleetwarden.domain.fleet import (
    InstanceStatus,
    ObservedInstance,
    ObservedService,
    ProcessSpec,
    Service,
    ServiceStatus,
)
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.parsing.nodes import Findings
from fleetwarden.domain.reconciliation.planner import with_evidence
from fleetwarden.domain.registry.labels import settings_from
from fleetwarden.domain.signals.busy_block import BusyBlock, JsonValueAt, read_busy

DOWN, UNKNOWN = "down", None
STEPPED, ON_PLATFORM = Service(name="web", spec=ProcessSpec(command=("x",))), Service(name="web")


def seen(*work, ranks=(), **fields):
    replicas = tuple(
        ObservedInstance(
            id=str(index),
            status=InstanceStatus.DOWN if amount == DOWN else InstanceStatus.UP,
            busy=None if amount == DOWN else amount,
            removal_rank=ranks[index] if ranks else None,
        )
        for index, amount in enumerate(work)
    )
    status = ServiceStatus.DEGRADED if DOWN in work else ServiceStatus.UP
    fields |= {"total": len(work), "instances": replicas, "busy_source": "requests"}
    return ObservedService(name="web", observed_at=0, source="test", status=status, **fields)


def request(kind, source, observed, by="", **params):
    direction = "down" if kind == Kind.SCALE else ""
    made = ActionRequest(
        kind=kind, target="web", params=params, source=source, requested_by=by or source, key="k", direction=direction
    )
    return with_evidence(made, observed)


@pytest.mark.parametrize(
    ("observed", "order", "removable"),
    [
        (seen(0, 0, 0), "210", 3),
        (seen(0, 3, 1), "021", 1),
        (seen(UNKNOWN, 9, DOWN), "210", 1),
        (seen(0, 1, no_choice="no right"), "01", 0),
        (seen(0, 0, no_choice="no right"), "10", 2),
        (seen(0, 0, 1, ranks=(0, -1, -2)), "210", 0),  # a StatefulSet
        (seen(1, 0, 0, ranks=(0, -1, -2)), "210", 2),
        (seen(0, 1, 0, ranks=(-1, -1, -2)), "201", 1),  # Swarm, on two nodes
    ],
)
def test_the_order_of_a_scale_down_and_how_far_it_can_go(observed, order, removable):
    assert "".join(each.id for each in choice.stop_order(observed)) == order
    assert choice.removable(observed) == removable


@pytest.mark.parametrize(
    ("kind", "source", "params", "service", "work", "has_to_wait"),
    [
        (Kind.SCALE, Source.AUTOSCALER, {"replicas": 1}, STEPPED, (1, 0), False),
        (Kind.SCALE, Source.AUTOSCALER, {"replicas": 0}, STEPPED, (1, 0), True),
        (Kind.SCALE, Source.AUTOSCALER, {"replicas": 1}, STEPPED, (1, UNKNOWN), True),
        (Kind.SCALE, Source.RECONCILER, {"replicas": 0}, STEPPED, (1,), True),
        (Kind.SCALE, Source.RECONCILER, {"replicas": 0, "by": "ada"}, STEPPED, (1,), False),  # her override
        (Kind.SCALE, Source.OPERATOR, {"replicas": 0}, STEPPED, (1,), False),
        (Kind.DEPLOY, Source.FOLLOW, {"version": "2"}, STEPPED, (1,), True),
        (Kind.DEPLOY, Source.FOLLOW, {"version": "2"}, STEPPED, (1, 0), False),
        (Kind.DEPLOY, Source.FOLLOW, {"version": "2"}, ON_PLATFORM, (1, 0), True),
        (Kind.DEPLOY, Source.RECONCILER, {"version": "2"}, ON_PLATFORM, (1, DOWN), False),
        (Kind.RESTART, Source.RECONCILER, {"replica": 0}, STEPPED, (1, 0), True),
        (Kind.RESTART, Source.RECONCILER, {"replica": 1}, STEPPED, (1, 0), False),
        (Kind.RESTART, Source.RECONCILER, {}, ON_PLATFORM, (UNKNOWN, DOWN), False),
        (Kind.RESTART, Source.PLAYBOOK, {}, STEPPED, (1,), False),
        (Kind.ROLLBACK, Source.DEPLOY_WATCH, {"version": "1"}, STEPPED, (1,), False),
    ],
)
def test_which_requests_wait(kind, source, params, service, work, has_to_wait):
    assert (waits.block_of(request(kind, source, seen(*work), **params), service, 0, 0) is not None) == has_to_wait


def test_a_wait_ends_after_15_minutes_unless_the_reading_is_declared():
    shrink = request(Kind.SCALE, Source.AUTOSCALER, observed := seen(5, 2), replicas=1)
    declared = replace(STEPPED, busy=BusyBlock(command=("x",)))
    assert waits.block_of(shrink, STEPPED, 0, 899 * SECOND).until == 900 * SECOND
    assert waits.block_of(shrink, STEPPED, 0, 900 * SECOND) is None
    assert cut_by(shrink, observed) == "#1 (2 in progress)"
    assert waits.block_of(shrink, declared, 0, 900 * SECOND).cause is Cause.WORK
    assert waits.block_of(shrink, declared, 0, 86_400 * SECOND).cause is Cause.WORK_OVERDUE


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("true", "expected one of metric, http and command"),
        ("{metric: a, command: [b]}", "expected one of"),
        ("{metric: 'a b'}", "busy.metric"),
        ("{metric: a, value: b}", "value"),
        ("{metric: a, wait_s: 0}", "busy.wait_s"),
        ("{http: 'http://other/status?key=secret'}", "a URL of the replica itself"),
        ("{http: 'http://{address}:80/../x'}", "a URL of the replica itself"),
        ("{http: 'http://{address}:99999/'}", "a URL of the replica itself"),
        ("{command: [a]}", "for processes and containers"),
    ],
)
def test_an_invalid_block_says_what_is_expected(text, problem):
    findings = Findings()
    assert read_busy(findings, parse_yaml(text, "fleet.yml"), runs_commands=False) is None
    assert problem in findings.problems[0].reason
    assert "secret" not in findings.problems[0].reason


def test_labels_set_a_reading_and_a_command_only_with_hooks():
    labels = {"busy.http": "http://{address}:8096/Sessions?a=1", "busy.value": "#"}
    assert settings_from(labels, parse_yaml) == ({"busy": {"http": labels["busy.http"], "value": "#"}}, {})
    block = read_busy(Findings(), parse_yaml("{http: 'http://{address}:8096/S?a=1'}", "f"), runs_commands=True)
    assert block.document == JsonValueAt(port=8096, path="/S?a=1", value=".")
    assert "hooks: true" in settings_from({"busy.command": "[pgrep, -c, x]"}, parse_yaml)[1]["busy"]
    assert not settings_from({"busy.command": "[pgrep, -c, x]"}, parse_yaml, hooks=True)[1]
