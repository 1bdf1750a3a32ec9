"""Rows and field lists for ledger records of any kind."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from fleetwarden.app.responses.overrides import Entry
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.incidents.wording import action_phrase
from fleetwarden.domain.notifications.kinds import NoticeKind
from fleetwarden.presentation.labels import act, asked_for
from fleetwarden.presentation.times import spelled

__all__ = ["Event", "Summary", "fields", "history", "rule_terms", "summary", "value_text"]

Item = Mapping[str, Any]
_IN_HEADING = frozenset({"id", "job_id", "short_id", "state", "status", "verdict", "watch"})
_TECHNICAL = frozenset({
    "at", "digest", "evidence", "fence", "fingerprint", "grace_until", "horizon_at", "intent_id", "key", "kind",
    "numbers", "ok", "policy_digest", "poll_s", "prepared_at", "probes", "request_digest", "service", "usable",
})  # fmt: skip
_LABELS = {"looks": "Checks", "healthy": "Checks passed", "url": "URL", "params": "Parameters", "stands": "Active"}


class Summary(NamedTuple):
    """A record in one table row."""

    title: str
    state: str
    detail: str


class Event(NamedTuple):
    """A row of a service's history. `page` is the path of its record."""

    at: str
    by: str
    summary: Summary
    page: str


def summary(topic: str, record: Item) -> Summary:
    """Summarise a record of any list."""
    title, state, detail = topic.removesuffix("s"), record.get("state", ""), record.get("reason", "")
    match topic:
        case "actions":
            title, (state, detail) = asked_for(record), _outcome(record)
        case "decisions":
            title, state = asked_for(record), record["verdict"]
        case "approvals":
            votes = [f"approved by {vote['by']}" for vote in record["votes"] if vote["decision"] == "approved"]
            title, state = asked_for(record), record["status"]  # the note names who rejected it
            detail = "; ".join(filter(None, [*votes, record["note"]])) or record["request_reason"] or detail
        case "events":
            actions = dict.fromkeys(step["action"] for step in record["remediation_log"] if "action" in step)
            remediation = " ".join([record["remediation_status"] or "", *actions]).strip()
            title, state = record["summary"], "ended" if state == "firing" and not record["open"] else state
            detail = " · ".join(filter(None, [record["severity"], record["source"], remediation]))
        case "watches":
            title = f"watch after {act(record['kind'])}"
            detail = detail or _checks(record)
        case "foreign":
            title, detail = f"{record['field']} {record['before']} → {record['after']}", record["note"]
        case "journal":
            title, state, detail = record["kind"], record["severity"], record["summary"]
    return Summary(title, state, detail)


def _checks(watch: Item) -> str:
    return f"{watch['healthy']} of {watch['looks']} checks passed" if watch["looks"] else ""


def _outcome(action: Item) -> tuple[str, str]:
    """An action's state and detail. One that was executed is only done once its watch has passed."""
    watch, detail = action.get("watch"), action["detail"] or action["note"]
    if watch is None or watch["status"] == "success":
        return action["state"], detail
    if watch["status"] == "running":
        return "verifying", _checks(watch)
    if watch["status"] == "failed":
        return "failed_afterwards", watch["reason"]
    if watch["status"] == "replaced":
        return "unverified", "another action followed before it was verified"
    return "unverified", watch["reason"]


def history(entries: Sequence[Entry], actions: Sequence[Item], incidents: Sequence[Item]) -> list[Event]:
    """The history of a service, newest first. Records that only repeat an action or approval are left out."""
    events, actors = [], {entry["id"]: entry["actor"] for entry in entries}
    for action in actions:
        state, detail = _outcome(action)
        if action["kind"] == Kind.DEPLOY:  # its steps follow the cause, and its release shows them
            detail = detail.partition("; ")[0]
        title = _phrase(action) + (" (dry run)" if action["dry_run"] else "")
        row = Summary(title, state, "" if state == "succeeded" else detail)
        by = actors.get(action["id"]) or str(action["requested_by"])
        events.append(Event(action["started_at"] or action["at"], by, row, f"/records/{action['id']}"))
    for entry in entries:
        record = entry["record"]
        if entry["id"].startswith("N-"):  # its `what` is a journal topic, which may be "approval"
            housekeeping = entry["what"] == "image" and record["severity"] == "info"
            if entry["what"] == "approval" or housekeeping or _repeats(record["detail"]):
                continue
            row = Summary(record["summary"], "", "")
        elif entry["what"] == "approval":
            row = summary("approvals", record)._replace(title=f"{_phrase(record)} requested")
        elif entry["what"] == "decision" and record["verdict"] == "deny":
            row = summary("decisions", record)._replace(title=f"{_phrase(record)} requested")
        else:
            continue
        events.append(Event(entry["at"], entry["actor"], row, f"/records/{record.get('short_id', entry['id'])}"))
    events += [
        Event(
            each["opened_at"], "", Summary(f"Incident: {each['title']}", each["state"], ""), f"/incidents/{each['id']}"
        )
        for each in incidents
    ]
    return sorted(events, key=lambda event: event.at, reverse=True)


def _phrase(request: Item) -> str:
    phrase = action_phrase(request["kind"], request["params"])
    return phrase[:1].upper() + phrase[1:]


def _repeats(detail: Item) -> bool:
    """Whether a journal entry only announces an action, its outcome, its watch, an incident or an approval."""
    if detail.get("notification") in (NoticeKind.ACTION, NoticeKind.APPROVAL, NoticeKind.UNKNOWN_OUTCOME):
        return True
    if detail.keys() == {"decision", "state"}:  # a change of images, whose outcome follows
        return bool(detail["state"] == "started")
    announcements = ({"action", "code", "state"}, {"action", "decision"}, {"approval", "decision"})
    return set(detail) in announcements or ("watch" in detail and "quarantine" not in detail) or "incident" in detail


def fields(record: Item, *, technical: bool) -> Iterator[tuple[str, str, Any]]:
    """The name, label and value of each field that is set: either the technical ones or the others."""
    for name, value in record.items():
        if value and name not in _IN_HEADING and value != record["id"] and (name in _TECHNICAL) == technical:
            yield name, _LABELS.get(name, name.removesuffix("_id").replace("_", " ").capitalize()), value


def value_text(value: object) -> str:
    """A JSON value as plain text, such as `hours: 02:00-04:00, days: (sat, sun)`."""

    def nested(item: object) -> str:
        return f"({value_text(item)})" if isinstance(item, Mapping | list | tuple) else value_text(item)

    if isinstance(value, Mapping):
        return ", ".join(f"{name}: {nested(item)}" for name, item in value.items() if item not in (None, "", [], {}))
    if isinstance(value, list | tuple):
        return ", ".join(map(nested, value))
    return ("yes" if value else "no") if isinstance(value, bool) else str(value)


def rule_terms(rule: Item, defaults: Item | None = None) -> Iterator[str]:
    """A policy rule's conditions and limits, with the limits that an automatic one inherits."""
    limits = ("rate_limit", "blast_radius") if defaults and str(rule.get("tier")).startswith("auto") else ()
    inherited = {name: (defaults or {}).get(name) for name in limits if not rule.get(name)}
    for name, value in {**rule, **inherited}.items():
        if not value or name in ("kind", "target", "tier", "where"):
            continue
        label = "default " * (name in inherited) + name.replace("_", " ")
        if isinstance(value, Mapping) and "window_s" in value:
            yield f"{label}: {value.get('max', value.get('max_targets'))} per {spelled(value['window_s'])}"
        else:
            yield label if value is True else f"{label}: {value_text(value)}"
