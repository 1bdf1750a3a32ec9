"""Activity: the timeline of the fleet or of one service, and the page of each record."""

from collections.abc import Mapping
from datetime import date, datetime, time, timedelta
from typing import Any

from fleetwarden.app.console.stories import PREFIXES, Story
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import Misconfigured, NotFound
from fleetwarden.domain.identifiers import Micros, instant
from fleetwarden.ports.stores import Page
from fleetwarden.web.console import cards, formatting, progress, records
from fleetwarden.web.console.components import Choice
from fleetwarden.web.console.pages.heading import heading
from fleetwarden.web.console.prose import RECORD_TOPICS
from fleetwarden.web.console.visit import Values, Visit
from fleetwarden.wording.postmortem import outcome_facts

KINDS = (
    Choice("", "Everything"),
    Choice("actions", "All actions"),
    Choice("restarts", "Restarts"),
    Choice("scaling", "Scaling, starts and stops"),
    Choice("releases", "Deploys and rollbacks"),
    Choice("approvals", "Approvals"),
    Choice("incidents", "Incidents"),
    Choice("freezes", "Freezes"),
    Choice("events", "Alerts"),
    Choice("foreign", "Changes by other tools"),
    Choice("decisions", "Policy decisions"),
    Choice("watches", "Watches"),
    Choice("journal", "The whole journal"),
)
SUGGESTED_MAX = 300  # names in a list of suggestions
INCIDENTS_SEARCHED = 25


def timeline(visit: Visit) -> Values:
    return _timeline_values(visit, visit.text("target")) | {
        "services": visit.plane.fleet.names(visit.caller)[:SUGGESTED_MAX]
    }


def of_service(visit: Visit) -> Values:
    return heading(visit) | _timeline_values(visit, visit.query["name"])


def _timeline_values(visit: Visit, service: str) -> Values:
    found = visit.plane.activity.page(
        visit.caller,
        topic=visit.text("topic"),
        service=service,
        person=visit.text("person"),
        until=_end_of_day(visit),
        cursor=visit.text("from"),
    )
    visit.learn_names(each.record.get("target") for each in found.events)
    rows = [(each.at, records.row_of(each.table, each.record)) for each in found.events]
    requests = (each.record for each in found.events if "requested_by" in each.record)
    return {
        "kinds": KINDS,
        "days": formatting.by_day(rows, visit.status["at"], visit.zone),
        "next": found.next,
        "searched_to": found.searched_to,
        "people": sorted({visit.caller.person, *(e["requested_by"] for e in requests if formatting.is_manual(e))}),
        "is_filtered": any(visit.text(name) for name in ("target", "topic", "person", "until", "from")),
    }


def _end_of_day(visit: Visit) -> Micros | None:
    if not (text := visit.text("until")):
        return None
    try:
        return instant(datetime.combine(date.fromisoformat(text) + timedelta(days=1), time(), visit.zone))
    except (ValueError, OverflowError) as error:
        raise Misconfigured(f"invalid date: {text[:40]!r}; expected a form such as 2027-01-31") from error


def record(visit: Visit) -> Values:
    """Return the values for a record's page: the story of a request, or the fields of another record."""
    plane, caller, record_id = visit.plane, visit.caller, visit.query["id"]
    if (topic := RECORD_TOPICS.get(record_id[0])) is None:
        raise NotFound(f"unknown record {record_id[:40]!r}")
    item = plane.lists.show(caller, topic, record_id)
    visit.learn_names([item.get("target")])
    of_request = record_id if record_id.startswith(PREFIXES) else item.get("action_id") if topic == "watches" else None
    values: Values = {"record": item, "story": None, "cards": [], "captured": None, "output": None, "incident": None}
    if not of_request:
        return values | {"row": records.row_of(topic, item), "details": [("Record", item)]}
    story = plane.stories.of(caller, of_request)
    decision = plane.lists.show(caller, "decisions", story.decision["id"])  # with the text of its rule
    parts = {"Decision": decision, "Approval": story.approval, "Action": story.action, "Watch": story.watch}
    values |= {
        "story": progress.summary(visit, story),
        "chapters": list(progress.chapters(story)),
        "details": [(name, part) for name, part in parts.items() if part],
    }
    return values | _open_parts(visit, story) | _output_values(visit, story)


def _open_parts(visit: Visit, story: Story) -> Values:
    if story.approval is not None and (pending := visit.pending.get(story.approval["short_id"])):
        return {"cards": [cards.approval_card(pending)]}
    if story.action is not None and story.action["state"] == "recovery_pending":
        return {"cards": [cards.unknown_card(visit, story.action)]}
    return {}


def _output_values(visit: Visit, story: Story) -> Values:
    if (action := story.action) is None or not (action["started_at"] and action["finished_at"]):
        return {}
    has_failed = action["state"] != "succeeded" or (story.watch is not None and story.watch["status"] != "success")
    incident = _incident_of(visit, action) if action["kind"] == Kind.DEPLOY and has_failed else None
    output = incident and incident["output"]
    is_own = output and output["version"] in ("", action["params"].get("version", ""))
    return {
        "captured": visit.plane.lists.show(visit.caller, "executions", action["id"])["captured"],
        "output": output if is_own else None,
        "incident": incident,
        "outcome": list(outcome_facts(incident).items()) if incident else [],
    }


def _incident_of(visit: Visit, deploy: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """The incident of a failed deploy, which has the outcome and the last output."""
    views = visit.plane.components.incidents.views
    for each in views.page(visit.caller, Page(target=deploy["target"], limit=INCIDENTS_SEARCHED))["items"]:
        if (each["resolved_at"] or deploy["at"]) >= deploy["at"]:
            item = views.show(visit.caller, each["id"])
            if any(entry["ref"] == deploy["id"] for entry in item["tried"]):
                return item
    return None
