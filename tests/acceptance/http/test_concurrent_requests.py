"""Requests of one service that meet: none gets past the rules of another, and none silently holds up another."""

from typing import Any

import pytest

from fleetwarden.app.auth.identity import Role
from fleetwarden.domain.actions import Tier
from fleetwarden.domain.fleet import ProcessSpec, Service
from fleetwarden.domain.policy.approvers import Approvers
from fleetwarden.domain.policy.rules import Rule
from fleetwarden.testing import a_fleet, a_policy, a_service
from tests.acceptance.http.world import ApiSite

STRICT = [Tier.FORBIDDEN, Tier.APPROVAL_REQUIRED]


def running(world: ApiSite, kind: str, tier: Tier) -> None:
    """Two replicas of `web` run, and everything but this kind is allowed."""
    world.substrate.boot("web", 2, version="1")
    world.configuration.declare(policy=a_policy(Tier.AUTO, Rule(kind=kind, target="web", tier=tier, where="p:1")))
    world.look()


def propose(world: ApiSite, kind: str, *, glass: bool = False, **params: Any) -> Any:
    body = {"kind": kind, "target": "web", "reason": "why", "params": params, "break_glass": glass}
    return world.client().post("/actions", json=body).json()


def override(world: ApiSite, replicas: int) -> None:
    assert world.client().put("/services/web/override", json={"replicas": replicas, "reason": "why"}).is_success


def passes(world: ApiSite) -> None:
    for _ in range(2):
        world.clock.advance(60)
        world.look()


def grant(world: ApiSite, said: Any) -> None:
    body = {"job_id": said["approval_id"], "decision": "approved"}
    assert world.client(Role.APPROVER).post("/approvals/grant", json=body).is_success
    passes(world)


@pytest.mark.parametrize("tier", STRICT)
def test_a_start_does_not_get_a_count_past_the_rules_of_scaling(world: ApiSite, tier: Tier) -> None:
    running(world, "scale_service", tier)
    assert propose(world, "start_service", replicas=9)["code"] == "other_kind"
    override(world, 9)
    assert propose(world, "start_service")["decision"] == ("deny" if tier is Tier.FORBIDDEN else "queue_approval")
    assert propose(world, "start_service", replicas=2)["decision"] == "allow"


def test_a_start_does_not_get_a_count_past_the_quorum_of_scaling(world: ApiSite) -> None:
    asks = Tier.APPROVAL_REQUIRED
    rule = Rule(kind="scale_service", target="web", tier=asks, approvers=Approvers(count=2), where="p:1")
    world.configuration.declare(policy=a_policy(asks, rule))
    assert propose(world, "start_service", replicas=9)["code"] == "other_kind"
    assert propose(world, "start_service")["decision"] == "queue_approval"


@pytest.mark.parametrize("tier", STRICT)
def test_a_rollback_does_not_get_a_new_version_past_the_rules_of_deploying(world: ApiSite, tier: Tier) -> None:
    running(world, "deploy_service", Tier.AUTO)
    world.configuration.declare(fleet=a_fleet(a_service("web", replicas=2, version="2")))
    passes(world)
    assert world.called() == ["deploy_service web"]
    rule = Rule(kind="deploy_service", target="web", tier=tier, where="p:1")
    world.configuration.declare(policy=a_policy(Tier.AUTO, rule))
    assert propose(world, "rollback_service", version="3")["code"] == "other_kind"
    assert propose(world, "rollback_service", version="1")["decision"] == "allow"


@pytest.mark.parametrize("tier", STRICT)
@pytest.mark.parametrize("count", [1, 3])
def test_a_dead_replica_is_repaired_while_another_count_is_not_allowed(world: ApiSite, tier: Tier, count: int) -> None:
    running(world, "scale_service", tier)
    override(world, count)
    world.substrate.crash("web", 0)
    passes(world)
    assert world.called() == ["restart_service web"]
    assert world.substrate.instances("web") == {0: True, 1: True}


def test_a_down_service_scaled_to_zero_is_not_restarted_first(world: ApiSite) -> None:
    running(world, "scale_service", Tier.AUTO)
    for index in (0, 1):
        world.substrate.crash("web", index)
    override(world, 0)
    passes(world)
    assert world.called() == ["scale_service web"]


def test_the_glass_can_be_broken_for_a_request_that_waits_already(world: ApiSite) -> None:
    running(world, "restart_service", Tier.APPROVAL_REQUIRED)
    propose(world, "restart_service")
    assert world.client().post("/freeze", json={"on": True}).is_success
    said = propose(world, "restart_service", glass=True)
    assert said["break_glass"]
    assert propose(world, "restart_service", glass=True)["approval_id"] == said["approval_id"]
    grant(world, said)
    assert world.called() == ["restart_service web"]


def test_the_next_pass_keeps_a_manually_requested_count(world: ApiSite) -> None:
    running(world, "scale_service", Tier.APPROVAL_REQUIRED)
    override(world, 3)
    passes(world)
    said = propose(world, "scale_service", replicas=5)
    passes(world)
    grant(world, said)
    assert len(world.substrate.instances("web")) == 5


def test_a_persons_request_is_not_voided_with_an_equal_one_that_the_reconciler_needs_no_more(world: ApiSite) -> None:
    running(world, "scale_service", Tier.APPROVAL_REQUIRED)
    override(world, 3)
    passes(world)
    assert world.client().delete("/services/web/override").is_success
    grant(world, propose(world, "scale_service", replicas=3))
    assert len(world.substrate.instances("web")) == 3


def test_scaling_does_not_start_a_stopped_service(world: ApiSite) -> None:
    running(world, "start_service", Tier.FORBIDDEN)
    propose(world, "stop_service")
    passes(world)
    assert propose(world, "scale_service", replicas=2)["code"] == "stopped"


@pytest.mark.parametrize(("port", "told"), [(9098, "9100, which belongs to db"), (65_534, "does not exist")])
def test_a_count_whose_ports_are_not_free_for_it_is_refused(world: ApiSite, port: int, told: str) -> None:
    ports = {"web": port, "db": 9100}
    services = [Service(name=name, spec=ProcessSpec(command=("x",), port=one)) for name, one in ports.items()]
    world.configuration.declare(fleet=a_fleet(*services))
    assert told in world.client().put("/services/web/override", json={"replicas": 3, "reason": "why"}).text
    assert told in propose(world, "scale_service", replicas=3)["detail"]
    override(world, 2)
