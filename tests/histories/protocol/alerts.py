"""Simulated alert senders, in every sixth history.

They use their own random stream, so other histories are unaffected. An unacknowledged body is retried, as by
Alertmanager. Firing and resolved alerts arrive duplicated, reordered, late, from several senders and for unknown
services. The auditor receives each request and acknowledgement as an event.
"""

from random import Random
from threading import Event as Signal
from typing import TYPE_CHECKING

import msgspec

from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.events.model import EventClass, FleetEvent, Phase, Severity
from fleetwarden.domain.identifiers import SECOND

if TYPE_CHECKING:
    from tests.histories.protocol.history import History
    from tests.histories.protocol.plane import SimPlane

__all__ = ["Alerts"]

CHANCE = 0.45  # share of world events that are alerts
ACTS = (*("fire",) * 6, *("resolve",) * 2, *("again",) * 3, "shuffled", "old", "stranger", "note", *("burst",) * 2)
SENDERS = ("alertmanager", "alertmanager", "uptime-kuma")  # the second kind sends no start times
SEVERITIES = (*(Severity.CRITICAL,) * 4, *(Severity.ERROR,) * 2, Severity.WARNING)
CLASSES = (*(EventClass.DOWN,) * 7, EventClass.PRESSURE, EventClass.FLAPPING, EventClass.NONE)
SHUFFLED_MAX = 5
PATIENCE = 10 * SECOND  # retry delay of an unacknowledged body


class Alerts:
    """`busy`: whether this history has alerts."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._rng = Random(history.plan.seed ^ 0xA1E2)
        self.busy = history.plan.alerts
        self.chance = CHANCE
        self.acts: tuple[str, ...] = ACTS
        self._said: list[FleetEvent] = []
        self._firing: dict[str, FleetEvent] = {}
        self._unheard: dict[int, tuple[int, list[FleetEvent]]] = {}  # by batch: unacknowledged since
        self._batches = 0

    def act(self) -> bool:
        """Maybe send an alert; return whether one was sent."""
        rng, history = self._rng, self._history
        if not self.busy or rng.random() >= self.chance or not history.planes:
            return False
        what = rng.choice(self.acts)
        batch = self._batch(what)
        history.journal.line(f"alerts: {what}, {len(batch)} in one body")
        plane = rng.choice(history.planes)
        if rng.random() < 0.2:
            self.send_again(plane)
        if batch:
            self._send(plane, batch)
            if rng.random() < 0.15:  # a retry by the sender or a proxy
                self._send(rng.choice(history.planes), batch)
        return True

    def _batch(self, what: str) -> list[FleetEvent]:
        rng, said = self._rng, self._said
        names = [service.name for service in self._history.plan.services]
        if what == "fire":
            return [self._begun(rng.choice(names))]
        if what == "burst":
            batch = [self._begun(name) for name in names]
            rng.shuffle(batch)
            return batch
        if what == "stranger":
            return [self._begun("printer", falls=False)]
        if what == "resolve" and self._firing:
            return [self._ended(rng.choice(list(self._firing)))]
        if what == "old" and said:
            one = rng.choice(said)
            return (
                [msgspec.structs.replace(one, starts_at=one.starts_at - 3600 * SECOND)]
                if one.starts_at is not None
                else []
            )
        if what == "note":
            return [
                msgspec.structs.replace(self._begun(rng.choice(names), falls=False), phase=Phase.NOTE, status="test")
            ]
        if what == "again" and said:
            return [rng.choice(said)]
        if what == "shuffled" and said:
            return [rng.choice(said) for _ in range(rng.randint(2, SHUFFLED_MAX))]
        return []

    def _begun(self, name: str, *, falls: bool = True) -> FleetEvent:
        """Fire an alert for this service, usually after crashing it."""
        rng, history = self._rng, self._history
        source, class_ = rng.choice(SENDERS), rng.choice(CLASSES)
        if falls and class_ is EventClass.DOWN and rng.random() < 0.7:
            self.fall(name)
        now = history.clock.now()
        one = FleetEvent(
            source=source,
            severity=rng.choice(SEVERITIES),
            status="firing",
            phase=Phase.FIRING,
            subject=name,
            fingerprint=f"{name}-{rng.randint(1, 2)}",
            class_=class_,
            labels={"service": name},
            summary="it does not answer",
            starts_at=None if source == "uptime-kuma" else now - rng.choice((0, 0, 5, 30, 90)) * SECOND,
        )
        if falls:
            self._firing[one.alert] = one
        self._said.append(one)
        return one

    def fall(self, name: str) -> None:
        history = self._history
        [substrate] = [service.substrate for service in history.plan.services if service.name == name]
        history.journal.line(f"world: crash all {name}, and an alert says so")
        for index in list(history.substrates[substrate].instances(name)):
            history.substrates[substrate].crash(name, index)

    def _ended(self, alert: str) -> FleetEvent:
        begun = self._firing.pop(alert)
        now = self._history.clock.now()
        one = msgspec.structs.replace(
            begun, phase=Phase.RESOLVED, status="resolved", severity=Severity.INFO, ends_at=now
        )
        self._said.append(one)
        return one

    # ------------------------------------------------------------------------------------------- sending
    def send_again(self, plane: SimPlane) -> None:
        """Retry the unacknowledged bodies."""
        due = [number for number, (at, _) in self._unheard.items() if self._history.clock.elapsed - at > PATIENCE]
        for number in due:
            self._send(plane, self._unheard.pop(number)[1])

    def _send(self, plane: SimPlane, batch: list[FleetEvent]) -> None:
        self._batches += 1
        number = self._batches
        self._unheard[number] = (self._history.clock.elapsed, batch)
        self._history.people.spawn(plane, "alert", lambda: self._deliver(plane, number, batch))

    def _deliver(self, plane: SimPlane, number: int, batch: list[FleetEvent]) -> None:
        """Send one request. It dies with its plane, and blocks while another commit is in progress."""
        history = self._history
        told = [(event.alert, event.phase.value, event.starts_at, _meant(history, event)) for event in batch]
        history.journal.event("alerts_sent", batch=number, told=told)
        try:
            ticket, leads = plane.admission.submit(batch[0].source, batch)
            if leads:
                plane.admission.lead()
            while not ticket.done.done():
                history.clock.wait(Signal(), 0.5)
            receipts = ticket.done.result()
        except FleetError as error:
            history.journal.line(f"alerts {number} are not kept: {error}")
            return
        self._unheard.pop(number, None)
        history.journal.event(
            "alerts_kept", batch=number, receipts=[(receipt.seq, receipt.duplicate) for receipt in receipts]
        )

    def left(self) -> list[str]:
        """The unacknowledged bodies."""
        return [f"alerts {number} are not acknowledged" for number in self._unheard]


def _meant(history: History, event: FleetEvent) -> str:
    return event.subject if any(service.name == event.subject for service in history.plan.services) else ""
