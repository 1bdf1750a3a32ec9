"""A service's overview: what needs a person, what holds it, its versions with their data, its load and replicas."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from fleetwarden.app.fleet.timeline import TimelineEntry
from fleetwarden.app.fleet.trends import SPAN_S
from fleetwarden.app.responses import core
from fleetwarden.domain.actions import Kind, Revision
from fleetwarden.domain.fleet import Mode
from fleetwarden.domain.releases.names import short
from fleetwarden.ports.stores import Page
from fleetwarden.web.console import cards, formatting, holds
from fleetwarden.web.console.components import Button, Card, preview_button
from fleetwarden.web.console.inbox import Inbox
from fleetwarden.web.console.pages import copies, updates
from fleetwarden.web.console.pages.heading import heading, may_act
from fleetwarden.web.console.steps import Steps, rollout_button
from fleetwarden.web.console.visit import Values, Visit
from fleetwarden.wording.busy import work_of
from fleetwarden.wording.labels import act, state_of

Item = Mapping[str, Any]
CARDS_SHOWN = 10
MARKS_MAX = 100
REPLICAS_SHOWN = 200
_WITHOUT_NOTE = ("as_declared", "version_quarantined")  # reason codes; a quarantine has a card for as long as it stands


class Version(NamedTuple):
    """A version with the latest copy of its data, or None."""

    release: TimelineEntry
    tone: str
    copy: Item | None
    is_quarantined: bool
    buttons: Sequence[Button]


def overview(visit: Visit) -> Values:
    plane, caller, name = visit.plane, visit.caller, visit.query["name"]
    values, inbox = heading(visit), Inbox(visit)
    service: core.Service = values["service"]
    visit.learn_names([name])
    releases, quarantined = plane.versions.releases(caller, name), holds.quarantines_of(visit, name)
    snapshots = plane.components.snapshots.by_service(caller, name).get(name, ())
    update = plane.components.updates.operations.of(caller, [name]).get(name)
    incident, declared = _incident_cards(visit, name), plane.fleet.declaration(name)
    needs = [*incident, *inbox.cards_of(name, CARDS_SHOWN)]
    running, held = _in_progress_cards(visit, service), list(holds.holds_of(visit, service))
    if quarantined:
        held.append(holds.quarantine_card(visit, name, list(quarantined), follows=update is not None))
    versions = list(_version_rows(visit, service, releases, snapshots, quarantined))
    figures, usage_problem = plane.replicas.of(caller, name)
    return values | {
        "actions": [*values["actions"], *_further_actions(visit, service, versions, update)],
        "waiting": len(inbox),
        "needs": needs,
        "running": running,
        "held": [*held, *updates.cards_of_service(visit, update)],
        "notes": _notes(service, quarantined, is_explained=bool(needs or running)),
        "next_update": declared and plane.components.protection.of(declared, fresh=False),
        "versions": versions,
        "scaling": declared and declared.scaling,
        "other_copies": [
            (each, [*copies.download_button(visit, name, each), *copies.restore_button(visit, service, each)])
            for each in snapshots
            if not any(version.copy is each for version in versions)
        ],
        "hours": plane.strips.of(caller, [name])[name],
        "chart": _chart_values(visit, name, releases),
        "replicas": [(each, figures.get(each["id"])) for each in service["instances"][:REPLICAS_SHOWN]],
        "work_of": work_of,
        "restarts_replicas": len(service["instances"]) > 1 and may_act(visit, service) and not service["open_action"],
        "usage_problem": usage_problem,
    }


def _incident_cards(visit: Visit, name: str) -> list[Card]:
    views = visit.plane.components.incidents.views
    if (current := views.of_service(visit.caller, name)) is None:
        return []
    detail = views.show(visit.caller, current["id"])
    steps = [_without_link_to(f"/services/{name}", each) for each in Steps(visit, detail).cards()]
    return [cards.incident_card(detail, steps, with_logs=False)]


def _without_link_to(page: str, card: Card) -> Card:
    return replace(card, buttons=[each for each in card.buttons if each.page != page])


def _in_progress_cards(visit: Visit, service: core.Service) -> list[Card]:
    """Return the card of the release that is rolling out or watched, or else of another running action."""
    name, action = service["name"], service["open_action"]
    if releases := visit.plane.releases.in_progress(visit.caller, name):
        return [replace(updates.progress_card(visit, releases, every_command=True), id="rollout", page="")]
    if action is None or action["state"] == "recovery_pending":
        return []
    rollout = visit.plane.components.rollout_progress.of(visit.caller, name, fresh=False)
    is_its_own = rollout["action_id"] == action["id"] and rollout["total"]
    commands = rollout["commands"] if is_its_own and visit.may_operate(name) else ()
    return [
        Card(
            id="rollout",
            tone="warn" if action["paused"] else "busy",
            icon="pause" if action["paused"] else "",
            title=f"{formatting.title_of(action, 'doing')}…",
            page=f"/records/{action['id']}",
            lines=[formatting.rollout_in_words(rollout)] if is_its_own else [],
            help_for=[is_its_own and rollout["message"]],
            buttons=[rollout_button(command.capitalize(), name, command) for command in commands],
        )
    ]


def _notes(service: core.Service, quarantined: Mapping[str, str], *, is_explained: bool) -> list[str]:
    """The plane's sentences about the service, other than those about a record that has a card."""
    override, observed = service["overrides"], service["observed"]
    carded = [*(each["id"] for each in service["foreign"]), *(each["name"] for each in service["alerts"])]
    carded += [*filter(None, quarantined), *([override["id"]] if override else [])]
    has_started = service["reason_code"] == "starting" and service["status"] == "up"  # since the last pass
    is_usual = has_started or service["reason_code"] in _WITHOUT_NOTE or state_of(service) == "stopped"
    notes = [] if is_explained or is_usual else [service["reason"]]
    notes += [] if is_explained or observed is None else [observed["detail"]]
    notes += [service.get("scaling_warning", ""), *service["notes"]]
    own = (note.removeprefix(f"{service['name']}: ") for note in notes)
    return [note for note in dict.fromkeys(own) if note and not any(each in note for each in carded)]


