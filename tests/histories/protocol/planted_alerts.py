"""Planted faults for alerts, playbooks and the circuit breaker."""

from collections.abc import Callable, Mapping, Sequence
from itertools import count
from typing import TYPE_CHECKING, Any, ClassVar

import msgspec

from fleetwarden.controllers.admission.budget_cache import BudgetCache
from fleetwarden.controllers.admission.context import PolicyContext
from fleetwarden.controllers.admission.gate import Gate
from fleetwarden.controllers.events.matching import EventMatcher
from fleetwarden.controllers.events.queue import IngestQueue, Ticket
from fleetwarden.controllers.observation import circuit_breaker
from fleetwarden.controllers.playbooks import notices, runner
from fleetwarden.controllers.playbooks import steps as playbooks_steps
from fleetwarden.controllers.playbooks.runs import PlaybookRun, StepOutcome
from fleetwarden.controllers.playbooks.steps import PlaybookSteps
from fleetwarden.domain.actions import Kind, Source, Tier
from fleetwarden.domain.errors import FleetError, StoreUnavailable
from fleetwarden.domain.events.correlation import place
from fleetwarden.domain.events.model import FleetEvent, StoredEvent
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.playbooks import model
from fleetwarden.domain.policy import circuit_breaker as policy_circuit_breaker
from fleetwarden.domain.policy.circuit_breaker import Storms
from fleetwarden.domain.reconciliation.planner import NoAction, PlannedAction, converge
from fleetwarden.ports.events import Receipt
from fleetwarden.ports.stores import Tx
from fleetwarden.store.repositories.fleet import events as stored_events
from fleetwarden.store.repositories.fleet.events import StoredEvents
from tests.histories.protocol.plane import SimStore
from tests.histories.protocol.planted import Planted, Through

if TYPE_CHECKING:
    from tests.histories.protocol.history import History

__all__ = ["ALERTS"]


class OnAlerts(Planted):
    """Enables alerts and allows playbooks to act, unless `bias` overrides that."""

    bias: ClassVar[Mapping[str, Any]] = {
        "alerts": True,
        "tier": Tier.AUTO,
        "world": 0.1,
        "people": 0.0,
        "people_share": 0.0,
        "stubborn": "",
        "trouble": 0.1,
        "crash": 0.0,
        "stall": 0.0,
        "store_fault": 0.0,
        "rough_steps": 300,
    }


STORMY: Mapping[str, Any] = {**OnAlerts.bias, "storm_least": 1, "world": 0.2}


# -------------------------------------------------------------------------------------------------- events
class AcknowledgedBeforeCommit(OnAlerts):
    name = "a sender is told that its alerts are kept although the commit failed"
    bias: ClassVar[Mapping[str, Any]] = {**OnAlerts.bias, "store_fault": 0.1}

    def into(self, history: History) -> None:
        def hopeful(_: IngestQueue, batch: Sequence[Ticket], error: FleetError) -> None:
            for ticket in batch:
                made = [Receipt(seq=1, duplicate=True, work_seq=None, event=event) for event in ticket.events]
                ticket.done.set_result(made)

        self.replace(IngestQueue, "_failed", hopeful)


class EveryDeliveryIsNew(OnAlerts):
    name = "an alert that is delivered again is kept again"

    def into(self, history: History) -> None:
        numbers = count(1)

        def forgetful(*given: Any) -> Any:
            one = place(*given)
            return msgspec.structs.replace(one, key=f"{one.key}#{next(numbers)}", same_as=None)

        self.replace(stored_events, "place", forgetful)


class StoredWithoutWorkItem(OnAlerts):
    name = "of several new alerts in one body only the first one is followed by a step"

    def into(self, history: History) -> None:
        enqueue = StoredEvents._enqueue
        self.replace(
            StoredEvents, "_enqueue", lambda self, events, fresh, *rest: enqueue(self, events, fresh[:1], *rest)
        )


class UnknownServiceMatches(OnAlerts):
    name = "an alert about nothing of ours is given to some service"

    def into(self, history: History) -> None:
        placed = EventMatcher.placed
        some = history.plan.services[0].name

        def guessed(self: EventMatcher, events: Sequence[FleetEvent]) -> list[FleetEvent]:
            return [msgspec.structs.replace(entry, service=entry.service or some) for entry in placed(self, events)]

        self.replace(EventMatcher, "placed", guessed)


