"""For every command and kind of rule, `policy test` and `policy explain` give the answer that the plane gives."""

import json
from contextlib import closing, suppress
from itertools import product

import pytest

from fleetwarden.app.auth.identity import Caller, local_admin
from fleetwarden.app.config import policy_test
from fleetwarden.domain.actions import Tier
from fleetwarden.domain.errors import FleetError, Misconfigured
from fleetwarden.domain.identifiers import rfc3339
from fleetwarden.domain.policy.command_cases import COMMANDS
from fleetwarden.testing import a_policy, a_service
from tests.acceptance.http.world import ApiSite

FLEET = {"web": {"group": "front", "replicas": 2}, "db": {"group": "data", "replicas": 1}}
ANN = Caller(person="ann", token="ann", roles=("operator",), teams=("dev",))
ROOT = Caller(person="ann", token="ann", roles=("admin",), teams=("dev",))
TIERS = ("auto", "approval_required", "forbidden")
WHO = ({}, {"source": "operator"}, {"source": "reconciler"}, {"caller": "ann"}, {"team": "dev"})
TEST = {"reason": "test"}


def policies(kind):
    """The defaults alone, and each kind of rule above a looser and a stricter default."""
    yield from ((tier, []) for tier in TIERS)
    for who, (glob, final), tier in product(WHO, (("*", False), (kind, False), ("*", True)), TIERS):
        rule = who | {"kind": glob, "target": "web", "tier": tier, "final": final}
        yield "forbidden" if tier == "auto" else "auto", [rule]
    for who in WHO[1:4]:
        automatic = who | {"kind": kind, "tier": "auto"}
        yield "auto", [automatic | {"rate_limit": {"max": 0, "window_s": 60}}]
        yield "auto", [automatic | {"blast_radius": {"max_targets": 0, "window_s": 60}}]
        yield "auto", [automatic | {"maintenance_window": "23:58-23:59"}]
        yield "auto", [who | {"kind": kind, "group": "data", "tier": "forbidden"}]
        yield "auto", [who | {"kind": "scale_service", "direction": "down", "tier": "forbidden"}]


def override(**fields):
    fields = {"replicas": None, "state": None, "for_s": None} | fields | TEST
    return lambda plane, caller: plane.overrides.put_override(caller, "web", **fields)


def clear(plane, caller):
    plane.overrides.clear_override(caller, "web", **TEST)


def freeze(**scope):
    return lambda plane, caller: plane.administration.freeze(caller, for_s=None, **scope, **TEST)


def rollout(command):
    return lambda plane, caller: plane.components.rollout_control.command(caller, "web", command)


def choice(command):
    return lambda plane, caller: getattr(plane.components.updates.choices, command)(caller, "web")


# The request of a case, the kind that rules name, and the same command on the plane.
CASES = [
    ({"kind": "set_freeze"}, "set_freeze", freeze(scope="service", value="web")),
    ({"command": "freeze on", "target": "*"}, "set_freeze", freeze()),
    ({"command": "freeze on", "target": "*", "group": "front"}, "set_freeze", freeze(scope="group", value="front")),
    (
        {"kind": "lift_freeze"},
        "lift_freeze",
        lambda plane, caller: plane.administration.thaw(caller, scope="service", value="web", **TEST),
    ),
    (
        {"command": "freeze off", "target": "*"},
        "lift_freeze",
        lambda plane, caller: plane.administration.thaw(caller, scope="all", **TEST),
    ),
    ({"command": "storm clear"}, "clear_storm", lambda plane, caller: plane.components.storms.clear(caller, **TEST)),
    ({"command": "adopt"}, "resolve_drift", lambda plane, caller: plane.overrides.adopt(caller, "web", **TEST)),
    ({"command": "reassert"}, "resolve_drift", lambda plane, caller: plane.overrides.reassert(caller, "web", **TEST)),
    *(({"command": f"rollout {each}"}, "deploy_service", rollout(each)) for each in ("pause", "resume", "promote")),
    *(
        ({"command": f"updates {each}"}, "deploy_service", choice(each))
        for each in ("skip", "pause", "resume", "unhold")
    ),
    *(({"command": f"rollout {each}"}, "rollback_service", rollout(each)) for each in ("abort", "accept")),
    (
        {"command": "quarantine clear"},
        "deploy_service",
        lambda plane, caller: plane.components.quarantining.clear(caller, "web", **TEST),
    ),
    (
        {"command": "events dismiss"},
        "deploy_service",
        lambda plane, caller: plane.components.events.dismissal.dismiss(caller, "web", **TEST),
    ),
    (
        {"command": "snapshots remove"},
        "rollback_service",
        lambda plane, caller: plane.components.snapshots.remove(caller, "web", "s1"),
    ),
    (
        {"command": "handover"},
        "scale_service",
        lambda plane, caller: plane.handovers.hand_over(caller, "web", to="native", **TEST),
    ),
    ({"command": "override set", "params": {"replicas": 3}}, "scale_service", override(replicas=3)),
    ({"command": "override set", "params": {"replicas": 0}}, "stop_service", override(replicas=0)),
    ({"command": "override set", "params": {"state": "stopped"}}, "stop_service", override(state="stopped")),
    ({"command": "override clear", "params": {"state": "stopped"}}, "start_service", clear),
    ({"command": "override clear", "params": {"replicas": 3}}, "scale_service", clear),
    (
        {"command": "recover settle", "kind": "start_service", "direction": "up"},
        "start_service",
        lambda plane, caller: plane.administration.settle(caller, "X-2", outcome="failed", **TEST),
    ),
    (
        {"command": "action claim", "kind": "migrate"},
        "migrate",
        lambda plane, caller: plane.components.external.claim(caller, "D-3"),
    ),
    (
        {"command": "action result", "kind": "migrate"},
        "migrate",
        lambda plane, caller: plane.components.external.report(caller, "D-3", ok=True, detail="", code=None),
    ),
]


