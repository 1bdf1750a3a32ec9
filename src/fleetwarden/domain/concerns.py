"""Concerns: conditions that last and that people should know of, each announced once and then resolved.

A loop reports what it finds on every pass, and `transition` decides whether that is news. To add a concern, give it a
topic, a rule and its codes here, and words in `wording/concerns.py`.
"""

from collections.abc import Mapping
from enum import StrEnum, auto
from typing import NamedTuple

from msgspec.structs import replace

from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.notices import Notice, NoticeKind
from fleetwarden.domain.reasons import Code, Reason
from fleetwarden.domain.records import Record


class Topic(StrEnum):
    """The category of a concern. The values are stored."""

    PRESUMED_JOB = auto()
    LOST_DATA = auto()
    LOST_SNAPSHOTS = auto()
    CRASHES = auto()
    STALLED_ROLLOUT = auto()
    UNKNOWN_OUTCOME = auto()
    DRIFT = auto()
    SHORTFALL = auto()
    NO_SIGNAL = auto()
    NOT_PLACED = auto()
    UPDATE_WAITS = auto()
    UPDATE_PASSED_OVER = auto()
    UNPROTECTED = auto()
    REPOSITORY_FAILS = auto()
    CONFIGURATION = auto()
    RESTORE = auto()
    WORK_WAITS = auto()


class Found(Code):
    """Message codes for the conditions that controllers find, and for how those conditions end."""

    TAKEN_FOR_JOB = auto()
    STARTED_WITHOUT_DATA = auto()
    DATA_WARNING_ENDED = auto()
    COPIES_VANISHED = auto()
    CRASHES_OFTEN = auto()
    ROLLOUT_WAITS = auto()
    RESTART_WAITS = auto()
    OUTCOME_UNKNOWN = auto()
    OUTCOME_SETTLED = auto()
    DRIFT_REPEATED = auto()
    DRIFT_REPEATED_WHILE_AUTOSCALED = auto()
    DRIFT_REPEATED_OF_AUTOSCALED_COUNT = auto()
    DRIFT_DECIDED = auto()
    KEPT_FROM_SCALING = auto()
    TOO_FEW_REPLICAS = auto()
    LIMIT_MAX = auto()
    LIMIT_COST = auto()
    LIMIT_COOLDOWN = auto()
    LIMIT_BEHAVIOR = auto()
    LIMIT_OVERRIDE = auto()
    LIMIT_STEP = auto()
    SHORTFALL_ENDED = auto()
    SIGNAL_SOURCE_FAILS = auto()
    ALL_SIGNALS_LOST = auto()
    SOME_SIGNALS_LOST = auto()
    SIGNALS_LOST_WITH_FALLBACK = auto()
    SIGNALS_RETURNED = auto()
    REPLICAS_MISSING = auto()
    REPLICAS_PLACED = auto()
    WAITS_FOR_WORK = auto()
    WAITS_FOR_READING = auto()
    WORK_CUT_OFF = auto()
    WORK_CUT_FOR_MAX = auto()
    UPDATE_AVAILABLE = auto()
    UPDATE_HELD = auto()
    NOT_UPDATED = auto()
    UPDATES_WOULD_ASK = auto()
    ALL_PROTECTED = auto()
    SOME_UNPROTECTED = auto()
    CANNOT_POLL = auto()
    FILE_INVALID = auto()
    POLICY_INVALID = auto()
    REGISTRY_UNUSABLE = auto()
    REGISTRY_INVALID = auto()
    REGISTRY_ENTRY_INVALID = auto()
    SCALING_BLOCK_INVALID = auto()
    FILE_VALID = auto()
    HOSTS_DISAGREE = auto()
    HOSTS_AGREE = auto()
    STORE_RESTORED = auto()
    STORE_RELEASED = auto()


class Rule(NamedTuple):
    """How a topic is notified. With `ended`, its notice opens an alert, and a notice with that code resolves it.

    Any other concern ends in silence, and stays on record so that the same occurrence is not announced twice.
    """

    kind: NoticeKind
    actor: str
    ended: Found | None = None


