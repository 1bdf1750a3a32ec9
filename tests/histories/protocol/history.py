"""One seeded history: a fault phase, a convergence phase, and the audit.

The fault phase follows the plan's probabilities. Then faults stop, the policy is restored and operators answer pending
approvals; a clock that was set back stays so. The fleet must then converge, without an operator wherever evidence
suffices.
"""

import dataclasses
import gc
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from random import Random
from threading import Event as Signal

import msgspec

from fleetwarden.domain.actions import Kind, Tier
from fleetwarden.domain.fleet import DesiredState, Mode, Presence, Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState, WorkState
from fleetwarden.domain.policy.document import Policy
from fleetwarden.domain.policy.rules import Rule
from fleetwarden.ports.actuation import ActuationCall
from fleetwarden.ports.stores import Page, Tx
from fleetwarden.testing import (
    Answer,
    Delivery,
    Effect,
    FakeConfiguration,
    FakeSubstrate,
    a_configuration,
    a_fleet,
    a_policy,
)
from tests.histories.protocol import engine, trace
from tests.histories.protocol.alerts import Alerts
from tests.histories.protocol.auditor import Auditor, Event, Setup
from tests.histories.protocol.auditor_ledger import ledger_findings
from tests.histories.protocol.deploys import ROLLOUTS, Deploys
from tests.histories.protocol.drift import Others
from tests.histories.protocol.engine import Engine
from tests.histories.protocol.external_systems import KINDS, START_S, STRANGE, ExternalSystems
from tests.histories.protocol.features import prepared
from tests.histories.protocol.hosts import Hosts
from tests.histories.protocol.journal import Journal
from tests.histories.protocol.load import Load, contracted
from tests.histories.protocol.operators import People
from tests.histories.protocol.plan import Plan, SubstrateTraits, draw
from tests.histories.protocol.plane import BACK_OFF_S, RECONCILER, START_WINDOW_S, WATCH_S, SimPlane
from tests.histories.protocol.planted import Planted
from tests.histories.protocol.scheduler import Scheduler, SimClock, Task, on_one_processor
from tests.histories.protocol.voters import Voters
from tests.histories.protocol.watches import overdue

__all__ = ["History", "Verdict", "run"]

CALL_DEADLINE_S = 5.0
STUBBORN_MAX = 4  # calls that a stubborn service refuses; convergence outlasts the resulting backoff
CALM_MAX_S = 3600.0
CARE_S = 15.0
LEDGER_EVERY = 2  # histories: the offline verifier costs as much as all other rules together
HOT = frozenset(
    {
        *("observed", "commit_1?", "commit_1!", "call", "effect", "sent", "answer", "commit_2?"),
        *("signals", "put_intents?", "put_intents!", "authorise_intents?", "authorise_intents!"),
        *("claim!", "events?", "events!", "playbook_step?", "playbook_step!", "playbook_end!"),
    }
)
HEAT = 8  # how much likelier a crash or stall is at these critical points
OPEN_STATES = (OutboxState.PREPARED, OutboxState.RUNNING, OutboxState.RECOVERY_PENDING)


@dataclass(slots=True)
class Verdict:
    """The result of one seed."""

    seed: int
    findings: list[str]
    digest: str
    lines: list[str]
    figures: dict[str, int] = field(default_factory=dict)


