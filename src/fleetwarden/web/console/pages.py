"""The console's pages.  Each is read under the caller's roles, and shows an error instead of a partial view."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, TypeAlias, TypedDict
from urllib.parse import quote, urlencode

from fastapi import APIRouter, Request, Response

from fleetwarden.app.auth.identity import Caller, Role, SignInEnded, Unauthenticated
from fleetwarden.app.fleet.trends import SPAN_S
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import FleetError, Misconfigured, NotFound
from fleetwarden.domain.images import digest_in
from fleetwarden.domain.policy.validation import replica_param
from fleetwarden.ports.stores import Page
from fleetwarden.presentation.help_entries import entries as help_entries
from fleetwarden.presentation.labels import act
from fleetwarden.presentation.postmortem import markdown
from fleetwarden.web.api.context import ServedPlane, plane_of
from fleetwarden.web.api.errors import status_of
from fleetwarden.web.api.fields import problem_of_text
from fleetwarden.web.console import formatting, records
from fleetwarden.web.console.browser import caller_of, describe_error, render, session_of
from fleetwarden.web.console.help import html_of
from fleetwarden.web.console.steps import Steps

__all__ = ["action_of", "router"]

SERVICES_SHOWN = 50
RECORDS_SHOWN = 25
HISTORY_SHOWN = 10
INCIDENTS_SHOWN = 5
MERGES_MAX = 10
LINES_SHOWN = 500
LINES_SEARCHED = 5000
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
Reader: TypeAlias = Callable[[ServedPlane, Caller, Mapping[str, str]], Values | Response]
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
    if fields.get("definition") and kind in (Kind.RESTART, Kind.ROLLBACK):  # a version may have several revisions
        params["definition"] = fields["definition"]
    if fields.get("snapshot") and kind == Kind.ROLLBACK:
        params["snapshot"] = fields["snapshot"]
    if fields.get("data") and kind == Kind.ROLLBACK:
        params["data"] = fields["data"]
    if fields.get("replica") and kind == Kind.RESTART:
        params["replica"] = replica_param(fields["replica"])
    return {"kind": kind, "target": fields.get("target", "").strip(), "params": params}


def _number(fields: Mapping[str, str], name: str) -> int:
    text = fields.get(name) or "0"
    if not re.fullmatch(r"[0-9]{1,18}", text):
        raise Misconfigured(f"invalid {name}: {text[:40]!r}; expected a whole number")
    return int(text)


def _page(path: str, template: str = "") -> Callable[[Reader], Reader]:
    """Serve a template with the values that the decorated function reads, or the download that it returns."""

    def register(read: Reader) -> Reader:
        def show(request: Request) -> Response:
            plane, here = plane_of(request), quote(request.scope["path"])
            back = f"{here}?{urlencode(request.query_params)}".removesuffix("?")
            try:
                if (session := session_of(request)) is None:
                    return render(request, "login.html", refusal="", back=back)
                caller, query = caller_of(request, session), {**request.query_params, **request.path_params}
                if problem := problem_of_text("".join(query.values())):
                    raise Misconfigured(problem)
                if isinstance(values := read(plane, caller, query), Response):
                    return values
                status = values.pop("status", None) or plane.fleet.plane_status(caller)
                breakers = plane.components.storms.status(caller)["open"]
            except SignInEnded as error:
                return render(request, "login.html", refusal=describe_error(error), back=back)
            except Unauthenticated:
                refusal = "The token of this session has expired or was revoked."
                return render(request, "login.html", refusal=refusal, back=back)
            except FleetError as error:
                return render(request, "refused.html", status_of(error), refusal=describe_error(error))
            values |= {
                "status": status,
                "breakers": breakers,
                "now": status["at"],
                "follows": plane.components.updates.in_use(),
                "declared": plane.fleet.declares,
                "user": caller,
                "Role": Role,
                "query": query,
                "filters": dict(request.query_params),
                "here": here,
                "back": back,
            }
            message = session.flash if session.flash and session.flash.page == request.scope["path"] else None
            return render(request, template, form_secret=session.form_secret, message=message, **values)

        router.add_api_route(path, show, name=path)
        return read

    return register


def _download(text: str, name: str, media_type: str) -> Response:
    return Response(
        text, media_type=media_type, headers={"Content-Disposition": f'attachment; filename="{quote(name)}"'}
    )


@_page("/", "fleet.html")
def fleet(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Values:
    offset, filters = (
        _number(query, "offset"),
        {name: query.get(name, "") for name in ("state", "group", "host", "sort")},
    )
    status = plane.fleet.overview(caller, search=query.get("q", ""), offset=offset, limit=SERVICES_SHOWN, **filters)
    opened = plane.components.incidents.views.page(caller, Page(state="open"))["items"]
    opened.sort(
        key=lambda each: (each["state"] != "open", all(step["action"] == "inspect" for step in each["next_steps"]))
    )
    steps = Steps(plane, caller, status)
    return {
        "status": status,
        "offset": offset,
        "size": SERVICES_SHOWN,
        "groups": plane.fleet.groups(caller),
        "hosts": plane.fleet.hosts(caller),
        "applications": plane.fleet.applications(caller),
        "incidents": [(incident, steps.of(incident)) for incident in opened[:INCIDENTS_SHOWN]],
        "more_incidents": len(opened) > INCIDENTS_SHOWN,
        "updates": _updates(plane, caller),
        "names": plane.versions.names(caller, [each["name"] for each in status["services"]]),
    }


@_page("/updates", "updates.html")
def updates(plane: ServedPlane, caller: Caller, _: Mapping[str, str]) -> Values:
    found, status = plane.components.updates.operations.list(caller), plane.fleet.plane_status(caller)
    names = plane.versions.names(caller, [each["service"] for each in found["items"]])
    return {**found, "status": status, "names": names, "pending": Steps(plane, caller, status).pending}


def _updates(plane: ServedPlane, caller: Caller) -> Mapping[str, Mapping[str, Any]]:
    """By service, for those that have a new image."""
    return {name: each for name, each in _followers(plane, caller).items() if each["available"]}


def _followers(plane: ServedPlane, caller: Caller) -> Mapping[str, Mapping[str, Any]]:
    """Return the update state of each service that follows a registry."""
    updates = plane.components.updates
    items = updates.operations.list(caller, named=False)["items"] if updates.in_use() else ()
    return {each["service"]: each for each in items}


@_page("/incidents", "incidents.html")
def incidents(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Values:
    views, status = plane.components.incidents.views, plane.fleet.plane_status(caller)
    before, steps = _number(query, "before") or None, Steps(plane, caller, status)
    opened = views.page(caller, Page(state="open", before=_number(query, "open_before") or None, limit=RECORDS_SHOWN))
    return {
        "status": status,
        "incidents": [(incident, steps.of(incident)) for incident in opened["items"]],
        "names": plane.versions.names(caller, [each["service"] for each in opened["items"]]),
        "open_next": opened["next"],
        "page": views.page(caller, Page(state="resolved", before=before, limit=RECORDS_SHOWN)),
    }


@_page("/incidents/{id}", "incident.html")
def incident(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Values:
    views, status = plane.components.incidents.views, plane.fleet.plane_status(caller)
    item = asked = views.show(caller, query["id"])
    for _ in range(MERGES_MAX):  # the link in an earlier notification leads straight to the current next step
        if item["merged_into"]:
            item = views.show(caller, item["merged_into"])
    merged = asked if asked is not item else None
    steps = Steps(plane, caller, status).of(item)
    names = plane.versions.names(caller, [each["name"] for each in item["services"]])
    return {"status": status, "incident": item, "merged": merged, "steps": steps, "names": names}


@_page("/incidents/{id}/markdown")
def incident_as_markdown(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Response:
    item = plane.components.incidents.views.show(caller, query["id"])
    return _download(markdown(item), f"{item['id']}.md", "text/markdown")


@_page("/services/{name}", "service.html")
def service(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Values:
    name, views = query["name"], plane.components.incidents.views
    item, recent = plane.fleet.service(caller, name), Page(target=name, limit=RECORDS_SHOWN)
    status = plane.fleet.plane_status(caller)
    actions = _with_watches(plane, caller, plane.lists.page(caller, "actions", recent)["items"])
    marks = [(each["started_at"], act(each["kind"])) for each in actions if each["started_at"] and not each["dry_run"]]
    marks += [(change["at"], "drift") for change in plane.lists.page(caller, "foreign", recent)["items"]]
    entries = plane.history.of(caller, name, limit=3 * HISTORY_SHOWN)["items"]
    span_s = 3600 if query.get("span") == "hour" else SPAN_S
    figures, usage_problem = plane.replicas.of(caller, name)
    follower = _followers(plane, caller).get(name)
    current, steps = views.of_service(caller, name), Steps(plane, caller, status)
    return {
        "status": status,
        "service": item,
        "incidents": [] if current is None else [(current, steps.of(current))],
        "request": item["approval"] and steps.pending.get(item["approval"]["short_id"]),
        "follower": follower,
        "update": follower if follower and follower["available"] else None,
        "versions": (versions := plane.versions.of(caller, name)),
        "names": versions.get("version_names", {}),
        "releases": plane.versions.releases(caller, name),
        "snapshots": plane.components.snapshots.by_service(caller, name).get(name, ()),
        "chart": {"series": plane.trends.of(caller, name, span_s), "marks": marks},
        "figures": figures,
        "usage_problem": usage_problem,
        "quarantined": _quarantined(plane, caller, name),
        "rollout": plane.components.rollout_progress.of(caller, name, fresh=False)
        if plane.fleet.declares(name)
        else None,
        "history": records.history(entries, actions, views.page(caller, recent)["items"])[:HISTORY_SHOWN],
    }


def _with_watches(plane: ServedPlane, caller: Caller, actions: list[Values]) -> list[Values]:
    """Add to each action the `watch` that verified it, or None."""
    done = [action for action in actions if action["state"] == "succeeded"]
    watches = plane.lists.watches_of(caller, [action["id"] for action in done]) if done else {}
    return [{**action, "watch": watches.get(action["id"])} for action in actions]


def _quarantined(plane: ServedPlane, caller: Caller, name: str) -> dict[str, str]:
    """The reason of each version's active quarantine."""
    found = plane.lists.page(caller, "quarantines", Page(target=name, limit=100))["items"]
    return {each["version"]: each["reason"] for each in found if each["stands"]}


