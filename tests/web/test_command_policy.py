"""Every route that changes something refuses a caller who is barred from one of the services that it affects."""

from contextlib import closing

import pytest

from fleetwarden.app.auth.identity import Role, local_admin
from fleetwarden.domain.actions import Tier
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.policy.rules import RateLimit, Rule
from fleetwarden.testing import a_policy, a_service
from fleetwarden.web.console import routes as console
from tests.acceptance.http.test_roles import ADMINISTER, MATRIX, address
from tests.acceptance.http.world import API, ApiSite

BARRED = Rule(team="ext", target="web", tier=Tier.FORBIDDEN, where="policy.yml:7")
EXEMPT = {
    "proposals, which the gate decides": ["/actions", "/gate/flagger", "/page/propose"],
    "votes, which a rule's approvers decide": ["/approvals/grant", "/approvals/reject", "/page/approvals"],
    "answers, which need an approver and are tested below": ["/services/{name}/unprotected", "/page/unprotected"],
    "evidence for controllers": ["/signals", "/events", "/events/{source}", "/updates/check", "/page/updates"],
    "no effect on a service": [
        "/policy/suggestions",
        "/policy/explain",
        "/notify/test",
        "/services/{name}/snapshots",
        "/login",
        "/logout",
    ],
}
FORMS = {
    "/page/service": [{"change": change} for change in ("clear", "adopt", "revert", "dismiss")],
    "/page/snapshot": [{"remove": "0123456789"}],
    "/page/rollout": [{"command": command} for command in ("pause", "resume", "promote", "abort")],
    "/page/freeze": [{"on": "yes"}, {"on": "no"}, {"on": "yes", "what": "group:front"}],
    "/page/update": [{"choice": choice} for choice in ("skip", "pause", "resume", "unhold")],
    "/page/settle": [{"action": "X-1", "outcome": "failed"}],
}


def is_exempt(path):
    return any(path in paths for paths in EXEMPT.values())


@pytest.fixture
def world(tmp_path):
    with closing(ApiSite(tmp_path, a_service("web", group="front", replicas=2), a_service("db"))) as made:
        made.configuration.declare(policy=a_policy(Tier.AUTO, BARRED))
        made.substrate.boot("web", 2)
        made.substrate.boot("db")
        made.look()
        yield made


def test_no_changing_route_bypasses_the_rules_of_its_caller(world):
    admin, secret = world.client(), world.token("contractor", "operator", teams=("ext",))
    external = admin.post("/actions", json={"kind": "migrate", "target": "web", "reason": "test"}).json()["decision_id"]
    admin.post(f"/actions/{external}/claim", json={}).raise_for_status()
    admin.put("/services/web/override", json={"replicas": 3, "reason": "test"}).raise_for_status()
    client, browser, answers = world.client_of(secret), world.browser_of(secret), {}
    for whole, operations in world.app.openapi()["paths"].items():
        for method in () if is_exempt(path := whole.removeprefix(API)) else operations.keys() - {"get", "head"}:
            roles, body = MATRIX[method, path]
            if roles != ADMINISTER:
                answers[method, path] = client.request(method, address(path.replace("{id}", "X-1")), json=body).text
    for route in console.router.routes:
        if "POST" in getattr(route, "methods", ()) and not is_exempt(route.path):
            for fields in FORMS.get(route.path, [{}]):
                browser.send(route.path, target="web", reason="test", **fields)
                answers[route.path, str(fields)] = browser.message()
    assert len(answers) >= 25
    assert {route: text for route, text in answers.items() if BARRED.where not in text} == {}
    assert admin.get("/journal", params={"kind": "refusal", "target": "web"}).json()["items"]


def test_a_standing_answer_obeys_the_rules_of_a_deploy(world):
    browser = world.browser_of(world.token("contractor", "approver", teams=("ext",)))
    browser.send("/page/unprotected", places='{"web": ["/data"]}')
    assert BARRED.where in browser.message()


