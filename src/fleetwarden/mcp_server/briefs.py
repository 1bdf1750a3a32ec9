"""Reduce the API's responses to what a diagnosis needs. Each brief begins with what is wrong."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from fleetwarden.domain.availability.judgement import Availability
from fleetwarden.mcp_server.size import Json, shortened
from fleetwarden.wording.labels import counted, setting_change
from fleetwarden.wording.postmortem import outcome_facts

Item = Mapping[str, Any]
RECORD_FIELDS = {
    "approvals": ("id", "at", "kind", "target", "params", "effect", "status", "requested_by", "request_reason", "note"),
    "decisions": ("id", "at", "kind", "target", "params", "verdict", "requested_by", "reason"),
    "actions": ("id", "at", "kind", "target", "params", "state", "requested_by", "detail"),
    "events": ("id", "at", "service", "subject", "severity", "state", "open", "summary"),
    "watches": ("id", "at", "service", "kind", "version", "from_version", "status", "reason"),
}
PROBLEM_MAX = 240  # characters about one service in the fleet's status
LINE_MAX = 300
REPLICAS_MAX = 5
_AS_INTENDED = (Availability.SERVING, Availability.SCALED_TO_ZERO, Availability.COMPLETED, Availability.PRESUMED_JOB)


def picked(item: Item | None, *names: str) -> Json:
    return {name: (item or {}).get(name) for name in names}


def fleet(status: Item, services: Sequence[Item], incidents: Sequence[Item]) -> Json:
    """The status of these services. Those without a problem are only named."""
    troubled, names = sorted(filter(_problem, services), key=_urgency), {each["name"] for each in services}
    summary = f"{len(troubled)} of {counted(len(services), 'service')} may need attention"
    return {
        "summary": summary if troubled else f"no problem is known in {counted(len(services), 'service')}",
        "stale": status.get("stale"),
        "problems": [shortened(_in_one_line(each), PROBLEM_MAX) for each in troubled],
        "open_incidents": [f"{each['id']}: {each['title']}" for each in incidents],
        "recent_releases": [_recent(each) for each in status.get("recent_releases", ()) if each["service"] in names],
        "freezes": [_freeze(each) for each in status["freezes"]],
        "freeze_file": status["freeze_file"],
        "approvals_waiting": status["approvals_waiting"] or None,
        "actions_with_unknown_outcome": status["outcome_unknown"] or None,
        "warnings": [*status["warnings"], *(each["text"] for each in status["concerns"])],
        "plane_health": None if status["health"] == "healthy" else status["health"],
        "at": status["at"],
        "other_services": [each["name"] for each in services if not _problem(each)],
    }


def _recent(release: Item) -> str:
    name = " ".join(filter(None, (release["service"], release["version"])))
    return f"{release['at']} {name}, by {release['tool'] or release['origin']}: {release['phase']}"


def _urgency(service: Item) -> tuple[bool, bool, bool]:
    """Outages come first, and services that are stopped on purpose or only have a note come last."""
    stopped = service["availability"] == Availability.STOPPED
    return stopped, service["status"] != "down", service["status"] == "up"


def _problem(service: Item) -> str:
    """Return the problem of a service, or ""."""
    failing = service["availability"] not in _AS_INTENDED
    observed = service["observed"] or {}
    detail = "" if observed.get("detail", "") in service["reason"] else observed["detail"]
    parts = [detail, service["reason"]] if failing else []
    scaling = service["scaling"]
    if scaling and scaling["raw"] > scaling["current"]:
        parts.append(f"the load needs {scaling['raw']} replicas, and it has {scaling['current']}: {scaling['reason']}")
    elif scaling and scaling["code"] == "skip_metrics":
        parts.append(f"autoscaling is on hold: {scaling['reason']}")
    return "; ".join(dict.fromkeys(filter(None, parts or service["notes"][:1])))


def _state(service: Item) -> str:
    wanted = service["desired"]["replicas"] if service["desired"]["state"] == "running" else 0
    return f"{service['availability']}, {service['ready']} of {wanted} ready"


def _in_one_line(service: Item) -> str:
    return f"{service['name']} ({_state(service)}): {_problem(service) or 'no problem is known'}"


def _freeze(freeze: Item) -> str:
    scope = " ".join(filter(None, (freeze["scope"], freeze["value"])))
    return f"{freeze['id']} on {scope}, by {freeze['owner']}, until {freeze['until'] or 'lifted'}: {freeze['reason']}"


def explanation(service: Item, explained: Item, dependencies: Sequence[Item]) -> Json:
    """One service: its problem, and what the plane does about it or waits for."""
    replicas = sorted(service["instances"], key=lambda each: each["status"] == "up")[:REPLICAS_MAX]
    return {
        "problem": _problem(service) or "none is known to the plane",
        "state": _state(service),
        "at": service["at"],
        "alerts": [picked(each, "name", "state", "summary", "runbook_url", "since") for each in service["alerts"]],
        "depends_on": [_in_one_line(each) for each in sorted(dependencies, key=_urgency)],
        "plane": {
            "proposes": picked(explained["proposed"], "kind", "params"),
            "reason": explained["reason"],
            "would_change_if": explained["would_change_if"],
            "approval": picked(service["approval"], "id", "status", "kind", "params", "effect", "request_reason"),
            "open_action": picked(service["open_action"], "id", "state", "kind", "params"),
            "last_action": picked(service["last_action"], "action_id", "at", "kind", "ok", "detail"),
            "mode": None if service["acts"] else f"{service['mode']}: actions are not executed",
        },
        "freezes": [_freeze(each) for each in service["freeze"] or ()],
        "notes": [*explained["notes"], *(each["text"] for each in explained["concerns"])],
        "scaling": _scaling(service["scaling"]),
        "desired": service["desired"],
        "replicas": [picked(each, "id", "status", "version", "port", "started_at", "detail") for each in replicas],
    }


def _scaling(scaling: Item | None) -> Json | None:
    if scaling is None:
        return None
    return {
        **picked(scaling, "code", "reason", "current", "limits"),
        "signals": [picked(each, "signal", "value", "aggregation", "target", "reason") for each in scaling["signals"]],
    }


def release(entry: Item, names: Mapping[str, str]) -> Json:
    changes = entry["changes"]
    unknown = "not available" if entry["before"] is not None else None
    return {
        **picked(entry, "at", "version", "before", "origin", "tool", "action_id", "phase", "runs", "problem"),
        "name": names.get(entry["version"]),
        "changes": unknown if changes is None else [setting_change(each) for each in changes] or "only the version",
    }


def output(logs: Item, lines_max: int) -> Json:
    """The replicas' last lines, failing replicas first."""
    replicas = sorted(logs["instances"], key=lambda each: (not each["ended"], each["status"] in ("up", "alive")))
    return {"problem": logs["problem"], "replicas": [_replica_output(each, lines_max) for each in replicas]}


