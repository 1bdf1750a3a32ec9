"""Rules per caller on a whole plane: budgets, the approval queue and the ledger."""

import pytest
from msgspec.structs import replace

from fleetwarden.app import serializers
from fleetwarden.app.auth.identity import Caller, local_admin
from fleetwarden.cli.render.approvals import _needs
from fleetwarden.controllers.admission import callers
from fleetwarden.controllers.admission.context import Lock, PolicyInputs
from fleetwarden.controllers.admission.escalation import escalate_for_approval
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.policy.replay import Replay, change_of
from fleetwarden.ports.stores import Page
from tests.app.site import site as site  # noqa: PLC0414

BOT = Caller(person="ann", token="assistant", roles=("operator",))
ANN = Caller(person="ann", token="laptop", roles=("operator",))
GENERAL = "kind: restart_service, target: web, tier: auto, rate_limit: {max: 1, window_s: 1h}"
ASKS = 'caller: assistant, kind: "*", target: "*", tier: approval_required'


def start(site, *rules):
    rules = ('kind: start_service, target: "*", tier: auto', *rules)
    site.write("policy.yml", "rules:\n" + "".join(f"  - {{{rule}}}\n" for rule in rules))
    site.restart()


def propose(site, caller, kind, **params):
    return site.plane.proposing.propose(caller, kind=f"{kind}_service", target="web", params=params, reason="test")


def restart(site, caller):
    verdict = propose(site, caller, "restart")["decision"]
    site.run()
    return verdict


def decisions(site):
    return site.plane.store.read(lambda tx: tx.decisions.list(Page(limit=500)))


@pytest.mark.parametrize("rule", ["kind: restart_service, target: '*'", "kind: stop_service, target: other"])
def test_a_named_caller_does_not_spend_the_shared_budget(site, rule):
    start(site, GENERAL, f"caller: assistant, {rule}, tier: auto")
    assert [restart(site, caller) for caller in (BOT, BOT, ANN, ANN)] == ["allow", "deny", "allow", "deny"]


def test_an_approved_action_uses_the_budget_of_its_requester(site):
    start(site, GENERAL, ASKS)
    approval = propose(site, BOT, "restart")["approval_id"]
    site.plane.approving.answer(local_admin(), approval, decision="approved", reason="")
    site.run()
    assert "restart" in site.calls()
    assert [restart(site, caller) for caller in (BOT, ANN)] == ["deny", "allow"]


@pytest.mark.parametrize("voters", [["dba", "dba", "dba", "sec"], ["sec", "sec", "dba", "dba"], ["dba", "dba sec"]])
def test_a_request_waits_for_the_quorum_of_each_rule(site, voters):
    general = "kind: restart_service, target: web, tier: approval_required, approvers: {teams: [dba], count: 2}"
    start(site, general, ASKS + ", approvers: {teams: [sec]}")
    approval = propose(site, BOT, "restart")["approval_id"]
    notices = [entry.summary for entry in site.plane.store.read(lambda tx: tx.journal.list(Page(limit=500)))]
    assert any(f"It needs 2 approvers of team dba and 1 approver of team sec ({approval})" in each for each in notices)

    def vote(name, teams):
        voter = Caller(person=name, token="", roles=("approver",), teams=tuple(teams.split()))
        return site.plane.approving.answer(voter, approval, decision="approved", reason="")

    with pytest.raises(Refused, match="an approver of team dba or sec"):
        vote("outsider", "web")
    for place, teams in enumerate(voters):
        assert "restart" not in site.calls()
        answer = vote(f"voter-{place}", teams)
        site.run()
    assert answer["needed"] == {"count": 2, "teams": ["dba"], "nobody": False, "also": [{"count": 1, "teams": ["sec"]}]}
    assert "restart" in site.calls()


@pytest.mark.parametrize(
    ("owner", "stop", "needs"),
    [
        (", owner: dba", "", "needs 1 of team dba and 1 of team leads (met)"),
        ("", ", approvers: {teams: [dba], count: 2}", "needs 2 of team dba and 1 of team leads (met)"),
        (", owner: leads", "", "granted"),
        ("", "", "granted"),
    ],
)
def test_a_scale_to_zero_needs_the_quorum_of_the_stop_too(site, owner, stop, needs):
    site.declare(owner)
    scale = "kind: scale_service, tier: approval_required, approvers: {teams: [leads]}"
    start(site, scale, f"kind: stop_service, tier: approval_required{stop}")
    approval = propose(site, BOT, "scale", replicas=0)["approval_id"]
    lead = Caller(person="lead", token="", roles=("approver",), teams=("leads",))
    answer = site.plane.approving.answer(lead, approval, decision="approved", reason="")
    assert (_needs(answer) if answer["status"] == "pending" else answer["status"]) == needs


