"""Notify once when a service's scaling signal stays unusable. The outage of a source is one notification for all."""

from collections.abc import Mapping, Sequence
from typing import Final

from fleetwarden.controllers.autoscaler.fallbacks import rows_without_signal
from fleetwarden.controllers.autoscaler.inputs import OF_THE_SOURCE, TickInputs
from fleetwarden.controllers.autoscaler.lasting_conditions import LastingCondition
from fleetwarden.controllers.autoscaler.report import ServiceEvaluation
from fleetwarden.controllers.autoscaler.status import TickSnapshot
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.concerns import Concern, Found, Topic
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.next_steps import Verb
from fleetwarden.domain.sentences import listed
from fleetwarden.domain.signals.model import NoSample, Reading
from fleetwarden.ports.stores import Store

_NO_EVIDENCE: Final = (Reason.NOT_ASKED, Reason.SKIP_UNOBSERVED, Reason.SKIP_UNKNOWN, Reason.SKIP_DOWN)


class LostSignalNotifier(LastingCondition):
    """One lost signal among several counts too: it blocks scale-downs, and its load causes no scale-up."""

    def __init__(self, store: Store) -> None:
        super().__init__(store, Topic.NO_SIGNAL, _NO_EVIDENCE)

    def note(self, tick: TickSnapshot, inputs: TickInputs, services: Mapping[str, Service], fence: LeaseFence) -> None:
        """Track the services without a usable signal in this tick. Raises Fenced or StoreUnavailable."""
        table = tick.table
        rows = [
            row
            for row in rows_without_signal(table, inputs.columns)
            if row not in inputs.skipped or row in inputs.grow_only
            if int(tick.verdicts.reason[row]) not in _NO_EVIDENCE
        ]

        def describe(evaluations: Sequence[ServiceEvaluation], minutes: int) -> Concern:
            row = table.index[evaluations[0].service]
            if len(evaluations) > 1:
                return _failed_source_concern([each.service for each in evaluations], inputs.of(table, row), minutes)
            return _lost_signal_concern(evaluations[0], inputs.of(table, row), int(inputs.columns.floor[row]), minutes)

        self.update(tick, rows, services, fence, describe, cause_of=lambda row: _failed_source(inputs.of(table, row)))


def _lost(readings: Sequence[Reading]) -> list[NoSample]:
    return [each for each in readings if isinstance(each, NoSample)]


def _failed_source(readings: Sequence[Reading]) -> str:
    """Name the source whose failure explains all of a service's lost signals, or return ""."""
    lost = _lost(readings)
    if len({each.source for each in lost}) != 1 or any(each.fault not in OF_THE_SOURCE for each in lost):
        return ""
    return f"the source {lost[0].source}"  # no service can have this name


def _failed_source_concern(names: Sequence[str], readings: Sequence[Reading], minutes: int) -> Concern:
    source, why = _failed_source(readings), _lost(readings)[0].reason
    reason = Found.SIGNAL_SOURCE_FAILS.of(
        service=source, minutes=minutes, count=len(names), services=listed(names), why=why
    )
    facts = {"services": len(names)}
    return Concern(
        topic=Topic.NO_SIGNAL, name=source, subject=source, reason=reason, verb=Verb.CHECK_SIGNALS, facts=facts
    )


def _lost_signal_concern(
    evaluation: ServiceEvaluation, readings: Sequence[Reading], fallback: int, minutes: int
) -> Concern:
    name, causes = evaluation.service, [f"{each.signal}: {each.reason}" for each in _lost(readings)]
    code = Found.ALL_SIGNALS_LOST if len(causes) == len(readings) else Found.SOME_SIGNALS_LOST
    if fallback:
        code = Found.SIGNALS_LOST_WITH_FALLBACK
    reason = code.of(service=name, minutes=minutes, fallback=fallback, why="; ".join(causes))
    facts = {"replicas": evaluation.current}
    return Concern(topic=Topic.NO_SIGNAL, name=name, subject=name, reason=reason, verb=Verb.EXPLAIN, facts=facts)
