"""Render `status`: a summary line, one row per service, and warnings.

Everything actionable is shown. A dry run or unknown outcome is never presented as done.
"""

from typing import Any

from fleetwarden.cli.terminal import Screen
from fleetwarden.domain.images import abbreviated
from fleetwarden.domain.releases.names import named, short
from fleetwarden.wording.busy import work_of
from fleetwarden.wording.labels import (
    TONES,
    acting_on,
    asked_for,
    counted,
    done_words,
    freeze_words,
    running_versions,
    scaling_mode,
    state_counts,
    state_of,
)
from fleetwarden.wording.times import ago, localised, parsed, shown, spelled
lazy from fleetwarden.app.responses import core

HEAD: tuple[str, ...] = ("SERVICE", "STATE", "READY", "VERSION", "SCALING", "LAST ACTION", "REASON")
_STATES = ("up", "degraded", "down", "unknown", "stopped")
_ASKED = ("queued", "waiting")  # the needed action is pending approval


def show_status(screen: Screen, body: core.Status) -> None:
    """Print the fleet's status."""
    now = parsed(body.get("at"))
    screen.line(first_line(body), indent=2)
    if stale := body.get("stale"):
        screen.line(f"  STALE: {stale}", indent=4, tone="bad")
    if shards := body.get("shards"):
        owned = [f"{plane.rsplit(':', 2)[0]} {len(numbers)}" for plane, numbers in shards["planes"].items()]
        screen.line(f"  {shards['count']} shards: {', '.join(owned) or 'no plane has joined'}", indent=4)
    for freeze in body.get("freezes") or ():
        screen.line(f"  {freeze_words(freeze, shown(freeze.get('until'), now))}", indent=4, tone="warn")
    if body.get("freeze_file"):
        screen.line(f"  frozen by the file {body['freeze_file']}, until it is removed", indent=4, tone="warn")
    services = body.get("services") or []
    head, rows = HEAD, [_service_row(service, now) for service in services]
    if len({service.get("host") for service in services} - {None}) > 1:
        head = (HEAD[0], "HOST", *HEAD[1:])
        rows = [
            [name, service.get("host") or "–", *rest] for service, (name, *rest) in zip(services, rows, strict=True)
        ]
    screen.table(head, rows, tones=TONES)
    if not services:
        screen.line("no services are loaded")
    for warning in _warnings(body):
        screen.line(f"! {localised(str(warning), now)}", indent=2, tone="warn")


def first_line(body: core.Status) -> str:
    """Summarise enabled controllers, freezes, dry-run mode and pending approvals."""
    counts = state_counts(body)
    parts = [counted(int(body.get("services_total", 0)), "service")]
    parts += [f"{counts[state]} {state}" for state in _STATES if counts.get(state)]
    acting = acting_on(body)
    parts.append(f"acting on {acting}" if acting else "dry run: nothing will change")
    if body.get("reconciler") != "on":
        parts.append("reconciler off")
    parts.append(f"autoscaler {body.get('autoscaler', 'off')}")
    since = body.get("last_pass_s")
    if body.get("reconciler") == "on":
        parts.append("no pass yet" if since is None else f"last pass {spelled(float(since))} ago")
    parts.append(_describe_freezes(body))
    if body.get("health") != "healthy":
        parts.append(f"health {body.get('health')}")
    waiting, unknown = int(body.get("approvals_waiting") or 0), int(body.get("outcome_unknown") or 0)
    if waiting:
        parts.append(f"{waiting} waiting for approval")
    if unknown:
        parts.append(f"{counted(unknown, 'outcome')} unknown")
    return " · ".join(parts)


def _describe_freezes(body: core.Status) -> str:
    """Summarise freezes, distinguishing a fleet-wide freeze from scoped ones."""
    freezes = body.get("freezes") or ()
    if body.get("freeze_file") or any(freeze.get("scope") == "all" for freeze in freezes):
        return "FROZEN: nothing acts"
    parts = [f"{freeze.get('scope')} {freeze.get('value')}" for freeze in freezes]
    return f"FROZEN in part: {', '.join(parts)}" if parts else "nothing frozen"


