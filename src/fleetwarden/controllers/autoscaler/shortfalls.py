"""Notifies once when a service's scaling limits or its override keep it below what its load needs."""

from collections.abc import Mapping, Sequence
from typing import Final

import numpy as np

from fleetwarden.controllers.autoscaler.lasting_conditions import LastingCondition
from fleetwarden.controllers.autoscaler.report import ServiceEvaluation
from fleetwarden.controllers.autoscaler.status import TickSnapshot
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.autoscaling.tracking.columns import Seen
from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.concerns import Concern, Found, Topic
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.next_steps import Verb
from fleetwarden.ports.stores import Store

_OVERRIDDEN: Final = "skip_override"
_CAUSES: Final = {  # by the code of an evaluation
    "at_max": Found.LIMIT_MAX,
    "skip_cost": Found.LIMIT_COST,
    "skip_cooldown": Found.LIMIT_COOLDOWN,
    "rate_limit": Found.LIMIT_BEHAVIOR,
    _OVERRIDDEN: Found.LIMIT_OVERRIDE,
    "intent_accepted": Found.LIMIT_STEP,
}
RECOVERED: Final = 75 * SECOND  # a dip of one tick at the default interval does not end a shortfall
_SILENT_REPLICAS: Final = Reason.NOT_PLACED.code
_NO_EVIDENCE: Final = (
    Reason.NO_NEWS,
    Reason.NOT_ASKED,
    Reason.SKIP_METRICS,
    Reason.SKIP_UNOBSERVED,
    Reason.SKIP_UNKNOWN,
)


class ShortfallNotifier(LastingCondition):
    """Checks each tick's results, under the autoscaler's lease."""

    def __init__(self, store: Store) -> None:
        super().__init__(store, Topic.SHORTFALL, _NO_EVIDENCE, RECOVERED)

    def note(self, tick: TickSnapshot, columns: Seen, services: Mapping[str, Service], fence: LeaseFence) -> None:
        """Track the services kept below their needed count. Raises Fenced or StoreUnavailable."""
        silent = (tick.verdicts.reason == Reason.NOT_PLACED) & (columns.ready >= columns.current)
        short = (tick.verdicts.raw > tick.verdicts.desired) & (tick.verdicts.reason != Reason.SKIP_STOPPED)
        rows = np.flatnonzero(short | silent).tolist()
        self.update(
            tick, rows, services, fence, _shortfall_concern, lambda row: tick.code(row) in (*_CAUSES, _SILENT_REPLICAS)
        )

    def _has_lost_cause(self, concern: Concern, services: Mapping[str, Service], /) -> bool:
        service = services.get(concern.subject)
        return concern.facts.get("cause") == _OVERRIDDEN and service is not None and service.count_origin is None


def _shortfall_concern(evaluations: Sequence[ServiceEvaluation], minutes: int) -> Concern:
    [evaluation] = evaluations
    name = evaluation.service
    reason = Found.KEPT_FROM_SCALING.of(service=name, minutes=minutes, why=evaluation.reason)
    if evaluation.code in _CAUSES:
        limit = _CAUSES[evaluation.code].of(service=name, count=evaluation.desired)
        reason = Found.TOO_FEW_REPLICAS.of(service=name, minutes=minutes, needed=evaluation.raw, limit=limit)
    facts = {"cause": evaluation.code, "needed": evaluation.raw, "replicas": evaluation.current}
    verb = Verb.CLEAR_OVERRIDE if evaluation.code == _OVERRIDDEN else None
    return Concern(topic=Topic.SHORTFALL, name=name, subject=name, reason=reason, verb=verb, facts=facts)
