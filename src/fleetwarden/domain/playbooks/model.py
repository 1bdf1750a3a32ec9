"""Remediation playbooks: matching an event to a playbook and choosing its next step, as pure functions.

A playbook only proposes. Its `decide` step goes through policy like any other request and ignores evidence from before
that step. Resolved, stale and unmatched events never trigger an action.

The steps are confirm (probe the service), decide (evaluate policy), act (wait for the authorised action), watch (wait
for its result), resolved (wait for the alert to resolve), notify, escalate (hand over to an operator) and wait.
"""

from collections.abc import Callable, Mapping, Sequence
from enum import StrEnum
from fnmatch import fnmatchcase
from itertools import takewhile

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.events.classification import source_of
from fleetwarden.domain.events.correlation import outages_among
from fleetwarden.domain.events.model import UNHEARD, EventClass, Phase, Severity, StoredEvent
from fleetwarden.domain.fleet import ObservedService
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros
from fleetwarden.domain.records import Record

FLAP_WINDOW: Micros = 1800 * SECOND
FLAPS_MIN = 3  # outages of a service within the window that make it flapping
FAILURES_MAX = 3  # consecutive failures before escalating
REMEDIATED = (Severity.CRITICAL, Severity.ERROR)  # a warning ends with the default playbook
ESCALATE_KINDS = (Kind.RESTART, Kind.INVESTIGATE)
BUILT_IN = ("service_down", "service_flapping", "resource_pressure", "tell")
READY = "service_is_ready"  # the outcome of a decide step that may not restart a ready service
AWAITS_APPROVAL = "awaits_approval"  # the outcome of a decide step whose remedy needs approval
STILL_FIRING = "still_firing"  # the kind of the log entry for an alert that has outlasted its playbook
_REPORTED = frozenset({"running", "failed", "escalated", "notified", "too_old", "resolved", "repeat", UNHEARD})
_HEALED = frozenset({"succeeded", "recovered", "resolved"})

Entry = Mapping[str, JsonValue]  # one line of an event's remediation log


class StepKind(StrEnum):
    CONFIRM = "confirm"
    DECIDE = "decide"
    ACT = "act"
    WATCH = "watch"
    NOTIFY = "notify"
    ESCALATE = "escalate"
    WAIT = "wait"
    RESOLVED = "resolved"


class When(StrEnum):
    """Condition for a notify or escalate step: always, after a failed step, or if none failed."""

    ALWAYS = "always"
    FAILED = "failed"
    OK = "ok"


class PlaybookStep(Record):
    """One step of a playbook. `action` is the kind of action that a `decide` or `escalate` step requests.

    `wait_s` is the duration of a `wait` step, or the timeout of a `resolved` step.
    """

    kind: StepKind
    action: str = Kind.RESTART
    text: str = ""
    wait_s: float = 0.0
    when: When = When.ALWAYS
    ready: bool = False  # a restart applies to a service that looks healthy, too
    released_within_s: float = 0.0  # a rollback applies to a release that is at most this much older than the alert
    add: int = 0  # the replicas that scaling adds
    for_s: float = 0.0  # how long those stay

    @property
    def is_remedy(self) -> bool:
        """Whether the step requests an action on the evidence of the alert alone."""
        return self.kind is StepKind.DECIDE and (self.ready or self.action != Kind.RESTART)


class End(Record):
    """The end of a playbook, with the event's final remediation status."""

    status: str
    reason: str = ""


_FAILURES = {
    "not_helped": "the remedy has not helped",
    "not_possible": "the remedy is not possible",
    "undone": "the remedy was undone",
    "unconfirmed": "nothing shows whether the remedy has helped",
}
RESOLVED_FIRST = End(status="resolved", reason="the alert resolved before any action")

Playbook = Callable[[StoredEvent, ObservedService | None, Sequence[Entry]], PlaybookStep | End]


