"""Notices: what has happened that people may want to know, as a code with its facts.

A notice is written to the journal in the transaction that causes it. A condition that lasts is a concern instead, which
writes its own notices (`concerns.py`). `messages/plan.py` decides who hears of each.
"""

from collections.abc import Mapping
from enum import StrEnum, auto
from typing import Final

import msgspec

from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.images import with_image_id
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.reasons import Code, Reason, Untyped
from fleetwarden.domain.records import Record

SEVERITIES = ("critical", "error", "warning", "info")


class NoticeKind(StrEnum):
    """The kinds that routes select. docs/reference/notify-yml.md describes each."""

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
    """Return a notice's kind, or `OTHER` if its detail names no kind, as with a plug-in's notice."""
    for field in ("notification", "incident"):
        if isinstance(name := detail.get(field), str) and name in _BY_NAME:
            return _BY_NAME[name]
    if "storm" in detail:
        return NoticeKind.STORM
    return NoticeKind.WATCH if actor == "deploy_watch" else NoticeKind.OTHER


class Act(Code):
    """An action as the subject of a sentence."""

    THE_RESTART = auto()
    THE_SCALING = auto()
    THE_STOP = auto()
    THE_START = auto()
    THE_DEPLOY = auto()
    THE_ROLLBACK = auto()
    THE_OTHER_ACTION = auto()


class NoticeCode(Code):
    """The events that a notice reports."""

    # Actions
    ACTION_BEGUN = auto()
    ACTION_WOULD_BEGIN = auto()
    ACTION_NOT_BEGUN = auto()
    ACTION_DONE = auto()
    ACTION_DONE_IN_PART = auto()
    ACTION_SIMULATED = auto()
    ACTION_FAILED = auto()
    ACTION_CANCELLED = auto()
    ACTION_POSTPONED = auto()
    ACTION_LEFT_REMOVED = auto()
    ACTION_SIDE_EFFECT = auto()
    ACTION_KEEPS_FAILING = auto()
    SCALING_KEEPS_FAILING = auto()
    ACTION_NEEDS_OPERATOR = auto()
    BREAK_GLASS_USED = auto()
    # Approvals
    APPROVAL_REQUESTED = auto()
    APPROVAL_EXPIRES = auto()
    APPROVAL_EXPIRED = auto()
    APPROVAL_WITHDRAWN = auto()
    APPROVAL_VOIDED = auto()
    # Releases and their watches
    RELEASED_OUTSIDE = auto()
    RELEASED_OUTSIDE_UNDOING = auto()
    DOWNGRADED_OUTSIDE = auto()
    FAILED_RELEASE_RETURNED = auto()
    RELEASE_KEPT = auto()
    ROLLOUT_COMMANDED = auto()
    QUARANTINE_CLEARED = auto()
    WATCH_OVERDUE = auto()
    FAILED_AFTER = auto()
    RELEASE_ENDED = auto()
    WATCH_FAILED = auto()
    WATCH_OF_ROLLBACK_FAILED = auto()
    WATCH_NOT_VERIFIED = auto()
    WATCH_NOT_JUDGED = auto()
    CALLED_BACK = auto()
    WATCH_FOLLOWED_UP = auto()
    WATCH_NOT_FOLLOWED_UP = auto()
    # Incidents and alerts
    INCIDENT_GOES_ON = auto()
    INCIDENT_MERGED = auto()
    INCIDENT_RESOLVED = auto()
    ALERT_ON_FAILING_SERVICE = auto()
    ALERT_ON_HEALTHY_SERVICE = auto()
    STORM_BEGUN = auto()
    STORM_ENDED = auto()
    STORM_CLEARED = auto()
    # Scaling and drift
    SCALING_NOT_CONVERGED = auto()
    SCALING_INCONSISTENT = auto()
    DRIFT_AGREED = auto()
    DRIFT_KEPT = auto()
    DRIFT_OF_AUTOSCALED_COUNT = auto()
    DRIFT_HOLD_ENDED = auto()
    OVERRIDE_EXPIRED = auto()
    FREEZE_EXPIRED = auto()
    # The plane
    CLOCK_SET_FORWARD = auto()
    CLOCK_SET_BACK = auto()
    SHARDS_MOVED = auto()
    WORK_ABANDONED = auto()
    # What the notifier concludes from several notices
    REPAIRS_REPEATED = auto()
    SEVERAL_UNDONE_OUTSIDE = auto()
    ONE_STILL_STOPPED = auto()
    SEVERAL_STILL_STOPPED = auto()


