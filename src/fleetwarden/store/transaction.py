"""A transaction: all repositories over one session.

The lock order on PostgreSQL is admission, lease, outbox record, approval, work item, then the rest. Following it
prevents deadlocks. A transaction that deadlocks anyway is aborted and retried. A batch of commits takes its records in
ascending order, and gives up after a short wait for any row.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Generic, TypeVar

from fleetwarden.domain.errors import Refused
from fleetwarden.domain.identifiers import Micros
from fleetwarden.ports import (
    allocations,
    autoscale_rows,
    cooldowns,
    desired,
    epochs,
    events,
    evidence,
    intents,
    missing_replicas,
    notices,
    planes,
    pushed,
    shadows,
    stores,
    versions,
    watches,
)
from fleetwarden.ports import ledger as ledgers
from fleetwarden.ports.console import ChartSegments, ConsoleSessions
from fleetwarden.ports.incidents import Faults, Incidents
from fleetwarden.ports.releases import ReleaseHistories
from fleetwarden.ports.retention import Retention
from fleetwarden.ports.updates import UpdateRecords
from fleetwarden.store.repositories.actions.approvals import StoredApprovals
from fleetwarden.store.repositories.actions.captures import StoredCaptures
from fleetwarden.store.repositories.actions.decisions import StoredDecisions
from fleetwarden.store.repositories.actions.executions import StoredExecutions
from fleetwarden.store.repositories.actions.freezes import StoredFreezes
from fleetwarden.store.repositories.actions.outbox import StoredOutbox
from fleetwarden.store.repositories.actions.policy_overrides import StoredOverrides
from fleetwarden.store.repositories.audit.config_snapshots import StoredTexts
from fleetwarden.store.repositories.audit.journal import StoredJournal
from fleetwarden.store.repositories.audit.ledger import StoredLedger
from fleetwarden.store.repositories.audit.reports import StoredReports
from fleetwarden.store.repositories.audit.retention import StoredRetention
from fleetwarden.store.repositories.autoscaling.allocations import StoredAllocations
from fleetwarden.store.repositories.autoscaling.cooldowns import StoredCooldowns
from fleetwarden.store.repositories.autoscaling.intents import StoredIntents
from fleetwarden.store.repositories.autoscaling.missing_replicas import StoredMissingReplicas
from fleetwarden.store.repositories.autoscaling.samples import StoredPushed
from fleetwarden.store.repositories.autoscaling.shadow import StoredShadows
from fleetwarden.store.repositories.autoscaling.status import StoredAutoscaleRows
from fleetwarden.store.repositories.fleet.console import StoredChartSegments, StoredConsoleSessions
from fleetwarden.store.repositories.fleet.events import StoredEvents
from fleetwarden.store.repositories.fleet.incidents import StoredFaults, StoredIncidents
from fleetwarden.store.repositories.fleet.notifications import StoredBlockedServices, StoredDeliveries
from fleetwarden.store.repositories.fleet.overrides import StoredBaselines, StoredForeignChanges, StoredServiceOverrides
from fleetwarden.store.repositories.fleet.quarantines import StoredQuarantines
from fleetwarden.store.repositories.fleet.releases import StoredReleases
from fleetwarden.store.repositories.fleet.updates import StoredUpdates
from fleetwarden.store.repositories.fleet.versions import StoredVersions
from fleetwarden.store.repositories.fleet.watches import StoredWatches
from fleetwarden.store.repositories.runtime.epochs import StoredEpochs
from fleetwarden.store.repositories.runtime.hosts import StoredHosts, StoredPlacements
from fleetwarden.store.repositories.runtime.leases import StoredLeases
from fleetwarden.store.repositories.runtime.metadata import StoredFacts
from fleetwarden.store.repositories.runtime.tokens import StoredTokens
from fleetwarden.store.repositories.runtime.work import StoredWork
from fleetwarden.store.sql.session import Session

__all__ = ["Nesting", "Transaction"]

P = TypeVar("P")


class _Concern(Generic[P]):
    """Creates a repository lazily, since most transactions use only three or four."""

    def __init__(self, make: Callable[[Session], P]) -> None:
        self._make = make

    def __set_name__(self, owner: type[Transaction], name: str) -> None:
        self._name = name

    def __get__(self, tx: Transaction, owner: type[Transaction]) -> P:
        repository = self._make(tx._session)  # noqa: SLF001 -- it is a part of this transaction
        tx.__dict__[self._name] = repository  # the instance attribute now shadows this descriptor
        return repository


class Transaction:
    """Implements `ports.stores.Tx`."""

    decisions = _Concern[stores.Decisions](StoredDecisions)
    executions = _Concern[stores.Executions](StoredExecutions)
    outbox = _Concern[stores.Outbox](StoredOutbox)
    approvals = _Concern[stores.AmendableApprovals](StoredApprovals)
    work = _Concern[stores.WorkItems](StoredWork)
    leases = _Concern[stores.Leases](StoredLeases)
    freezes = _Concern[stores.Freezes](StoredFreezes)
    overrides = _Concern[stores.PolicyOverrides](StoredOverrides)
    tokens = _Concern[stores.Tokens](StoredTokens)
    journal = _Concern[stores.Journal](StoredJournal)
    reports = _Concern[stores.Reports](StoredReports)
    facts = _Concern[stores.Facts](StoredFacts)
    epochs = _Concern[epochs.Epochs](StoredEpochs)
    ledger = _Concern[ledgers.Ledger](StoredLedger)
    retention = _Concern[Retention](StoredRetention)
    texts = _Concern[ledgers.Texts](StoredTexts)
    placements = _Concern[planes.Placements](StoredPlacements)
    hosts = _Concern[planes.Hosts](StoredHosts)
    service_overrides = _Concern[desired.ServiceOverrides](StoredServiceOverrides)
    foreign = _Concern[desired.ForeignChanges](StoredForeignChanges)
    baselines = _Concern[desired.Baselines](StoredBaselines)
    captures = _Concern[evidence.Captures](StoredCaptures)
    intents = _Concern[intents.Intents](StoredIntents)
    cooldowns = _Concern[cooldowns.Cooldowns](StoredCooldowns)
    autoscale_rows = _Concern[autoscale_rows.AutoscaleRows](StoredAutoscaleRows)
    pushed = _Concern[pushed.PushedSamples](StoredPushed)
    shadows = _Concern[shadows.Shadows](StoredShadows)
    missing_replicas = _Concern[missing_replicas.MissingReplicas](StoredMissingReplicas)
    deliveries = _Concern[notices.Deliveries](StoredDeliveries)
    blocked = _Concern[notices.BlockedServices](StoredBlockedServices)
    faults = _Concern[Faults](StoredFaults)
    incidents = _Concern[Incidents](StoredIncidents)
    allocations = _Concern[allocations.Allocations](StoredAllocations)
    console_sessions = _Concern[ConsoleSessions](StoredConsoleSessions)
    charts = _Concern[ChartSegments](StoredChartSegments)
    versions = _Concern[versions.VersionHistory](StoredVersions)
    events = _Concern[events.Events](StoredEvents)
    quarantines = _Concern[watches.Quarantines](StoredQuarantines)
    releases = _Concern[ReleaseHistories](StoredReleases)
    updates = _Concern[UpdateRecords](StoredUpdates)
    watches = _Concern[watches.Watches](StoredWatches)

    def __init__(self, session: Session) -> None:
        self._session = session

    def now(self) -> Micros:
        return self._session.now()

    def lock_admission(self, *, exclusive: bool) -> None:
        self._session.lock_admission(exclusive=exclusive)

    def limit_lock_waits(self, timeout_s: float) -> None:
        self._session.limit_lock_waits(timeout_s)

    def after_commit(self, release: Callable[[], None]) -> None:
        self._session.after_commit(release)


class Nesting:
    """Per-thread guard against nested transactions."""

    def __init__(self) -> None:
        self._here = threading.local()

    def refuse(self) -> None:
        """Raises Refused inside a transaction: the two would wait for each other, or see different states."""
        if getattr(self._here, "inside", False):
            raise Refused(
                "a transaction inside a transaction",
                code="nested_transaction",
                hint="use the tx that was handed in, or register the second one with tx.after_commit",
            )

    def inside(self) -> Nesting:
        """Return a context manager that marks this thread as inside a transaction."""
        return self

    def __enter__(self) -> None:
        self._here.inside = True

    def __exit__(self, *_: object) -> None:
        self._here.inside = False
