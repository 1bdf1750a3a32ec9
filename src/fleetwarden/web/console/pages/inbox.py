"""The Inbox: everything that waits for a person, the pending approvals, and the incidents."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from fastapi import Response

from fleetwarden.domain.errors import Misconfigured, NotFound
from fleetwarden.domain.next_steps import APPROVALS
from fleetwarden.ports.stores import Page
from fleetwarden.web.console import cards, formatting, progress
from fleetwarden.web.console.frame import attachment
from fleetwarden.web.console.inbox import Inbox, outages_first
from fleetwarden.web.console.steps import Steps
from fleetwarden.web.console.visit import Values, Visit
from fleetwarden.wording.postmortem import markdown, outcome_facts

SHOWN = 25
MERGES_MAX = 10


def waiting(visit: Visit) -> Values:
    inbox, offset = Inbox(visit), visit.number("offset")
    return {"cards": inbox.cards(SHOWN, offset), "waiting": len(inbox), "offset": offset, "size": SHOWN}


def approvals(visit: Visit) -> Values:
    """Return the values for the page of pending approvals and held grants.

    With `id`, the page shows that one request, in any state.
    """
    plane, caller, offset = visit.plane, visit.caller, visit.number("offset")
    pending, ended, others = outages_first(list(visit.pending.values())), None, []
    if only := visit.text("id"):
        pending = [approval for approval in pending if approval["short_id"] == only]
        with suppress(NotFound, Misconfigured):
            ended = None if pending else plane.stories.of(caller, only)
    if ended is not None:
        others = [each for each in visit.pending.values() if each["target"] == ended.decision["target"]]
    shown = pending[offset : offset + SHOWN]
    held = [] if only else plane.stories.held_grants(caller)[:SHOWN]
    targets = [each["target"] for each in (*shown, *(grant.approval for grant in held))]
    visit.learn_names([*targets, ended.decision["target"] if ended else ""])
    updates = plane.components.updates.operations.of(caller, targets)
    incident_id = visit.text("incident")
    return {
        "requests": [
            (each, cards.approval_card(each, updates.get(each["target"])), _terms(visit, each)) for each in shown
        ],
        "total": len(pending),
        "grantable": [] if only else [each["short_id"] for each in pending if not each["refusal"]],
        "held": [cards.held_card(visit, each) for each in held],
        "ended": ended and progress.summary(visit, ended),
        "others": [cards.approval_card(each) for each in others],
        "origin": f"/incidents/{incident_id}" if incident_id else "",
        "offset": offset,
        "size": SHOWN,
    }


def _terms(visit: Visit, approval: Mapping[str, Any]) -> Values:
    decision = visit.plane.lists.show(visit.caller, "decisions", approval["decision_id"])
    dependants = visit.plane.fleet.dependants(visit.caller, approval["target"]) if formatting.stops(approval) else []
    return {"decision": decision, "facts": formatting.circumstances(approval, dependants)}


def incidents(visit: Visit) -> Values:
    views, caller = visit.plane.components.incidents.views, visit.caller
    opened = views.page(caller, Page(state="open", before=visit.number("open_before") or None, limit=SHOWN))
    visit.learn_names(each["service"] for each in opened["items"])
    return {
        "cards": [cards.incident_card(each, Steps(visit, each).cards(), with_logs=False) for each in opened["items"]],
        "open_next": opened["next"],
        "resolved": views.page(caller, Page(state="resolved", before=visit.number("before") or None, limit=SHOWN)),
    }


def incident(visit: Visit) -> Values:
    views = visit.plane.components.incidents.views
    item = asked = views.show(visit.caller, visit.query["id"])
    for _ in range(MERGES_MAX):  # the link in an earlier notification leads straight to the current next step
        if item["merged_into"]:
            item = views.show(visit.caller, item["merged_into"])
    steps = Steps(visit, item).cards()
    visit.learn_names(each["name"] for each in item["services"])
    shown = dict(steps[0].facts) if steps else {}
    repeats_step = "Kept" in shown or ("Risk" in shown and shown["Risk"] in item["progress"])
    is_taken = item["next_steps"] and not steps
    awaits_vote = any(step["verb"] in APPROVALS for step in item["next_steps"][:1])
    repeats_title = item["title"].endswith(", " + item["impact"].removeprefix(f"{item['service']}: "))
    facts = {
        "Now": item["state"] == "open" and not repeats_step and item["progress"],
        "Cause": item["cause"],
        **outcome_facts(item),
        "Blocked by": not (is_taken or awaits_vote) and item["blocked_by"],
    }
    return {
        "incident": item,
        "is_merged": asked is not item,
        "impact": "" if repeats_title else item["impact"],
        "steps": steps,
        "later_writes": outcome["later_writes"] if (outcome := item.get("outcome")) else {},
        "facts": [(term, text) for term, text in facts.items() if text],
    }


def incident_as_markdown(visit: Visit) -> Response:
    item = visit.plane.components.incidents.views.show(visit.caller, visit.query["id"])
    return Response(markdown(item), media_type="text/markdown", headers=attachment(f"{item['id']}.md"))