def _version_rows(
    visit: Visit,
    service: core.Service,
    releases: Sequence[TimelineEntry],
    snapshots: Sequence[Item],
    quarantined: Mapping[str, str],
) -> Iterator[Version]:
    name = service["name"]
    may_roll_back = may_act(visit, service) and state_of(service) != "stopped"
    for release in releases if any(each.version for each in releases) or releases[1:] else ():
        revision = Revision(version=release.version, definition=release.definition)
        own = (
            each
            for each in snapshots
            if each["occasion"] == "deploy" and each["complete"] and not release.runs
            if revision.matches(Revision(version=each["version"], definition=each["definition"]))
        )
        copy = next(own, None)
        buttons = [] if copy is None else copies.download_button(visit, name, copy)
        if release.way_back is not None and may_roll_back:
            button = preview_button("Roll back", Kind.ROLLBACK, name, release.way_back, icon="undo-2")
            buttons.append(replace(button, about=f"to {short(release.name, visit.names)}"))
        is_down = release.runs and service["status"] == "down" and state_of(service) != "stopped"
        tone = "bad" if release.has_failed or is_down else "good" if release.runs and service["ready"] else "quiet"
        yield Version(release, tone, copy, release.version in quarantined, buttons)


def _further_actions(
    visit: Visit, service: core.Service, versions: Sequence[Version], update: Item | None
) -> Iterator[Button]:
    """The actions that need the service's history, which a row of the fleet does not read."""
    name, declared = service["name"], visit.plane.fleet.declaration(service["name"])
    if declared is None or not may_act(visit, service) or service["observed"] is None:
        return
    ways_back = [button for version in versions for button in version.buttons if button.opens == "dialog"]
    yield from (replace(button, about=name) for button in ways_back[:1])
    running, wanted = {each["version"] for each in service["instances"]}, service["desired"]["version"]
    if state_of(service) != "stopped" and service["open_action"] is None:
        if declared.version and running - {wanted}:
            label = f"Deploy {short(wanted or '', visit.names)}"
            yield preview_button(label, Kind.DEPLOY, name, {"version": wanted}, icon="circle-arrow-up")
        elif not declared.version and declared.capabilities.adopts:
            yield preview_button("Deploy a version", Kind.DEPLOY, name, icon="circle-arrow-up")
    if update is not None:
        yield updates.pause_button(visit, update)
    if service["mode"] == Mode.LIVE and visit.plane.components.snapshots.keeps(name):
        yield Button(label="Copy its data now", form="/page/snapshot", fields={"target": name}, icon="database")


def _chart_values(visit: Visit, name: str, releases: Sequence[TimelineEntry]) -> Values:
    plane, caller, recent = visit.plane, visit.caller, Page(target=name, limit=MARKS_MAX)
    marks = [
        (each.at, short(each.name, visit.names)) for each in releases if not each.action and each is not releases[-1]
    ]
    for action in plane.lists.page(caller, "actions", recent)["items"]:
        if action["started_at"] and not action["dry_run"]:
            what = short(str(action["params"].get("version", action["params"].get("replicas", ""))), visit.names)
            marks.append((action["started_at"], f"{act(action['kind'])} {what}".strip()))
    marks += [(change["at"], "changed") for change in plane.lists.page(caller, "foreign", recent)["items"]]
    return {"series": plane.trends.of(caller, name, 3600 if visit.text("span") == "hour" else SPAN_S), "marks": marks}
