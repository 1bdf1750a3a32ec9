"""The next steps of an incident or a concern as cards with buttons. A step's `verb` chooses the button."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from fleetwarden.app.auth.identity import Role
from fleetwarden.app.responses.incidents import IncidentStep
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.incidents.model import IncidentKind
from fleetwarden.domain.incidents.phrases import action_phrase
from fleetwarden.domain.next_steps import APPROVALS, DECISIONS, PROPOSALS, ROLLBACKS, Verb
from fleetwarden.web.console import cards, formatting, holds
from fleetwarden.web.console.components import USUAL_REASON, Button, Card, address, preview_button
from fleetwarden.web.console.visit import Visit, missing_role
from fleetwarden.wording.labels import act, counted, requester

Item = Mapping[str, Any]
REQUESTS_LISTED = 500
_ROLLOUT_COMMANDS = {
    Verb.ACCEPT: "Accept the current state",
    Verb.PROMOTE: "Let it go on",
    Verb.ABORT: "Abort the rollout",
}
_PAGES = {  # the address and the label
    Verb.LOGS: ("/services/{service}/logs", "Open the logs"),
    Verb.EXPLAIN: ("/services/{service}", "Open {service}"),
    Verb.SHOW_ROLLOUT: ("/services/{service}", "Open {service}"),
    Verb.LIST_SNAPSHOTS: ("/services/{service}#versions", "Open its copies"),
    Verb.SHOW_EXECUTION: ("/records/{record}", "Open the deploy"),
    Verb.STATUS: ("/", "Open the fleet"),
    Verb.LIST_UPDATES: ("/updates", "Open the updates"),
    Verb.ACCEPT_UNPROTECTED: ("/updates#unprotected", "Answer"),
    Verb.LIST_APPROVALS: ("/approvals", "Open the approvals"),
    Verb.EXPLAIN_POLICY: ("/policy", "Open the policy"),
    Verb.RESUME_UPDATES: ("/services/{service}", "Open {service}"),
    Verb.LIFT_ONE_FREEZE: ("/freezes", "Open the freezes"),
    Verb.LIFT_FREEZE: ("/freezes", "Open the freezes"),
}


def rollout_button(label: str, service: str, command: str, reason: str = "") -> Button:
    fields = {"target": service, "command": command, "usual_reason": reason}
    confirm = "The replicas that were replaced go back, if policy allows that." if command == Verb.ABORT else ""
    return Button(label=label, form="/page/rollout", fields=fields, about=service, confirm=confirm)


def buttons_of(visit: Visit, verb: Verb, service: str, record: str = "", reason: str = USUAL_REASON) -> list[Button]:
    """Return the buttons that do what the verb's command does, if the console and the caller can do it."""
    if verb in _PAGES:
        needs = {"{service}": visit.plane.fleet.declares(service), "{record}": bool(record)}
        page, label = (each.format(service=service, record=record) for each in _PAGES[verb])
        is_known = all(known for name, known in needs.items() if name in _PAGES[verb][0])
        return [Button(label=label, page=page, about=service)] if is_known else []
    if not (service and visit.may_operate(service)):
        return []
    command = Verb.ABORT if verb is Verb.ABORT_ROLLBACK else verb
    if command in _ROLLOUT_COMMANDS:
        return [rollout_button(_ROLLOUT_COMMANDS[command], service, command.value, reason)]
    if verb is Verb.CLEAR_OVERRIDE:
        override = visit.plane.fleet.service(visit.caller, service)["overrides"]
        return [holds.clear_override_button(visit, service, override)] if override else []
    return {
        Verb.ROLL_BACK: [preview_button("Roll back", Kind.ROLLBACK, service)],
        Verb.ROLL_BACK_WITH_DATA: [preview_button("Roll back", Kind.ROLLBACK, service, {"data": "restore"})],
        Verb.CHECK_UPDATES: [Button(label="Check now", form="/page/updates", about=service)],
        Verb.RESTART: [preview_button("Restart", Kind.RESTART, service)],
        Verb.DEPLOY_UPDATE: [preview_button("Update", Kind.DEPLOY, service, {"update": "yes"})],
        Verb.ADOPT: holds.drift_buttons(service),
        Verb.REASSERT: holds.drift_buttons(service),
        Verb.CLEAR_QUARANTINE: [holds.clear_quarantine_button(service, reason)],
        Verb.DISMISS_ALERTS: [holds.dismiss_button(service)],
    }.get(verb, [])