def plane_allows(world, command, caller):
    """Whether policy lets the command pass, even if it then finds nothing to change."""
    try:
        command(world.plane, caller)
    except FleetError as error:
        return error.code != "caller_rule"
    return True


def prepare(world, request):
    """Give the plane the override that the case clears, and none otherwise."""
    world.configuration.declare(policy=a_policy(Tier.AUTO))
    if request.get("command") == "override clear":
        override(**request["params"])(world.plane, local_admin())
    elif request.get("command") == "override set":
        with suppress(FleetError):
            clear(world.plane, local_admin())


@pytest.fixture
def world(tmp_path):
    services = [a_service(name, **known) for name, known in FLEET.items()]
    with closing(ApiSite(tmp_path, *services, tier=Tier.AUTO)) as made:
        made.look()
        made.client().post("/actions", json={"kind": "migrate", "target": "web"} | TEST).raise_for_status()
        yield made


def test_every_command_has_a_case():
    assert {request.get("command") for request, _, _ in CASES} >= COMMANDS.keys()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("asked", "kind", "command"),
    [
        pytest.param(*each, id=str(each[0]), marks=pytest.mark.deep if number % 3 else ())
        for number, each in enumerate(CASES)
    ],
)
def test_policy_test_and_explain_agree_with_the_plane(tmp_path, world, asked, kind, command):
    request = {"target": "web", "caller": "ann", "teams": ["dev"]} | asked
    policy_file, cases_file, answers = tmp_path / "tested.yml", tmp_path / "cases.yml", set()
    prepare(world, request)
    for _ in range(2):
        world.clock.advance(7200)
        world.look()
    for tier, rules in policies(kind):
        policy_file.write_text(json.dumps({"version": 1, "defaults": {"tier": tier}, "rules": rules}))
        policy, now, cases = policy_test.policy_of(policy_file), rfc3339(world.clock.now()), []
        for caller in (ANN, ROOT):
            prepare(world, request)
            world.configuration.declare(policy=policy)
            verdict = "allow" if plane_allows(world, command, caller) else "deny"
            answers.add(verdict)
            cases.append({"request": request | {"admin": caller is ROOT}, "expect": {"verdict": verdict}})
            explained, _ = policy_test.explain(policy, cases[-1]["request"], fleet=FLEET, at=now)
            assert explained.ruling.verdict == verdict, (tier, rules, caller.roles)
        cases_file.write_text(json.dumps({"version": 1, "now": now, "fleet": FLEET, "cases": cases}))
        assert not policy_test.try_cases(cases_file, policy=policy_file, folder=tmp_path).failed, (tier, rules)
    assert answers == {"allow", "deny"}


def test_the_defaults_do_not_bind_a_command_and_the_answer_says_so():
    fields = {"kind": "lift_freeze", "target": "web", "caller": "operator"}
    ruling = policy_test.explain(a_policy(Tier.FORBIDDEN), fields, fleet=FLEET)[0].ruling
    assert ruling.allows
    assert "defaults" in ruling.reason
    assert not policy_test.explain(a_policy(Tier.FORBIDDEN), fields, fleet=FLEET, as_action=True)[0].ruling.allows


