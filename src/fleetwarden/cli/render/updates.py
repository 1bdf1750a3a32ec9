"""Updates in the terminal."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from datetime import datetime
from typing import Any

from fleetwarden.cli.terminal import Screen
from fleetwarden.domain.rollouts.names import short
from fleetwarden.domain.updates.model import RETRY
from fleetwarden.presentation.labels import SETTINGS_IN_RETRY, UPDATE_TONES
from fleetwarden.presentation.times import ago, localised, shown

__all__ = ["show_updates"]

Item = Mapping[str, Any]


def show_updates(screen: Screen, body: Item, now: datetime | None, words: Callable[[object], str]) -> None:
    """`words` adapts the commands in a text to this invocation."""
    items = body["items"]
    if not items:
        screen.line("no service follows a registry: add follow: digest, patch, minor or major to its entry")
        return
    rows = [
        [each["service"], each["state"], each["track"], ago(each["checked_at"], now), _name(each, "running")]
        for each in items
    ]
    screen.table(("SERVICE", "STATE", "TRACK", "CHECKED", "RUNNING"), rows, tones=UPDATE_TONES)
    for each in (each for each in items if each["reason"]):
        until = f"; {'next try' if each['state'] == 'error' else 'until'} {shown(each['until'], now)}"
        screen.line()
        reason = localised(each["reason"], now) + (until if each["until"] else "")
        screen.line(f"{each['service']}: {words(reason)}", indent=2, tone=UPDATE_TONES.get(each["state"], ""))
        retries = each["command"] == RETRY or " quarantine clear " in each["command"]
        facts = {
            "New": (new := _name(each, "available")),
            "Version": each["version_label"] != new and each["version_label"],
            "Source": each["source_label"],
            "To retry" if retries else "Command": words(each["command"]),
            "Note": " quarantine clear " in each["command"] and SETTINGS_IN_RETRY,
        }
        for name, value in facts.items():
            if value:
                screen.line(f"  {name:<9}{value}", indent=11)
    if body["checking"]:
        screen.line()
        screen.line("a registry has not answered yet")


def _name(update: Item, field: str) -> str:
    return short(update[field], update.get("version_names", {}))
