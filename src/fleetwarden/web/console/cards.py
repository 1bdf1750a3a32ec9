"""The cards of things that wait for a person: incidents, approvals, held grants, unknown outcomes and breakers."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from fleetwarden.app.auth.identity import Role
from fleetwarden.app.console.stories import HeldGrant
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.releases.versions import UNPROTECTED
from fleetwarden.web.console import formatting
from fleetwarden.web.console.components import USUAL_REASON, Button, Card, address
from fleetwarden.web.console.prose import sentence
from fleetwarden.web.console.states import badge_of
from fleetwarden.web.console.visit import Visit
from fleetwarden.wording.labels import counted, requester

Item = Mapping[str, Any]
ALWAYS = "always"  # in the place of a vote's decision: approve, and do not ask about the same data again
CAUSE_SHOWN = 200  # characters


def incident_card(incident: Item, steps: Sequence[Card], *, with_logs: bool = True) -> Card:
    """Build the card of an open incident, with its first step."""
    step = steps[0] if steps else Card(id="", lines=[incident["progress"]])
    cause = incident["cause"] if len(incident["cause"]) <= CAUSE_SHOWN else f"{incident['cause'][:CAUSE_SHOWN]}…"
    impact = incident["impact"] if incident["affected"] > 1 and incident["service"] else ""
    logs = Button(label="Logs", page=f"/services/{incident['service']}/logs", about=incident["service"])
    adds_logs = with_logs and incident["service"] and len(step.buttons) < 2
    adds_logs = adds_logs and all(each.page != logs.page for each in step.buttons)
    return replace(
        step,
        id=incident["id"],
        tone=badge_of(incident["state"]).tone,
        title=incident["title"],
        page=f"/incidents/{incident['id']}",
        at=incident["opened_at"],
        lines=[impact, cause, *step.lines],
        buttons=[*([logs] if adds_logs else []), *step.buttons],
        output=incident.get("output"),
    )


def vote_button(label: str, approvals: Sequence[Item], decision: str, style: str = "") -> Button:
    about = formatting.title_of(approvals[0]) if len(approvals) == 1 else ""
    fields = {"job_ids": " ".join(each["short_id"] for each in approvals), "decision": decision}
    return Button(label=label, form="/page/approvals", fields=fields, style=style, about=about)


def approval_card(approval: Item, update: Item | None = None) -> Card:
    """Build the card of a pending approval from `Visit.pending`.

    `update` is the update state of the approval's service, if it has any.
    """
    buttons = [vote_button("Reject", [approval], "denied")] if approval["may_reject"] else []
    if not approval["refusal"] and approval["evidence"].get(UNPROTECTED):
        buttons.append(vote_button("Approve always", [approval], ALWAYS))
        buttons.append(vote_button("Approve this time", [approval], "approved", "primary"))
    elif not approval["refusal"]:
        buttons.append(vote_button("Approve", [approval], "approved", "primary"))
    is_update = update is not None and update["available"] == approval["params"].get("version")
    is_manual, evidence = formatting.is_manual(approval), approval["evidence"]
    is_named = update is not None and update["version_label"] in update["version_names"].values()
    reason = "" if is_manual or (is_update and is_named) else approval["request_reason"]
    return Card(
        id=approval["short_id"],
        tone="warn",
        icon="hand",
        title=f"{formatting.title_of(approval)}?",
        page=address("/approvals", id=approval["short_id"]),
        notes=update["notes"] or update["source_label"] if update and is_update else "",
        at=approval["at"],
        lines=[f"Requested by {requester(approval)}" if is_manual else reason],
        quote=approval["request_reason"] if is_manual and approval["request_reason"] != USUAL_REASON else "",
        facts=[*formatting.essentials(approval), *formatting.votes(approval)],
        refusal=f"You cannot approve this: {approval['refusal']}." if approval["refusal"] else "",
        help_for=[evidence.get("approval"), approval["kind"] == Kind.DEPLOY and evidence.get("unconfirmed")],
        buttons=buttons,
    )


def held_card(visit: Visit, grant: HeldGrant) -> Card:
    approval, may = grant.approval, visit.caller.may(Role.APPROVER, grant.group)
    why = sentence(grant.reason.removeprefix("denied, "))
    return Card(
        id=f"held-{approval['short_id']}",
        tone="warn",
        icon="pause",
        title=f"{formatting.title_of(approval)}: approved, and held",
        page=f"/records/{approval['short_id']}",
        lines=[why, f"It runs as soon as it can, and expires at {approval['expires_at']}."],
        buttons=[vote_button("Withdraw", [approval], "denied")] if may else [],
    )


def settle_buttons(action_id: str) -> list[Button]:
    return [
        Button(
            label=f"It {outcome}",
            form="/page/settle",
            fields={"action": action_id, "outcome": outcome},
            confirm="Say what you have checked. The plane goes on from this outcome.",
            needs_reason=True,
        )
        for outcome in ("succeeded", "failed")
    ]


def unknown_card(visit: Visit, action: Item) -> Card:
    return Card(
        id=f"unknown-{action['id']}",
        tone="warn",
        icon="circle-question-mark",
        title=f"Outcome unknown: {formatting.title_of(action)}",
        page=f"/records/{action['id']}",
        at=action["at"],
        lines=[action["detail"], "It is not retried. An observation settles it, or a person who has checked."],
        buttons=settle_buttons(action["id"]) if visit.may_operate(action["target"]) else [],
    )


def clear_breaker_button(label: str = "Clear the circuit breaker", reason: str = USUAL_REASON) -> Button:
    return Button(label=label, form="/page/breaker", fields={"usual_reason": reason}, style="primary")


def breaker_card(visit: Visit) -> Card:
    scopes = [
        f"{each['sick']} of {counted(each['total'], 'service')} of "
        f"{'the fleet' if each['scope'] == 'fleet' else each['scope'].replace(':', ' ')} are unhealthy, "
        f"since {each['since']}."
        for each in visit.breakers
    ]
    return Card(
        id="breaker",
        tone="bad",
        title="The circuit breaker is open",
        lines=[*scopes, "Automatic repairs are denied."],
        buttons=[clear_breaker_button()] if visit.caller.may(Role.OPERATOR) else [],
    )