@pytest.mark.parametrize(
    ("asked", "problem"),
    [
        ({"command": "freeze of"}, "expected one of freeze on"),
        ({"command": "adopt", "kind": "stop_service"}, "takes no kind"),
        ({"command": "adopt", "source": "reconciler"}, "always operator"),
        ({"command": "adopt", "admin": "yes"}, "true or false"),
        ({"command": "adopt", "target": "w*"}, "is a pattern"),
        ({"command": "recover settle"}, "needs the kind"),
        ({"command": "override set"}, "needs the override's replicas or state"),
        ({"command": "override set", "params": {"replicas": "two"}}, "whole numbers"),
        ({"command": "override set", "params": {"state": "off"}}, "expected running or stopped"),
        ({"command": "override set", "params": [1]}, "takes the params"),
    ],
)
def test_an_invalid_command_is_reported_with_its_line(tmp_path, asked, problem):
    case = {"request": {"target": "web"} | asked, "expect": {"verdict": "deny"}}
    (tmp_path / "cases.yml").write_text(json.dumps({"now": "2026-12-02T12:00:00Z", "cases": [case]}))
    with pytest.raises(Misconfigured) as raised:
        policy_test.try_cases(tmp_path / "cases.yml", policy=None, folder=tmp_path)
    assert [(each.line, problem in each.reason) for each in raised.value.problems] == [(1, True)]


@pytest.mark.parametrize(
    ("asked", "verdict"),
    [
        ({"command": "snapshots remove", "target": "db"}, "deny"),
        ({"command": "snapshots remove", "target": "db", "admin": True}, "allow"),
        ({"kind": "rollback_service", "target": "db"}, "queue_approval"),
        ({"command": "snapshots remove", "target": "trial", "admin": True}, "deny"),
        ({"command": "snapshots remove", "target": "web"}, "allow"),
    ],
)
def test_the_declaration_of_a_service_binds_as_on_the_plane(tmp_path, asked, verdict):
    declared = {"web": {}, "db": {"rollout": {"reversible": False}}, "trial": {"mode": "dry_run"}}
    services = [{"name": name, "docker": {"container": name}} | fields for name, fields in declared.items()]
    case = {"request": asked | {"caller": "ann"}, "expect": {"verdict": verdict}}
    (tmp_path / "fleet.yml").write_text(json.dumps({"version": 1, "services": services}))
    (tmp_path / "policy.yml").write_text("version: 1\nrules: [{kind: rollback_service, target: '*', tier: auto}]")
    (tmp_path / "cases.yml").write_text(json.dumps({"now": "2026-12-02T12:00:00Z", "cases": [case]}))
    policy, fleet = policy_test.policy_of(tmp_path / "policy.yml"), policy_test.known_services(tmp_path)
    assert policy_test.explain(policy, case["request"], fleet=fleet)[0].ruling.verdict == verdict
    assert not policy_test.try_cases(tmp_path / "cases.yml", policy=None, folder=tmp_path).failed


@pytest.mark.parametrize(
    ("pinned", "command", "tier", "offered"),
    [
        ({"replicas": 3}, clear, "approval_required", "scale web 2, and repeat this command once that has run"),
        ({"state": "stopped"}, clear, "approval_required", "start web, and repeat this command once that has run"),
        ({"replicas": 2}, override(replicas=4), "approval_required", "scale web 4"),
        ({"replicas": 2}, override(replicas=4), "forbidden", ""),
    ],
)
def test_a_refused_override_offers_only_a_command_that_policy_accepts(tmp_path, world, pinned, command, tier, offered):
    override(**pinned)(world.plane, local_admin())
    rules = [{"kind": "*", "target": "web", "source": "operator", "tier": tier}]
    (tmp_path / "tested.yml").write_text(json.dumps({"version": 1, "defaults": {"tier": "auto"}, "rules": rules}))
    for _ in range(2):
        world.clock.advance(7200)
        world.look()
    world.configuration.declare(policy=policy_test.policy_of(tmp_path / "tested.yml"))
    with pytest.raises(FleetError, match="the override is unchanged") as refused:
        command(world.plane, ANN)
    assert refused.value.hint.partition("fleetwarden ")[2] == offered