# -------------------------------------------------------------------------------------------------- playbooks
class LateAlertsAreHandled(OnAlerts):
    name = "what came too late, or has ended by then, is answered like anything else"

    def into(self, history: History) -> None:
        inert = model.inert

        def eager(event: StoredEvent, *rest: Any) -> Any:
            return inert(msgspec.structs.replace(event, late=False, ended_at=None), *rest)

        self.replace(runner, "inert", eager)


class AgeRestarts(OnAlerts):
    name = "an event is as old as its last step, as if each restart of a plane began its time anew"
    bias: ClassVar[Mapping[str, Any]] = {**OnAlerts.bias, "event_age_s": 20, "tier": Tier.AUTO, "people": 0.1}

    def into(self, history: History) -> None:
        over = runner.PlaybookRunner._over

        def patient(self: runner.PlaybookRunner, event: StoredEvent) -> Any:
            now = self._store.read(lambda tx: tx.now())
            return over(self, msgspec.structs.replace(event, at=now))

        self.replace(runner.PlaybookRunner, "_over", patient)


class StepsHaveNoNames(OnAlerts):
    name = "a step asks under a new key each time that it is taken"
    bias: ClassVar[Mapping[str, Any]] = {**OnAlerts.bias, "rate": (9, 30), "blast": (9, 30)}

    def into(self, history: History) -> None:
        numbers = count(1)
        self.history = history
        self.lost: set[str] = set()
        self.replace(
            PlaybookRun, "key", lambda self, what: f"playbook:{self.event.id}:{self.place}:{what}:{next(numbers)}"
        )

    def before(self, name: str, store: SimStore) -> None:
        """Fail the store when an authorised step is recorded, and crash the restarted replica again."""
        history = self.history
        if history.calm:
            return
        if name == "playbook_step":
            prepared = history.engine.read(lambda tx: tx.outbox.in_state(OutboxState.PREPARED))
            mine = {entry.request.target for entry in prepared if entry.request.source == Source.PLAYBOOK} - self.lost
            if mine:
                self.lost |= mine
                raise StoreUnavailable("the store fails, and nothing was kept")
        if name == "claim_work":
            for target in self.lost:
                history.alerts.fall(target)


class FencedWorkerProposes(OnAlerts):
    name = "a step that another plane has taken over asks all the same"
    bias: ClassVar[Mapping[str, Any]] = {
        **OnAlerts.bias,
        "planes": 2,
        "lease_ttl_s": 15.0,
        "poll_s": 6.0,
        "rate": (9, 30),
        "blast": (9, 30),
        "world": 0.2,
    }

    def into(self, history: History) -> None:
        self.history = history
        admit = Gate.admit

        def heedless(gate: Gate, requests: Any, *, fence: Any, most: Any = None, still: Any = None) -> Any:
            return admit(gate, requests, fence=fence, most=most)

        self.replace(Gate, "admit", heedless)

    def before(self, name: str, store: SimStore) -> None:
        """Stall the requesting thread for longer than its step's lease."""
        scheduler = self.history.scheduler
        if name == "admit" and scheduler.current.name.endswith(":worker") and not self.history.calm:
            scheduler.stall(scheduler.current, 40.0)


class HealthyIsRestarted(OnAlerts):
    name = "a playbook asks for a restart of what has recovered"

    def into(self, history: History) -> None:
        def needy(*given: Any) -> PlannedAction | NoAction:
            need = converge(*given)
            well = isinstance(need, NoAction) and need.code == "as_declared"
            return PlannedAction(kind=Kind.RESTART, params={}, reason="an alert says so") if well else need

        self.replace(playbooks_steps, "converge", needy)


class FlappingIsRestarted(OnAlerts):
    name = "nobody counts how often a service went down"

    def into(self, history: History) -> None:
        built_in = model.built_in
        self.replace(runner, "built_in", lambda event, _: built_in(event, 1))


class PressureIsRestarted(OnAlerts):
    name = "a resource that is short is answered by a restart"

    def into(self, history: History) -> None:
        built_in = model.built_in

        def blunt(event: StoredEvent, outages: int) -> Any:
            named, steps = built_in(event, outages)
            return (named, model._DOWN) if named == "resource_pressure" else (named, steps)

        self.replace(runner, "built_in", blunt)


class NotifiedOutsideTransaction(OnAlerts):
    name = "people are told in a transaction before the one that says so in the log"

    def into(self, history: History) -> None:
        notify = PlaybookSteps._notify

        def beside(self: PlaybookSteps, *given: Any) -> StepOutcome:
            done = notify(self, *given)
            assert done.write is not None
            self._store.transact("tell", done.write)
            return StepOutcome(word=done.word)

        self.replace(PlaybookSteps, "_notify", beside)


