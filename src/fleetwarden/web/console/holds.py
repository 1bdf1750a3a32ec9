"""The cards of what holds a service back, each with the button that ends it."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from fleetwarden.app.auth.identity import Role
from fleetwarden.app.responses import core
from fleetwarden.domain.policy import freezes
from fleetwarden.ports.stores import Page
from fleetwarden.web.console import formatting
from fleetwarden.web.console.components import USUAL_REASON, Button, Card
from fleetwarden.web.console.visit import Visit
from fleetwarden.wording.labels import SETTINGS_IN_RETRY, act, counted

Item = Mapping[str, Any]


def scope_of(freeze: Item) -> str:
    """Return `the fleet`, `group web`, `service db` or `every deploy`."""
    if freeze["scope"] == "kind":
        return f"every {act(freeze['value'])}"
    return freezes.describe_freeze(freeze["scope"], freeze["value"])


def may_freeze(visit: Visit, scope: str, value: str) -> bool:
    if scope == "service":
        return visit.may_operate(value)
    return visit.caller.may(Role.OPERATOR, value if scope == "group" else None)


def freezes_of(visit: Visit, name: str, kind: str = "") -> list[core.Freeze]:
    """The freezes that block an action of that kind, or of any kind, on the service."""
    group = visit.plane.fleet.group_of(name) or ""
    return [
        each
        for each in visit.status["freezes"]
        if freezes.covers(each["scope"], each["value"], kind=kind or each["value"], target=name, group=group)
    ]


def of_other(visit: Visit, person: str | None, hold: str) -> str:
    """Return a confirmation that names the person whose hold a button ends; "" if it is the caller's."""
    return "" if person in (None, "", visit.caller.person) else f"This ends {person}'s {hold}."


def lift_button(visit: Visit, freeze: Item, label: str = "Unfreeze", style: str = "") -> list[Button]:
    """Return the button that lifts a freeze, or an empty list if the caller cannot lift it.

    The freeze of a restored store ends only when that store is released.
    """
    if freeze["owner"] == "restore" or not may_freeze(visit, freeze["scope"], freeze["value"]):
        return []
    fields = {"id": freeze["id"], "on": "no"}
    confirm = of_other(visit, freeze["owner"], f"freeze of {scope_of(freeze)}")
    return [
        Button(label=label, form="/page/freeze", fields=fields, style=style, about=scope_of(freeze), confirm=confirm)
    ]


def freeze_card(visit: Visit, freeze: Item) -> Card:
    until = f"until {freeze['until']}" if freeze["until"] else "until it is lifted"
    return Card(
        id=freeze["id"],
        tone="info",
        icon="snowflake",
        title=f"Freeze of {scope_of(freeze)}",
        at=freeze["at"],
        lines=[f"Frozen by {freeze['owner']}, {until}."],
        quote=freeze["reason"],
        buttons=lift_button(visit, freeze),
    )


def quarantines_of(visit: Visit, name: str) -> dict[str, str]:
    """The reason of each version's active quarantine."""
    found = visit.plane.lists.page(visit.caller, "quarantines", Page(target=name, limit=100))["items"]
    return {each["version"]: each["reason"] for each in found if each["stands"]}


def clear_quarantine_button(name: str, reason: str = USUAL_REASON, style: str = "") -> Button:
    return Button(
        label="Clear the quarantine",
        form="/page/quarantine",
        fields={"target": name, "usual_reason": reason},
        style=style,
        confirm="The version that failed may then be deployed again, also automatically.",
    )


def quarantine_card(visit: Visit, name: str, versions: Sequence[str], *, follows: bool = False) -> Card:
    return Card(
        id="quarantine",
        tone="warn",
        icon="ban",
        title=f"{', '.join(versions)} {'are' if versions[1:] else 'is'} in quarantine",
        lines=["A version that has failed is not deployed again until you clear that.", SETTINGS_IN_RETRY * follows],
        buttons=[clear_quarantine_button(name)] if visit.may_operate(name) else [],
    )


def _change(label: str, name: str, change: str, style: str = "") -> Button:
    fields = {"target": name, "change": change, "usual_reason": USUAL_REASON}
    return Button(label=label, form="/page/service", fields=fields, style=style)


def clear_override_button(visit: Visit, name: str, override: Item) -> Button:
    """Build the button that clears this override, and never a later override."""
    button = _change("Clear override", name, "clear")
    confirm = of_other(visit, override["by"], f"override of {name}")
    return replace(button, fields={**button.fields, "override": override["id"]}, confirm=confirm)


def dismiss_button(name: str) -> Button:
    return _change("Dismiss the alerts", name, "dismiss")


def drift_buttons(name: str, *, adoptable: bool = True) -> list[Button]:
    keep = [_change("Keep the change", name, "adopt")] if adoptable else []
    return [*keep, _change("Revert the change", name, "revert")]


def holds_of(visit: Visit, service: core.Service) -> Iterator[Card]:
    """Yield the service's freezes, override, drift and alerts."""
    name, may = service["name"], visit.may_operate(service["name"])
    yield from (freeze_card(visit, freeze) for freeze in freezes_of(visit, name))
    if override := service["overrides"]:
        until = f"until {override['until']}" if override["until"] else "until the override is cleared"
        yield Card(
            id="override",
            tone="info",
            icon="pin",
            title=formatting.override_in_words(override),
            at=override["at"],
            lines=[f"This takes the place of the declaration {until}."],
            quote="" if override["reason"] == USUAL_REASON else override["reason"],
            buttons=[clear_override_button(visit, name, override)] if may else [],
        )
    if changes := service["foreign"]:
        is_held = any(each["state"] == "held" for each in changes)
        yield Card(
            id="drift",
            tone="warn" if is_held else "info",
            icon="pencil",
            title="Changed outside fleetwarden" + ("" if is_held else ", and kept"),
            lines=[_drift_in_words(each) for each in changes],
            buttons=drift_buttons(name, adoptable=is_held) if may else [],
        )
    if alerts := service["alerts"]:
        yield Card(
            id="alerts",
            tone="warn",
            icon="bell",
            title=counted(len(alerts), "open alert"),
            notes=alerts[0]["runbook_url"] or "",
            lines=[_alert_in_words(each) for each in alerts],
            buttons=[dismiss_button(name)] if may else [],
        )


def _drift_in_words(change: Item) -> str:
    writer = f", by {change['writer']}" if change["writer"] else ""
    until = f"; it stays until {change['hold_until']}" if change["hold_until"] and change["state"] == "held" else ""
    return f"{change['field'].capitalize()} {change['before']} → {change['after']}{writer}{until}."


def _alert_in_words(alert: Item) -> str:
    state = "fires" if alert["state"] == "firing" else f"has not been heard of since {alert['heard_at']}"
    return f"the alert {alert['name']} {state}" + (f": {alert['summary']}" if alert["summary"] else "")
