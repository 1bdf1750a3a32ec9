"""Notifies once when a service's own scaling limits keep it below what its load needs."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

import numpy as np

from fleetwarden.controllers.autoscaler.lasting_alerts import Description, LastingAlerts
from fleetwarden.controllers.autoscaler.report import ServiceEvaluation
from fleetwarden.controllers.autoscaler.status import TickSnapshot
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.autoscaling.tracking.columns import Reason, Seen
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.notifications.kinds import NoticeKind
from fleetwarden.ports.stores import Store

__all__ = ["ShortfallNotifier"]

_CAUSES: Final = {  # by reason code: the limit and the remedy
    "at_max": ("max", "raise max"),
    "skip_cost": ("its cost ceiling", "raise cost.ceiling_per_hour"),
    "skip_cooldown": ("its cooldown", "lower cooldown_up_s"),
    "rate_limit": ("behavior.scaleUp", "relax its policies"),
    "intent_accepted": ("its step", "raise scale_up_step, or relax behavior.scaleUp"),
}
_SILENT_REPLICAS: Final = Reason.NOT_PLACED.code
_NO_EVIDENCE: Final = (
    Reason.NO_NEWS,
    Reason.NOT_ASKED,
    Reason.SKIP_METRICS,
    Reason.SKIP_UNOBSERVED,
    Reason.SKIP_UNKNOWN,
)


class ShortfallNotifier(LastingAlerts):
    """Checks each tick's results, under the autoscaler's lease."""

    def __init__(self, store: Store) -> None:
        ended = "is no longer kept from scaling up"
        super().__init__(store, NoticeKind.SHORTFALL, name="shortfalls", ended=ended, no_evidence=_NO_EVIDENCE)

    def note(self, tick: TickSnapshot, columns: Seen, services: Mapping[str, Service], fence: LeaseFence) -> None:
        """Raises Fenced or StoreUnavailable."""
        silent = (tick.verdicts.reason == Reason.NOT_PLACED) & (columns.ready >= columns.current)
        rows = np.flatnonzero((tick.verdicts.raw > tick.verdicts.desired) | silent).tolist()
        self.update(tick, rows, services, fence, _describe, lambda row: tick.code(row) in (*_CAUSES, _SILENT_REPLICAS))


def _describe(evaluations: Sequence[ServiceEvaluation], minutes: int) -> Description:
    [evaluation] = evaluations
    summary = f"{evaluation.service} has not scaled up for {minutes} minutes: {evaluation.reason}"
    if evaluation.code in _CAUSES:
        limit, remedy = _CAUSES[evaluation.code]
        summary = (
            f"{evaluation.service} has had too few replicas for {minutes} minutes: the load needs {evaluation.raw}, "
            f"and {limit} limits it to {evaluation.desired}; {remedy}"
        )
    return summary, {"cause": evaluation.code, "needed": evaluation.raw, "replicas": evaluation.current}
