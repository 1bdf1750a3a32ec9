"""Notifies once when a service's scaling signal stays unusable, whatever its source and the cause."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import numpy as np

from fleetwarden.controllers.autoscaler.inputs import TickInputs
from fleetwarden.controllers.autoscaler.lasting_alerts import Description, LastingAlerts
from fleetwarden.controllers.autoscaler.report import ServiceEvaluation
from fleetwarden.controllers.autoscaler.status import TickSnapshot
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.autoscaling.tracking.columns import Reason
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.notifications.kinds import NoticeKind
from fleetwarden.domain.signals.model import NoSample
from fleetwarden.ports.stores import Store

__all__ = ["LostSignalNotifier"]

_NO_EVIDENCE: Final = (Reason.NOT_ASKED, Reason.SKIP_UNOBSERVED, Reason.SKIP_UNKNOWN, Reason.SKIP_DOWN)
_UNUSABLE: Final = 1  # in the column `fault`


class LostSignalNotifier(LastingAlerts):
    """One lost signal among several counts too: it blocks scale-downs, and its load causes no scale-up."""

    def __init__(self, store: Store) -> None:
        ended = "no longer lacks a scaling signal"
        super().__init__(store, NoticeKind.NO_SIGNAL, name="lost_signals", ended=ended, no_evidence=_NO_EVIDENCE)

    def note(self, tick: TickSnapshot, inputs: TickInputs, services: Mapping[str, Service], fence: LeaseFence) -> None:
        """Raises Fenced or StoreUnavailable."""
        table, columns = tick.table, inputs.columns
        unusable = columns.fault == _UNUSABLE
        rows = [
            row
            for row in np.unique(table.pair_row[unusable]).tolist()
            if row not in inputs.skipped or row in inputs.grow_only
            # Without a ready replica nothing reports usage. At zero, one usable signal can start the service.
            if columns.ready[row] or (not columns.current[row] and unusable[table.pairs_of(row)].all())
            if int(tick.verdicts.reason[row]) not in _NO_EVIDENCE
        ]

        def describe(evaluation: ServiceEvaluation, minutes: int) -> Description:
            name = evaluation.service
            readings = inputs.of(table, table.index[name])
            causes = [f"{each.signal}: {each.reason}" for each in readings if isinstance(each, NoSample)]
            effect = "is not autoscaled" if len(causes) == len(readings) else "only scales up, on its other signals"
            summary = f"{name} has lacked a scaling signal for {minutes} minutes, and {effect}: {'; '.join(causes)}"
            return summary, {"command": f"fleetwarden explain {name}", "replicas": evaluation.current}

        self.update(tick, rows, services, fence, describe)
