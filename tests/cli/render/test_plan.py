"""Overrides, the plan and a history in lines that a person can act on."""

import pytest

from fleetwarden.cli.render.plan import override_words, show_history, show_overrides, show_plan
from fleetwarden.wording.times import parsed
from tests.cli.answers import AT
from tests.cli.conftest import Paper

NOW = parsed(AT)
OVERRIDE = {
    "id": "O-1",
    "at": AT,
    "target": "web",
    "replicas": 3,
    "state": None,
    "reason": "sale",
    "by": "ada",
    "until": None,
    "ended_at": None,
    "ended_by": None,
    "ended_how": None,
}
STEP = {
    "service": "web",
    "would": "ask",
    "kind": "scale_service",
    "params": {"replicas": 3},
    "reason": "a person is asked",
    "why": "3 declared, 2 there",
    "dry_run": False,
}


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({}, "web: 3 replicas, until it is cleared, by ada: sale"),
        ({"replicas": 1, "state": "running"}, "web: running with 1 replica, until it is cleared, by ada: sale"),
        ({"replicas": None, "state": "stopped"}, "web: stopped, until it is cleared, by ada: sale"),
    ],
)
def test_an_override_shows_its_values_expiry_owner_and_reason(changes, words):
    assert override_words({**OVERRIDE, **changes}, NOW) == words


@pytest.mark.parametrize(
    ("changes", "now"),
    [
        ({}, "in force"),
        ({"until": "2020-01-01T00:00:00Z"}, "expired"),
        ({"ended_how": "cleared", "ended_by": "bob", "ended_at": AT}, "cleared by bob"),
        ({"ended_how": "expired", "ended_by": "reconciler", "ended_at": AT}, "expired"),
    ],
)
def test_a_list_distinguishes_active_and_ended_overrides(paper: Paper, changes, now):
    show_overrides(paper.screen, [{**OVERRIDE, **changes}], NOW)
    assert now in paper.lines[-1]


def test_a_plan_never_calls_anything_done(paper: Paper):
    body = {"at": AT, "note": "", "steps": [STEP], "grants": [], "at_rest": {"api": {"reason": "as declared"}}}
    show_plan(paper.screen, body)
    assert "scale web to 3" in paper.text
    assert "would require approval" in paper.text
    assert "done" not in paper.text
    assert paper.lines[-1] == "api: as declared"


def test_a_plan_with_nothing_in_it_says_so_and_why(paper: Paper):
    show_plan(paper.screen, {"at": AT, "note": "the reconciler is off", "steps": [], "grants": [], "at_rest": {}})
    assert paper.lines == ["! the reconciler is off", "Nothing would be done now."]


def test_a_history_has_one_line_for_each_thing(paper: Paper):
    entry = {"id": "N-4", "at": AT, "what": "foreign_change", "actor": "joe", "summary": "web was scaled", "record": {}}
    show_history(paper.screen, {"service": "web", "items": [entry], "next": None}, NOW)
    assert "foreign change" in paper.lines[-1]
    assert "joe" in paper.lines[-1]
    show_history(paper.screen, {"service": "api", "items": [], "next": None}, NOW)
    assert paper.lines[-1] == "nothing is on record of api"