def test_lifting_every_freeze_is_judged_by_the_freezes_that_are_active(world):
    caller, freezes = (
        world.plane.authenticate(world.token("contractor", "operator", teams=("ext",))),
        world.plane.administration,
    )
    freezes.freeze(caller, reason="", for_s=None, scope="service", value="db")
    assert not freezes.thaw(caller, reason="")["frozen"]
    freezes.freeze(local_admin(), reason="", for_s=None, scope="service", value="web")
    with pytest.raises(Refused, match="lift_freeze on web"):
        freezes.thaw(caller, reason="")


@pytest.mark.parametrize(
    ("rule", "before", "override"),
    [
        ({"kind": "stop_service", "final": True}, None, {"state": "stopped"}),
        ({"kind": "stop_service"}, None, {"replicas": 0}),
        ({"kind": "start_service"}, {"state": "stopped"}, {"replicas": 2}),
        ({"kind": "start_service"}, {"state": "stopped"}, {"state": "stopped", "for_s": 1}),
        ({"kind": "scale_service", "direction": "down"}, {"replicas": 5}, {"replicas": 3}),
    ],
)
def test_an_override_does_not_pass_a_rule_for_operators(world, rule, before, override):
    world.configuration.declare(policy=a_policy(Tier.AUTO, Rule(source="operator", tier=Tier.FORBIDDEN, **rule)))
    if before:
        world.client().put("/services/web/override", json=before | {"reason": "test"}).raise_for_status()
        for _ in range(2):
            world.clock.advance(60)
            world.look()
    assert (
        world.client().put("/services/web/override", json=override | {"reason": "test"}).json()["code"] == "caller_rule"
    )


def test_explain_says_why_each_matching_rule_wins_or_loses(world):
    ban = Rule(kind="stop_service", target="w*", tier=Tier.FORBIDDEN, where="policy.yml:2")
    wide = Rule(kind="*_service", target="web", tier=Tier.AUTO, where="policy.yml:3")
    world.configuration.declare(policy=a_policy(Tier.AUTO, ban, wide))
    world.client().post("/actions", json={"kind": "stop_service", "target": "web", "reason": "test"})
    winner, loser = world.client(Role.VIEWER).get("/services/web/explain").json()["rules"]
    assert (winner["source"], winner["role"], loser["source"], loser["role"]) == (
        wide.where,
        "decides",
        ban.where,
        "outranked",
    )
    assert "has the exact name" in loser["why"]


@pytest.mark.parametrize("who", [{"source": "operator"}, {"team": "ext"}])
def test_a_waiting_override_obeys_a_rule_that_is_added_later(world, who):
    admin, client = world.client(), world.client_of(world.token("contractor", "operator", teams=("ext",)))

    def replicas_under(*rules):
        world.configuration.declare(policy=a_policy(Tier.AUTO, *rules))
        admin.post("/freeze", json={"on": False}).raise_for_status()
        for _ in range(3):
            world.clock.advance(60)
            world.look()
        return len(world.substrate.instances("db"))

    admin.post("/freeze", json={"on": True}).raise_for_status()
    client.put("/services/db/override", json={"replicas": 3, "reason": "test"}).raise_for_status()
    ban = Rule(kind="scale_service", tier=Tier.FORBIDDEN, **who)
    assert replicas_under(ban) == 1
    assert "a command of contractor-person" in admin.get("/services/db").json()["block"]["reason"]
    assert (replicas_under(), replicas_under(ban)) == (3, 3)


@pytest.mark.parametrize("kind", ["scale_service", "stop_service"])
def test_the_action_of_an_override_does_not_count_against_itself(world, kind):
    rule = Rule(source="operator", kind=kind, tier=Tier.AUTO, rate_limit=RateLimit(max=1, window_s=3600))
    world.configuration.declare(policy=a_policy(Tier.AUTO, rule))
    world.client().put("/services/db/override", json={"replicas": 0, "reason": "test"}).raise_for_status()
    for _ in range(3):
        world.clock.advance(60)
        world.look()
    assert not world.substrate.instances("db")


def test_a_handover_does_not_start_what_its_caller_may_not(world):
    world.client().put("/services/db/override", json={"state": "stopped", "reason": "test"}).raise_for_status()
    world.configuration.declare(
        policy=a_policy(Tier.AUTO, Rule(source="operator", kind="start_service", tier=Tier.FORBIDDEN))
    )
    assert world.client().post("/services/db/handover", json={"to": "native"}).json()["code"] == "caller_rule"
