"""Render overrides, the plan and service history. Steps that would not execute are never shown as done."""

from collections.abc import Sequence
from typing import Any

from fleetwarden.cli.terminal import Screen
from fleetwarden.domain.releases.names import short
from fleetwarden.wording.labels import TONES, asked_for, counted
from fleetwarden.wording.times import localised, parsed, shown
lazy from fleetwarden.app.responses import overrides

_WOULD = {
    "act": "would be done",
    "ask": "would require approval",
    "wait": "waits",
    "deny": "would be denied",
    "later": "a later pass",
    "hold": "held back",
}


def override_words(item: overrides.ServiceOverride, now: Any) -> str:
    """Describe an override's values, target, expiry and reason."""
    parts = [str(item["state"])] if item.get("state") else []
    parts += [] if item["replicas"] is None else [counted(item["replicas"], "replica")]
    until = f"until {shown(item['until'], now)}" if item.get("until") else "until it is cleared"
    return f"{item['target']}: {' with '.join(parts)}, {until}, by {item['by']}: {item['reason']}"


def show_overrides(screen: Screen, items: Sequence[overrides.ServiceOverride], now: Any) -> None:
    """Print a page of overrides as a table."""
    if not items:
        screen.line("no active overrides")
        return
    rows = [
        (override["id"], shown(override["at"], now), override_words(override, now), _override_state(override, now))
        for override in items
    ]
    screen.table(("ID", "SINCE", "CHANGE", "STATE"), rows, tones=TONES)


def _override_state(item: overrides.ServiceOverride, now: Any) -> str:
    if item.get("ended_how"):
        actor = f" by {item['ended_by']}" if item["ended_how"] != "expired" else ""
        return f"{item['ended_how']}{actor} {shown(item['ended_at'], now)}"
    until = parsed(item.get("until"))
    return "expired" if until is not None and now is not None and until <= now else "in force"


def show_plan(screen: Screen, body: overrides.Plan) -> None:
    """Print the plan for the next pass."""
    now = parsed(body.get("at"))
    if body.get("note"):
        screen.line(f"! {localised(str(body['note']), now)}", indent=2, tone="warn")
    rows = [
        (
            step["service"],
            asked_for({**step, "target": step["service"]}),
            _WOULD[step["would"]],
            localised(str(step["reason"]), now),
            localised(str(step["why"]), now) or "–",
        )
        for step in body.get("steps") or ()
    ]
    if rows:
        screen.table(("SERVICE", "CHANGE", "VERDICT", "REASON", "NEEDED SINCE"), rows, tones=TONES)
    for step in body.get("steps") or ():
        if step.get("impact"):
            screen.line(f"{asked_for({**step, 'target': step['service']})}: {step['impact']}", indent=2)
    for grant in body.get("grants") or ():
        screen.line(f"granted, executed first: {asked_for({**grant, 'target': grant['service']})}", indent=2)
    at_rest = body.get("at_rest") or {}
    if not rows and not body.get("grants"):
        screen.line("Nothing would be done now.")
    for name, status in at_rest.items():
        screen.line(f"{name}: {localised(str(status['reason']), now)}", indent=2)


def show_history(screen: Screen, body: overrides.History, now: Any) -> None:
    """Print a service's history as a table."""
    items = body.get("items") or []
    if not items:
        screen.line(f"nothing is on record of {body['service']}")
        return
    rows = [
        (
            entry.get("record", {}).get("short_id", entry["id"]),
            shown(entry["at"], now),
            str(entry["what"]).replace("_", " "),
            entry["actor"] or "–",
            short(entry["summary"], body.get("version_names", {})),
        )
        for entry in items
    ]
    screen.table(
        ("ID", "TIME", "TYPE", "ACTOR", "MESSAGE"),
        [(*row[:4], localised(str(row[4]), now)) for row in rows],
        tones=TONES,
    )
