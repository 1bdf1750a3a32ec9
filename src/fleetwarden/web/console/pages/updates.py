"""The Updates page: releases in progress, available updates, and the past by day, one line for each application."""

import json
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from fleetwarden.app.auth.identity import Role
from fleetwarden.app.console.releases import FleetRelease
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.next_steps import Verb
from fleetwarden.domain.releases.names import short
from fleetwarden.domain.sentences import listed
from fleetwarden.domain.updates.changes import Result, available_change
from fleetwarden.domain.updates.holds import HoldCause
from fleetwarden.domain.updates.model import Update, UpdateState
from fleetwarden.ports.stores import Page
from fleetwarden.web.console import cards, formatting, holds
from fleetwarden.web.console.components import Badge, Button, Card, preview_button
from fleetwarden.web.console.steps import rollout_button
from fleetwarden.web.console.visit import Values, Visit
from fleetwarden.wording.labels import SETTINGS_IN_RETRY, UPDATE_OUTCOMES, counted
from fleetwarden.wording.outcomes import who_did_what

Item = Mapping[str, Any]
SHOWN = 20  # of each list, until the person asks for more
SHOWN_MAX = 500
_UNDONE = (Result.UNDONE, Result.ROLLED_BACK)


class Past(NamedTuple):
    name: str
    change: str
    badge: Badge
    detail: str
    page: str


def board(visit: Visit) -> Values:
    plane, caller = visit.plane, visit.caller
    states, shown = plane.components.updates.operations.states(caller), min(visit.number("shown") or SHOWN, SHOWN_MAX)
    running = _by_application(plane.releases.in_progress(caller))
    past = plane.releases.past(caller, cursor=visit.text("from"))
    busy = {each.service for members in running for each in members}
    known = [each.last_known or each for each in states.updates if each.service not in busy]
    held = [each for each in known if _hold_of(each) or each.service in states.paused]
    others = [each for each in known if not _hold_of(each) and each.service not in states.paused]
    lists = {
        "available": _together([each for each in others if each.available]),
        "held": _held_together(visit, held),
        "current": [[each] for each in others if not each.available and each.state is not UpdateState.ERROR],
    }
    wanted = [members[0] for each in lists.values() for members in each[:shown]]
    wanted += [member for members in lists["held"][:shown] for member in members[1:]]
    items = plane.components.updates.operations.of(caller, [each.service for each in wanted])
    for members in lists["held"][:shown]:  # the card's buttons lift the holds of its first member
        members.sort(key=lambda each: not (each.service in items and items[each.service]["holds"]))
    visit.learn_names({members[0].service for members in lists["available"][:shown] if members[0].approval} | busy)
    reasons = Counter(_hold_of(members[0]) or "paused" for members in lists["held"])
    rows = [(members[0].at, _past_release_row(visit, members)) for members in _by_application(past.items)]
    return {
        "follows": bool(states.updates),
        "checked_at": states.checked_at,
        "checking": states.checking,
        "may_check": bool(states.updates) and caller.may_somewhere(Role.OPERATOR),
        "problems": list(_problem_cards(states.updates))[:shown],
        "unprotected": _unprotected_data_cards(visit, shown),
        "rollbacks": _pending_rollback_cards(visit, shown),
        "running": [progress_card(visit, members) for members in running],
        **{
            name: [
                _update_card(visit, items[each[0].service], each) for each in found[:shown] if each[0].service in items
            ]
            for name, found in lists.items()
        },
        "totals": {name: len(found) for name, found in lists.items()},
        "held_summary": " · ".join(f"{count} {why}" for why, count in reasons.items()),
        "more": min(shown + 100, SHOWN_MAX) if shown < SHOWN_MAX else 0,
        "days": formatting.by_day(rows, visit.status["at"], visit.zone),
        "next": past.next,
    }


def _pending_rollback_cards(visit: Visit, shown: int) -> list[Card]:
    """Return the cards of rollbacks that await approval. A pending update is on that update's own card."""
    pending = [each for each in visit.pending.values() if each["kind"] == Kind.ROLLBACK][:shown]
    visit.learn_names(each["target"] for each in pending)
    return [cards.approval_card(each) for each in pending]


