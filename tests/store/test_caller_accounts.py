"""The queries behind callers' budgets and policy suggestions, on both stores."""

import pytest

from fleetwarden.domain.actions import ActionRequest, Verdict
from fleetwarden.domain.policy.budgets import ACCOUNT
from fleetwarden.ports.stores import DecisionDraft


@pytest.fixture
def decisions(store):
    def draft(key, account, verdict):
        request = ActionRequest(kind="restart_service", target="web", source="operator", requested_by="a", key=key)
        texts = dict.fromkeys(("code", "reason", "rule", "rule_source", "policy_digest"), "a")
        return DecisionDraft(request=request, verdict=verdict, numbers={ACCOUNT: account} if account else {}, **texts)

    rows = [("", Verdict.ALLOW), ("bot", Verdict.ALLOW), ("ci", Verdict.ALLOW), ("bot", Verdict.DENY)]
    drafts = [draft(f"k{number}", *row) for number, row in enumerate(rows)]
    return store.transact("fill", lambda tx: tx.decisions.append_many(drafts))


def test_uses_and_denials_are_counted_by_account(store, decisions):
    def uses(accounts):
        found = store.read(
            lambda tx: tx.decisions.uses("restart_service", "web", 0, dry_run=False, limit=9, accounts=accounts)
        )
        return sorted(use.decision_seq - decisions[0].seq for use in found)

    assert [uses(each) for each in (("",), ("bot",), ("", "ci"), None)] == [[0], [1], [0, 2], [0, 1, 2]]
    assert store.read(lambda tx: tx.decisions.denials_of("bot", 0, limit=9)) == [decisions[3]]


def test_results_are_paged_oldest_first(store, decisions):
    results = store.read(lambda tx: tx.decisions.results(decisions[0].seq, decisions[2].seq, limit=9))
    assert [(each.decision, each.approval, each.action) for each in results] == [
        (each, "", "") for each in decisions[1:3]
    ]