def _service_row(item: core.Service, now: Any) -> list[str]:
    observed = item["observed"]
    wanted = item["desired"]["replicas"] if item["desired"]["state"] == "running" else 0
    return [
        str(item["name"]),
        state_of(item),
        f"{item['ready']}/{max(observed['total'], wanted)}" if observed else "–",
        running_versions(item, short) or "–",
        scaling_mode(item["controller_mode"])
        + ("" if item.get("acts") else " (dry run)" if item["mode"] != "observe" else ""),
        short(last_action(item, now), item.get("version_names", {})),
        named(why(item, now), item.get("version_names", {})),
    ]


def last_action(item: core.Service, now: Any) -> str:
    """Describe the service's open or last action, with its time."""
    opened = item.get("open_action")
    if opened:
        if opened["state"] == "recovery_pending":
            return f"{asked_for(opened)}: outcome unknown ({opened['id']})"
        state = "in progress" if opened["state"] == "running" else "about to begin"
        return f"{asked_for(opened)}: {'paused' if opened.get('paused') else state} ({opened['id']})"
    done = item.get("last_action")
    if not done:
        return "–"
    decision = item.get("last_decision")
    params = decision["params"] if decision and decision["action_id"] == done["id"] else {}
    counts = "→".join(map(str, item.get("last_counts") or ()))
    return f"{done_words(done, replica=params.get('replica'), counts=counts)} {ago(done['at'], now)}"


def why(item: core.Service, now: Any) -> str:
    """Explain why no action is being taken on the service."""
    reason = localised(str(item.get("reason") or ""), now)
    waiting = item.get("approval")
    if waiting and waiting["status"] == "pending" and waiting["short_id"] not in reason:
        if item.get("reason_code") in _ASKED:
            return f"waiting for approval {waiting['short_id']}: {reason}"
        return f"{reason} · {waiting['short_id']} waits for approval: {asked_for(waiting)}"  # a different action
    return reason


def _warnings(body: core.Status) -> list[str]:
    warnings = [str(warning) for warning in body.get("warnings") or ()]
    warnings += [each["text"] for each in body.get("concerns") or ()]
    warnings += [str(note) for service in body.get("services") or () for note in service.get("notes") or ()]
    return warnings + [
        str(service["scaling_warning"]) for service in body.get("services") or () if service.get("scaling_warning")
    ]


def show_one(screen: Screen, item: core.Service) -> None:
    """Print one service's status with its instances."""
    now = parsed(item.get("at"))
    screen.table(HEAD, [_service_row(item, now)], tones=TONES)
    rows = [
        [
            f"#{instance['id']}",
            instance["status"],
            "–" if instance.get("pid") is None else instance["pid"],
            "–" if instance.get("port") is None else instance["port"],
            abbreviated(instance.get("version") or "–"),
            ago(instance["started_at"], now) if instance.get("started_at") else "–",
            "; ".join(filter(None, (localised(str(instance.get("detail") or ""), now), work_of(instance)))),
        ]
        for instance in item.get("instances") or ()
    ]
    if rows:
        screen.line()
        screen.table(("INSTANCE", "STATE", "PID", "PORT", "VERSION", "STARTED", "DETAIL"), rows, tones=TONES)
    for note in item.get("notes") or ():
        screen.line(f"! {localised(str(note), now)}", indent=2, tone="warn")
    if item.get("scaling_warning"):
        screen.line(f"! {item['scaling_warning']}", indent=2, tone="warn")


def pid_of(item: core.Service, instance: int) -> int | None:
    """The process id of an instance that lives, or None."""
    for candidate in item.get("instances") or ():
        if str(candidate["id"]) == str(instance):
            pid = candidate.get("pid")
            return None if pid is None or candidate.get("status") == "down" else int(pid)
    return None