def _unprotected_data_cards(visit: Visit, shown: int) -> list[Card]:
    """Return a card for each service whose update needs approval because some data gets no copy.

    If the caller may approve several, a last card approves them all.
    """
    asked = visit.plane.components.protection.questions(visit.caller)["items"][:shown]
    declared = ((each, visit.plane.fleet.declaration(each["service"])) for each in asked)
    allowed = [each for each, service in declared if service and visit.caller.may(Role.APPROVER, service.group)]
    found = [
        Card(
            id=f"unprotected-{each['service']}",
            tone="warn",
            icon="database",
            title=f"{each['service']}: update without a copy?",
            page=f"/services/{each['service']}",
            lines=[each["text"]],
            help_for=[each["text"]],
            buttons=[_always("Always", [each])] if each in allowed else [],
        )
        for each in asked
    ]
    if allowed[1:]:
        lines = ["Until you answer, each of these updates waits for approval."]
        button = _always(f"Always, for these {len(allowed)}", allowed)
        found.append(
            Card(id="unprotected-all", icon="hand", title="Answer them together", lines=lines, buttons=[button])
        )
    return found


def _always(label: str, questions: Sequence[Item]) -> Button:
    places = json.dumps({each["service"]: each["places"] for each in questions})
    about = "" if questions[1:] else questions[0]["service"]
    return Button(label=label, form="/page/unprotected", fields={"places": places}, about=about)


def _hold_of(update: Update) -> str:
    """Return why an update needs no attention (`failed`, or a person's choice), or else ""."""
    return "failed" if update.state is UpdateState.FAILED else (update.choice or "").replace("_", " ")


def _together(updates: Sequence[Update]) -> list[list[Update]]:
    """Group the services that move together. The one whose approval is pending comes first."""
    groups = defaultdict[frozenset[str], list[Update]](list)
    for update in updates:
        groups[frozenset({update.service, *update.moves_with})].append(update)
    found = [sorted(members, key=lambda each: not each.approval) for members in groups.values()]
    return sorted(found, key=lambda members: not members[0].approval)


def _held_together(visit: Visit, updates: Sequence[Update]) -> list[list[Update]]:
    """Group the members of an application whose update to one version is held for one cause."""
    groups = defaultdict[tuple[str, ...], list[Update]](list)
    for update in updates:
        declared = visit.plane.fleet.declaration(update.service)
        application = declared.application if declared and update.available else ""
        groups[application or update.service, _hold_of(update), update.available_label or update.available].append(
            update
        )
    return list(groups.values())


def _by_application(releases: Iterable[FleetRelease]) -> list[list[FleetRelease]]:
    groups = defaultdict[str, list[FleetRelease]](list)
    for release in releases:
        groups[release.key].append(release)
    return list(groups.values())


def _display_name_and_members(visit: Visit, services: Sequence[str]) -> tuple[str, str]:
    """Return the display name of a service or an application, and the application's members."""
    declared = visit.plane.fleet.declaration(services[0])
    if len(services) == 1:
        return services[0], ""
    if declared is None or not declared.application:
        return listed(sorted(services)), ""
    return declared.application, listed(sorted(name.removeprefix(f"{declared.application}-") for name in services))


def _problem_cards(updates: Sequence[Update]) -> Iterator[Card]:
    """Yield one card for each cause of failed update checks, however many services it affects."""
    services = defaultdict[str, list[str]](list)
    for update in updates:
        if update.state is UpdateState.ERROR and not update.available:
            services[update.reason].append(update.service)
    for reason, names in services.items():
        yield Card(
            id=f"problem-{names[0]}",
            tone="warn",
            title=f"{names[0] if len(names) == 1 else counted(len(names), 'service')} cannot be checked for updates",
            lines=[reason],
            folded=["Which services", *names[:SHOWN_MAX]] if names[1:] else (),
            help_for=[reason],
        )


