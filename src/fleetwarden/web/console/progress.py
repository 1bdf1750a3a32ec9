"""How far a request has come, from its story: as one card that follows it to its end, and as a list of steps."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from itertools import islice
from typing import Any, NamedTuple

from fleetwarden.app.console.stories import Story
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import FleetError, StoreUnavailable
from fleetwarden.web.console import formatting
from fleetwarden.web.console.components import Badge, Card
from fleetwarden.web.console.states import badge_of, outcome
from fleetwarden.web.console.visit import Visit
from fleetwarden.wording.labels import requester

Item = Mapping[str, Any]
LINES_SHOWN = 6
_ENDED = {
    "rejected": "rejected",
    "expired": "expired",
    "superseded": "superseded",
    "voided": "not executed",
    "closed": "approved",
}


class Chapter(NamedTuple):
    """One step of a story. `quote` is a person's own text."""

    badge: Badge
    title: str
    at: str | None
    text: str = ""
    quote: str = ""


def followed(visit: Visit, record_id: str) -> Card:
    """The card of a request that the person has just made or approved, with the program's output once it runs."""
    story = visit.plane.stories.of(visit.caller, record_id)
    name = story.decision["target"]
    visit.learn_names([name])
    card = replace(summary(visit, story), page=f"/records/{record_id}")
    has_run = story.action is not None and story.action["started_at"] and not story.action["dry_run"]
    is_over = card.tone in ("good", "quiet") and (story.watch is None or story.watch["status"] != "running")
    if not has_run or is_over or story.decision["kind"] == Kind.STOP:
        return card
    return replace(card, output=_latest_log_output(visit, name))


def _latest_log_output(visit: Visit, name: str) -> Item | None:
    try:
        logs = list(islice(visit.plane.logs.read(visit.caller, name, LINES_SHOWN), 3))
    except StoreUnavailable:
        raise
    except FleetError:  # the progress is worth showing without it
        return None
    newest = max(logs, key=lambda each: (bool(each.replica.ended), each.replica.started_at or 0), default=None)
    return {"lines": [line.text for line in newest.lines]} if newest and newest.lines else None


def summary(visit: Visit, story: Story) -> Card:
    """Build a card that gives a request's current state in a title and one line."""
    approval, action = story.approval, story.action
    title = formatting.title_of(story.decision)
    if action is not None:
        return _action_summary(visit, story, action)
    if approval is None:
        badge = badge_of(story.decision["verdict"])
        reason = story.decision["reason"].removeprefix("denied, ")
        return _card(badge, f"{title}: {badge.label.lower()}", reason)
    if approval["status"] == "pending":
        return _card(badge_of("pending"), f"{title}: waiting for approval", formatting.approvers_needed(approval))
    if approval["status"] == "granted" and story.held:
        held = story.held.removeprefix("denied, ")
        return _card(Badge("warn", "", "pause"), f"{title}: approved, and held", held)
    if approval["status"] == "granted":
        return _card(Badge("busy", ""), f"{title}: approved", "It has not begun yet.")
    return _card(badge_of(approval["status"]), f"{title}: {_ENDED[approval['status']]}", approval["note"])


def _card(badge: Badge, title: str, line: str = "") -> Card:
    return Card(id="progress", tone=badge.tone, icon=badge.icon, title=title, lines=[line])


def _action_summary(visit: Visit, story: Story, action: Item) -> Card:
    watch, badge = story.watch, outcome(action, story.watch)
    if action["state"] in ("prepared", "running"):
        return _card(badge, f"{formatting.title_of(action, 'doing')}…", story.doing)
    if action["state"] != "succeeded":
        title = f"{formatting.title_of(action)}: {badge.label.lower()}"
        return _card(badge, title, action["detail"] or action["note"])
    done = formatting.title_of(action, "done")
    if watch is None or watch["status"] == "replaced":
        return _card(badge_of("succeeded"), done)
    if watch["status"] == "running":
        fleet, name = visit.plane.fleet, action["target"]
        service = fleet.service(visit.caller, name) if fleet.declares(name) else None
        if service is not None and service["status"] == "down" and (observed := service["observed"]):
            return _card(Badge("busy", ""), done, f"It is down: {observed['detail'] or 'no replica is ready'}.")
        if service is None or service["status"] != "up":
            return _card(Badge("busy", ""), done, "It is not ready yet.")
        return _card(badge_of("succeeded"), done, f"It is up, and is watched until {watch['deadline']}.")
    if watch["status"] == "success":
        return _card(badge, done, "It has passed its watch.")
    return _card(badge, f"{done}, and it failed afterwards" if watch["status"] == "failed" else done, watch["reason"])


def chapters(story: Story) -> Iterator[Chapter]:
    """Yield the steps that have happened: requested, decided, approved, run and verified."""
    decision, approval, action, watch = story.decision, story.approval, story.action, story.watch
    by = requester(decision) if formatting.is_manual(decision) else formatting.who(decision).lower()
    request = Chapter(Badge("quiet", "", "user"), f"Requested by {by}", decision["at"])
    reason = decision["request_reason"]
    yield request._replace(quote=reason) if formatting.is_manual(decision) else request._replace(text=reason)
    verdict = badge_of(decision["verdict"])
    yield Chapter(verdict, f"Decided: {verdict.label.lower()}", decision["at"], decision["reason"])
    if approval is not None:
        for vote in approval["votes"]:
            badge = badge_of("closed" if vote["decision"] == "approved" else "rejected")
            yield Chapter(badge, f"{badge.label} by {vote['by']}", vote["at"], quote=vote["reason"])
        has_rejection = any(vote["decision"] == "denied" for vote in approval["votes"])
        if approval["status"] in ("expired", "superseded", "voided", "rejected") and not has_rejection:
            badge = badge_of(approval["status"])
            yield Chapter(badge, badge.label, approval["ended_at"], approval["note"])
    if action is not None:
        badge, detail = badge_of(action["state"]), story.doing or action["detail"] or action["note"]
        yield Chapter(badge, f"Run: {badge.label.lower()}", action["started_at"] or action["at"], detail)
    if action is not None and watch is not None:
        badge = outcome({**action, "state": "succeeded"}, watch)
        checks = f"{watch['healthy']} of {watch['looks']} checks passed" if watch["looks"] else ""
        title = "Verified" if watch["status"] == "success" else badge.label
        yield Chapter(badge, title, watch["ended_at"] or watch["at"], watch["reason"] or checks)
