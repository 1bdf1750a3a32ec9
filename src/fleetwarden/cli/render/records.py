"""Render lists as tables, and single records in full, from API responses."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from fleetwarden.cli.render.captures import show_captured
from fleetwarden.cli.render.events import show_log
from fleetwarden.cli.terminal import Screen
from fleetwarden.domain.images import abbreviated
from fleetwarden.wording.labels import TONES, asked_for, done_words, requester, status_word, work_kind
from fleetwarden.wording.times import ago, localised, parsed, shown
lazy from fleetwarden.app.responses import autoscaling, core, events, notifications, overrides, rollouts

Item = Mapping[str, Any]
Row = Callable[[Any, Any], Sequence[object]]
_STATE_KEYS = frozenset({"state", "status", "verdict"})
_ITEM_MAX = 160  # longer list items are expanded over several lines


class Layout(NamedTuple):
    """A table layout: headings, a row formatter and the message for an empty list."""

    head: Sequence[str]
    row: Row
    empty: str


def _decision_row(item: core.Decision, now: Any) -> Sequence[object]:
    reason = localised(str(item.get("reason") or ""), now)
    return (
        item["id"],
        shown(item["at"], now),
        asked_for(item),
        status_word(item["verdict"]),
        requester(item),
        item.get("action_id") or item.get("approval_id") or "–",
        reason,
    )


def _execution(item: core.Execution, now: Any) -> Sequence[object]:
    state = "done" if item.get("ok") and not item.get("dry_run") else status_word(item["state"])
    subject, detail = f"{item['target']}: {done_words(item)}", localised(str(item["detail"]), now)
    return item["id"], shown(item["at"], now), abbreviated(subject), state, item["decision_id"], abbreviated(detail)


def _action(item: core.Action, now: Any) -> Sequence[object]:
    detail = item.get("note") or item.get("detail") or ""
    state = status_word(item["state"])
    subject, detail = abbreviated(asked_for(item)), abbreviated(localised(str(detail), now))
    return item["id"], shown(item["at"], now), subject, state, item["decision_id"], detail


def _work(item: core.Work, now: Any) -> Sequence[object]:
    detail = item.get("error") or (item.get("result") or {}).get("detail") or ""
    if item["state"] == "ready":
        detail = f"next {ago(item['not_before'], now)}" + (f": {detail}" if detail else "")
    tries = f"{item['attempts']} of {item['attempts_max']}"
    subject = f"{work_kind(item['kind'])}" + (f": {item['target']}" if item.get("target") else "")
    return item["id"], shown(item["at"], now), subject, status_word(item["state"]), tries, localised(str(detail), now)


def _message_row(item: notifications.Sent, now: Any) -> Sequence[object]:
    summary = item["lines"][0]["summary"] if item["lines"] else ""
    detail = summary + (f" (and {item['notices'] - 1} more)" if item["notices"] > 1 else "")
    if item.get("error"):
        detail = f"{item['error']}: {detail}"
    state = str(item["state"])
    if state == "waiting" and item["attempts"]:
        state = f"failed, next {ago(item['next_at'], now)}"
    return item["id"], shown(item["at"], now), item["target"], state, item["attempts"], localised(detail, now)


def _report_row(item: Item, now: Any) -> Sequence[object]:
    counts = ("proposed", "waiting", "deferred", "drained", "expired")
    parts = [f"{item[name]} {name}" for name in counts if item.get(name)]
    for name in ("prepared", "queued", "denied", "problems"):
        listed = item.get(name) or ()
        if listed:
            parts.append(f"{name}: {', '.join(map(str, listed))}")
    detail = localised("; ".join(parts), now)
    return item["id"], shown(item["at"], now), item["kind"], status_word(item.get("status", "")), detail or "–"


def _journal(item: core.Journal, now: Any) -> Sequence[object]:
    summary = localised(str(item["summary"]), now)
    return item["id"], shown(item["at"], now), item["severity"], item["kind"], item.get("actor") or "–", summary


def _foreign_change(item: overrides.ForeignChange, now: Any) -> Sequence[object]:
    change = f"{item['target']}: {item['field']} {item['before']} → {item['after']}"
    until = f" until {shown(item['hold_until'], now)}" if item["state"] == "held" and item.get("hold_until") else ""
    detail = localised(str(item.get("note") or ""), now)
    return item["id"], shown(item["at"], now), change, f"{item['state']}{until}", item.get("writer") or "–", detail


def _intent_row(item: autoscaling.Intent, now: Any) -> Sequence[object]:
    change = f"{item['service']} {item['observed']} → {item['desired']}"
    actor = "a person" if item["operation"] == "override" else item["decision_id"]
    detail = localised(str(item.get("note") or ""), now)
    state = "pinned by an override" if item["operation"] == "override" else status_word(item["state"])
    state = "done, overtaken" if item.get("overtaken_by") else state
    return item["id"], shown(item["at"], now), f"{change} (revision {item['revision']})", state, actor, detail


def _event_row(item: events.Event, now: Any) -> Sequence[object]:
    subject = item.get("service") or f"{item['subject']} (no service)"
    classified = item["state"] == "firing" and item["class"] not in ("none", item["status"])
    detail = f"{item['status']}, {item['class']}" if classified else item["status"]
    then = item.get("remediation_status") or "–"
    return item["id"], shown(item["at"], now), item["severity"], subject, detail, item["source"], then, item["summary"]


def _watch_row(item: rollouts.Watch, now: Any) -> Sequence[object]:
    version = f" {item['version']}" if item.get("version") else ""
    after = f"{item['action_id']} ({item['kind']})" if item.get("action_id") else str(item["kind"])
    detail = item.get("follow_up") or item.get("reason") or f"until {shown(item['deadline'], now)}"
    checks = f"{item['healthy']} of {item['looks']} passed"
    subject = f"{item['service']}{version}"
    return item["id"], shown(item["at"], now), subject, after, item["status"], checks, localised(str(detail), now)


def _quarantine(item: rollouts.Quarantine, now: Any) -> Sequence[object]:
    until = "active" if item["stands"] else f"cleared by {item['cleared_by']}: {item['note']}"
    subject = f"{item['service']} {item['version']}"
    return item["id"], shown(item["at"], now), subject, until, item["watch_id"], localised(str(item["reason"]), now)


LAYOUTS: Mapping[str, Layout] = {
    "events": Layout(
        ("ID", "TIME", "SEVERITY", "SERVICE", "STATUS", "SOURCE", "REMEDIATION", "SUMMARY"),
        _event_row,
        "no event on record",
    ),
    "intents": Layout(("ID", "TIME", "CHANGE", "STATE", "DECISION", "NOTE"), _intent_row, "no scale intent on record"),
    "decisions": Layout(
        ("ID", "TIME", "CHANGE", "VERDICT", "REQUESTER", "RESULT", "REASON"), _decision_row, "no decision on record"
    ),
    "executions": Layout(("ID", "TIME", "CHANGE", "STATE", "DECISION", "DETAIL"), _execution, "nothing was executed"),
    "actions": Layout(("ID", "TIME", "CHANGE", "STATE", "DECISION", "DETAIL"), _action, "no action on record"),
    "watches": Layout(
        ("ID", "TIME", "SERVICE", "AFTER", "STATUS", "PROBES", "RESULT"), _watch_row, "no watch on record"
    ),
    "quarantines": Layout(
        ("ID", "TIME", "VERSION", "STATE", "WATCH", "REASON"), _quarantine, "nothing is in quarantine"
    ),
    "work": Layout(("ID", "TIME", "TASK", "STATE", "ATTEMPTS", "DETAIL"), _work, "no work on record"),
    "reports": Layout(("ID", "TIME", "KIND", "STATUS", "SUMMARY"), _report_row, "no report yet"),
    "foreign": Layout(("ID", "TIME", "CHANGE", "STATE", "SET BY", "NOTE"), _foreign_change, "no drift on record"),
    "messages": Layout(("ID", "TIME", "TARGET", "STATE", "ATTEMPTS", "SUMMARY"), _message_row, "no message on record"),
    "journal": Layout(("ID", "TIME", "SEVERITY", "TOPIC", "ACTOR", "SUMMARY"), _journal, "the journal is empty"),
}


def show_list(screen: Screen, topic: str, body: Item, now: Any, *, more: Callable[[object], str]) -> None:
    """Print a page of a list. `more` makes the command that shows the next page from its cursor."""
    layout = LAYOUTS[topic]
    items = body.get("items") or []
    if not items:
        screen.line(layout.empty)
        return
    screen.table(layout.head, [layout.row(item, now) for item in items], tones=TONES)
    if body.get("next") is not None:
        screen.line(f"older ones:  {more(body['next'])}")


def show_record(screen: Screen, item: Item, now: Any) -> None:
    """Print all fields of a record, followed by its captured evidence or remediation log."""
    own = {key: value for key, value in item.items() if key not in ("captured", "remediation_log", "history")}
    history = item.get("history")
    _show_fields(screen, own if history == [own] else {**own, "history": history}, now, 0)  # no duplicate
    if item.get("remediation_log"):
        show_log(screen, item["remediation_log"], now)
    if item.get("captured"):
        show_captured(screen, item["captured"], now)


def _show_fields(screen: Screen, item: Item, now: Any, depth: int) -> None:
    fields = {key: value for key, value in item.items() if value is not None and value not in ("", [], {})}
    width = max((len(_label(key)) for key in fields), default=0)
    for key, value in fields.items():
        label = " " * (2 * depth) + _label(key).ljust(width)
        below = 2 * depth + width + 2
        if isinstance(value, Mapping):
            screen.line(label)
            _show_fields(screen, value, now, depth + 1)
        elif isinstance(value, list) and any(isinstance(element, Mapping) for element in value):
            screen.line(label)
            for element in value:
                _listed(screen, element, now, depth + 1)
        elif isinstance(value, list):
            screen.line(f"{label}  {', '.join(_format_value(key, element, now) for element in value)}", indent=below)
        elif isinstance(value, str) and "\n" in value:
            screen.line(label)
            for line in value.splitlines():
                screen.line(" " * (2 * depth + 2) + line, indent=2 * depth + 4)
        else:
            screen.line(f"{label}  {_format_value(key, value, now)}", indent=below)


def _listed(screen: Screen, item: Any, now: Any, depth: int) -> None:
    """Print a nested list item on one line, or one line per field if it is too long."""
    if not isinstance(item, Mapping):
        screen.line(" " * (2 * depth) + f"- {item}", indent=2 * depth + 2)
        return
    parts = [
        f"{_label(key)} {_format_value(key, value, now)}"
        for key, value in item.items()
        if value not in (None, "", [], {})
    ]
    line = f"- {', '.join(parts)}"
    if len(line) <= _ITEM_MAX:
        screen.line(" " * (2 * depth) + line, indent=2 * depth + 2)
        return
    screen.line(" " * (2 * depth) + "-")
    _show_fields(screen, item, now, depth + 1)


def _label(key: str) -> str:
    return key.replace("_", " ")


def _format_value(key: str, value: Any, now: Any) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if key in _STATE_KEYS:
        return status_word(value)
    if isinstance(value, Mapping):
        kept = [(name, element) for name, element in value.items() if element not in (None, "", [], {})]
        return "(" + ", ".join(f"{_label(name)} {_format_value(name, element, now)}" for name, element in kept) + ")"
    if isinstance(value, list):
        return ", ".join(_format_value(key, element, now) for element in value)
    if isinstance(value, str) and parsed(value) is not None:
        return shown(value, now)
    return localised(str(value), now)