def test_pending_approvals_are_limited_and_the_last_can_be_granted(site):
    start(site, ASKS + ", max_pending: 1")
    approval = propose(site, BOT, "restart")["approval_id"]
    assert "assistant has 1 pending" in propose(site, BOT, "stop")["reason"]
    site.run()
    site.plane.approving.answer(local_admin(), approval, decision="approved", reason="")
    site.run()
    assert "restart" in site.calls()
    assert propose(site, BOT, "stop")["decision"] == "queue_approval"


def test_a_caller_cannot_supersede_another_request(site):
    start(site, ASKS)
    approval = propose(site, ANN, "scale", replicas=3)["approval_id"]
    site.clock.advance(600)
    assert propose(site, BOT, "scale", replicas=4)["decision"] == "deny"
    assert [each.id for each in site.pending()] == [approval]


def test_a_caller_replaces_its_own_request_only_after_a_delay(site):
    start(site, ASKS + ", max_pending: 1")
    propose(site, BOT, "scale", replicas=3)
    assert propose(site, BOT, "scale", replicas=4)["decision"] == "deny"
    site.clock.advance(callers.REPLACE_AFTER_S + 1)
    assert propose(site, BOT, "scale", replicas=4)["decision"] == "queue_approval"


@pytest.mark.parametrize("rejected", [False, True])
def test_a_repair_is_queued_whatever_the_caller_requested(site, rejected):
    start(site, ASKS)
    approval = propose(site, BOT, "restart")["approval_id"]
    if rejected:
        site.plane.approving.answer(local_admin(), approval, decision="denied", reason="")
    site.substrate.crash("web", 0)
    site.run(30)
    assert [each.request.source for each in site.pending()] == ["reconciler"]


@pytest.mark.parametrize(("load", "source"), [(60, "autoscaler"), (5, "operator")])
def test_only_a_scale_up_of_the_autoscaler_supersedes_a_callers_count(site, load, source):
    site.declare(", scaling: {min: 1, max: 9, signal: q, target: 10, cooldown_s: 0}")
    site.signals.set("web", "q", 20)
    start(site, ASKS)
    assert propose(site, BOT, "scale", replicas=3)["decision"] == "queue_approval"
    site.signals.set("web", "q", load)
    site.run(600, step=10)
    assert [each.request.source for each in site.pending()] == [source]


def test_an_escalation_is_not_covered_by_a_callers_request(site):
    start(site, ASKS)
    propose(site, BOT, "restart")
    request = replace(site.pending()[0].request, source="playbook", requested_by="oom", key="oom.1", token="")

    def escalate(tx):
        context = PolicyInputs(site.plane.configuration).open(tx, ["web"], lock=Lock.EXCLUSIVE)
        return escalate_for_approval(context, site.plane.gate.texts, request, "it keeps failing")

    assert [site.plane.store.transact("test", escalate).fresh for _ in range(2)] == [True, False]
    assert [each.request.source for each in site.pending()] == ["playbook"]


def test_recorded_denials_are_bounded(site, monkeypatch):
    monkeypatch.setattr(callers, "DENIALS_MAX", 2)
    start(site, "caller: assistant, kind: scale_service, target: web, tier: forbidden")
    before = len(decisions(site))
    assert len({propose(site, BOT, "scale", replicas=count)["decision_id"] for count in (3, 4, 3, 4)}) == 2
    with pytest.raises(Refused, match=r"is forbidden.*not recorded"):
        propose(site, BOT, "scale", replicas=5)
    assert len(decisions(site)) == before + 2