class BudgetWithoutPlaybooks(OnAlerts):
    name = "what playbooks did does not count towards budgets"
    bias: ClassVar[Mapping[str, Any]] = {**OnAlerts.bias, "rate": (1, 90), "blast": (1, 90), "world": 0.25}

    def into(self, history: History) -> None:
        def others(uses: Callable[..., Any]) -> Callable[..., Any]:
            def counted(budgets: BudgetCache, *given: Any, **more: Any) -> Any:
                tx = budgets._tx
                theirs = Through(
                    tx, decisions=Through(tx.decisions, uses=_without(tx, "uses"), targets=_without(tx, "targets"))
                )
                return uses(BudgetCache(theirs, ()), *given, **more)

            return counted

        for method in ("uses", "targets"):
            self.replace(BudgetCache, method, others(getattr(BudgetCache, method)))


def _without(tx: Tx, method: str) -> Callable[..., Any]:
    read = getattr(tx.decisions, method)

    def kept(*given: Any, **more: Any) -> Any:
        found = read(*given, **more)
        return [entry for entry in found if tx.decisions.get(entry.decision_seq).request.source != Source.PLAYBOOK]

    return kept


# -------------------------------------------------------------------------------------------------- storms
class StormIsIgnored(OnAlerts):
    name = "an open breaker holds nobody"
    bias = STORMY

    def into(self, history: History) -> None:
        self.replace(PolicyContext, "_storm", lambda *_: "")


class StormNotRechecked(OnAlerts):
    name = "what was authorised before the breaker opened begins all the same"
    bias: ClassVar[Mapping[str, Any]] = {**STORMY, "storm_least": 2, "stall": 0.02, "rate": (9, 30), "blast": (9, 30)}

    def tx(self, name: str, tx: Tx) -> Tx:
        if name != "commit_1":
            return tx
        get = tx.facts.get
        calm: Any = Through(tx, facts=Through(tx.facts, get=lambda what: None if what == "storms" else get(what)))
        return calm


class EachPassPages(OnAlerts):
    name = "a page goes out whenever something changes in a storm"
    bias = STORMY

    def into(self, history: History) -> None:
        tell = circuit_breaker._notify
        self.replace(circuit_breaker, "_notify", lambda tx, before, after: tell(tx, Storms(), after))


class AlertsPageInAStorm(OnAlerts):
    name = "what is told of an event in a storm is as loud as ever"
    bias: ClassVar[Mapping[str, Any]] = {**STORMY, "event_age_s": 60}

    def into(self, history: History) -> None:
        self.replace(notices, "severity_in", lambda _, severity, __: severity)


class StormNeverOpens(OnAlerts):
    name = "however many services are sick, no breaker opens"
    bias = STORMY

    def into(self, history: History) -> None:
        self.replace(circuit_breaker, "step", lambda storms, *_, **__: storms)


class StormEndsAtOnce(OnAlerts):
    name = "the breaker closes with the first calm look"
    bias = STORMY

    def into(self, history: History) -> None:
        self.replace(policy_circuit_breaker, "CALM", 0)


class StormOpensEarly(OnAlerts):
    name = "the breaker opens one service too early"
    bias: ClassVar[Mapping[str, Any]] = {**OnAlerts.bias, "storm_least": 2, "world": 0.2}

    def into(self, history: History) -> None:
        threshold = policy_circuit_breaker.StormLimits.threshold
        self.replace(policy_circuit_breaker.StormLimits, "threshold", lambda self, total: threshold(self, total) - 1)


ALERTS: Sequence[Callable[[], Planted]] = (
    AcknowledgedBeforeCommit,
    EveryDeliveryIsNew,
    StoredWithoutWorkItem,
    UnknownServiceMatches,
    LateAlertsAreHandled,
    AgeRestarts,
    StepsHaveNoNames,
    FencedWorkerProposes,
    HealthyIsRestarted,
    FlappingIsRestarted,
    PressureIsRestarted,
    NotifiedOutsideTransaction,
    BudgetWithoutPlaybooks,
    StormIsIgnored,
    StormNotRechecked,
    EachPassPages,
    AlertsPageInAStorm,
    StormNeverOpens,
    StormEndsAtOnce,
    StormOpensEarly,
)
