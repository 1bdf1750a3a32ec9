"""Runs playbooks for events: the default playbook first, then the matching one, step by step.

Each step's result is appended to the event's remediation log, either in the same transaction as its effects or after
finding them by idempotency key. After a crash, the run resumes at the next step, within the event's time limits, and
repeats nothing. Playbooks only propose actions.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import Final

import msgspec
import structlog

from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.admission.escalation import escalate_failure_gap
from fleetwarden.controllers.admission.gate import Gate
from fleetwarden.controllers.observation.circuit_breaker import severity_in
from fleetwarden.controllers.playbooks.steps import PlaybookRun, PlaybookSteps, StepOutcome, Wait
from fleetwarden.controllers.runtime.worker import Step, require_claim
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.events.model import EventClass, StoredEvent
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros
from fleetwarden.domain.notifications.kinds import NoticeKind
from fleetwarden.domain.playbooks.model import (
    FAILURES_MAX,
    FLAP_WINDOW,
    End,
    Playbook,
    PlaybookEntry,
    PlaybookStep,
    built_in,
    done_by,
    failures_in_a_row,
    inert,
    linear,
    look_up,
)
from fleetwarden.domain.playbooks.parser import asked_problem
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.events import TRIAGE
from fleetwarden.ports.stores import Store, Tx, WorkItem

__all__ = ["TRIAGE", "PlaybookRunner"]

log = structlog.get_logger(__name__)
STEPS_AT_ONCE = 8  # then yield to the next event
RUN_MAX: Final[Micros] = 86_400 * SECOND  # overall timeout of a playbook
OUTAGES_READ = 20
_NOT_WELL = frozenset({"failed", "escalated"})


class PlaybookRunner:
    """Runs playbooks. `entries` lists the custom ones, and `written` maps names to Python playbooks."""

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        gate: Gate,
        steps: PlaybookSteps,
        *,
        entries: Callable[[], Sequence[PlaybookEntry]],
        written: Callable[[], Mapping[str, Playbook]],
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._gate = gate
        self._steps = steps
        self._entries = entries
        self._written = written

    def handle(self, item: WorkItem) -> Step:
        """Take the next steps of one event's playbook.  Raises StoreUnavailable, Fenced."""
        seq = int(item.payload["event"])
        try:
            event = self._store.read(lambda tx: tx.events.get(seq))
        except NotFound:
            return Step.done("the event was deleted by retention")
        if not event.remediation_log:
            event = self._begin(item, event)
        for _ in range(STEPS_AT_ONCE):
            done = self._next(item, event)
            if isinstance(done, Step):
                return done
            event = done
        return Step.later(0.0, "more steps follow")

    # -------------------------------------------------------------------------------------------- the default playbook
    def _begin(self, item: WorkItem, event: StoredEvent) -> StoredEvent:
        """Correlate the event, count outages and select a playbook, pinning the choice in one log entry."""
        max_age = self._configuration.current().policy.options.event_max_age_s * SECOND

        def run(tx: Tx) -> StoredEvent:
            require_claim(tx, item)
            known = tx.events.get(event.seq)
            if known.remediation_log:
                return known
            service = known.event.service or ""
            outages = tx.events.outages(service, tx.now() - FLAP_WINDOW) if service else 0
            line: dict[str, JsonValue] = {
                "playbook": "default",
                "kind": "triage",
                "class": known.event.class_.value,
                "outages": outages,
                "closes": None if known.closes is None else f"E-{known.closes}",
            }
            end = inert(known, tx.now(), max_age)
            if end is not None:
                if end.status == "too_old":
                    self._notify(tx, known, end.reason)
                return tx.events.append_log(
                    known.seq, {**line, "outcome": end.status, "reason": end.reason}, status=end.status
                )
            name, steps = self._chosen(known, outages)
            plan: JsonValue = msgspec.to_builtins(steps)
            return tx.events.append_log(
                known.seq, {**line, "outcome": "answered", "answered_by": name, "steps": plan}, status="running"
            )

        return self._store.transact("triage", run)

    def _chosen(self, event: StoredEvent, outages: int) -> tuple[str, tuple[PlaybookStep, ...]]:
        entry = look_up(self._entries(), event)
        return built_in(event, outages) if entry is None else (entry.name, entry.steps)

    # -------------------------------------------------------------------------------------------- the selected playbook
    def _next(self, item: WorkItem, event: StoredEvent) -> StoredEvent | Step:
        """Run one step. Return the updated event, or a `Step` that completes or reschedules the work."""
        if event.remediation_status != "running":
            return Step.done(event.remediation_status, event=event.id, status=event.remediation_status)
        first_entry = event.remediation_log[0]
        name = str(first_entry["answered_by"])
        steps = msgspec.convert(first_entry.get("steps") or (), tuple[PlaybookStep, ...])
        taken = done_by(event.remediation_log, name)
        if (end := self._over(event)) is not None:
            return self._end(item, event, name, end)
        found = self._step(event, name, steps, taken)
        if isinstance(found, End):
            return self._end(item, event, name, found)
        place, step = found
        run = PlaybookRun(event=event, playbook=name, log=taken, place=place, waited_s=self._since(event))
        done = self._steps.take(run, step, lambda tx: require_claim(tx, item))
        if isinstance(done, End):
            return self._end(item, event, name, done)
        if isinstance(done, Wait):
            return Step.later(done.seconds, done.reason)
        fresh = self._write(item, event, name, place, step, done)
        return Step.later(done.wait_s, f"waits {done.wait_s:g} s") if done.wait_s else fresh

    def _since(self, event: StoredEvent) -> float:
        """Seconds since the last line of its log."""
        last = datetime.fromisoformat(str(event.remediation_log[-1]["at"]))
        return self._store.read(lambda tx: tx.now()) / SECOND - last.timestamp()

    def _over(self, event: StoredEvent) -> End | None:
        """End the playbook before any new request if the outage is over or the run has timed out."""
        proposed = any(entry.get("kind") == "decide" for entry in event.remediation_log)
        if event.ended_at is not None and not proposed:
            return End(status="resolved", reason="the alert resolved before any action")
        now, options = self._store.read(lambda tx: tx.now()), self._configuration.current().policy.options
        if not proposed and event.event.class_ is EventClass.DOWN and now - event.at > options.event_max_age_s * SECOND:
            if (recovered := self._steps.well(event.event.service or "")) is not None:
                return End(status="recovered", reason=f"too old to act on, and now healthy: {recovered}")
            return End(status="too_old", reason="too old to act on: a notification is logged")
        if now - event.at > RUN_MAX:
            return End(status="failed", reason="it did not end within a day")
        return None

    def _step(
        self, event: StoredEvent, name: str, steps: tuple[PlaybookStep, ...], taken: Sequence[Mapping[str, JsonValue]]
    ) -> tuple[int, PlaybookStep] | End:
        if steps:
            return linear(steps, taken)
        written = self._written().get(name)
        if written is None:
            return End(status="failed", reason=f"the playbook {name} is not registered with this plane")
        try:
            next_step = written(event, self._steps.seen(event.event.service or ""), taken)
        except Exception as error:  # a third-party playbook must not break the others
            log.exception("playbook failed", playbook=name, about=event.id)
            return End(status="failed", reason=f"the playbook {name} raised {type(error).__name__}: {error}")
        if (problem := asked_problem(next_step, taken)) is not None:
            return End(status="failed", reason=f"the playbook {name} {problem}")
        return next_step if isinstance(next_step, End) else (len(taken), next_step)

    def _write(
        self, item: WorkItem, event: StoredEvent, name: str, place: int, step: PlaybookStep, done: StepOutcome
    ) -> StoredEvent:
        def run(tx: Tx) -> StoredEvent:
            if done.write is not None:
                tx.lock_admission(exclusive=True)
            require_claim(tx, item)
            more = {} if done.write is None else done.write(tx)
            line: dict[str, JsonValue] = {
                "playbook": name,
                "step": place,
                "kind": step.kind.value,
                "outcome": done.word,
                "ok": done.ok,
                **done.detail,
                **more,
            }
            return tx.events.append_log(event.seq, line)

        return self._store.transact("playbook_step", run)

    def _end(self, item: WorkItem, event: StoredEvent, name: str, end: End) -> StoredEvent:
        inputs = PolicyInputs(self._configuration)

        def run(tx: Tx) -> StoredEvent:
            if end.status in _NOT_WELL:
                tx.lock_admission(exclusive=True)
            require_claim(tx, item)
            line: dict[str, JsonValue] = {"playbook": name, "kind": "end", "outcome": end.status, "reason": end.reason}
            if end.status in ("too_old", "failed"):
                self._notify(tx, event, end.reason)
            if end.status in _NOT_WELL and event.event.service is not None:
                known = tx.events.down_events(event.event.service, 0, limit=OUTAGES_READ)
                failed = failures_in_a_row(known)[:FAILURES_MAX]
                if len(failed) == FAILURES_MAX:
                    context = inputs.open(tx, [event.event.service])
                    line["failure_gap"] = escalate_failure_gap(context, self._gate.texts, event, failed)
            return tx.events.append_log(event.seq, line, status=end.status)

        return self._store.transact("playbook_end", run)

    def _notify(self, tx: Tx, event: StoredEvent, reason: str) -> None:
        """Write a notice about the event. In a storm it is only an error, since the storm has already paged."""
        fleet_event = event.event
        service = self._configuration.current().last_good_fleet.services.get(fleet_event.service or "")
        tx.journal.write(
            topic="notice",
            actor="triage",
            subject=fleet_event.service or "",
            severity=severity_in(tx, fleet_event.severity.value, "" if service is None else service.group),
            summary=(
                f"{fleet_event.subject}: {fleet_event.summary or fleet_event.status}: {reason} "
                f"({fleet_event.source}, {event.id})"
            ),
            detail={**NoticeKind.ALERT.detail(), "event": event.id},
        )