class PlaybookEntry(Record):
    """A playbook and its selectors.

    `on` holds `source` or `source:severity` keys. `services`, `alerts` and the values of `labels` are globs. An empty
    selector matches everything. Empty `steps` denotes a Python playbook, looked up by name.
    """

    name: str
    on: tuple[str, ...]
    class_: str = ""
    services: tuple[str, ...] = ()
    steps: tuple[PlaybookStep, ...] = ()
    where: str = ""
    alerts: tuple[str, ...] = ()
    labels: Mapping[str, str] = {}

    def answers(self, event: StoredEvent, key: str) -> bool:
        """Whether this playbook matches the event under `key`."""
        alert = event.event
        if _normalised_key(key) not in map(_normalised_key, self.on) or self.class_ not in ("", alert.class_):
            return False
        if not (_selects(self.services, alert.service or "") and _selects(self.alerts, alert.name)):
            return False
        return all(name in alert.labels and fnmatchcase(alert.labels[name], glob) for name, glob in self.labels.items())


def _selects(globs: Sequence[str], name: str) -> bool:
    """Whether the name matches any of the globs. An empty list matches every name."""
    return not globs or any(fnmatchcase(name, glob) for glob in globs)


def _normalised_key(key: str) -> str:
    """Normalise the source part of a key."""
    source, colon, severity = key.partition(":")
    return f"{source_of(source)}{colon}{severity}"


_DOWN = (
    PlaybookStep(kind=StepKind.CONFIRM),
    PlaybookStep(kind=StepKind.DECIDE),
    PlaybookStep(kind=StepKind.ACT),
    PlaybookStep(kind=StepKind.WATCH),
    PlaybookStep(kind=StepKind.ESCALATE, when=When.FAILED),
)
_FLAPPING = (PlaybookStep(kind=StepKind.ESCALATE, text="it is flapping: a restart would hide the fault"),)
_PRESSURE = (
    PlaybookStep(kind=StepKind.NOTIFY, text="a resource is exhausted: a restart would not help, so none is proposed"),
    PlaybookStep(kind=StepKind.ESCALATE, action=Kind.INVESTIGATE),
)
_TELL = (PlaybookStep(kind=StepKind.NOTIFY),)


def built_in(event: StoredEvent, outages: int) -> tuple[str, tuple[PlaybookStep, ...]]:
    """Select a built-in playbook by event class: pressure, then flapping, then down, else notify only.

    `outages` counts the service's outages within the flap window, including this one.
    """
    kind = event.event.class_
    if kind is EventClass.PRESSURE:
        return "resource_pressure", _PRESSURE
    if kind is EventClass.FLAPPING or (kind is EventClass.DOWN and outages >= FLAPS_MIN):
        return "service_flapping", _FLAPPING
    if kind is EventClass.DOWN:
        return "service_down", _DOWN
    return "tell", _TELL


def inert(event: StoredEvent, now: Micros, max_age: Micros) -> End | None:
    """Return why only the default playbook handles this event, or None.

    This covers resolved events, reminders, out-of-order and test events, warnings and events that match no service.
    Events older than `max_age` only notify.
    """
    fleet_event = event.event
    if fleet_event.phase is Phase.RESOLVED:
        return End(status="resolved", reason="the alert is resolved: no action is taken")
    if fleet_event.phase is Phase.NOTE:
        return End(status="noted", reason="the event is informational: it neither fires nor resolves")
    if event.late:
        return End(status="late", reason="a newer event exists for this alert")
    if event.repeat_of is not None:
        return End(status="repeat", reason="a repeated alert for an outage that is already handled")
    if event.ended_at is not None:
        return RESOLVED_FIRST
    if fleet_event.severity not in REMEDIATED:
        return End(status="triaged", reason=f"{fleet_event.severity}: only the default playbook runs")
    if fleet_event.service is None:
        return End(
            status="unmatched", reason=f"{fleet_event.subject} is not a service of this fleet: no action is taken"
        )
    if now - event.at > max_age:
        return End(status="too_old", reason="too old to act on: a notice is logged")
    return None