def _logs(plane: ServedPlane, caller: Caller, query: Mapping[str, str], lines_max: int) -> Values:
    """The replicas' last lines that contain `q`, in any case."""
    found, wanted = plane.logs.of(caller, query["name"], lines_max), query.get("q", "").casefold()
    found["instances"] = [
        {**replica, "lines": [line for line in replica["lines"] if wanted in line.casefold()]}
        for replica in found["instances"]
    ]
    return found


@_page("/services/{name}/logs", "logs.html")
def logs(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Values:
    if elsewhere := plane.logs.elsewhere(caller, query["name"]):
        return {"logs": {"service": query["name"]}, "elsewhere": elsewhere}
    found = _logs(plane, caller, query, LINES_SEARCHED if query.get("q") else LINES_SHOWN)
    return {"logs": found, "elsewhere": "", "shown": LINES_SHOWN, "searched": LINES_SEARCHED}


@_page("/services/{name}/logs/download")
def logs_as_text(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Response:
    found = _logs(plane, caller, query, LINES_SEARCHED)
    lines = [f"{found['service']}#{each['id']} {line}\n" for each in found["instances"] for line in each["lines"]]
    if found["problem"]:
        lines.append(f"({found['problem']})\n")
    return _download("".join(lines), f"{found['service']}.log", "text/plain")


@_page("/propose", "propose.html")
def propose(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Values:
    action, break_glass = action_of(query), query.get("break_glass") == "yes"
    name = action["target"]
    if not action["params"] and action["kind"] in (Kind.DEPLOY, Kind.SCALE):  # an incident's step names no parameter
        desired = plane.fleet.service(caller, name)["desired"]
        wanted: Values
        wanted = {"version": desired["version"]} if action["kind"] == Kind.DEPLOY else {"replicas": desired["replicas"]}
        action["params"] = {key: value for key, value in wanted.items() if value is not None}
    preview = plane.proposing.preview(caller, **action, break_glass=break_glass)
    names = plane.versions.names(caller, [name])
    if action["kind"] == Kind.DEPLOY and not digest_in(version := action["params"].get("version", "")):
        names.pop(version, None)  # the tag may have moved
    blocked = preview["verdict"] in ("deny", "queue_approval") and not break_glass
    glass_helps = blocked and plane.proposing.preview(caller, **action, break_glass=True)["verdict"] not in (
        "deny",
        preview["verdict"],
    )
    stops = action["kind"] == Kind.STOP or action["params"].get("replicas") == 0
    status = plane.fleet.plane_status(caller)
    may_approve = status["policy"]["allow_self_approval"] and caller.may(Role.APPROVER, plane.fleet.group_of(name))
    return {
        "status": status,
        "preview": preview,
        "names": names,
        "may_approve": may_approve and preview["verdict"] == "queue_approval",
        "break_glass": break_glass,
        "glass_helps": glass_helps,
        "quarantined": _quarantined(plane, caller, name),
        "dependants": plane.fleet.dependants(caller, name) if stops else [],
    }


@_page("/approvals", "approvals.html")
def approvals(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Values:
    status, offset = plane.fleet.plane_status(caller), _number(query, "offset")
    pending = list(Steps(plane, caller, status).pending.values())
    pending.sort(key=lambda approval: approval["evidence"].get("status") != "down")  # outages first, then by age
    ended, others = None, pending
    if only := query.get("id"):
        pending = [approval for approval in pending if approval["short_id"] == only]
        with suppress(NotFound, Misconfigured):
            ended = None if pending else plane.lists.show(caller, "approvals", only)
    shown = pending[offset : offset + RECORDS_SHOWN]
    for approval in shown:
        approval["decision"] = plane.lists.show(caller, "decisions", approval["decision_id"])
        stops = approval["kind"] == Kind.STOP or approval["params"].get("replicas") == 0
        approval["dependants"] = plane.fleet.dependants(caller, approval["target"]) if stops else []
    return {
        "status": status,
        "pending": pending,
        "ended": ended,
        "others": [each for each in others if ended and each["target"] == ended["target"]],
        "shown": shown,
        "offset": offset,
        "size": RECORDS_SHOWN,
        "updates": _updates(plane, caller),
        "names": plane.versions.names(caller, [each["target"] for each in (*shown, ended) if each]),
    }


@_page("/activity", "activity.html")
def activity(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Values:
    topic = query.get("topic", "actions")
    if topic not in ACTIVITY:
        raise NotFound(f"unknown topic {topic[:40]!r}", hint=f"choose one of {', '.join(ACTIVITY)}")
    wanted = Page(target=query.get("target") or None, before=_number(query, "before") or None, limit=RECORDS_SHOWN)
    unknown = plane.administration.unknown(caller)["items"][:RECORDS_SHOWN]
    page = plane.lists.page(caller, topic, wanted)
    if topic == "actions":
        page["items"] = _with_watches(plane, caller, page["items"])
    names = plane.versions.names(caller, {each["target"] or "" for each in page["items"]})
    return {"topics": ACTIVITY, "topic": topic, "page": page, "unknown": unknown, "names": names}


@_page("/records/{id}", "record.html")
def record(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Values:
    topic = formatting.RECORD_TOPICS.get(query["id"][0])
    if topic is None:
        raise NotFound(f"unknown record {query['id'][:40]!r}")
    item, captured = plane.lists.show(caller, topic, query["id"]), None
    output = None
    if topic == "actions" and item["started_at"] and item["finished_at"]:
        [item] = _with_watches(plane, caller, [item])
        item["watch_id"] = item["watch"] and item["watch"]["id"]
        captured = plane.lists.show(caller, "executions", item["id"])["captured"]
        if item["kind"] == Kind.DEPLOY and records.summary(topic, item).state != "succeeded":
            output = _output_after(plane, caller, item)
    names = plane.versions.names(caller, [item.get("target") or ""])
    return {"record": item, "topic": topic, "captured": captured, "output": output, "names": names}


def _output_after(plane: ServedPlane, caller: Caller, deploy: Values) -> Mapping[str, Any] | None:
    """The last output of the version that a failed deploy started, from its incident."""
    views, version = plane.components.incidents.views, deploy["params"].get("version", "")
    for each in views.page(caller, Page(target=deploy["target"], limit=RECORDS_SHOWN))["items"]:
        if (each["resolved_at"] or deploy["at"]) >= deploy["at"]:
            item = views.show(caller, each["id"])
            output, tried = item["output"], {entry["ref"] for entry in item["tried"]}
            if output and deploy["id"] in tried and output["version"] in ("", version):
                return {**output, "incident": item["id"]}
    return None


@_page("/policy", "policy.html")
def policy(plane: ServedPlane, caller: Caller, query: Mapping[str, str]) -> Values:
    suggestions = plane.components.suggestions.latest(caller)
    return {
        "policy": plane.fleet.policy(caller),
        "suggestions": suggestions,
        "offset": _number(query, "offset"),
        "size": 200,
    }


@_page("/freezes", "freezes.html")
def freezes(plane: ServedPlane, caller: Caller, _: Mapping[str, str]) -> Values:
    return {"frozen": plane.administration.freeze_status(caller), "kinds": plane.administration.freezable_kinds(caller)}


@_page("/help/{entry}", "help.html")
def help_entry(_plane: ServedPlane, _caller: Caller, query: Mapping[str, str]) -> Values:
    if (entry := help_entries().get(query["entry"])) is None:
        raise NotFound(f"unknown help entry {query['entry'][:40]!r}")
    return {"title": entry.title, "body": html_of(entry)}
