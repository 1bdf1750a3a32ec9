"""Runs playbooks for events: the default playbook first, then the matching one, step by step.

Each step's result is appended to the event's remediation log, either in the same transaction as its effects or after
finding them by idempotency key. After a crash, the run resumes at the next step, within the event's time limits, and
repeats nothing. Playbooks only propose actions.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

import msgspec
import structlog

from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.admission.escalation import escalate_failure_gap
from fleetwarden.controllers.admission.gate import Gate
from fleetwarden.controllers.playbooks.notices import AlertNotices
from fleetwarden.controllers.playbooks.runs import PlaybookRun, StepOutcome, Wait
from fleetwarden.controllers.playbooks.steps import PlaybookSteps
from fleetwarden.controllers.runtime.worker import Step, require_claim
from fleetwarden.controllers.state.alerts import firing_with, still_fires
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.events.model import RESOLVE_WITHIN, UNHEARD, EventClass, StoredEvent
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros
from fleetwarden.domain.playbooks.model import (
    FAILURES_MAX,
    FLAP_WINDOW,
    RESOLVED_FIRST,
    STILL_FIRING,
    End,
    Playbook,
    PlaybookEntry,
    PlaybookStep,
    StepKind,
    awaited_approval,
    built_in,
    describe_failure,
    done_by,
    failures_in_a_row,
    first_failure,
    inert,
    is_unreported,
    linear,
    look_up,
    rests_on_alert,
)
from fleetwarden.domain.playbooks.parser import asked_problem
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx, WorkItem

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
        self._notices = AlertNotices(configuration, steps.seen)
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
            event = self._triage_event(item, event)
        for _ in range(STEPS_AT_ONCE):
            done = self._run_next_step(item, event)
            if isinstance(done, Step):
                return done
            event = done
        return Step.later(0.0, "more steps follow")

    # -------------------------------------------------------------------------------------------- the default playbook
    def _triage_event(self, item: WorkItem, event: StoredEvent) -> StoredEvent:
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
                    self._notices.write(tx, known, end.reason)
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
    def _run_next_step(self, item: WorkItem, event: StoredEvent) -> StoredEvent | Step:
        """Run one step. Return the updated event, or a `Step` that completes or reschedules the work."""
        if event.remediation_status != "running":
            return self._after_end(item, event)
        first_entry = event.remediation_log[0]
        name = str(first_entry["answered_by"])
        steps = msgspec.convert(first_entry.get("steps") or (), tuple[PlaybookStep, ...])
        taken = done_by(event.remediation_log, name)
        if (end := self._over(event)) is not None:
            return self._end_run(item, event, name, end)
        found = self._choose_next_step(event, name, steps, taken)
        if isinstance(found, End):
            return self._end_run(item, event, name, found)
        place, step = found
        run = PlaybookRun(event=event, playbook=name, log=taken, place=place, waited_s=self._since(event))
        done = self._steps.take(run, step, lambda tx: require_claim(tx, item))
        if isinstance(done, End):
            return self._end_run(item, event, name, done)
        if isinstance(done, Wait):
            return Step.later(done.seconds, done.reason)
        fresh = self._log_step_outcome(item, event, name, place, step, done)
        return Step.later(done.wait_s, f"waits {done.wait_s:g} s") if done.wait_s else fresh

    def _since(self, event: StoredEvent) -> float:
        """Return the seconds since the last entry of the event's log."""
        return (self._store.read(lambda tx: tx.now()) - event.logged_at) / SECOND

    def _over(self, event: StoredEvent) -> End | None:
        """End the playbook before any new request if the outage is over or the run has timed out."""
        proposed = any(entry.get("kind") == "decide" for entry in event.remediation_log)
        if event.ended_at is not None and not proposed:
            return RESOLVED_FIRST
        now, options = self._store.read(lambda tx: tx.now()), self._configuration.current().policy.options
        if not proposed and event.event.class_ is EventClass.DOWN and now - event.at > options.event_max_age_s * SECOND:
            if (recovered := self._steps.why_not_needed(event.event.service or "")) is not None:
                return End(status="recovered", reason=f"too old to act on, and now healthy: {recovered}")
            return End(status="too_old", reason="too old to act on: a notification is logged")
        if now - event.at > RUN_MAX:
            return End(status="failed", reason="it did not end within a day")
        return None

    def _choose_next_step(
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

    def _log_step_outcome(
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
            if step.is_remedy:
                line["remedy"] = step.action
            return tx.events.append_log(event.seq, line)

        return self._store.transact("playbook_step", run)

    def _end_run(self, item: WorkItem, event: StoredEvent, name: str, end: End) -> StoredEvent:
        inputs = PolicyInputs(self._configuration)

        def run(tx: Tx) -> StoredEvent:
            if end.status in _NOT_WELL:
                tx.lock_admission(exclusive=True)
            require_claim(tx, item)
            line: dict[str, JsonValue] = {"playbook": name, "kind": "end", "outcome": end.status, "reason": end.reason}
            if report := _report_of(event, name, end):
                self._notices.write(tx, event, report)
            elif event.ended_at is not None and (approval := awaited_approval(event.remediation_log)):
                text = f"approval {approval} is no longer needed: {end.reason}"
                self._notices.withdraw(tx, event, text, playbook=name)
            if end.status in _NOT_WELL and event.event.service is not None:
                known = tx.events.down_events(event.event.service, 0, limit=OUTAGES_READ)
                failed = failures_in_a_row(known)[:FAILURES_MAX]
                if len(failed) == FAILURES_MAX:
                    context = inputs.open(tx, [event.event.service])
                    line["failure_gap"] = escalate_failure_gap(context, self._gate.texts, event, failed)
            return tx.events.append_log(event.seq, line, status=end.status)

        return self._store.transact("playbook_end", run)

    def _after_end(self, item: WorkItem, event: StoredEvent) -> Step:
        """Give the alert of an ended playbook time to resolve, and report the alert once if it still fires."""
        done = Step.done(event.remediation_status, event=event.id, status=event.remediation_status)
        fires = firing_with if rests_on_alert(event.remediation_log) else still_fires
        if not is_unreported(event) or not self._store.read(lambda tx: fires(tx, event)):
            return done
        remaining_s = RESOLVE_WITHIN / SECOND - self._since(event)
        if remaining_s > 0:
            return Step.later(remaining_s, "waiting for the alert to resolve")
        end = event.remediation_log[-1]
        text = f"the alert still fires, although the playbook {end['playbook']} has ended as {end['outcome']}"
        text += f" ({end['reason']})" if end.get("reason") else ""

        def run(tx: Tx) -> None:
            require_claim(tx, item)
            if not is_unreported(tx.events.get(event.seq)):
                return
            covered = self._notices.is_left_to_incident(tx, event.event.service or "")
            if not covered:
                self._notices.write(tx, event, text)
            outcome = "left to its incident" if covered else "told"
            tx.events.append_log(event.seq, {"playbook": end["playbook"], "kind": STILL_FIRING, "outcome": outcome})

        self._store.transact("playbook_still_firing", run)
        return done


def _report_of(event: StoredEvent, name: str, end: End) -> str:
    """Return what to notify of at the end of a playbook, or "" if a step has done that or nothing is wrong."""
    taken = done_by(event.remediation_log, name)
    failed = first_failure(taken)
    if end.status == UNHEARD:
        return f"its remedy is withdrawn: {end.reason}"
    if failed is None:
        return end.reason if end.status in ("too_old", "failed") else ""
    if any(entry.get("kind") == StepKind.NOTIFY for entry in taken[taken.index(failed) :]):
        return ""
    # An approval is only a warning, and no incident reports a service that is ready.
    return describe_failure(failed) if end.status == "failed" or rests_on_alert(taken) else ""