def progress_card(visit: Visit, members: Sequence[FleetRelease], *, every_command: bool = False) -> Card:
    """Build the card of an application's running release, at the step of the member furthest behind."""
    release = max(members, key=lambda each: sum(step.state != "succeeded" for step in each.steps))
    name, others = _display_name_and_members(visit, [each.service for each in members])
    lines, buttons, rollout = [], [], None
    if visit.plane.fleet.declares(release.service):
        rollout = visit.plane.components.rollout_progress.of(visit.caller, release.service, fresh=False)
        is_ready = all(each["ready"] == each["replicas"] for each in rollout["revisions"])
        lines = [
            formatting.rollout_in_words(rollout) if is_ready or rollout["state"] != "watching" else "not ready yet"
        ]
        commands = rollout["commands"] if visit.may_operate(release.service) else ()
        shown = commands if every_command or rollout["state"] == "paused" else [e for e in commands if e == "abort"]
        buttons = [rollout_button(command.capitalize(), release.service, command) for command in shown]
    is_paused = rollout is not None and rollout["state"] == "paused"
    return Card(
        id=f"running-{release.key}",
        tone="warn" if is_paused else "busy",
        icon="pause" if is_paused else "",
        title=f"{name} {release.change.text}",
        page=f"/services/{release.service}",
        aside="a rollback" if release.is_rollback else others,
        steps=release.steps,
        lines=lines,
        help_for=[rollout and rollout["message"]],
        buttons=buttons,
    )


def _past_release_row(visit: Visit, members: Sequence[FleetRelease]) -> Past:
    release = next((each for each in members if each.problem), None) or members[0]
    release = next((each for each in members if UPDATE_OUTCOMES[each.result][1] == "bad"), release)
    label, tone = UPDATE_OUTCOMES[release.result]
    badge = Badge(tone or "quiet", label.capitalize())
    has_failed_rollback = release.is_rollback and release.result in (Result.FAILED, Result.UNDONE, Result.WENT_BACK)
    if has_failed_rollback:
        badge = Badge("bad", "Rollback failed")
    elif release.result in _UNDONE:
        badge = Badge("warn", badge.label, "undo-2")
    elif release.result is Result.UPDATED and release.is_rollback:
        badge = Badge("quiet", "Rolled back", "undo-2")
    name, others = _display_name_and_members(visit, [each.service for each in members])
    if release.result is Result.UPDATED or has_failed_rollback:  # the label names what that person did
        people = release.people.deployed_by and f"by {release.people.deployed_by}"
    else:
        people = who_did_what(release.people)
    detail = " · ".join(filter(None, [people, others, release.problem.partition("; ")[0]]))
    page = f"/records/{release.record}" if release.record else f"/services/{release.service}"
    return Past(name, release.change.text, badge, detail, page)


def _choice(label: str, update: Item, choice: str, confirm: str = "") -> Button:
    fields = {"target": update["service"], "image": update["available"], "choice": choice}
    return Button(label=label, form="/page/update", fields=fields, about=update["service"], confirm=confirm)


def _lift_button(visit: Visit, update: Item) -> Button:
    """Build the button that lifts the holds on an update's card. A pause has its own button, and stays."""
    shown = [each for each in update["holds"] if each["cause"] != HoldCause.PAUSED]
    causes = sorted({each["cause"] for each in shown})
    warnings = [holds.of_other(visit, each["author"], f"hold: {each['reason']}") for each in shown]
    is_skip = causes == [HoldCause.SKIPPED]
    if not is_skip:
        when = "once its updates are resumed" if update["paused_by"] else "also automatically"
        warnings += [f"This version may then be deployed, {when}.", SETTINGS_IN_RETRY]
    button = _choice("Undo skip" if is_skip else "Lift holds", update, "unhold", " ".join(filter(None, warnings)))
    return replace(button, fields={**button.fields, "causes": " ".join(causes)})


def pause_button(visit: Visit, update: Item) -> Button:
    if update["paused_by"]:
        confirm = holds.of_other(visit, update["paused_by"], f"pause of the updates of {update['service']}")
        return replace(_choice("Resume updates", update, "resume", confirm), icon="play")
    return replace(_choice("Pause updates", update, "pause"), icon="pause")


