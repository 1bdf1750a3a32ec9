"""The gate's answer to a request that is not made."""

import pytest

from fleetwarden.app.auth.identity import Role
from fleetwarden.domain.actions import ACTUATED_KINDS, Source, Tier
from fleetwarden.testing import a_service
from tests.acceptance.http.world import ApiSite


@pytest.fixture
def free(tmp_path):
    made = ApiSite(tmp_path, a_service("web", replicas=2, version="1"), tier=Tier.AUTO)
    made.substrate.boot("web", 2, version="1")
    made.look()
    yield made
    made.close()


def explain(world, kind, **fields):
    return world.client(Role.VIEWER).post("/policy/explain", json={"kind": kind, "target": "web", **fields})


def test_a_repair_in_backoff_is_deferred_but_a_persons_restart_is_not(free):
    for _ in range(2):
        free.clock.advance(60)
        free.substrate.crash("web", 0)
        free.look()
    free.substrate.crash("web", 0)
    free.clock.advance(1)
    free.look()
    block = free.client().get("/services/web").json()["block"]
    assert block["cause"] == "backoff"
    assert explain(free, "restart_service", source="reconciler").json()["deferred"] == block["reason"]
    assert explain(free, "restart_service").json()["deferred"] == ""


def test_every_kind_from_every_source_has_an_answer_and_leaves_no_decision(free):
    for kind in (*ACTUATED_KINDS, "purge_cache"):
        for source in Source:
            answer = explain(free, kind, source=source)
            assert (answer.status_code, answer.json()["request"]["kind"]) == (200, kind), answer.text
    assert free.client().get("/decisions").json()["items"] == []


@pytest.mark.parametrize("source", ["operator", "autoscaler"])
@pytest.mark.parametrize("params", [{"replicas": "many"}, {"replicas": -1}, {"replicas": None}, {"replicas": [1]}])
def test_an_invalid_count_is_never_allowed(free, source, params):
    answer = explain(free, "scale_service", source=source, params=params)
    assert answer.is_client_error or answer.json()["verdict"] == "deny"
