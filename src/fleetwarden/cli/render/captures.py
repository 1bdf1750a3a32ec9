"""Render captured evidence, replica logs and version history from API responses."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from fleetwarden.cli.terminal import Screen
from fleetwarden.domain.images import abbreviated
from fleetwarden.domain.rollouts.names import named
from fleetwarden.presentation.times import localised, shown

__all__ = ["show_captured", "show_output", "show_versions"]

Item = Mapping[str, Any]


def show_captured(screen: Screen, captured: Item, now: Any) -> None:
    """The evidence of one action: each replica with its last lines."""
    screen.line(f"captured right before it, {shown(captured['at'], now)} ({captured['digest'][:23]})")
    _show_replicas(screen, captured, now)


def show_output(screen: Screen, body: Item, now: Any) -> None:
    """Print each replica's log tail."""
    if not body["instances"]:
        screen.line(f"{body['service']} has no replicas")
    _show_replicas(screen, body, now)


def _show_replicas(screen: Screen, captured: Item, now: Any) -> None:
    if captured.get("problem"):
        screen.line(str(captured["problem"]), indent=2)
    for instance in captured.get("instances") or ():
        screen.line(f"  #{instance['id']}: {', '.join(_about(instance, now))}", indent=4)
        if instance.get("cut"):
            screen.line("    … (earlier lines are not shown)")
        for line in instance.get("lines") or ():
            screen.line(f"    {line}", indent=6)


def _about(replica: Item, now: Any) -> list[str]:
    parts = [str(replica["status"])]
    parts += [f"pid {replica['pid']}"] if replica.get("pid") else []
    parts += [f"version {abbreviated(replica['version'])}"] if replica.get("version") else []
    parts += [f"started {shown(replica['started_at'], now)}"] if replica.get("started_at") else []
    parts += [str(replica["ended"])] if replica.get("ended") else []
    return parts if replica.get("lines") else [*parts, "no output"]


def show_versions(screen: Screen, body: Item, now: Any) -> None:
    """One service's versions."""
    names, running = body.get("version_names", {}), ", ".join(body.get("running") or ()) or "not known"
    declared = f"version {body['declared']}" if body.get("declared") else "no version"
    screen.line(named(f"{body['service']}: {declared} is declared, running: {running}", names))
    if body.get("note"):
        screen.line(localised(str(body["note"]), now), indent=2)
    known = [
        f"{entry['version']}{' (irreversible)' if entry['irreversible'] else ''}" for entry in body.get("known") or ()
    ]
    screen.line(f"known: {named(', '.join(known), names) or 'none'}")
    rows = [
        (
            shown(entry["at"], now),
            named(entry["version"], names) + " (in part)" * (not entry["complete"]),
            named(entry.get("before") or "–", names),
            str(entry["kind"]).partition("_")[0],
            entry["action_id"],
        )
        for entry in body.get("history") or ()
    ]
    if rows:
        screen.table(("SINCE", "VERSION", "BEFORE", "BY", "ACTION"), rows)
    shortened = {abbreviated(each) for each in names if abbreviated(each) != each}
    if images := [(name, version) for version, name in names.items() if version not in shortened]:
        screen.table(("NAME", "IMAGE"), images)
