"""The preview of an action: its choices, its impact and policy's verdict, and the one button that confirms it."""

import json
import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from fleetwarden.app.auth.identity import Role
from fleetwarden.app.responses import core
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import FleetError, StoreUnavailable
from fleetwarden.domain.identifiers import rfc3339
from fleetwarden.domain.images import digest_in
from fleetwarden.domain.reconciliation import effect
from fleetwarden.domain.releases.names import short
from fleetwarden.web.api.errors import status_of
from fleetwarden.web.console import formatting, holds
from fleetwarden.web.console.browser import describe_error
from fleetwarden.web.console.components import USUAL_REASON, Badge, Choice
from fleetwarden.web.console.requests import DURATIONS, Action, action_of
from fleetwarden.web.console.states import badge_of
from fleetwarden.web.console.visit import Values, Visit, missing_role
from fleetwarden.wording.labels import act

Item = Mapping[str, Any]
_CARRIED = ("kind", "target", "replica", "update", "snapshot", "definition", "incident", "break_glass")
_REFUSAL_PREFIX = re.compile(r"^nothing was proposed: (?:[a-z_]+: )?")  # a substrate may begin with a reason code


class Confirmation(NamedTuple):
    """The form that makes the request."""

    fields: Mapping[str, object]
    label: str
    needs_reason: bool


def preview(visit: Visit) -> Values:
    """Return the values for the preview of an action.

    A refusal is shown beside the choices, so that the person can change them.
    """
    fields = dict(visit.query)
    if revision := fields.pop("revision", ""):  # one list chooses both
        fields["version"], _, fields["definition"] = revision.rpartition(" ")
    service = visit.plane.fleet.service(visit.caller, visit.text("target"))
    name, kind, incident = service["name"], visit.text("kind"), visit.text("incident")
    visit.learn_names([name])
    values: Values = {
        "title": f"{act(kind).capitalize()} {name}",
        "origin": f"/incidents/{incident}" if incident else "/updates" if fields.get("update") else f"/services/{name}",
        "break_glass": fields.get("break_glass") == "yes",
        "preview": None,
        "problem": "",
        "restores_at": _copied_at(visit, name, fields.get("snapshot")),
    }
    action: Action = {"kind": kind, "target": name, "params": {}}
    try:
        action = _with_defaults(action_of(fields), service)
        if action["params"] or kind != Kind.DEPLOY:  # otherwise the person has yet to name a version
            values |= _verdict_and_impact_values(visit, action, break_glass=values["break_glass"])
    except StoreUnavailable:
        raise
    except FleetError as error:
        values |= {"problem": _REFUSAL_PREFIX.sub("", describe_error(error)), "http_status": status_of(error)}
    shown = {**action["params"], **(values["preview"]["params"] if values["preview"] else {})}
    choices = _choices(visit, service, action, shown)
    carried = [each for each in _CARRIED if fields.get(each) and not (each == "definition" and "revisions" in choices)]
    carried += ["version"] if fields.get("version") and not choices.keys() & {"image", "revisions"} else []
    if values["preview"] and (copied_at := values["preview"]["evidence"].get(effect.FACT, {}).get("copied_at")):
        # A copy is finished some time after its data was stopped, and the dialog gives only one of the two times.
        values["restores_at"] = values["restores_at"] and rfc3339(copied_at)
        choices |= {"copied_at": rfc3339(copied_at)} if "data" in choices else {}
    return values | {"choices": choices, "carried": {each: fields[each] for each in carried}}


def _with_defaults(action: Action, service: core.Service) -> Action:
    """Fill in the declared count or version, since a row's menu and an incident's step pass no params."""
    desired = service["desired"]
    if action["kind"] == Kind.SCALE:
        action["params"].setdefault("replicas", desired["replicas"])
    elif action["kind"] == Kind.DEPLOY and not action["params"] and desired["version"]:
        action["params"]["version"] = desired["version"]
    return action


def _choices(visit: Visit, service: core.Service, action: Action, shown: Item) -> Values:
    """Return the inputs that the person may change in the preview, each with its current value."""
    kind, given = action["kind"], action["params"]
    if kind == Kind.SCALE:
        durations = (Choice("", "Until I change it"), *DURATIONS)
        return {"replicas": shown.get("replicas", visit.text("replicas")), "durations": durations}
    if kind == Kind.DEPLOY and not (given.get("update") or service["desired"]["version"]):
        running = service["observed"] and service["observed"]["version"]
        return {"image": given.get("version", ""), "running": running, "images": _known_images(visit, service["name"])}
    if kind != Kind.ROLLBACK or "snapshot" in given:
        return {}
    releases = [each for each in visit.plane.versions.releases(visit.caller, service["name"]) if each.way_back]
    choices: Values = {}
    if len(releases) > 1:
        revisions = [Choice(f"{each.version} {each.definition}", short(each.name, visit.names)) for each in releases]
        chosen = f"{given['version']} {given.get('definition', '')}" if "version" in given else ""
        other = [] if chosen in dict(revisions) else [Choice(chosen, short(shown.get("version", ""), visit.names))]
        choices |= {"revisions": [*other, *revisions], "revision": chosen}
    if "data" in given or "snapshot" in shown or any("data" in (each.way_back or ()) for each in releases):
        choices["data"] = given.get("data") or ("restore" if "snapshot" in shown else "keep")
        choices["copied_at"] = _copied_at(visit, service["name"], shown.get("snapshot"))
    return choices


