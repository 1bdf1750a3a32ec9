"""A transaction: all repositories over one session.

The lock order on PostgreSQL is admission, lease, outbox record, approval, work item, then the rest. Following it
prevents deadlocks. A transaction that deadlocks anyway is aborted and retried. A batch of commits takes its records in
ascending order, and gives up after a short wait for any row.
"""

import threading
from collections.abc import Callable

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
    notices,
    planes,
    pushed,
    shadows,
    stores,
    versions,
    watches,
)
from fleetwarden.ports import ledger as ledgers
from fleetwarden.ports.activity import ActivityIndex
from fleetwarden.ports.concerns import Concerns
from fleetwarden.ports.console import ChartSegments, ConsoleSessions
from fleetwarden.ports.incidents import Faults, Incidents
from fleetwarden.ports.releases import ApplicationReleases, ReleaseHistories
from fleetwarden.ports.retention import Retention
from fleetwarden.ports.updates import UpdateRecords
from fleetwarden.store.repositories.actions.approvals import StoredApprovals
from fleetwarden.store.repositories.actions.captures import StoredCaptures
from fleetwarden.store.repositories.actions.decisions import StoredDecisions
from fleetwarden.store.repositories.actions.executions import StoredExecutions
from fleetwarden.store.repositories.actions.freezes import StoredFreezes
from fleetwarden.store.repositories.actions.outbox import StoredOutbox
from fleetwarden.store.repositories.actions.policy_overrides import StoredOverrides
from fleetwarden.store.repositories.audit.activity import StoredActivity
from fleetwarden.store.repositories.audit.config_snapshots import StoredTexts
from fleetwarden.store.repositories.audit.journal import StoredJournal
from fleetwarden.store.repositories.audit.ledger import StoredLedger
from fleetwarden.store.repositories.audit.reports import StoredReports
from fleetwarden.store.repositories.audit.retention import StoredRetention
from fleetwarden.store.repositories.autoscaling.allocations import StoredAllocations
from fleetwarden.store.repositories.autoscaling.cooldowns import StoredCooldowns
from fleetwarden.store.repositories.autoscaling.intents import StoredIntents
from fleetwarden.store.repositories.autoscaling.samples import StoredPushed
from fleetwarden.store.repositories.autoscaling.shadow import StoredShadows
from fleetwarden.store.repositories.autoscaling.status import StoredAutoscaleRows
from fleetwarden.store.repositories.fleet.applications import StoredApplicationReleases
from fleetwarden.store.repositories.fleet.concerns import StoredConcerns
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


class _Repository[P]:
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

    decisions = _Repository[stores.Decisions](StoredDecisions)
    executions = _Repository[stores.Executions](StoredExecutions)
    outbox = _Repository[stores.Outbox](StoredOutbox)
    approvals = _Repository[stores.AmendableApprovals](StoredApprovals)
    work = _Repository[stores.WorkItems](StoredWork)
    leases = _Repository[stores.Leases](StoredLeases)
    freezes = _Repository[stores.Freezes](StoredFreezes)
    overrides = _Repository[stores.PolicyOverrides](StoredOverrides)
    tokens = _Repository[stores.Tokens](StoredTokens)
    journal = _Repository[stores.Journal](StoredJournal)
    reports = _Repository[stores.Reports](StoredReports)
    facts = _Repository[stores.Facts](StoredFacts)
    epochs = _Repository[epochs.Epochs](StoredEpochs)
    ledger = _Repository[ledgers.Ledger](StoredLedger)
    retention = _Repository[Retention](StoredRetention)
    texts = _Repository[ledgers.Texts](StoredTexts)
    placements = _Repository[planes.Placements](StoredPlacements)
    hosts = _Repository[planes.Hosts](StoredHosts)
    service_overrides = _Repository[desired.ServiceOverrides](StoredServiceOverrides)
    foreign = _Repository[desired.ForeignChanges](StoredForeignChanges)
    baselines = _Repository[desired.Baselines](StoredBaselines)
    captures = _Repository[evidence.Captures](StoredCaptures)
    intents = _Repository[intents.Intents](StoredIntents)
    cooldowns = _Repository[cooldowns.Cooldowns](StoredCooldowns)
    autoscale_rows = _Repository[autoscale_rows.AutoscaleRows](StoredAutoscaleRows)
    pushed = _Repository[pushed.PushedSamples](StoredPushed)
    shadows = _Repository[shadows.Shadows](StoredShadows)
    concerns = _Repository[Concerns](StoredConcerns)
    deliveries = _Repository[notices.Deliveries](StoredDeliveries)
    blocked = _Repository[notices.BlockedServices](StoredBlockedServices)
    faults = _Repository[Faults](StoredFaults)
    incidents = _Repository[Incidents](StoredIncidents)
    allocations = _Repository[allocations.Allocations](StoredAllocations)
    console_sessions = _Repository[ConsoleSessions](StoredConsoleSessions)
    activity = _Repository[ActivityIndex](StoredActivity)
    charts = _Repository[ChartSegments](StoredChartSegments)
    versions = _Repository[versions.VersionHistory](StoredVersions)
    events = _Repository[events.Events](StoredEvents)
    quarantines = _Repository[watches.Quarantines](StoredQuarantines)
    releases = _Repository[ReleaseHistories](StoredReleases)
    applications = _Repository[ApplicationReleases](StoredApplicationReleases)
    updates = _Repository[UpdateRecords](StoredUpdates)
    watches = _Repository[watches.Watches](StoredWatches)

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
        """Raise Refused if this thread is already inside a transaction.

        Two nested transactions would wait for each other, or see different states.
        """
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
