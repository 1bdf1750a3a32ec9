"""The Fleet page: what needs a person, and then one line for each service."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from fleetwarden.app.auth.identity import Role
from fleetwarden.app.responses import core
from fleetwarden.domain.releases.names import short
from fleetwarden.web.console import formatting
from fleetwarden.web.console.components import Badge, Button
from fleetwarden.web.console.inbox import Inbox
from fleetwarden.web.console.pages.heading import actions_of
from fleetwarden.web.console.states import condition
from fleetwarden.web.console.visit import Values, Visit
from fleetwarden.wording.labels import counted

SERVICES_SHOWN = 50
CARDS_SHOWN = 4
FILTERED_FROM = 8  # services; a smaller fleet needs no lists of groups and hosts


class Line(NamedTuple):
    """One service's line on the Fleet page.

    `heading` is the application that begins with this line, or None. `label` is the service's name without the
    application's.
    """

    service: core.Service
    heading: str | None
    label: str
    condition: Badge
    badges: Sequence[Badge]
    note: str
    hours: Sequence[str]
    cpu_percent: float | None
    ram_bytes: float | None
    menu: Sequence[Button]


def overview(visit: Visit) -> Values:
    plane, caller, offset = visit.plane, visit.caller, visit.number("offset")
    filters = {name: visit.text(name) for name in ("state", "group", "host", "sort")}
    status = plane.fleet.overview(caller, search=visit.text("q"), offset=offset, limit=SERVICES_SHOWN, **filters)
    visit.status = status
    inbox, total, up = Inbox(visit), status["services_total"], status["services_by_status"]["up"]
    return {
        "summary": f"{up} of {counted(total, 'service')} {'is' if up == 1 else 'are'} up" if total else "",
        "other_states": {state: n for state, n in status["services_by_status"].items() if n and state != "up"},
        "cards": inbox.cards(CARDS_SHOWN),
        "waiting": len(inbox),
        "warnings": status["warnings"][len(visit.breakers) :],  # the first ones repeat the open breakers
        "lines": list(_lines(visit, status["services"])),
        "offset": offset,
        "size": SERVICES_SHOWN,
        "groups": plane.fleet.groups(caller) if total >= FILTERED_FROM or filters["group"] else (),
        "hosts": plane.fleet.hosts(caller),
        "may_freeze": caller.may_somewhere(Role.OPERATOR),
    }


def _lines(visit: Visit, services: Sequence[core.Service]) -> Iterator[Line]:
    plane, caller, names = visit.plane, visit.caller, [each["name"] for each in services]
    strips, usage = plane.strips.of(caller, names), plane.replicas.totals(caller, names)
    updates = plane.components.updates.operations.of(caller, names)
    applications, previous = () if visit.text("sort") else plane.fleet.applications(caller), ""
    for service in services:
        name = service["name"]
        application = service.get("application", "") if service.get("application") in applications else ""
        logs = Button(label="Logs", page=f"/services/{name}/logs", icon="scroll-text", about=name)
        cpu_percent, ram_bytes = usage.get(name, (None, None))
        yield Line(
            service=service,
            heading=None if application == previous else application or "Other services",
            label=name.removeprefix(f"{application}-") if application else name,
            condition=condition(service),
            badges=list(_badges(service, updates.get(name))),
            note=_service_note(visit, service),
            hours=strips[name],
            cpu_percent=cpu_percent,
            ram_bytes=ram_bytes,
            menu=[logs, *actions_of(visit, service)],
        )
        previous = application


def _badges(service: core.Service, update: Mapping[str, Any] | None) -> Iterator[Badge]:
    if (state := condition(service)).tone != "good":
        yield state
    if service["freeze"]:
        yield Badge("info", "Frozen")
    if service["approval"] and service["approval"]["status"] == "pending":
        yield Badge("warn", "Waits for approval")
    elif update and update["available"] and update["state"] not in ("failed", "updating") and not update["choice"]:
        yield Badge("info", f"{short(update['available'], update['version_names'])} available")


def _service_note(visit: Visit, service: core.Service) -> str:
    """Return a few words for the service's line, or "" if it is healthy and as declared."""
    if action := service["open_action"]:
        if action["state"] == "recovery_pending":
            return "Outcome unknown"
        return "Rollout paused" if action["paused"] else f"{formatting.doing(action['kind'])}…"
    if firing := [each["name"] for each in service["alerts"] if each["state"] == "firing"]:
        return f"The alert {firing[0]} fires"
    if any(each["state"] == "held" for each in service["foreign"]):
        return "Changed outside fleetwarden"
    if (override := service["overrides"]) and override["replicas"] is not None:
        return formatting.override_in_words(override)
    if not service["acts"]:
        return "Observed only" if service["mode"] == "observe" else "Dry run"
    declared = visit.plane.fleet.declaration(service["name"])
    if declared is not None and declared.scaling is not None and service["controller_mode"] == "native":
        return f"Autoscaled, {declared.scaling.min} to {declared.scaling.max}"
    return ""
