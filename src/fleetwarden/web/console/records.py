"""Rows and field lists for ledger records of any kind."""

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.releases.history import EXTERNAL
from fleetwarden.web.console import formatting
from fleetwarden.web.console.components import USUAL_REASON, Badge
from fleetwarden.web.console.states import badge_of, outcome
from fleetwarden.wording.labels import act

Item = Mapping[str, Any]
_REPEATED = frozenset({"job_id", "short_id", "action_id", "service"})
_LABELS = {"looks": "Checks", "healthy": "Checks passed", "url": "URL", "params": "Parameters", "stands": "Active"}
_JOURNAL_ICONS = {"freeze": "snowflake", "override": "pin", "foreign_change": "pencil", "approval": "hand"}


class Row(NamedTuple):
    """A record in one line: what happened, who did it, and how it ended. `quote` is a person's own text."""

    title: str
    badge: Badge
    page: str
    by: str = ""
    detail: str = ""
    quote: str = ""


def row_of(topic: str, record: Item) -> Row:
    """Summarise a record of any list. An action may have the additions of `app.console.activity`."""
    page = f"/records/{record.get('short_id', record['id'])}"
    if topic in ("actions", "approvals", "decisions"):
        return _request_row(topic, record, page)
    match topic:
        case "incidents":
            page = f"/incidents/{record['id']}"
            return Row(f"Incident: {record['title']}", badge_of(record["state"]), page, detail=record["cause"])
        case "events":
            state = "ended" if record["state"] == "firing" and not record["open"] else record["state"]
            actions = dict.fromkeys(step["action"] for step in record["remediation_log"] if "action" in step)
            remediation = " ".join([record["remediation_status"] or "", *actions]).strip()
            detail = " · ".join(filter(None, [record["target"] or record["subject"], record["severity"], remediation]))
            return Row(f"Alert: {record['summary']}", badge_of(state), page, record["source"], detail)
        case "watches":
            badge = (
                Badge("info", "Being watched", "eye") if record["status"] == "running" else badge_of(record["status"])
            )
            if record["source"] == EXTERNAL:
                return Row(f"Release of {record['target']}", badge, page, "Another tool", record["reason"])
            return Row(
                f"Watch of {record['target']} after its {act(record['kind'])}", badge, page, "", record["reason"]
            )
        case "journal" if record["kind"] == "configuration" and "digest" in record["detail"]:
            return Row(f"A new version of {record['target']} is in force", Badge("quiet", "", "file"), page)
        case "journal":
            tone = "bad" if record["severity"] in ("error", "critical") else "quiet"
            by = (
                ""
                if record["kind"] == "plane" or record["summary"].startswith(f"{record['actor']} ")
                else formatting.actor(record["actor"])
            )
            return Row(record["summary"], Badge(tone, "", _JOURNAL_ICONS.get(record["kind"], "info")), page, by)
    return _hold_or_intent_row(topic, record, page)


def _request_row(topic: str, record: Item, page: str) -> Row:
    by, reason = formatting.who(record), record["reason" if topic == "actions" else "request_reason"]
    if topic == "actions":
        watch = record["watch"]
        badge = outcome(record, watch)
        detail = watch["reason"] if watch and watch["status"] == "failed" else record["detail"] or record["note"]
        detail = detail.partition("; ")[0] if badge.tone in ("bad", "warn") or record["state"] == "abandoned" else ""
        if approvers := [name for name in record["approvers"] if name != by]:
            by += f", approved by {' and '.join(approvers)}"
    elif topic == "approvals":
        badge, detail = badge_of(record["status"]), "" if record["status"] == "closed" else record["note"]
    else:
        badge, detail = badge_of(record["verdict"]), record["reason"].removeprefix("denied, ")
    row = Row(formatting.title_of(record), badge, page, by, detail)
    if not formatting.is_manual(record):
        is_obvious = record["kind"] == Kind.START  # "never started" would read as the action's result
        return row._replace(detail=detail or ("" if is_obvious else reason))
    if topic == "approvals" and record["status"] == "rejected":  # the quote would read as that of the rejection
        return row
    return row if reason == USUAL_REASON or reason.startswith("next step of INC-") else row._replace(quote=reason)


def _hold_or_intent_row(topic: str, record: Item, page: str) -> Row:
    match topic:
        case "freezes":
            badge = Badge("quiet", "Lifted" if record["lifted_at"] else "", "snowflake")
            scope = f"{record['scope']} {record['value']}" if record["value"] else "the fleet"
            return Row(f"Freeze of {scope}", badge, page, record["owner"], quote=record["reason"])
        case "service_overrides":
            badge = Badge("quiet", (record["ended_how"] or "").capitalize(), "pin")
            return Row(f"Override of {record['target']}", badge, page, record["by"], quote=record["reason"])
        case "foreign":
            title = f"{record['target']}: {record['field']} {record['before']} → {record['after']}"
            return Row(title, badge_of(record["state"]), page, record["writer"] or "", record["note"])
        case "quarantines":
            badge = Badge("warn", "Active", "ban") if record["stands"] else Badge("quiet", "Cleared")
            return Row(f"Quarantine of {record['target']} {record['version']}", badge, page, detail=record["reason"])
    title = f"Scaling recommendation for {record.get('target', '')}"
    return Row(title, badge_of(record.get("state", "")), page, detail=record.get("reason", ""))


def fields(record: Item) -> Iterator[tuple[str, str, Any]]:
    """The name, label and value of each field that is set."""
    for name, value in record.items():
        if value and name not in _REPEATED:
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
