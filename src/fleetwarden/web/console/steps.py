"""The data for the buttons of an incident's next steps: the approvals that they grant, and who may press them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from functools import cached_property
from typing import Any
from urllib.parse import urlencode

from fleetwarden.app.auth.identity import Caller, Role
from fleetwarden.app.auth.voting import grant_refusal
from fleetwarden.app.responses import core
from fleetwarden.app.responses.incidents import IncidentStep
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.incidents.model import Remedy
from fleetwarden.domain.incidents.wording import action_phrase
from fleetwarden.domain.policy import freezes
from fleetwarden.domain.rollouts.releases import APPROVAL
from fleetwarden.ports.stores import Page
from fleetwarden.presentation.labels import act
from fleetwarden.web.api.context import ServedPlane

__all__ = ["Steps"]

Item = dict[str, Any]


class Steps:
    """Reads for one page. Roles only decide what is offered: each operation checks them again."""

    def __init__(self, plane: ServedPlane, caller: Caller, status: core.Status) -> None:
        self._plane = plane
        self._caller = caller
        self._status = status

    @cached_property
    def pending(self) -> dict[str, Item]:
        """The pending approvals by short id, oldest first. `refusal` is why the caller cannot grant one, or None."""
        own, found = self._status["policy"]["allow_self_approval"], {}
        for approval, group in self._plane.fleet.pending_approvals(self._caller):
            may = self._caller.may(Role.APPROVER, group)
            refusal = grant_refusal(self._caller, approval, allow_self_approval=own)
            found[approval["short_id"]] = {
                **approval,
                "may_reject": may,
                "refusal": refusal if may else _needs(Role.APPROVER, group),
            }
        return found

    def of(self, incident: Mapping[str, Any]) -> list[Item]:
        """Each next step, with `refusal` ("" if the caller may take it) and what its control needs.

        The incident's record follows a tap only after a pass, so a step that has been taken is left out here. Once the
        first has been taken, the alternatives for its service are out of date too.
        """
        current = [self._as_requested(step) for step in incident["next_steps"]]
        steps = [{**step, "refusal": "", **self._control(incident, step)} for step in current]
        taken = [self._is_taken(step) for step in steps]
        handled = steps[0]["service"] if any(taken[:1]) else None
        return [step for step, done in zip(steps, taken, strict=True) if not done and step["service"] != handled]

    def _as_requested(self, step: IncidentStep) -> IncidentStep:
        """The approval of a step that has just been requested, or else the step."""
        if step["action"] not in (Remedy.ROLL_BACK, Remedy.PROPOSE):
            return step
        for ref, approval in self.pending.items():
            if (approval["target"], approval["kind"]) == (step["service"], step["kind"]):
                label = f"Approve the {action_phrase(approval['kind'], approval['params'])}"
                return {**step, "action": Remedy.APPROVE, "label": label, "ref": ref}
        return step

    def _is_taken(self, step: Item) -> bool:
        plane, caller, name = self._plane, self._caller, step["service"]
        match step["action"]:
            case Remedy.APPROVE:
                return not step["approvals"]
            case Remedy.LIFT_FREEZE:
                return not (step["freezes"] or self._status["freeze_file"])
            case Remedy.CLEAR_BREAKER:
                return not plane.components.storms.status(caller)["open"]
            case Remedy.CLEAR_QUARANTINE:
                found = plane.lists.page(caller, "quarantines", Page(target=name, limit=100))["items"]
                return not any(each["stands"] for each in found)
            case Remedy.SETTLE:
                return all(each["id"] != step["ref"] for each in plane.administration.unknown(caller)["items"])
            case Remedy.RESOLVE_DRIFT if plane.fleet.declares(name):
                return not plane.fleet.service(caller, name)["foreign"]
            case Remedy.ROLL_BACK | Remedy.PROPOSE | Remedy.BREAK_GLASS if plane.fleet.declares(name):
                service = plane.fleet.service(caller, name)
                action, approval = service["open_action"], service["approval"]
                granted = approval is not None and (approval["status"], approval["kind"]) == ("granted", step["kind"])
                begun = action is not None and action["kind"] == step["kind"]
                return begun or (granted and step["action"] != Remedy.BREAK_GLASS)  # a limit may defer a grant
        return False

    def _control(self, incident: Mapping[str, Any], step: IncidentStep) -> Item:
        action, name = Remedy(step["action"]), step["service"] or incident["service"]
        if action is Remedy.APPROVE:
            return self._approval(incident, step)
        counterpart = _counterpart(step["command"], name) if action is Remedy.INSPECT or _aborts(step) else {}
        if action is Remedy.INSPECT and "rollout" not in counterpart:
            return {"service": name, **counterpart}
        group = None if action is Remedy.CLEAR_BREAKER else self._plane.fleet.group_of(name)
        role = Role.ADMIN if action is Remedy.BREAK_GLASS else Role.OPERATOR
        control: Item = {"service": name, "refusal": "" if self._caller.may(role, group) else _needs(role, group)}
        if action is Remedy.LIFT_FREEZE:
            control["freezes"] = [
                freeze
                for freeze in self._status["freezes"]
                if not name
                or freezes.covers_service(freeze["scope"], freeze["value"], service=name, group=group or "")
                or (freeze["scope"] == "kind" and step["kind"] in ("", freeze["value"]))
            ]
            if file := self._status["freeze_file"]:
                control["refusal"] = f"the file {file} freezes everything until it is removed"
        elif action in (Remedy.ROLL_BACK, Remedy.PROPOSE, Remedy.BREAK_GLASS) and not counterpart:
            kind = Kind.ROLLBACK if action is Remedy.ROLL_BACK else step["kind"] or Kind.RESTART
            query = {"kind": kind, "target": name, "replica": step["ref"], "incident": incident["id"]}
            query["break_glass"] = "yes" if action is Remedy.BREAK_GLASS else ""
            query["version"] = _version_in(step["command"])
            query["data"] = "restore" if "--with-data" in step["command"].split() else ""
            control["query"] = urlencode({key: value for key, value in query.items() if value})
        return control | counterpart

    def _approval(self, incident: Mapping[str, Any], step: IncidentStep) -> Item:
        if step["ref"]:
            ids = [step["ref"]]
        elif "approvals" in incident:
            ids = incident["approvals"]
        else:
            ids = self._plane.components.incidents.views.show(self._caller, incident["id"])["approvals"]
        pending = [self.pending[each] for each in ids if each in self.pending]
        granted = [each for each in pending if not each["refusal"]]
        kinds = Counter(act(each["kind"]) for each in granted)
        return {
            "approvals": granted or pending,
            "risk": pending[0]["evidence"].get(APPROVAL) if len(pending) == 1 else None,
            "left_out": len(pending) - len(granted),
            "kinds": ", ".join(f"{kind} ({count})" for kind, count in kinds.most_common()),
            "refusal": pending[0]["refusal"] if pending and not granted else "",
        }


def _aborts(step: IncidentStep) -> bool:
    return step["command"].split()[1:3] == ["rollout", "abort"]


def _version_in(command: str) -> str:
    match command.split()[1:]:
        case ["rollback", _, version, "--reason", _]:
            return version
    return ""


def _counterpart(command: str, service: str) -> Item:
    """The button that does the same as a command: a `rollout` command or a `page`. Empty if the console has none."""
    match command.split()[1:]:
        case ["rollout", "accept", _]:
            return {"rollout": "accept", "button": "Accept the current state"}
        case ["rollout", "promote", _]:
            return {"rollout": "promote", "button": "Let it go on"}
        case ["rollout", "abort", _]:
            return {"rollout": "abort", "button": "Abort the rollout"}
        case ["executions", "show", action]:
            return {"page": f"/records/{action}", "button": "Open the deploy"}
        case ["updates"]:
            return {"page": "/updates", "button": "Open the updates"}
        case ["snapshots", *_] | ["status"]:
            return {}
        case ["rollout", "status", _] | ["explain", _]:
            return {"page": f"/services/{service}", "button": f"Open {service}"}
    return {"page": f"/services/{service}/logs", "button": f"Open the logs of {service}"} if service else {}


def _needs(role: Role, group: str | None) -> str:
    limited = group and role is not Role.ADMIN
    return f"it needs the role {role.value}" + (f" for group {group}" if limited else "")