class History:
    """The state of one history."""

    def __init__(self, plan: Plan, borrowed: Engine, planted: Planted, *, whole: bool) -> None:
        self.plan = plan
        self.rng = Random(plan.seed ^ 0x5EED)
        self.clock = SimClock()
        self.journal = Journal(whole=whole)
        self.planted = planted
        self.scheduler = Scheduler(
            self.rng,
            self.clock,
            note=self._note,
            between=self._between,
            over=lambda: self.finished,
            idle=self._idle,
        )
        borrowed.begin(self.clock)
        self.path, self.engine = borrowed.path, borrowed.store
        self.files = FakeConfiguration(a_configuration(contracted(a_fleet(*plan.services))))
        self.substrates = {name: self._substrate(name, nature) for name, nature in plan.natures.items()}
        self.planes: list[SimPlane] = []
        self.people = People(self, self.rng)
        self.others = Others(self)
        self.load = Load(self)
        self.alerts = Alerts(self)
        self.outsiders = ExternalSystems(self)
        self.voters = Voters(self)
        self.deploys = Deploys(self)
        self.hosts = Hosts(self)
        self.actors = (self.others, self.load, self.alerts, self.outsiders, self.voters, self.deploys, self.hosts)
        self.landed: set[str] = set()
        self.refused = 0
        self.calm = False
        self.calm_since: Micros = 0
        self.finished = False
        self.findings: list[str] = []
        self._born = 0
        self._outage_until: Micros = 0

    # -------------------------------------------------------------------------------------------------- phases
    def run(self) -> list[str]:
        """Run it to its end and return the violations."""
        self.planted.into(self)
        self.declare_rules(self.plan.tier, {})
        self.load.begin()
        for service, count in zip(self.plan.services, self.plan.started, strict=True):
            self.substrates[service.substrate].boot(service.name, count, key="before")
        self.deploys.begin()
        for _ in range(self.plan.planes):
            self._boot_plane()
        self.scheduler.run()
        uses = self._product_uses()
        self.findings += self.scheduler.failures
        auditor = Auditor(
            Setup(
                start_window_s=START_WINDOW_S,
                call_s=CALL_DEADLINE_S,
                substrate_of={service.name: service.substrate for service in self.plan.services},
                pause_s=BACK_OFF_S,
                watch_s=WATCH_S,
                event_age_s=self.plan.event_age_s,
                storm_least=self.plan.storm_least,
                outside_start_s=START_S,
                approval_s=self.plan.approval_s,
                seals=self.plan.seals,
                hosts=self.hosts.declared if self.hosts.busy else None,
            )
        )
        auditor.walk(self._events())
        if not self.findings:
            auditor.finish(uses=uses, since=0)
        self.findings += auditor.findings
        if self.plan.seals:
            auditor.seals.finish(self.path, auditor.newest_time, at_rest=not auditor.findings)
            self.findings += auditor.findings if not self.findings else []
        if not self.findings and (self.plan.seals or self.plan.seed % LEDGER_EVERY == 0):
            self.findings += ledger_findings(self.path)
        return self.findings

    def _events(self) -> Iterable[Event]:
        told = [Event(change.step, change.table, change.row, change.what) for change in trace.changes(self.path)]
        return sorted([*told, *self.journal.events], key=lambda event: event.step)

    def _note(self, task: str, point: str) -> None:
        self.journal.line(f"{self.clock.elapsed / SECOND:10.6f} {task} at {point}")

    def _between(self, task: Task, point: str) -> None:
        """At each step: apply due effects, and maybe inject an event."""
        for substrate in self.substrates.values():
            substrate.arrive()
        if self.calm:
            return
        if self.scheduler.steps > self.plan.rough_steps:
            self._stop_faults()
            return
        draw, plan, heat = self.rng.random(), self.plan, HEAT if point in HOT else 1
        for chance, happen in (
            (plan.crash * heat, self._crash),
            (plan.stall * heat, lambda: self._stall(task, point)),
            (plan.world, self._world),
            (plan.people, self.people.act),
            (0.002 if plan.clock_steps else 0.0, self._step_clock),
        ):
            if draw < chance:
                happen()
                return
            draw -= chance

    def _idle(self) -> None:
        """Usually inject an event when all tasks wait during the fault phase, so that little time is spent idle."""
        if not self.calm and self.rng.random() < 0.7:
            (self.people.act if self.rng.random() < self.plan.people_share else self._world)()

    # ---------------------------------------------------------------------------------------------- planes
    def _boot_plane(self, after_s: float = 0.0) -> None:
        self._born += 1
        plane = SimPlane(self, f"P{self._born}", self.hosts.vacant())
        self.planted.into_plane(plane)
        if self.plan.planes == 1:  # the file lock proves that no other plane runs
            plane.store._at_once("void_leases", lambda tx: tx.leases.void_all())
        self.planes.append(plane)
        plane.start(after_s)

    def _crash(self) -> None:
        plane = self.rng.choice(self.planes)
        self.journal.event("crash", plane=plane.name)
        self.planes.remove(plane)
        self.scheduler.kill(lambda task: task.owner == plane.name)
        self._boot_plane(self.hosts.silence_s())

    def _stall(self, task: Task, point: str) -> None:
        """Stall the running thread long enough for leases, windows or horizons to expire."""
        seconds = self.rng.choice((0.5, 3.0, 8.0, 30.0, 100.0))
        self.journal.line(f"{task.name} stalls at {point} for {seconds} s")
        self.scheduler.stall(task, seconds)

    def store_fault(self, name: str) -> str:
        """Choose where this transaction fails, or "".

        It fails before it, at its end ("full") or after its commit. With "again" it is rolled back by a conflict and
        retried.
        """
        if self.calm or not self.plan.store_fault:
            return ""
        if self.clock.elapsed < self._outage_until:
            return "before"
        chance = self.plan.store_fault * (0.1 if name == "read" else 1.0)
        draw = self.rng.random()
        if draw < chance * 0.4:
            self._outage_until = self.clock.elapsed + int(self.rng.random() * 20 * SECOND)
            return "before"
        for share, fault in ((0.6, "after"), (0.75, "full"), (0.9, "again")):
            if draw < chance * share:
                return fault if name != "read" else ""
        return "before" if draw < chance else ""

    # ---------------------------------------------------------------------------------------------- the world
    def _substrate(self, name: str, nature: SubstrateTraits) -> FakeSubstrate:
        return FakeSubstrate(
            self.clock,
            name,
            lateness_s=nature.lateness_s,
            acknowledged_is_final=nature.final,
            deadline_s=CALL_DEADLINE_S,
            start_s=nature.start_s,
            deliver=lambda call: self._fate(call, nature),
            at=lambda point: self._port(name, point),
            told=self._told,
        )

    def _fate(self, call: ActuationCall, nature: SubstrateTraits) -> Delivery:
        """Choose a call's outcome. Calls always succeed during convergence."""
        rng = self.rng
        if not self.calm and call.request.target == self.plan.stubborn and self.refused < STUBBORN_MAX:
            self.refused += 1
            self.journal.line(f"the call is refused, as before ({self.refused})")
            return Delivery(answer=Answer.REFUSED)
        travel = 0.0 if nature.in_process else rng.uniform(0.05, 1.5)
        if self.calm or rng.random() > self.plan.trouble:
            return Delivery(travel_s=travel)
        lateness = 30.0 if nature.lateness_s is None else nature.lateness_s
        what = rng.choice(("refused", "partial", "lost answer", "lost answer", "lost request", "late", "twice"))
        self.journal.line(f"the call is {what}")
        if what == "refused":
            return Delivery(answer=Answer.REFUSED)
        if what == "partial":
            return Delivery(travel_s=travel, instances=1)
        if what == "lost answer":
            return Delivery(travel_s=travel, answer=Answer.LOST)
        if nature.in_process:
            raise ConnectionResetError("the supervisor went away")
        if what == "lost request":
            return Delivery(lands=False)
        if what == "late" or nature.final:
            return Delivery(travel_s=CALL_DEADLINE_S + rng.random() * lateness)
        return Delivery(travel_s=travel, doubled_s=rng.random() * (lateness + CALL_DEADLINE_S))

    def _port(self, substrate: str, point: str) -> None:
        if point == "observed":  # the state has been read, and the response is in flight
            self.journal.event("look", substrate=substrate, at=self.engine.time.read())
        self.scheduler.pause(point)

    def _told(self, effect: Effect) -> None:
        if effect.what == "landed":
            self.landed.add(effect.key)
        self.journal.event(
            "truth",
            what=effect.what,
            key=effect.key,
            kind=effect.kind,
            target=effect.target,
            instance=effect.instance,
            late=effect.late,
            detail=effect.detail,
            plane=self.scheduler.current.owner,
            mono=effect.at,
        )

    def on_its_way(self, key: str) -> bool:
        return any(key in substrate.on_its_way for substrate in self.substrates.values())

    def _world(self) -> None:
        if not self.calm and any(actor.act() for actor in self.actors):
            return
        rng = self.rng
        service = rng.choice(self.plan.services)
        substrate, name = self.substrates[service.substrate], service.name
        slots = list(substrate.instances(name))
        what = rng.choice(
            (
                *("crash",) * 5,
                *("crash all",) * 2,
                *("revive", "sicken", "heal", "hide", "show", "blur", "fail"),
                *("clear",) * 3,
            )
        )
        self.journal.line(f"world: {what} {name}")
        if what == "crash all":
            for index in slots:
                substrate.crash(name, index)
        elif what in ("crash", "revive", "sicken", "heal") and slots:
            self._one_instance(substrate, what, name, rng.choice(slots))
        elif what == "hide":
            substrate.hidden.add(name)
        elif what == "show":
            substrate.hidden.discard(name)
        elif what == "blur":
            substrate.blurred.add(name)
        elif what == "clear":
            for entry in self.substrates.values():
                entry.hidden.clear()
                entry.blurred.clear()
                entry.failing = ""
        elif what == "fail" and rng.random() < 0.3:
            substrate.failing = "connection refused"
        if rng.random() < 0.7:
            self.wake()

    def _one_instance(self, substrate: FakeSubstrate, what: str, name: str, index: int) -> None:
        if getattr(substrate, what)(name, index) and what == "revive":
            self.journal.event("revived", target=name, key=substrate._state(name).slots[index].key)

    def wake(self) -> None:
        """Wake the reconcilers, as a push observer does."""
        for plane in self.planes:
            plane.wakes.wake(RECONCILER)

    def _step_clock(self) -> None:
        hours = self.rng.choice((-3, -1, 1, 5))
        self.journal.line(f"the clock steps by {hours} h")
        self.clock.offset += hours * 3600 * SECOND

    # ---------------------------------------------------------------------------------------------- rules
    def declare_rules(self, tier: Tier, special: Mapping[str, Tier]) -> None:
        """Activate a new policy file."""
        self.files.declare(policy=self._policy(tier, special))
        self.journal.event(
            "policy",
            default=tier.value,
            targets={name: entry.value for name, entry in special.items()},
            rate=self.plan.rate,
            blast=self.plan.blast,
        )

    def _policy(self, tier: Tier, special: Mapping[str, Tier]) -> Policy:
        if self.voters.busy:
            rules = self.voters.rules(tier, special)
        else:
            rules = [
                Rule(kind="*", target=name, tier=entry, where=f"policy.yml:{line}")
                for line, (name, entry) in enumerate(special.items(), 5)
            ]
        policy = a_policy(
            tier, *rules, rate=self.plan.rate, blast=self.plan.blast, approval_expires_s=self.plan.approval_s
        )
        options = msgspec.structs.replace(policy.options, event_max_age_s=self.plan.event_age_s)
        return dataclasses.replace(policy, options=options)

    def freeze_file(self, path: str) -> None:
        self.files.freeze(path)
        self.journal.event("freeze_file", path=path)

    def registry_error(self, error: str) -> None:
        """Make the registry unreadable, or readable again."""
        good = self.files.current().last_good_fleet
        self.files.declare(fleet=msgspec.structs.replace(good, services={}, error=error) if error else good)
        self.journal.line(f"the registry: {error or 'readable'}")

    # ------------------------------------------------------------------------------------------- convergence
    def _stop_faults(self) -> None:
        self.calm, self.calm_since = True, self.clock.elapsed
        self.journal.line("--- calm")
        for substrate in self.substrates.values():
            substrate.hidden.clear()
            substrate.blurred.clear()
            substrate.failing = ""
        self.freeze_file("")
        self.registry_error("")
        self.declare_rules(self.plan.last_tier, {})
        self.load.settle()
        self.deploys.settle()
        self.scheduler.spawn("caretaker", "people", self._care)

    def _care(self) -> None:
        """Answer approvals and unknown outcomes until the fleet has converged."""
        plane = self.planes[0]
        until = self.clock.elapsed + CALM_MAX_S * SECOND
        patience: dict[int, int] = {}
        while True:
            if self.engine.read(lambda tx: tx.freezes.active() or tx.overrides.all()):  # including those in flight
                self.people.thaw(plane)
                self.people.lift_override(plane)
            if self.others.busy or self.load.busy:
                self.others.give_way(plane)
            self.alerts.send_again(plane)
            self.clock.wait(Signal(), CARE_S)
            left = self.unsettled()
            if not left or self.clock.elapsed > until:
                break
            for approval in self.engine.read(lambda tx: tx.approvals.in_state(ApprovalState.PENDING)):
                self.voters.answer(plane, approval)
            for record in self.engine.read(lambda tx: tx.outbox.in_state(OutboxState.RECOVERY_PENDING)):
                patience[record.seq] = patience.get(record.seq, 0) + 1
                if patience[record.seq] > (3 if record.negatives_by_person else 12):  # where evidence is inconclusive
                    self.people.attempt(partial(self.people.settle_one, plane, record))
        self.findings += [f"it never comes to rest: {entry}" for entry in left]
        self.finished = True

    def unsettled(self) -> list[str]:
        """The reasons why the fleet has not converged yet."""

        def read(tx: Tx) -> list[str]:
            records = [f"{record.id} is {record.state.value}" for record in tx.outbox.in_state(*OPEN_STATES)]
            asked = [
                f"{approval.id} is {approval.status.value}"
                for approval in tx.approvals.in_state(ApprovalState.PENDING, ApprovalState.GRANTED)
            ]
            work = [
                f"W-{item.seq} ({item.kind}) is {item.state.value}: {item.error}"
                for state in (WorkState.READY, WorkState.LEASED)
                for item in tx.work.list(Page(state=state.value, limit=500))
                if item.kind in ("approved_action", "fleet_event_triage") or state is WorkState.LEASED
            ]
            watches = tx.watches.list(Page(limit=500))
            rollbacks = [
                f"the rollback after {watch.id} is pending"
                for watch in watches
                if (watch.follow_up, watch.on_fail) == ("pending", "rollback")
                and tx.now() - watch.ended_at < 180 * SECOND
            ]
            return [*records, *asked, *work, *rollbacks, *overdue(tx)]

        left = self.engine.read(read)
        left += [*self.load.left(), *self.alerts.left(), *self.deploys.left()]
        left += [
            f"{name} still has requests on their way"
            for name, substrate in self.substrates.items()
            if substrate.on_its_way
        ]
        if self.plan.last_tier is not Tier.FORBIDDEN:
            left += [
                f"{service.name} is not as declared" for service in self._services() if not self._as_declared(service)
            ]
        return left

    def _services(self) -> Iterable[Service]:
        return self.files.current().fleet.services.values()

    def _as_declared(self, service: Service) -> bool:
        if service.scaling is not None:
            return self.load.at_recommended_count(service)
        if service.mode is not Mode.LIVE:
            return True
        substrate = self.substrates[service.substrate]
        slots = substrate.instances(service.name)
        if service.desired is DesiredState.STOPPED:
            return not any(slots.values())
        if service.replicas == 0:
            return substrate.presence(service.name) is not Presence.STARTED or not slots
        if len(slots) < service.replicas and all(slots.values()) and self.deploys.ran_quarantined_version(service):
            return True
        return len(slots) == service.replicas and all(slots.values())

    def _product_uses(self) -> Mapping[tuple[str, str, int], int]:
        kinds = [entry.value for entry in (Kind.RESTART, Kind.SCALE, Kind.STOP, Kind.START)]
        names = [service.name for service in self.plan.services]
        if self.outsiders.busy:
            kinds, names = [*kinds, *KINDS], [*names, STRANGE]
        if self.deploys.busy:
            kinds = [*kinds, *ROLLOUTS]

        def read(tx: Tx) -> Mapping[tuple[str, str, int], int]:
            return {
                (kind, name, dry): len(tx.decisions.uses(kind, name, 0, dry_run=bool(dry), limit=10_000))
                for kind in kinds
                for name in names
                for dry in (0, 1)
            }

        return self.engine.read(read)


@contextmanager
def _no_collecting() -> Iterator[None]:
    """Defer garbage collection to the end of a history, which saves a tenth of its time."""
    was = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was:
            gc.enable()


def run(seed: int, planted: Planted | None = None, *, whole: bool = False, plan: Plan | None = None) -> Verdict:
    """Run and audit one seed. `whole` keeps every journal line."""
    planted = planted or Planted()
    borrowed = engine.lend()
    try:
        with on_one_processor(), _no_collecting():
            history = History(prepared(planted.plan(plan or draw(seed))), borrowed, planted, whole=whole)
            findings = history.run()
    except BaseException:
        borrowed.close()
        raise
    finally:
        planted.undo()
    if planted.spoils_engine:
        borrowed.close()
    else:
        engine.give_back(borrowed)
    return Verdict(
        seed=seed,
        findings=findings,
        digest=history.journal.digest(),
        lines=list(history.journal.lines),
        figures={
            "steps": history.scheduler.steps,
            "rough_s": history.calm_since // SECOND,
            "calm_s": (history.clock.elapsed - history.calm_since) // SECOND,
        },
    )
