"""View models for the console, built from `app` operations. The template only lays them out.

All reads use the caller's roles. If any read fails, the whole page reports it, so an empty list always means no items.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from fleetwarden.app.auth.identity import Caller, Role
from fleetwarden.ports.stores import Page
from fleetwarden.presentation.labels import asked_for
from fleetwarden.web.api.context import ServedPlane
from fleetwarden.web.console import formatting

__all__ = ["FleetPage", "read_page"]

APPROVALS_SHOWN = 50
ACTIONS_SHOWN = 15
REFRESH_S = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceRow:
    """One line of the fleet table."""

    name: str
    tone: str
    state: str
    ready: str
    version: str
    writer: str
    last_action: str
    why: str
    load: list[str]  # one sentence per signal, if autoscaled
    mode: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ApprovalCard:
    """A pending approval."""

    job_id: str
    short_id: str
    what: str
    facts: list[str]
    why: str
    seen: str
    needs_person: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ActionRow:
    """A recent or queued action."""

    id: str
    at: str
    age: str
    what: str
    outcome: str
    tone: str
    detail: str


@dataclass(frozen=True, slots=True, kw_only=True)
class UnknownRow:
    """An action with an unknown outcome."""

    id: str
    what: str
    since: str
    detail: str


@dataclass(frozen=True, slots=True, kw_only=True)
class FleetPage:
    """All data for one rendering of the page."""

    person: str
    at: str
    clock: str
    version: str
    policy: str
    facts: list[str]
    warnings: list[str]
    frozen: bool
    frozen_by_file: bool
    liftable: bool
    freezes: list[str]
    in_flight: list[str]
    services: list[ServiceRow]
    approvals: list[ApprovalCard]
    more_approvals: bool
    unknown: list[UnknownRow]
    actions: list[ActionRow] = field(default_factory=list)
    may_answer: bool
    may_freeze: bool
    still: bool
    refresh_s: int = REFRESH_S


def read_page(plane: ServedPlane, caller: Caller, *, still: bool | None) -> FleetPage:
    """Build the page's view model. Raises Forbidden or StoreUnavailable.

    `still` pauses auto-refresh. If None, refresh is paused while the page has text forms for this user.
    """
    status = plane.fleet.status(caller)
    frozen = plane.administration.freeze_status(caller)
    unknown = plane.administration.unknown(caller)
    waiting = plane.lists.page(caller, "approvals", Page(state="pending", limit=APPROVALS_SHOWN))
    done = plane.lists.page(caller, "actions", Page(limit=ACTIONS_SHOWN))
    now = status["at"]
    may_answer, may_freeze = caller.may_somewhere(Role.APPROVER), caller.may(Role.OPERATOR)
    return FleetPage(
        person=caller.person,
        at=now,
        clock=formatting.clock_time(now, now),
        version=status["version"],
        policy=f"{status['policy']['source']}, {status['policy']['rules']} rules",
        facts=formatting.status_facts(status),
        warnings=[formatting.localised(warning, now) for warning in _warnings(status)],
        frozen=frozen["frozen"],
        frozen_by_file=frozen["freeze_file"] is not None,
        liftable=any(freeze["scope"] == "all" for freeze in frozen["freezes"]),
        freezes=_freezes(frozen, now),
        in_flight=[f"{asked_for(action)} ({action['id']})" for action in frozen["in_flight_actions"]],
        services=[_service(service) for service in status["services"]],
        approvals=[_approval(approval, now) for approval in waiting["items"]],
        more_approvals=waiting["next"] is not None,
        unknown=[_unknown(action, now) for action in unknown["items"]],
        actions=[_action(action, now) for action in done["items"]],
        may_answer=may_answer,
        may_freeze=may_freeze,
        still=(may_answer and bool(waiting["items"])) if still is None else still,
    )


def _warnings(status: formatting.Item) -> list[str]:
    scaling = [service["scaling_warning"] for service in status["services"] if service.get("scaling_warning")]
    notes = [note for service in status["services"] for note in service["notes"]]
    return [*status["warnings"], *notes, *scaling]


def _freezes(frozen: formatting.Item, now: str) -> list[str]:
    lines = [formatting.freeze_in_words(freeze, now) for freeze in frozen["freezes"]]
    if frozen["freeze_file"]:
        lines.append(f"frozen by the file {frozen['freeze_file']}, until it is removed")
    return lines


def _service(one: formatting.Item) -> ServiceRow:
    observed: Any = one["observed"] or {}
    state = formatting.service_state(one)
    return ServiceRow(
        name=one["name"],
        tone={"up": "good", "down": "bad"}.get(state, "quiet" if state.startswith("stopped") else "warn"),
        state=state,
        ready=formatting.ready(one),
        version=observed.get("version") or one["desired"]["version"] or "–",
        writer=one["controller_mode"],
        last_action=formatting.last_action(one),
        why=formatting.localised(one["reason"], one["at"]),
        load=[formatting.load_in_words(signal) for signal in (one["scaling"] or {}).get("signals", ())],
        mode="" if one["acts"] else "only looked at" if one["mode"] == "observe" else "dry run",
    )


def _approval(one: formatting.Item, now: str) -> ApprovalCard:
    return ApprovalCard(
        job_id=one["job_id"],
        short_id=one["short_id"],
        what=asked_for(one),
        facts=formatting.approval_facts(one, now),
        why=formatting.localised(one["request_reason"], now),
        needs_person=formatting.localised(one["reason"], now),
        seen=formatting.localised(formatting.seen_in_words(one["evidence"]), now),
    )


def _unknown(one: formatting.Item, now: str) -> UnknownRow:
    return UnknownRow(
        id=one["id"],
        what=asked_for(one),
        since=formatting.ago(one["started_at"] or one["at"], now),
        detail=formatting.localised(one["detail"] or one["note"], now),
    )


def _action(one: formatting.Item, now: str) -> ActionRow:
    when = one["finished_at"] or one["started_at"] or one["at"]
    return ActionRow(
        id=one["id"],
        at=formatting.clock_time(when, now),
        age=formatting.ago(when, now),
        what=asked_for(one),
        outcome=formatting.outcome_in_words(one),
        tone={"succeeded": "good", "failed": "bad", "recovery_pending": "warn"}.get(one["state"], "quiet"),
        detail=formatting.localised(one["detail"] or one["note"], now),
    )
