"""The kinds of notification that routes select."""

from collections.abc import Mapping
from enum import StrEnum
from typing import Final

from fleetwarden.domain.identifiers import JsonValue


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


def kind_of(actor: str, detail: Mapping[str, JsonValue]) -> NoticeKind:
    """A notice's kind. `OTHER` is for one whose detail names no kind, such as a plug-in's."""
    for field in ("notification", "incident"):
        if isinstance(name := detail.get(field), str) and name in _BY_NAME:
            return _BY_NAME[name]
    if "storm" in detail:
        return NoticeKind.STORM
    return NoticeKind.WATCH if actor == "deploy_watch" else NoticeKind.OTHER