def test_a_service_override_does_not_bypass_the_rules_of_its_caller(site):
    start(site, ASKS)
    override = {"replicas": None, "state": "stopped", "for_s": None, "reason": "test"}
    with pytest.raises(Refused, match="approval_required for assistant"):
        site.plane.overrides.put_override(BOT, "web", **override)
    site.plane.overrides.put_override(ANN, "web", **override)
    with pytest.raises(Refused, match="start_service on web"):
        site.plane.overrides.clear_override(BOT, "web", reason="test")


def test_a_service_override_does_not_move_a_caller_to_the_shared_budget(site):
    start(site, "caller: assistant, kind: scale_service, tier: auto")
    with pytest.raises(Refused, match="would bypass a rule"):
        site.plane.overrides.put_override(BOT, "web", replicas=3, state=None, for_s=None, reason="test")


def test_commands_that_are_no_proposals_obey_the_rules_of_their_caller(site):
    start(site, ASKS)
    plane = site.plane
    plane.administration.freeze(ANN, reason="test", for_s=None)
    for kind, command in [
        ("lift_freeze", lambda: plane.administration.thaw(BOT, reason="test")),
        ("set_freeze", lambda: plane.administration.freeze(BOT, reason="test", for_s=None)),
        ("clear_storm", lambda: plane.components.storms.clear(BOT, reason="test")),
        ("deploy_service", lambda: plane.components.rollout_control.command(BOT, "web", "promote")),
        ("rollback_service", lambda: plane.components.rollout_control.command(BOT, "web", "abort")),
        ("deploy_service", lambda: plane.components.quarantining.clear(BOT, "web", reason="test")),
        ("scale_service", lambda: plane.handovers.hand_over(BOT, "web", to="native", reason="test")),
        ("resolve_drift", lambda: plane.overrides.reassert(BOT, "web", reason="test")),
    ]:
        with pytest.raises(Refused, match=f"{kind} on .* is approval_required for assistant"):
            command()
    assert plane.administration.freeze_status(BOT)["frozen"]
    assert not plane.administration.thaw(replace(BOT, roles=("admin",)), reason="test")["frozen"]
    start(site, ASKS, "caller: assistant, kind: set_freeze, tier: auto")
    assert site.plane.administration.freeze(BOT, reason="test", for_s=None)["frozen"]


def test_an_implied_kind_is_decided_for_the_caller(site):
    start(site, "kind: '*', target: web, tier: auto", "caller: assistant, kind: stop_service, tier: forbidden")
    assert [propose(site, caller, "scale", replicas=0)["decision"] for caller in (BOT, ANN)] == ["deny", "allow"]


def test_verified_on_of_an_outranked_rule_binds(site):
    site.declare(", version: v1")
    start(site, "kind: deploy_service, target: web, tier: auto, verified_on: {target: staging}", ASKS)
    answer = propose(site, BOT, "deploy", version="v1")
    assert (answer["decision"], decisions(site)[0].code) == ("deny", "verified")


def test_external_actions_and_team_overrides_know_the_caller(site):
    start(site, "kind: migrate, target: '*', tier: auto")
    rule = {"team": "bots", "kind": "migrate", "tier": "approval_required", "max_pending": 1}
    site.plane.administration.put_override(local_admin(), "bots", rule, active=True)
    member = Caller(person="ci", token="ci:deploy", roles=("operator",), teams=("bots",))
    answers = [
        site.plane.components.external.propose(caller, kind="migrate", target=target, params={}, reason="test")
        for caller, target in ((member, "a"), (member, "b"), (ANN, "b"))
    ]
    assert [answer["decision"] for answer in answers] == ["queue_approval", "deny", "allow"]

    def retry():
        return site.plane.components.external.propose(
            member, kind="migrate", target="c", params={}, reason="r", key="c"
        )

    assert [retry()["state"] for _ in range(2)] == ["held", "held"]
    site.plane.approving.answer(local_admin(), answers[0]["approval_id"], decision="denied", reason="")
    assert retry()["decision"] == "queue_approval"


def test_a_replay_keeps_the_budgets_apart(site):
    start(site, GENERAL, "caller: assistant, kind: restart_service, target: web, tier: auto")
    for caller in (BOT, BOT, ANN, ANN):
        restart(site, caller)
    replay = Replay(site.plane.configuration.current().policy)
    recorded = [serializers.decision(each) for each in reversed(decisions(site))]
    assert {change_of(each["verdict"], replay.decide(each)) for each in recorded} == {"unchanged"}
