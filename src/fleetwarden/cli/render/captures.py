"""Render captured evidence, replica logs and version history from API responses."""

from collections.abc import Mapping, Sequence
from typing import Any

from fleetwarden.cli.terminal import Screen
from fleetwarden.domain.images import abbreviated
from fleetwarden.domain.releases.names import named
from fleetwarden.wording.labels import setting_change, status_word
from fleetwarden.wording.times import localised, shown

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
        screen.line(f"  #{instance['id']}: {', '.join(_describe_replica(instance, now))}", indent=4)
        if instance.get("cut"):
            screen.line("    … (earlier lines are not shown)")
        for line in instance.get("lines") or ():
            screen.line(f"    {line}", indent=6)
        for warning in instance.get("warnings") or ():
            screen.line(f"    warning event: {warning}", indent=6)


def _describe_replica(replica: Item, now: Any) -> list[str]:
    parts = [str(replica["status"])]
    parts += [f"pid {replica['pid']}"] if replica.get("pid") else []
    parts += [f"version {abbreviated(replica['version'])}"] if replica.get("version") else []
    parts += [f"started {shown(replica['started_at'], now)}"] if replica.get("started_at") else []
    parts += [str(replica["ended"])] if replica.get("ended") else []
    return parts if replica.get("lines") else [*parts, "no output"]


def show_versions(screen: Screen, body: Item, now: Any) -> None:
    """Print a service's declared, running and known versions, and its releases."""
    names, running = body.get("version_names", {}), ", ".join(body.get("running") or ()) or "not known"
    declared = f"version {body['declared']}" if body.get("declared") else "no version"
    screen.line(named(f"{body['service']}: {declared} is declared, running: {running}", names))
    if body.get("note"):
        screen.line(localised(str(body["note"]), now), indent=2)
    known = [
        f"{entry['version']}{' (irreversible)' if entry['irreversible'] else ''}" for entry in body.get("known") or ()
    ]
    screen.line(f"known: {named(', '.join(known), names) or 'none'}")
    if body["synced_by"]:
        screen.line(f"{body['synced_by']} owns its workload, so only a change in Git will last")
    _show_releases(screen, body["releases"], names, now)
    shortened = {abbreviated(each) for each in names if abbreviated(each) != each}
    if images := [(name, version) for version, name in names.items() if version not in shortened]:
        screen.table(("NAME", "IMAGE"), images)


def _show_releases(screen: Screen, releases: Sequence[Item], names: Mapping[str, str], now: Any) -> None:
    """A row for each release, and then the settings that the latest ones have changed."""
    rows = [
        (shown(each["at"], now), named(each["version"] or "–", names), _author(each), _state(each)) for each in releases
    ]
    if rows:
        screen.table(("SINCE", "VERSION", "BY", "STATE"), rows)
    for release in (each for each in releases if each["changes"]):
        screen.line(f"{'Tried' if _is_failed_rollback(release) else 'Changed'} {shown(release['at'], now)}:")
        for change in release["changes"]:
            text = setting_change(change)
            screen.line(f"  {named(text, names) if change['setting'] == 'image' else text}", indent=4)


def _is_failed_rollback(release: Item) -> bool:
    return release["origin"] == "rollback" and release["phase"] == "rolled_back" and bool(release["problem"])


def _state(release: Item) -> str:
    return status_word("failed" if _is_failed_rollback(release) else release["phase"])


def _author(release: Item) -> str:
    if release["action_id"]:
        return f"{release['origin']} {release['action_id']}"
    return str(release["tool"] or ("another tool" if release["origin"] == "external" else "–"))