RULES: Mapping[Topic, Rule] = {
    Topic.PRESUMED_JOB: Rule(NoticeKind.INCIDENT, "reconciler"),
    Topic.LOST_DATA: Rule(NoticeKind.INCIDENT, "reconciler", Found.DATA_WARNING_ENDED),
    Topic.LOST_SNAPSHOTS: Rule(NoticeKind.INCIDENT, "reconciler"),
    Topic.CRASHES: Rule(NoticeKind.INCIDENT, "reconciler"),
    Topic.STALLED_ROLLOUT: Rule(NoticeKind.ROLLOUT, "executor"),
    Topic.UNKNOWN_OUTCOME: Rule(NoticeKind.UNKNOWN_OUTCOME, "executor", Found.OUTCOME_SETTLED),
    Topic.DRIFT: Rule(NoticeKind.DRIFT, "reconciler", Found.DRIFT_DECIDED),
    Topic.SHORTFALL: Rule(NoticeKind.SHORTFALL, "autoscaler", Found.SHORTFALL_ENDED),
    Topic.NO_SIGNAL: Rule(NoticeKind.NO_SIGNAL, "autoscaler", Found.SIGNALS_RETURNED),
    Topic.NOT_PLACED: Rule(NoticeKind.NOT_PLACED, "autoscaler", Found.REPLICAS_PLACED),
    Topic.WORK_WAITS: Rule(NoticeKind.ROLLOUT, "reconciler"),
    Topic.UPDATE_WAITS: Rule(NoticeKind.UPDATE, "follow"),
    Topic.UPDATE_PASSED_OVER: Rule(NoticeKind.UPDATE, "follow"),
    Topic.UNPROTECTED: Rule(NoticeKind.UPDATE, "follow"),
    Topic.REPOSITORY_FAILS: Rule(NoticeKind.UPDATE, "follow"),
    Topic.CONFIGURATION: Rule(NoticeKind.CONFIGURATION, "plane", Found.FILE_VALID),
    Topic.RESTORE: Rule(NoticeKind.RESTORE, "plane", Found.STORE_RELEASED),
}


class Concern(Record, omit_defaults=True):
    """One condition. Its `name` is unique within its topic, and is usually its `subject`, a service.

    - `occurrence` tells one event from the next, such as an image. Another occurrence is announced again.
    - `due_at` delays the announcement. `announced` says that people know, by this concern's notice or by another.
    - `verb` is the next step, `ref` the id of the record behind it, and `link` its page in the console.
    - `actor` has caused it, if that is not the loop of its topic. `facts` go into its notice.
    """

    topic: Topic
    name: str
    subject: str = ""
    reason: Reason
    severity: str = "warning"
    occurrence: str = ""
    since: Micros = 0
    due_at: Micros = 0
    is_open: bool = True
    announced: bool = False
    verb: Verb | None = None
    ref: str = ""
    link: str = ""
    actor: str = ""
    facts: Mapping[str, JsonValue] = {}

    @property
    def rule(self) -> Rule:
        return RULES[self.topic]

    @property
    def key(self) -> str:
        """The concern's identifier, which also identifies its alert in a pager."""
        return f"{self.topic}:{self.name}"

    @property
    def command(self) -> str:
        return "" if self.verb is None else command_of(self.verb, self.subject, ref=self.ref)


def transition(stored: Concern | None, found: Concern, now: Micros) -> tuple[Concern, bool]:
    """Return the concern to store for what a loop has found, and whether to announce it now."""
    same = stored if stored is not None and stored.occurrence == found.occurrence else None
    since = same.since if same is not None and same.is_open == found.is_open else found.since or now
    is_known = found.announced or (same is not None and same.announced)
    is_news = not is_known and found.due_at <= now
    return replace(found, since=since, announced=is_known or is_news), is_news


def opening(concern: Concern) -> Notice:
    """Return the notice that announces a concern."""
    rule = concern.rule
    return Notice(
        kind=rule.kind,
        reason=concern.reason,
        actor=concern.actor or rule.actor,
        subject=concern.subject,
        severity=concern.severity,
        ref=concern.ref,
        key=concern.key if rule.ended else "",
        command=concern.command,
        link=concern.link,
        facts=concern.facts,
    )


def closing(concern: Concern, how: Reason | None, actor: str) -> Notice | None:
    """Return the notice that resolves a concern, if it has opened an alert. `how` replaces the rule's plain reason."""
    rule = concern.rule
    if rule.ended is None or not concern.announced:
        return None
    return Notice(
        kind=rule.kind,
        reason=how or rule.ended.of(service=concern.subject),
        actor=actor or rule.actor,
        subject=concern.subject,
        ref=concern.ref,
        key=concern.key,
        closed=True,
    )
