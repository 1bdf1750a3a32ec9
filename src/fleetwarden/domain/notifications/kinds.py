"""The kinds of notification that routes select, and how a notice's detail names its kind and key.

A notice with a `key` opens or updates an alert, and one that also has `closed` resolves it.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import Final

from fleetwarden.domain.identifiers import JsonValue

__all__ = [
    "ABOUT_HEALTH",
    "AWAITS",
    "INTERRUPTED",
    "REPORTS",
    "RETRY",
    "UNCOVERED",
    "NoticeKind",
    "kind_of",
    "pending_approval",
]


AWAITS = "awaits"  # in a notice's detail: the approval that it reports as pending
REPORTS = "reports"  # in a notice's detail: the action, quarantine, drift or open breakers that it reports
INTERRUPTED = "interrupted"  # among those: a watch that an outage has left without a verdict
RETRY = "retry"  # among those: another attempt at an action whose repeated failure has been escalated
UNCOVERED = "uncovered"  # in a notice's detail: no incident pages for it, since its service is gone or looks healthy


class NoticeKind(StrEnum):
    """docs/reference/notify-yml.md describes each."""

    INCIDENT = "incident"
    APPROVAL = "approval"
    ESCALATION = "escalation"
    ACTION = "action"
    UNKNOWN_OUTCOME = "unknown_outcome"
    REPEATED_FAILURE = "repeated_failure"
    BREAK_GLASS = "break_glass"
    ROLLOUT = "rollout"
    UPDATE = "update"
    WATCH = "watch"
    ALERT = "alert"
    STORM = "storm"
    SHORTFALL = "shortfall"
    NO_SIGNAL = "no_signal"
    NOT_PLACED = "not_placed"
    NOT_CONVERGED = "not_converged"
    INCONSISTENT_CHAIN = "inconsistent_chain"
    DRIFT = "drift"
    OVERRIDE = "override"
    FREEZE = "freeze"
    CONFIGURATION = "configuration"
    RESTORE = "restore"
    SHARD_FAILOVER = "shard_failover"
    PLANE = "plane"
    WORK = "work"
    OTHER = "other"

    def detail(self) -> dict[str, JsonValue]:
        """The detail that gives a notice this kind."""
        return {"notification": self.value}

    def opens(self, name: str) -> dict[str, JsonValue]:
        """The detail of a notice that `resolves(name)` will end."""
        return {**self.detail(), "key": f"{self.value}:{name}"}

    def resolves(self, name: str) -> dict[str, JsonValue]:
        """The detail of the notice that ends `opens(name)`."""
        return {**self.opens(name), "closed": True}


ABOUT_HEALTH: Final = frozenset(  # an incident of the same service pages in their place
    {
        NoticeKind.ACTION,
        NoticeKind.ALERT,
        NoticeKind.ESCALATION,
        NoticeKind.NOT_CONVERGED,
        NoticeKind.NOT_PLACED,
        NoticeKind.REPEATED_FAILURE,
        NoticeKind.ROLLOUT,
        NoticeKind.UNKNOWN_OUTCOME,
        NoticeKind.WATCH,
    }
)
_BY_NAME: Final = {kind.value: kind for kind in NoticeKind}


def pending_approval(approval: str) -> dict[str, JsonValue]:
    """The detail of a notice that asks for this approval."""
    command, link = f"fleetwarden approvals grant {approval}", f"/approvals?id={approval}"
    return {**NoticeKind.APPROVAL.detail(), "approval": approval, AWAITS: approval, "link": link, "command": command}


def kind_of(actor: str, detail: Mapping[str, JsonValue]) -> NoticeKind:
    """A notice's kind. `OTHER` is for one whose detail names no kind, such as a plug-in's."""
    for field in ("notification", "incident"):
        if isinstance(name := detail.get(field), str) and name in _BY_NAME:
            return _BY_NAME[name]
    if "storm" in detail:
        return NoticeKind.STORM
    return NoticeKind.WATCH if actor == "deploy_watch" else NoticeKind.OTHER
