"""The console's pages.  Each is read under the caller's roles, and shows an error instead of a partial view."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any, TypeAlias, TypedDict

from fastapi import APIRouter, Request, Response

from fleetwarden.app.auth.identity import Caller, Role, Unauthenticated
from fleetwarden.app.auth.voting import grant_refusal
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import FleetError, Misconfigured, NotFound
from fleetwarden.domain.policy.validation import replica_param
from fleetwarden.ports.stores import Page
from fleetwarden.web.api.context import ServedPlane, plane_of
from fleetwarden.web.api.errors import status_of
from fleetwarden.web.api.fields import problem_of_text
from fleetwarden.web.console import formatting, records
from fleetwarden.web.console.browser import caller_of, describe_error, render, session_of, sessions_of

__all__ = ["action_of", "router"]

SERVICES_SHOWN = 50
RECORDS_SHOWN = 25
HISTORY_SHOWN = 10
ACTIVITY = {
    "actions": "Actions",
    "decisions": "Decisions",
    "approvals": "Approvals",
    "events": "Alerts",
    "watches": "Watches",
    "foreign": "Drift",
    "journal": "Journal",
}
Values: TypeAlias = dict[str, Any]
Reader: TypeAlias = Callable[[ServedPlane, Caller, Mapping[str, str]], Values]
router = APIRouter(include_in_schema=False)


class Action(TypedDict):
    kind: str
    target: str
    params: Values


def action_of(fields: Mapping[str, str]) -> Action:
    """The action that a form describes.  Raises Misconfigured."""
    kind, params = fields.get("kind", ""), Values()
    if fields.get("replicas") and kind in (Kind.SCALE, Kind.START):
        params["replicas"] = _number(fields, "replicas")
    if fields.get("version") and kind in (Kind.DEPLOY, Kind.ROLLBACK):
        params["version"] = fields["version"]
    if fields.get("replica") and kind == Kind.RESTART:
        params["replica"] = replica_param(fields["replica"])
    return {"kind": kind, "target": fields.get("target", "").strip(), "params": params}


def _number(fields: Mapping[str, str], name: str) -> int:
    text = fields.get(name) or "0"
    if not re.fullmatch(r"[0-9]{1,18}", text):
        raise Misconfigured(f"invalid {name}: {text[:40]!r}; expected a whole number")
    return int(text)


def _page(path: str, template: str) -> Callable[[Reader], Reader]:
    """Serve a template with the values that the decorated function reads."""

    def register(read: Reader) -> Reader:
        def show(request: Request) -> Response:
            session, plane, back = session_of(request), plane_of(request), request.url.path
            if session is None:
                return render("login.html", refusal="", back=back)
            try:
                caller, query = caller_of(request, session), {**request.query_params, **request.path_params}
                if problem := problem_of_text("".join(query.values())):
                    raise Misconfigured(problem)
                values = read(plane, caller, query)
                status = values.pop("status", None) or plane.fleet.overview(caller, limit=0)
            except Unauthenticated:
                return render("login.html", refusal="The token of this session has expired or was revoked.", back=back)
            except FleetError as error:
                return render("refused.html", status_of(error), refusal=describe_error(error))
            values |= {
                "status": status,
                "now": status["at"],
                "declared": plane.fleet.declares,
                "user": caller,
                "Role": Role,
                "query": query,
                "back": back,
            }
            return render(
                template, form_secret=session.form_secret, message=sessions_of(request).message_of(session), **values
            )

        router.add_api_route(path, show, name=template)
        return read

    return register


@_page("/", "fleet.html")
def fleet(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Values:
    offset = _number(query, "offset")
    status = plane.fleet.overview(
        caller, search=query.get("q", ""), state=query.get("state", ""), offset=offset, limit=SERVICES_SHOWN
    )
    return {"status": status, "offset": offset, "size": SERVICES_SHOWN}


@_page("/services/{name}", "service.html")
def service(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Values:
    name = query["name"]
    item, recent = plane.fleet.service(caller, name), Page(target=name, limit=RECORDS_SHOWN)
    executions = plane.lists.page(caller, "executions", recent)["items"]
    marks = [(done["at"], done["kind"].removesuffix("_service")) for done in executions if not done["dry_run"]]
    marks += [(change["at"], "drift") for change in plane.lists.page(caller, "foreign", recent)["items"]]
    entries = plane.history.of(caller, name, limit=3 * HISTORY_SHOWN)["items"]
    return {
        "service": item,
        "chart": {"points": plane.trends.of(caller, name), "marks": marks},
        "versions": plane.versions.of(caller, name),
        "rollout": plane.remedies.rollout_progress.of(caller, name, fresh=False)
        if plane.fleet.declares(name)
        else None,
        "history": list(records.history(entries))[:HISTORY_SHOWN],
    }


@_page("/services/{name}/logs", "logs.html")
def logs(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Values:
    return {"logs": plane.logs.of(caller, query["name"])}


@_page("/propose", "propose.html")
def propose(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Values:
    return {"preview": plane.proposing.preview(caller, **action_of(query))}


@_page("/approvals", "approvals.html")
def approvals(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Values:
    page = plane.lists.page(
        caller, "approvals", Page(state="pending", before=_number(query, "before") or None, limit=RECORDS_SHOWN)
    )
    status = plane.fleet.overview(caller, limit=0)
    for approval in page["items"]:
        allowed = status["policy"]["allow_self_approval"]
        approval["grant_refusal"] = grant_refusal(caller, approval, allow_self_approval=allowed)
        approval["decision"] = plane.lists.show(caller, "decisions", approval["decision_id"])
    return {"page": page, "status": status}


@_page("/activity", "activity.html")
def activity(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Values:
    topic = query.get("topic", "actions")
    if topic not in ACTIVITY:
        raise NotFound(f"unknown topic {topic[:40]!r}", hint=f"choose one of {', '.join(ACTIVITY)}")
    wanted = Page(target=query.get("target") or None, before=_number(query, "before") or None, limit=RECORDS_SHOWN)
    unknown = plane.administration.unknown(caller)["items"][:RECORDS_SHOWN]
    return {"topics": ACTIVITY, "topic": topic, "page": plane.lists.page(caller, topic, wanted), "unknown": unknown}


@_page("/records/{id}", "record.html")
def record(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Values:
    topic = formatting.RECORD_TOPICS.get(query["id"][0])
    if topic is None:
        raise NotFound(f"unknown record {query['id'][:40]!r}")
    item, captured = plane.lists.show(caller, topic, query["id"]), None
    if topic == "actions" and item["started_at"] and item["finished_at"]:
        watches = plane.lists.page(caller, "watches", Page(target=item["target"], limit=100))["items"]
        item["watch_id"] = next((watch["id"] for watch in watches if watch["action_id"] == item["id"]), None)
        captured = plane.lists.show(caller, "executions", item["id"])["captured"]
    return {"record": item, "topic": topic, "captured": captured}


@_page("/policy", "policy.html")
def policy(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Values:
    return {"policy": plane.fleet.policy(caller), "offset": _number(query, "offset"), "size": 200}


@_page("/freezes", "freezes.html")
def freezes(plane: ServedPlane, caller: Caller, _: Mapping[str, str]) -> Values:
    return {"frozen": plane.administration.freeze_status(caller)}