class Notice(Record):
    """One event. `subject` is usually a service, and `ref` names its record at the end of the sentence.

    A notice with a `key` opens or updates an alert, and one that is also `closed` resolves that alert. One that
    `awaits` an approval is true only while that approval is pending. `link` is a path in the console. `facts` are for
    programs, and have the ids of the records behind it.
    """

    kind: NoticeKind
    reason: Reason
    actor: str
    subject: str = ""
    severity: str = "info"
    ref: str = ""
    key: str = ""
    closed: bool = False
    awaits: str = ""
    command: str = ""
    link: str = ""
    facts: Mapping[str, JsonValue] = {}

    def fact(self, name: str) -> str:
        """Return a fact that is a text, or ""."""
        value = self.facts.get(name)
        return value if isinstance(value, str) else ""

    def detail(self) -> dict[str, JsonValue]:
        """Return the detail of its journal entry."""
        own = {name: getattr(self, name) for name in _IN_DETAIL if getattr(self, name)}
        closed = {"closed": self.closed} if self.key else {}
        reason = msgspec.to_builtins(self.reason)
        return {**self.facts, **own, **closed, "notification": self.kind.value, "reason": reason}


_IN_DETAIL = ("ref", "key", "awaits", "command", "link")


def notice_from(actor: str, subject: str, severity: str, summary: str, detail: Mapping[str, JsonValue]) -> Notice:
    """Read a journal entry as a notice. An entry without a reason has only its summary."""
    try:
        reason = msgspec.convert(detail.get("reason"), Reason)
    except msgspec.ValidationError:
        reason = Untyped.TEXT.of(text=summary)
    own = {name: value for name in _IN_DETAIL if isinstance(value := detail.get(name), str)}
    closed = "key" in own and detail.get("closed") is True
    return Notice(
        kind=kind_of(actor, detail),
        reason=reason,
        actor=actor,
        subject=subject,
        severity=severity if severity in SEVERITIES and not closed else "info",
        closed=closed,
        facts=detail,
        **own,
    )


def approval_notice(approval: str, reason: Reason, actor: str, service: str, **facts: JsonValue) -> Notice:
    """Return a notice that asks for the approval with this id."""
    return Notice(
        kind=NoticeKind.APPROVAL,
        reason=reason,
        actor=actor,
        subject=service,
        severity="warning",
        ref=approval,
        awaits=approval,
        command=command_of(Verb.GRANT, ref=approval),
        link=f"/approvals?id={approval}",
        facts={"approval": approval, **facts},
    )


def approval_ended_notice(approval: ActionApproval, code: NoticeCode, why: str, **facts: JsonValue) -> Notice:
    """Return the notice that the action of an approval will not run."""
    return Notice(
        kind=NoticeKind.APPROVAL,
        reason=code.of(action=act_of(approval.request), why=why),
        actor="gate",
        subject=approval.request.target,
        severity="warning",
        ref=approval.id,
        facts=facts or {"approval": approval.id},
    )


def act_of(request: ActionRequest) -> Reason:
    """Name the action of a request, such as the rollback to a version."""
    params = request.params
    version = params.get("version") and with_image_id(str(params["version"]), str(params.get("definition", "")))
    match request.kind:
        case Kind.RESTART:
            return Act.THE_RESTART.of(replica=params.get("replica"))
        case Kind.SCALE:
            return Act.THE_SCALING.of(replicas=params.get("replicas"))
        case Kind.STOP:
            return Act.THE_STOP.of()
        case Kind.START:
            return Act.THE_START.of()
        case Kind.DEPLOY:
            members = [each["name"] for each in request.application["members"]] if request.application else []
            others = members[1:] if members[:1] == [request.target] else []
            return Act.THE_DEPLOY.of(version=version, others=", ".join(others))
        case Kind.ROLLBACK:
            return Act.THE_ROLLBACK.of(version=version)
    return Act.THE_OTHER_ACTION.of(kind=request.kind)
