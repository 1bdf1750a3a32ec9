"""Incidents in the terminal."""

from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import Any

from fleetwarden.cli.terminal import Screen
from fleetwarden.wording.help_entries import help_commands
from fleetwarden.wording.postmortem import outcome_facts
from fleetwarden.wording.times import ago, localised, zoned

_TONES = {"open": "bad", "recovering": "warn", "resolved": "good"}
Item = Mapping[str, Any]


def _summary(incident: Item) -> str:
    return ". ".join([incident["title"], *(step["label"] for step in incident["next_steps"][:1])])


def show_incidents(screen: Screen, items: Sequence[Item], now: datetime | None) -> None:
    rows = [
        [each["id"], "merged" if each["merged_into"] else each["state"], ago(each["opened_at"], now), _summary(each)]
        for each in sorted(items, key=lambda each: each["state"] == "resolved")
    ]
    if rows:
        screen.table(("ID", "STATE", "OPENED", "SUMMARY"), rows, tones=_TONES)
    else:
        screen.line("no incidents")


def show_open(screen: Screen, items: Sequence[Item], command: Callable[[str], str]) -> None:
    """Print a line of `status` for each incident that has not recovered."""
    for each in (each for each in items if each["state"] == "open"):
        screen.line(f"! {_summary(each)} ({command('incidents show ' + each['id'])})", indent=2, tone="bad")


def show_incident(screen: Screen, incident: Item, now: datetime | None, words: Callable[[object], str]) -> None:
    """Print an incident in full. `words` adapts the commands in a text to this invocation."""
    screen.line(incident["title"], indent=2, tone=_TONES[incident["state"]])
    ended = f", resolved {zoned(incident['resolved_at'], now)}" if incident["resolved_at"] else ""
    facts = {
        "Incident": f"{incident['id']}, {incident['state']}: opened {zoned(incident['opened_at'], now)}{ended}",
        "Merged into": incident["merged_into"],
        "Impact": incident["impact"],
        "Cause": incident["cause"],
        **outcome_facts(incident),
        "Now": incident["progress"],
        "Blocked by": incident["blocked_by"],
        "Approvals": " ".join(incident["approvals"]) if incident["approvals"][1:] else "",
    }
    for name, value in facts.items():
        if value:
            screen.continued(f"{name:<12}", words(localised(value, now)), indent=12)
    for number, step in enumerate(incident["next_steps"]):
        screen.continued(f"{'Or' if number else 'Next step':<12}", step["label"], indent=12)
        screen.line(f"{'':<14}{words(step['command'])}", indent=14)
    texts = (incident[field] for field in ("progress", "blocked_by", "cause", "title"))
    if incident["state"] == "open" and (commands := help_commands(*texts)):
        screen.continued(f"{'Help':<12}", words(commands), indent=12)
    if output := incident["output"]:
        screen.line()
        screen.line(f"Last output of {output['service']}, replica {output['replica']}:")
        for line in output["lines"]:
            screen.line(f"  {line}", indent=4)
        for warning in output["warnings"]:
            screen.line(f"Warning event {warning}", indent=2)
    screen.line()
    rows = [[zoned(each["at"], now), each["ref"], localised(each["text"], now)] for each in incident["timeline"]]
    screen.table(("TIME", "RECORD", "EVENT"), rows)