def look_up(entries: Sequence[PlaybookEntry], event: StoredEvent) -> PlaybookEntry | None:
    """Find the first custom playbook that matches by source and severity, or else by source alone.

    The source's name in `events.yml` is tried before the sender type.
    """
    fleet_event = event.event
    sources = [source for source in (fleet_event.origin, fleet_event.source, fleet_event.format) if source]
    for key in (*(f"{source}:{fleet_event.severity}" for source in sources), *sources):
        for entry in entries:
            if entry.answers(event, key):
                return entry
    return None


def done_by(log: Sequence[Entry], name: str) -> list[Entry]:
    """Return this playbook's step entries in the remediation log, oldest first."""
    return [entry for entry in log if entry.get("playbook") == name and entry.get("step") is not None]


def first_failure(log: Sequence[Entry]) -> Entry | None:
    """Return the entry of the first step that has failed, or None."""
    return next((entry for entry in log if entry.get("ok") is False), None)


def describe_failure(failed: Entry) -> str:
    """Return the words for a failed step: its kind, its outcome and the reason."""
    outcome = str(failed.get("outcome"))
    text = _FAILURES.get(outcome) or f"{failed.get('kind')} ended as {outcome.replace('_', ' ')}"
    return f"{text} ({failed['reason']})" if failed.get("reason") else text


def linear(steps: Sequence[PlaybookStep], log: Sequence[Entry]) -> tuple[int, PlaybookStep] | End:
    """Return the index and next step of a fixed list, given the log of completed steps.

    After a failure, only notify and escalate steps whose condition allows it run.
    """
    failed = first_failure(log)
    taken = max((entry["step"] for entry in log if isinstance(entry.get("step"), int)), default=-1)
    for place, step in enumerate(steps):
        if place > taken and _is_due(step, failed is not None):
            return place, step
    kinds = {str(entry.get("kind")) for entry in log if entry.get("ok") is not False}
    if StepKind.ESCALATE in kinds:
        return End(status="escalated", reason=str((failed or {}).get("outcome") or ""))
    if failed is not None:
        return End(status="failed", reason=str(failed.get("outcome") or ""))
    return End(status="notified" if kinds <= {StepKind.NOTIFY, StepKind.WAIT} else "succeeded")


def _is_due(step: PlaybookStep, failed: bool) -> bool:
    if step.kind not in (StepKind.NOTIFY, StepKind.ESCALATE):
        return not failed
    return step.when is When.ALWAYS or (step.when is When.FAILED) == failed


def rests_on_alert(log: Sequence[Entry]) -> bool:
    """Whether only the alert shows the problem: a step has asked for a remedy, or has found the service ready."""
    return any(entry.get("remedy") or entry.get("outcome") == READY for entry in log)


def awaited_approval(log: Sequence[Entry]) -> str:
    """Return the id of the approval that the last step has requested for a remedy, or ""."""
    return str(log[-1]["approval"]) if log and log[-1].get("outcome") == AWAITS_APPROVAL else ""


def has_helped(log: Sequence[Entry]) -> bool:
    """Whether a resolved step has seen the alert resolve and the service serve."""
    return any(entry.get("kind") == StepKind.RESOLVED and entry.get("ok") for entry in log)


def has_resolved(event: StoredEvent) -> bool:
    """Whether the alert resolved in time: within its resolved step, or else before anybody had to be notified."""
    if has_helped(event.remediation_log):
        return True
    outlasted = any(entry.get("kind") == STILL_FIRING for entry in event.remediation_log)
    return event.ended_at is not None and event.remediation_status in ("succeeded", "recovered") and not outlasted


def is_unreported(event: StoredEvent) -> bool:
    """Whether the event's playbook has ended without telling anybody that the alert remains a problem."""
    ended = bool(event.remediation_log) and event.remediation_log[-1].get("kind") == "end"
    return ended and event.remediation_status not in _REPORTED and not has_helped(event.remediation_log)


def failures_in_a_row(outages: Sequence[StoredEvent]) -> list[StoredEvent]:
    """Return one event for each of a service's latest outages that were not healed, newest first."""
    unhealed = takewhile(lambda stored: stored.remediation_status not in _HEALED, outages)
    return [
        events[0] for events in outages_among([stored for stored in unhealed if stored.event.severity in REMEDIATED])
    ]