def _known_images(visit: Visit, name: str) -> list[Choice]:
    """The image of the available update, and then the earlier images that have not failed."""
    update = visit.plane.components.updates.operations.of(visit.caller, [name]).get(name)
    releases = visit.plane.versions.releases(visit.caller, name)
    images = [update and update["available"], *(each.version for each in releases if not each.has_failed)]
    return [Choice(image, short(image, visit.names)) for image in dict.fromkeys(images) if image]


def _copied_at(visit: Visit, name: str, snapshot: str | None) -> str | None:
    """The time of the service's copy with this id, if there is one."""
    copies = visit.plane.components.snapshots.by_service(visit.caller, name).get(name, ()) if snapshot else ()
    return next((each["at"] for each in copies if each["id"] == snapshot), None)


def _verdict_and_impact_values(visit: Visit, action: Action, *, break_glass: bool) -> Values:
    plane, caller, name = visit.plane, visit.caller, action["target"]
    params = action["params"]
    found = plane.proposing.preview(caller, **action, break_glass=break_glass)
    if action["kind"] == Kind.DEPLOY and not digest_in(version := params.get("version", "")):
        visit.names.pop(version, None)  # the tag may have moved
    verdict, role = found["verdict"], Role.ADMIN if break_glass else Role.OPERATOR
    glass_helps = verdict in ("deny", "queue_approval") and not break_glass
    glass_helps = glass_helps and plane.proposing.preview(caller, **action, break_glass=True)["verdict"] not in (
        "deny",
        verdict,
    )
    facts = dict(formatting.essentials(found))
    if found["held"] and not found["lasts"]:
        facts["Lasts"] = "an override keeps any difference from the files until it is cleared"
    dependants = plane.fleet.dependants(caller, name) if formatting.stops(found) else []
    may, alone = caller.may(role, found["group"]), _approves_alone(visit, found)
    quarantined = holds.quarantines_of(visit, name)
    return {
        "title": formatting.title_of(found),
        "preview": found,
        "facts": [*facts.items(), *formatting.circumstances(found, dependants)],
        "verdict": _verdict_badge(found, alone=alone, self_approval=visit.status["policy"]["allow_self_approval"])
        if may
        else Badge("quiet", f"You cannot do this: {missing_role(role, found['group'])}.", "ban"),
        "confirmation": _confirmation(visit, action, found, alone=alone) if may and verdict != "deny" else None,
        "glass": "" if not glass_helps else "offered" if caller.may(Role.ADMIN) else "mentioned",
        "holds": [holds.quarantine_card(visit, name, list(quarantined))]
        if params.get("version") in quarantined
        else [],
    }


def _approves_alone(visit: Visit, found: Item) -> bool:
    """Whether the person's own vote would grant the request."""
    caller, first = visit.caller, found["numbers"].get("approvers") or {"count": 1}
    quorums = (first, *first.get("also", ()))
    is_enough = all(e["count"] == 1 and ("teams" not in e or set(e["teams"] or ()) & {*caller.teams}) for e in quorums)
    may = visit.status["policy"]["allow_self_approval"] and caller.may(Role.APPROVER, found["group"])
    return found["verdict"] == "queue_approval" and may and is_enough


def _verdict_badge(found: Item, *, alone: bool, self_approval: bool) -> Badge:
    reason = formatting.policy_reason(found["reason"], found).removeprefix("denied, ")
    badge = badge_of(found["verdict"])
    if found["verdict"] == "deny":
        return badge._replace(label=f"Policy denies this: {reason}.")
    if alone:
        return Badge("good", "Policy requires approval, and your confirmation gives it.", "check")
    if found["verdict"] == "queue_approval":
        approvers = formatting.policy_approvers(found["numbers"])
        other = "" if self_approval else " You cannot approve your own request, so somebody else has to."
        return badge._replace(label=f"This needs approval{approvers and f' by {approvers}'}: {reason}.{other}")
    dry_run = " It is a dry run, so nothing will change." if found["dry_run"] else ""
    return Badge("good", f"Policy allows you to do this.{dry_run}", "check")


def _confirmation(visit: Visit, action: Action, found: Item, *, alone: bool) -> Confirmation:
    """Build the form that confirms the action. `alone` means that the user's own approval is enough.

    The form requires a reason to break glass, and where another person will read the reason.
    """
    break_glass, incident, given = visit.text("break_glass") == "yes", visit.text("incident"), action["params"]
    waits = found["verdict"] == "queue_approval" and not alone
    usual_reason = f"next step of {incident}" if incident else USUAL_REASON
    fields: Values = {**found["params"], "target": found["target"], "for": visit.text("for")}
    fields["usual_reason"] = "" if break_glass or (waits and not incident) else usual_reason
    verb = "Update" if given.get("update") else "Restore" if "snapshot" in given else act(found["kind"]).capitalize()
    label = "Request approval" if waits else "Break glass" if break_glass else verb
    fields |= {"kind": found["kind"], "key": found["key"], "approve": "yes" * alone, "break_glass": "yes" * break_glass}
    fields["shown"] = json.dumps(found["evidence"].get(effect.FACT, {}))
    fields |= {"data": given.get("data", ""), "update": "yes" * bool(given.get("update"))}
    # The default rollback takes its application along, which one that names its version may not.
    fields["as_default"] = "yes" * (found["kind"] == Kind.ROLLBACK and not given.keys() & {"version", "definition"})
    return Confirmation(fields, label, not fields["usual_reason"])
