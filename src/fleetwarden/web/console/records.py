"""Rows and field lists for ledger records of any kind."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from fleetwarden.app.responses.overrides import Entry
from fleetwarden.presentation.labels import act, asked_for
from fleetwarden.presentation.times import spelled

__all__ = ["Summary", "fields", "history", "rule_terms", "summary", "value_text"]

Item = Mapping[str, Any]
_IN_HEADING = frozenset({"id", "job_id", "short_id", "state", "status", "verdict"})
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


def summary(topic: str, record: Item) -> Summary:
    """Summarise a record of any list."""
    title, state, detail = topic.removesuffix("s"), record.get("state", ""), record.get("reason", "")
    match topic:
        case "actions":
            title, detail = asked_for(record), record["detail"] or record["note"]
        case "decisions":
            title, state = asked_for(record), record["verdict"]
        case "approvals":
            votes = [f"{vote['decision']} by {vote['by']}" for vote in record["votes"]]
            title, state = asked_for(record), record["status"]
            detail = "; ".join(filter(None, [*votes, record["note"]])) or record["request_reason"] or detail
        case "events":
            actions = dict.fromkeys(step["action"] for step in record["remediation_log"] if "action" in step)
            remediation = " ".join([record["remediation_status"] or "", *actions]).strip()
            title, state = record["summary"], "ended" if state == "firing" and not record["open"] else state
            detail = " · ".join(filter(None, [record["severity"], record["source"], remediation]))
        case "watches":
            title = f"watch after {act(record['kind'])}"
            detail = detail or f"{record['healthy']} of {record['looks']} checks passed"
        case "foreign":
            title, detail = f"{record['field']} {record['before']} → {record['after']}", record["note"]
        case "journal":
            title, state, detail = record["kind"], record["severity"], record["summary"]
    return Summary(title, state, detail)


def history(entries: Sequence[Entry]) -> Iterator[tuple[Entry, Summary]]:
    """One row per event: decisions and notifications that only repeat an action or approval are left out."""
    executed = {entry["id"] for entry in entries if entry["what"] == "execution"}
    shown: set[str] = set()
    for entry in entries:
        record = entry["record"]
        if entry["id"] in shown:  # an earlier state of an action whose outcome was unknown
            continue
        shown.add(entry["id"])
        if entry["id"].startswith("N-"):  # its `what` is a journal topic, which may be "approval"
            if entry["what"] != "approval" and not _repeats(record["detail"]):
                yield entry, summary("journal", record)
        elif entry["what"] == "execution":
            state = "succeeded" if record["state"] == "executed" else record["state"]
            yield entry, Summary(act(record["kind"]), state, record["detail"])
        elif entry["what"] == "approval":
            yield entry, summary("approvals", record)
        elif record["action_id"] not in executed and record["verdict"] != "queue_approval":
            yield entry, summary("decisions", record)


def _repeats(detail: Item) -> bool:
    """Whether a journal entry only announces an action, its outcome or a new approval."""
    return set(detail) in ({"action", "code", "state"}, {"action", "decision"}, {"approval", "decision"})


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


def rule_terms(rule: Item) -> Iterator[str]:
    """A policy rule's conditions and limits."""
    for name, value in rule.items():
        if not value or name in ("kind", "target", "tier", "where"):
            continue
        label = name.replace("_", " ")
        if isinstance(value, Mapping) and "window_s" in value:
            yield f"{label}: {value.get('max', value.get('max_targets'))} per {spelled(value['window_s'])}"
        else:
            yield label if value is True else f"{label}: {value_text(value)}"