class Steps:
    """The steps of one incident."""

    def __init__(self, visit: Visit, incident: Item) -> None:
        self._visit = visit
        self._incident = incident
        self._reason = f"next step of {incident['id']}"

    def cards(self) -> list[Card]:
        """Return a card for each of the incident's next steps that has not been taken yet.

        The incident's record reflects a button press only after a pass, so taken steps are left out here. Once the
        first step has been taken, the alternatives for its service are out of date too.
        """
        steps = [self._as_requested(step) for step in self._incident["next_steps"]]
        taken = [self._is_taken(step) for step in steps]
        handled = self._service(steps[0]) if any(taken[:1]) else None
        left = [step for step, done in zip(steps, taken, strict=True) if not done and self._service(step) != handled]
        return [self._card(step, "" if place else "primary") for place, step in enumerate(left)]

    def approvals(self) -> list[str]:
        """Return the ids of the pending approvals that the incident's first step grants."""
        first = [self._as_requested(step) for step in self._incident["next_steps"][:1]]
        return [each["short_id"] for step in first if step["verb"] in APPROVALS for each in self._pending(step)]

    def later_writes(self) -> list[Button]:
        """The links to the copies with the writes that the restore of a failed release has set aside."""
        outcome = self._full_incident()["outcome"] if self._incident["kind"] == IncidentKind.FAILED_RELEASE else None
        return [
            Button(label=f"Later writes of {name}", page=f"/services/{name}/snapshots/{snapshot}")
            for name, snapshot in (outcome["later_writes"] if outcome else {}).items()
        ]

    def _service(self, step: IncidentStep) -> str:
        return step["service"] or str(self._incident["service"])

    def _as_requested(self, step: IncidentStep) -> IncidentStep:
        """Turn a step whose action is already awaiting approval into the step that approves it."""
        if step["verb"] not in (*ROLLBACKS, Verb.REQUEST):
            return step
        for ref, approval in self._visit.pending.items():
            if (approval["target"], approval["kind"]) == (step["service"], step["kind"]):
                label = f"Approve the {action_phrase(approval['kind'], approval['params'])}"
                return {**step, "verb": Verb.GRANT, "label": label, "ref": ref}
        return step

    def _pending(self, step: IncidentStep) -> list[Item]:
        ids = [step["ref"]] if step["ref"] else self._full_incident()["approvals"]
        return [self._visit.pending[each] for each in ids if each in self._visit.pending]

    def _full_incident(self) -> Item:
        """Return the incident with the fields that a list leaves out, loading them once."""
        if "approvals" not in self._incident:
            self._incident = self._visit.plane.components.incidents.views.show(self._visit.caller, self._incident["id"])
        return self._incident

    def _failed_output_button(self, name: str) -> list[Button]:
        """Return a link to the incident's saved output if another version, with other logs, runs now."""
        output, fleet = self._full_incident()["output"], self._visit.plane.fleet
        if not (output and output["service"] == name and output["version"] and fleet.declares(name)):
            return []
        running = {each["version"] for each in fleet.service(self._visit.caller, name)["instances"]}
        if output["version"] in running:
            return []
        return [
            Button(label="Open the failed run's output", page=f"/incidents/{self._incident['id']}#output", about=name)
        ]

    def _freezes(self, step: IncidentStep) -> Sequence[Item]:
        name = self._service(step)
        return holds.freezes_of(self._visit, name, step["kind"]) if name else self._visit.status["freezes"]

    def _is_taken(self, step: IncidentStep) -> bool:
        visit, name = self._visit, self._service(step)
        plane, caller = visit.plane, visit.caller
        match step["verb"]:
            case Verb.GRANT | Verb.GRANT_ALL:
                return not self._pending(step)
            case Verb.LIFT_FREEZE:
                return not (self._freezes(step) or visit.status["freeze_file"])
            case Verb.CLEAR_BREAKER:
                return not visit.breakers
            case Verb.CLEAR_QUARANTINE:
                return not holds.quarantines_of(visit, name)
            case Verb.SETTLE:
                return all(each["id"] != step["ref"] for each in plane.administration.unknown(caller)["items"])
            case Verb.REASSERT if plane.fleet.declares(name):
                return not plane.fleet.service(caller, name)["foreign"]
            case verb if verb in PROPOSALS and plane.fleet.declares(name):
                service = plane.fleet.service(caller, name)
                action, approval = service["open_action"], service["approval"]
                granted = approval is not None and (approval["status"], approval["kind"]) == ("granted", step["kind"])
                begun = action is not None and action["kind"] == step["kind"]
                return begun or (granted and verb != Verb.BREAK_GLASS)  # a limit may defer a grant
        return False

    def _card(self, step: IncidentStep, style: str) -> Card:
        visit, verb, name = self._visit, Verb(step["verb"]), self._service(step)
        card = Card(id="-".join(["step", self._incident["id"], verb, name, step["kind"], step["ref"]]))
        if verb in APPROVALS:
            return self._approval_card(card, step, style)
        if verb not in DECISIONS or verb is Verb.ABORT:
            buttons = self._failed_output_button(name) if verb is Verb.LOGS else []
            buttons = buttons or buttons_of(visit, verb, name, step["record"], self._reason)
            buttons = [each if each.form else replace(each, style=style) for each in buttons]
            return replace(card, lines=[step["label"]], buttons=buttons, command="" if buttons else step["command"])
        group = None if verb is Verb.CLEAR_BREAKER else visit.plane.fleet.group_of(name)
        role = Role.ADMIN if verb is Verb.BREAK_GLASS else Role.OPERATOR
        refusal = "" if visit.caller.may(role, group) else missing_role(role, group)
        if verb is Verb.LIFT_FREEZE and (file := visit.status["freeze_file"]):
            refusal = f"the file {file} freezes everything until it is removed"
        if refusal:
            return replace(card, lines=[step["label"]], refusal=f"You cannot do this: {refusal}.")
        buttons = self._decision_buttons(step, style)
        is_labelled = bool(buttons) and verb not in (Verb.SETTLE, Verb.REASSERT)
        return replace(card, lines=[] if is_labelled else [step["label"]], buttons=buttons)

    def _decision_buttons(self, step: IncidentStep, style: str) -> list[Button]:
        verb, name = Verb(step["verb"]), self._service(step)
        match verb:
            case Verb.LIFT_FREEZE:
                return self._lift_freeze_buttons(step, style)
            case Verb.SETTLE:
                return cards.settle_buttons(step["ref"])
            case Verb.REASSERT:
                return holds.drift_buttons(name)
            case Verb.CLEAR_BREAKER:
                return [cards.clear_breaker_button(step["label"], self._reason)]
            case Verb.CLEAR_QUARANTINE:
                return [replace(holds.clear_quarantine_button(name, self._reason, style), label=step["label"])]
            case _:
                return [self._action_button(step, style)]

    def _lift_freeze_buttons(self, step: IncidentStep, style: str) -> list[Button]:
        buttons = []
        for freeze in self._freezes(step):
            buttons += holds.lift_button(self._visit, freeze, f"Lift the freeze of {holds.scope_of(freeze)}", style)
        return buttons

    def _action_button(self, step: IncidentStep, style: str) -> Button:
        """The button that opens the preview of the step's action."""
        verb, name = Verb(step["verb"]), self._service(step)
        params = {
            "replica": step["ref"],
            "incident": self._incident["id"],
            "break_glass": "yes" if verb is Verb.BREAK_GLASS else "",
            "data": "restore" if verb is Verb.ROLL_BACK_WITH_DATA else "",
        }
        kind = Kind.ROLLBACK if verb in ROLLBACKS else step["kind"] or Kind.RESTART
        return preview_button(step["label"], kind, name, params, style=style)

    def _approval_card(self, card: Card, step: IncidentStep, style: str) -> Card:
        pending = self._pending(step)
        granted = [each for each in pending if not each["refusal"]]
        label = step["label"]
        if not step["ref"]:
            whole = "all " if granted[1:] and granted == pending else ""
            label = f"Approve {whole}{counted(len(granted), 'request')}"
        if granted:
            card = replace(card, buttons=[replace(cards.vote_button(label, granted, "approved", style), about="")])
        else:
            card = replace(card, lines=[step["label"]], refusal=f"You cannot approve this: {pending[0]['refusal']}.")
        if len(pending) > 1:
            kinds = Counter(act(each["kind"]) for each in granted).most_common()
            summary = ", ".join(f"{kind} ({count})" for kind, count in kinds) or "Requests"
            if granted and granted != pending:
                summary += f"; {len(pending) - len(granted)} more that you cannot approve"
            listed = [f"{formatting.title_of(each)}, by {requester(each)}" for each in granted or pending]
            review = Button(label="Review", page="/approvals", about="the requests")
            return replace(card, folded=[summary, *listed[:REQUESTS_LISTED]], buttons=[review, *card.buttons])
        [approval] = pending
        page = address("/approvals", id=approval["short_id"], incident=self._incident["id"])
        facts = [*formatting.essentials(approval), *formatting.votes(approval)]
        if formatting.is_manual(approval):
            facts.append(("Requested by", requester(approval)))
        review = Button(label="Review", page=page, about=formatting.title_of(approval))
        return replace(card, facts=facts, buttons=[review, *card.buttons])
