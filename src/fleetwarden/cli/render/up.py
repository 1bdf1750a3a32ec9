"""Render `up`: a banner, one line per service as it settles, the console URL and suggested commands.

Only services observed ready get a check mark. Pending, denied and slow ones show a command that helps, and every
command works as printed.
"""

from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any

from fleetwarden.cli.invocation import from_here
from fleetwarden.cli.terminal import Screen
from fleetwarden.domain.releases.names import short
from fleetwarden.wording.labels import act, acting_on, counted, running_versions, status_word
from fleetwarden.wording.times import localised, parsed
lazy from fleetwarden.app.responses import core

Item = Mapping[str, Any]
Command = Callable[[str], str]
LINES_MAX = 30  # services that get a line of their own
_STORES = {"sqlite": "SQLite", "postgresql": "PostgreSQL"}
_WILL_NOT_MOVE = frozenset({"host_silent", "denied", "repeated", "refused", "observe_only", "count_not_ours"})


def show_banner(screen: Screen, body: core.Status) -> None:
    """Print the banner (version, store, what may act, policy), then freezes and warnings."""
    acting = acting_on(body) or "nothing (dry run)"
    policy = body["policy"]
    parts = [
        f"fleetwarden {body['version']}",
        _STORES.get(str(body["store"]), str(body["store"])),
        f"acting on: {acting}",
        f"policy: {_place(policy['source'], body['config_dir'])} ({counted(int(policy['rules']), 'rule')})",
    ]
    screen.line("  ·  ".join(parts), indent=2)
    freezes = body.get("freezes") or ()
    if body.get("freeze_file") or any(freeze.get("scope", "all") == "all" for freeze in freezes):
        screen.line("! frozen: nothing acts until the freeze is lifted", indent=2, tone="warn")
    elif freezes:
        places = ", ".join(f"{freeze['scope']} {freeze['value']}" for freeze in freezes)
        screen.line(f"! frozen in part ({places}): nothing acts there until it is lifted", indent=2, tone="warn")
    for warning in body.get("warnings") or ():
        screen.line(f"! {localised(str(warning), parsed(body['at']))}", indent=2, tone="warn")


def _place(source: object, folder: object) -> str:
    """Return the policy's path relative to the working directory."""
    file = Path(str(folder)) / str(source)
    return from_here(file) if file.is_file() else str(source)


def settled(item: core.Service) -> bool:
    """Whether the service has reached its declared state or is blocked."""
    if item["mode"] == "observe" or item.get("approval"):
        return True
    if item["reason_code"] in _WILL_NOT_MOVE:
        return True
    opened, observed, desired = item.get("open_action"), item.get("observed"), item["desired"]
    if opened or not observed:
        return False
    if desired["state"] == "stopped":
        return bool(observed["existing"] == 0)
    last = item.get("last_action")
    return bool(item["ready"] >= desired["replicas"] or (last and last["dry_run"]))


def outcome_of(item: core.Service, command: Command, *, began: object = None) -> tuple[str, str, str, str]:
    """Return a service's mark, readiness, version, and its last action or blocker.

    `began` is this plane's start time in API format; only later actions are attributed to it.
    """
    desired, observed = item["desired"], item.get("observed")
    now = parsed(item.get("at"))
    stopped = desired["state"] == "stopped"
    wanted = 0 if stopped else int(desired["replicas"])
    version = running_versions(item, short)
    ready = f"{item['ready']} of {wanted} ready" if observed else "not observed"
    waiting = item.get("approval")
    if observed and item["ready"] >= wanted and not (stopped and observed["existing"]):
        return "✓", "stopped" if stopped else ready, version, _describe_own_action(item, now, parsed(began))
    if waiting and waiting["status"] == "pending":
        grant = command(f"approvals grant {waiting['short_id']}")
        return "?", ready, version, f"{act(waiting['kind'])} waits for approval {waiting['short_id']}:  {grant}"
    if (last := item.get("last_action")) and last["dry_run"]:
        return "–", ready, version, f"would {act(last['kind'])} (dry run)"
    mark = "✗" if item["reason_code"] in ("denied", "repeated", "refused") else "…"
    return mark, ready, version, localised(str(item["reason"]), now)