def _replica_output(replica: Item, lines_max: int) -> Json:
    lines = _without_repeats(replica["lines"])
    return {
        **picked(replica, "id", "status", "version", "ended", "warnings"),
        "has_earlier_lines": replica["cut"] or len(lines) > lines_max or None,
        "lines": lines[-lines_max:] or "none",
    }


def _without_repeats(lines: Sequence[str]) -> list[str]:
    """Keep each line at its last occurrence, with its count, so that a crash loop does not fill the reply."""
    counts = Counter(reversed(lines))
    return [shortened(line, LINE_MAX) + f" [{count} times]" * (count > 1) for line, count in reversed(counts.items())]


def incident(item: Item) -> Json:
    return {
        **picked(item, "id", "title", "state", "service", "opened_at", "cause", "progress", "blocked_by"),
        "next_steps": [f"{step['label']}: {step['command']}" for step in item["next_steps"]],
    }


def incident_detail(item: Item) -> Json:
    return {
        **incident(item),
        **picked(item, "impact", "resolved_at", "merged_into", "output", "approvals"),
        **{term.lower(): text for term, text in outcome_facts(item).items()},
        "services": [f"{each['name']}: {each['ready']} of {each['total']} ready" for each in item["services"]],
        "timeline": [" ".join(filter(None, (each["at"], each["ref"], each["text"]))) for each in item["timeline"]],
    }