def cards_of_service(visit: Visit, update: Item | None) -> list[Card]:
    """Return the card of a service's update, unless its approval, rollout or quarantine has a card."""
    if update is None or update["approval"] in visit.pending or update["state"] in ("updating", "failed"):
        return []
    has_news = update["available"] or update["paused_by"] or update["state"] == "error"
    return [replace(_update_card(visit, update, ()), page="")] if has_news else []


def _update_card(visit: Visit, update: Item, members: Sequence[Update]) -> Card:
    """The card of an application's update. `members` has the stored states, which may be from before an outage."""
    service, names = update["service"], update["version_names"]
    name, others = _display_name_and_members(visit, [each.service for each in members] or [service])
    may = visit.may_operate(service)
    card = Card(id=f"update-{service}", page=f"/services/{service}", aside=others, help_for=[update["reason"]])
    if members and members[0].available and not update["available"]:
        change = available_change(members[0], {})
        text = f"{members[0].running_label or change.before} → {members[0].available_label or change.after}"
        known = f"As of the last check that worked: {_hold_of(members[0]) or 'available'}."
        return replace(card, title=f"{name} {text}", icon="circle-question-mark", lines=[known], help_for=())
    if not update["available"]:
        paused = f"{update['paused_by']} paused its updates." if update["paused_by"] else ""
        card = replace(card, title=f"{name} {short(update['running'], names)}", lines=[paused, update["reason"]])
        tone, icon = ("quiet", "pause") if paused else ("good" if update["state"] == "current" else "warn", "")
        return replace(card, tone=tone, icon=icon, buttons=[pause_button(visit, update)] if may else [])
    title = f"{name} {short(update['running'], names)} → {short(update['available'], names)}"
    card = replace(card, title=title, notes=update["notes"] or update["source_label"])
    skip = [_choice("Skip", update, "skip")] if may else []
    if (approval := visit.pending.get(update["approval"])) is not None:
        asked = cards.approval_card(approval, update)
        review = Button(label="Review the request", page=asked.page, icon="hand")
        return replace(
            asked,
            id=card.id,
            title=title,
            aside=others,
            at=None,
            facts=[fact for fact in asked.facts if fact[0] != "Change"],
            more=[review, *skip, *([pause_button(visit, update)] if may else [])],
        )
    return _offer(visit, card, update, skip)


def _offer(visit: Visit, card: Card, update: Item, skip: Sequence[Button]) -> Card:
    """Add the reason why an available update has not begun, and the ways to begin it."""
    service, state, causes = update["service"], update["state"], {each["cause"] for each in update["holds"]}
    until = f"; {'next try' if state == 'error' else 'until'} {update['until']}" if update["until"] else ""
    card = replace(card, tone="info", icon="circle-arrow-up", lines=[update["reason"] + until])
    buttons: list[Button] = []
    if state == "failed":
        running = short(update["running"], update["version_names"])
        advice = f"A later image is tried when it appears. To stay on {running}, pin its tag, or pause the updates."
        card = replace(card, tone="bad", icon="", lines=[*card.lines, advice])
        found = visit.plane.components.incidents.views.page(visit.caller, Page(target=service, limit=1))["items"]
        buttons += [Button(label="See the incident", page=f"/incidents/{each['id']}") for each in found]
    elif update["choice"]:
        card = replace(card, tone="quiet", icon="pause")
    if not visit.may_operate(service) or state == "updating":
        return replace(card, buttons=buttons)
    if update["verb"] == Verb.CHECK_UPDATES:
        buttons.append(Button(label="Retry the update", form="/page/updates", about=service))
    elif causes - {HoldCause.PAUSED}:
        buttons.append(_lift_button(visit, update))
    elif not update["choice"] and state != "failed":
        buttons += skip
    if state in ("available", "held", "waiting") and not update["approval"]:
        params, style = {"version": update["available"], "update": "yes"}, "" if update["choice"] else "primary"
        buttons.append(preview_button("Update", Kind.DEPLOY, service, params, style=style))
    if update["paused_by"]:
        return replace(card, buttons=[pause_button(visit, update), *buttons])
    return replace(card, buttons=buttons, more=[pause_button(visit, update)])
