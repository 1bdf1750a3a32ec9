"""What a service's row and the tabs of its page share: its state, and the actions that can work on it now."""

from fleetwarden.app.responses import core
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.fleet import Mode
from fleetwarden.web.console.components import Button, address, preview_button
from fleetwarden.web.console.states import condition
from fleetwarden.web.console.visit import Values, Visit
from fleetwarden.wording.labels import state_of


def may_act(visit: Visit, service: core.Service) -> bool:
    return visit.may_operate(service["name"]) and service["mode"] != Mode.OBSERVE


def actions_of(visit: Visit, service: core.Service) -> list[Button]:
    """Return the buttons for the actions that apply to the service now, the most needed first."""
    name, declared = service["name"], visit.plane.fleet.declaration(service["name"])
    if declared is None or not may_act(visit, service):
        return []
    freeze = address("/freezes", what=f"service:{name}")
    last = [Button(label="Freeze…", page=freeze, opens="dialog", icon="snowflake", about=name)]
    if service["observed"] is None:
        return last
    start = preview_button("Start", Kind.START, name, icon="play")
    if state_of(service) == "stopped":
        return [start, *last]
    buttons = []
    if service["instances"] and service["open_action"] is None:
        buttons.append(preview_button("Restart", Kind.RESTART, name, icon="rotate-cw"))
    if service["desired"]["state"] == "stopped":
        buttons.append(start)
    elif service["controller_mode"] in ("static", "native") and declared.capabilities.replicas_max > 1:
        buttons.append(preview_button("Scale", Kind.SCALE, name, icon="layers"))
    return [*buttons, preview_button("Stop", Kind.STOP, name, icon="circle-stop"), *last]


def heading(visit: Visit) -> Values:
    """The values of `service_frame.html`. Raises NotFound."""
    service = visit.plane.fleet.service(visit.caller, visit.query["name"])
    return {"service": service, "condition": condition(service), "actions": actions_of(visit, service)}