def _describe_own_action(item: core.Service, now: Any, began: Any) -> str:
    """Describe this plane's action on the service, if any, and the rule that allowed it."""
    decision, done = item.get("last_decision"), item.get("last_action")
    at = parsed(done["at"]) if done else None
    ours = at is not None and (began is None or at >= began)
    if ours and done and decision and done["ok"] and decision["action_id"] == done["id"]:
        verb = {"start_service": "started", "restart_service": "restarted", "scale_service": "scaled"}
        description = verb.get(str(done["kind"]), str(item["reason"]))
        return f"{description} by {decision['rule_source']}: {decision['rule']}"
    return localised(str(item["reason"]), now)


def show_outcome(screen: Screen, item: core.Service, command: Command, *, width: int, began: object = None) -> None:
    """Print one service's line of `up`. `width` is the length of the longest name."""
    mark, ready, version, detail = outcome_of(item, command, began=began)
    tone = {"✓": "good", "✗": "bad", "?": "warn", "…": "warn"}.get(mark, "quiet")
    head = f"{screen.tone(mark, tone)} {item['name']!s:<{width}}  {ready:<14} {version:<5}  "
    screen.continued(head, detail, indent=width + 26)


def show_console(screen: Screen, message: str) -> None:
    """Print the console URL and token hint."""
    screen.line(f"Console  {message}", indent=9)


def show_tries(screen: Screen, services: Sequence[core.Service], command: Command) -> None:
    """Suggest five commands suited to the fleet's current state."""
    tries = _suggested_commands(services, command)
    width = max(len(line) for line, _ in tries)
    for number, (typed, description) in enumerate(tries):
        label = "Try:" if number == 0 else ""
        screen.continued(f"{label:<5} {typed:<{width}}  ", description, indent=8 + width)


def _suggested_commands(services: Sequence[core.Service], command: Command) -> list[tuple[str, str]]:
    by_size = sorted(services, key=lambda service: -len(service.get("instances") or ()))
    running = [
        (service["name"], replica["id"])
        for service in by_size
        if service.get("acts")
        for replica in service.get("instances") or ()
        if replica.get("pid") and str(replica["id"]).isdigit()
    ]
    approvals = (service.get("approval") for service in services)
    tries: list[tuple[str, str]] = []
    if first := next((approval for approval in approvals if approval and approval["status"] == "pending"), None):
        tries.append((command("approvals list"), "pending approvals, and what they would change"))
        grant = command(f"approvals grant {first['short_id']}")
        tries.append((grant, f"let it {act(first['kind'])} {first['target']}"))
    if running:
        name, instance = running[0]
        tries.append((f"kill -9 $({command(f'status {name} --pid {instance}')})", "and watch what happens"))
        tries.append((command(f"explain {name}"), "why it was, or was not, started again"))
    elif services:
        first_of = first["target"] if first else services[0]["name"]
        tries.append((command(f"explain {first_of}"), "why it was, or was not, acted upon"))
    tries += [
        (command('freeze on --reason "lunch"'), "block all actions until: freeze off"),
        (command("status"), "the fleet at a glance"),
        (command("decisions"), "what was decided, and by which rule"),
        (command("policy check"), "validate a changed policy"),
    ]
    return tries[:5]


def show_activity(
    screen: Screen, executions: Sequence[Item], approvals: Sequence[Item], command: Callable[[str], str]
) -> None:
    """Print one line for each finished action and each new pending approval."""
    for item in executions:
        outcome = status_word(item["state"]) + (f": {item['detail']}" if item["detail"] else "")
        screen.line(f"{_activity(item)} ({item['id']}) {outcome}", indent=4, tone="" if item["ok"] else "warn")
    for item in approvals:
        if item["status"] == "pending":
            grant = command(f"approvals grant {item['short_id']}")
            screen.line(f"{_activity(item)} needs approval:  {grant}", indent=4, tone="warn")
    screen.flush()


def _activity(item: Item) -> str:
    at = datetime.fromisoformat(item["at"]).astimezone()
    return f"{at:%H:%M:%S}  {item['kind'].removesuffix('_service')} {item['target']}"
