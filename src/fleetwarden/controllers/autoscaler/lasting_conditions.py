"""Timers for a condition of autoscaled services: it is a concern once it lasts, and until it has stayed away.

The timers are in memory, so a condition that ends in time writes nothing.
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from fleetwarden.controllers.autoscaler.report import ServiceEvaluation
from fleetwarden.controllers.autoscaler.status import TickSnapshot
from fleetwarden.controllers.state import concerns
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.autoscaling.parser import NATIVE
from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.concerns import Concern, Topic
from fleetwarden.domain.fleet import Mode, Service
from fleetwarden.domain.identifiers import SECOND, Micros, rfc3339, seconds
from fleetwarden.domain.sharding import covered_by
from fleetwarden.ports.stores import Store, Tx

LASTING: Final[Micros] = 300 * SECOND  # before a condition is notified
NOTICES_MAX: Final = 64  # per tick


class LastingCondition:
    """Tracks one condition under the autoscaler's lease, for the live services that the plane scales itself.

    A tick with a reason in `no_evidence` neither starts nor ends the condition. It is over after `absent` without it.
    """

    def __init__(self, store: Store, topic: Topic, no_evidence: Collection[Reason], absent: Micros = LASTING) -> None:
        self._absent = absent
        self._store = store
        self._topic = topic
        self._no_evidence = no_evidence
        self._since: dict[str, Micros] = {}
        self._notified: dict[str, Micros] | None = None  # when each last had the condition; None until loaded
        self._concerns: dict[str, Concern] = {}  # of the notified

    def forget(self) -> None:
        """Drop cached state, after another plane has run a tick."""
        self._since, self._notified = {}, None

    def resolve_all(self, fence: LeaseFence) -> None:
        """Close all concerns, on a tick with no autoscaled service. Raises Fenced or StoreUnavailable."""
        if self._notified != {} and (over := list(filter(covered_by(fence), self._store.read(self._stored)))):
            self._store.transact(self._topic, partial(self._update_concerns, fence, over, ()))
        self._since, self._notified = {}, {}

    def update(
        self,
        tick: TickSnapshot,
        rows: Sequence[int],
        services: Mapping[str, Service],
        fence: LeaseFence,
        describe: Callable[[Sequence[ServiceEvaluation], int], Concern],
        reportable: Callable[[int], bool] = lambda _: True,
        cause_of: Callable[[int], str] = lambda _: "",
    ) -> None:
        """Notify the conditions that have lasted, and resolve those that are over. Raises Fenced or StoreUnavailable.

        `rows` have the condition now. Rows with the same `cause_of` share one notification, whose subject is that
        cause. `describe` receives the services of one notification, and the minutes that their condition has lasted.
        """
        if self._notified is None:
            self._concerns = self._store.read(self._stored)
            self._notified = dict.fromkeys(filter(covered_by(fence), self._concerns), tick.at)
        active = self._track(tick, rows, services)
        subjects = self._by_subject({name: cause_of(row) for name, row in active.items()}, self._notified)
        notified = self._notified
        notified |= dict.fromkeys((self._since.keys() | subjects.keys()) & notified.keys(), tick.at)
        without_cause = {name for name in notified if self._has_lost_cause(self._concerns[name], services)}
        self._since = {name: tick.at if name in without_cause else since for name, since in self._since.items()}
        over = [name for name, last in notified.items() if name in without_cause or tick.at - last >= self._absent]
        due: list[Concern] = []
        for subject, names in subjects.items():
            since = min(self._since[name] for name in names)
            if subject in notified or tick.at - since < LASTING or len(due) >= NOTICES_MAX:
                continue
            if evaluations := [each for name in names if reportable(active[name]) and (each := tick.of(name))]:
                concern = describe(evaluations, int(seconds(tick.at - since) // 60))
                facts = {"incident": self._topic.value, "since": rfc3339(since), **concern.facts}
                due.append(replace(concern, name=subject, subject=subject, since=since, facts=facts))
        if over or due:
            self._store.transact(self._topic, partial(self._update_concerns, fence, over, due))
            self._notified = {name: last for name, last in notified.items() if name not in over}
            self._notified |= {each.name: tick.at for each in due}
            known = self._concerns | {each.name: each for each in due}
            self._concerns = {name: known[name] for name in self._notified}

    def _has_lost_cause(self, _concern: Concern, _services: Mapping[str, Service], /) -> bool:
        """Whether the cause that a concern names has ended. The concern then ends at once, and its timer restarts."""
        return False

    @staticmethod
    def _by_subject(causes: Mapping[str, str], notified: Collection[str]) -> dict[str, list[str]]:
        """Group services by their cause if they share it, or if it has been notified. Others are their own subject."""
        counts, subjects = Counter(causes.values()), dict[str, list[str]]()
        for name, cause in causes.items():
            is_shared = bool(cause) and (counts[cause] > 1 or cause in notified)
            subjects.setdefault(cause if is_shared else name, []).append(name)
        return subjects

    def _track(self, tick: TickSnapshot, rows: Sequence[int], services: Mapping[str, Service]) -> dict[str, int]:
        """Update the timers, and return the rows that count."""
        reasons, table = tick.verdicts.reason, tick.table
        active = {
            name: row
            for row in rows
            if (service := services.get(name := table.names[row])) is not None
            and service.mode is Mode.LIVE
            and service.controller_mode == NATIVE
        }
        self._since = dict.fromkeys(active, tick.at) | {
            name: since
            for name, since in self._since.items()
            if name in active or (name in table.index and int(reasons[table.index[name]]) in self._no_evidence)
        }
        return active

    def _stored(self, tx: Tx) -> dict[str, Concern]:
        return {each.name: each for each in tx.concerns.open(self._topic)}

    def _update_concerns(self, fence: LeaseFence, over: Sequence[str], due: Sequence[Concern], tx: Tx) -> None:
        tx.lock_admission(exclusive=True)  # the planes of several shards may share a cause
        tx.leases.check(fence)
        for name in sorted(over):
            concerns.close(tx, self._topic, name)
        for concern in due:
            concerns.report(tx, concern)
