"""The transactional store and its repositories. State changes use compare-and-swap.

All writes go through `store.transact(fn)`. `fn(tx)` may be retried, so it must contain only SQL and pure domain code.
Nested `transact` calls raise. Callbacks registered with `tx.after_commit` run only after the commit. Rules read time
only from `tx.now()`. A failed read raises StoreUnavailable and never returns an empty result. A value over its column's
limit raises Refused and aborts the transaction instead of being truncated.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Protocol

from fleetwarden.domain.actions import (
    ActionApproval,
    ActionDecision,
    ActionExecution,
    ActionRequest,
    ExecutionState,
    LeaseFence,
    Needed,
    OutboxRecord,
    Outcome,
    Verdict,
    Vote,
)
from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState, WorkState
from fleetwarden.domain.notices import Notice
from fleetwarden.domain.policy.budgets import SHARED, Accounts, Use
from fleetwarden.domain.policy.track_record import DecisionResult
from fleetwarden.domain.reconciliation.backoff import Streak
from fleetwarden.domain.records import Record
from fleetwarden.ports.activity import ActivityIndex
from fleetwarden.ports.allocations import Allocations
from fleetwarden.ports.autoscale_rows import AutoscaleRows
from fleetwarden.ports.concerns import Concerns
from fleetwarden.ports.console import ChartSegments, ConsoleSessions
from fleetwarden.ports.cooldowns import Cooldowns
from fleetwarden.ports.desired import Baselines, ForeignChanges, ServiceOverrides
from fleetwarden.ports.epochs import Epochs
from fleetwarden.ports.events import Events
from fleetwarden.ports.evidence import Captures
from fleetwarden.ports.incidents import Faults, Incidents
from fleetwarden.ports.intents import Intents
from fleetwarden.ports.ledger import Ledger, Texts
from fleetwarden.ports.notices import BlockedServices, Deliveries
from fleetwarden.ports.pages import Page as Page  # noqa: PLC0414 -- told on under the name that all know
from fleetwarden.ports.planes import Hosts, Placements
from fleetwarden.ports.pushed import PushedSamples
from fleetwarden.ports.releases import ApplicationReleases, ReleaseHistories
from fleetwarden.ports.retention import Retention
from fleetwarden.ports.shadows import Shadows
from fleetwarden.ports.updates import UpdateRecords
from fleetwarden.ports.versions import VersionHistory
from fleetwarden.ports.watches import Quarantines, Watches


class DecisionDraft(Record, gc=False):
    """A decision before the store assigns its sequence number and timestamp."""

    request: ActionRequest
    verdict: Verdict
    code: str
    reason: str
    rule: str
    rule_source: str
    policy_digest: str
    numbers: Mapping[str, JsonValue] = {}
    waives: tuple[str, ...] = ()
    approval_seq: int | None = None


class Decisions(Protocol):
    """The decision ledger. Rows are immutable except for their approval and action links."""

    def append(self, draft: DecisionDraft) -> ActionDecision:
        """Store a decision with the next sequence number and the time `tx.now()`."""

    def append_many(self, drafts: Sequence[DecisionDraft]) -> Sequence[ActionDecision]:
        """Batch form of `append`. Atomic, and preserves order."""

    def link(self, seq: int, *, approval_seq: int | None = None, action_seq: int | None = None) -> None:
        """Set a link that is not set yet."""

    def get(self, seq: int) -> ActionDecision:
        """Return the decision, or raise NotFound."""

    def by_key(self, key: str) -> ActionDecision | None:
        """The first decision on the request with this idempotency key."""

    def by_keys(self, keys: Sequence[str]) -> Mapping[str, ActionDecision]:
        """Batch form of `by_key`, in one query. Keys without a decision are left out."""

    def latest(self, kind: str, target: str, source: str | None = None) -> ActionDecision | None:
        """Return the newest decision on this kind and target, from `source` if that is given."""

    def latest_by_target(self, targets: Sequence[str]) -> Mapping[str, ActionDecision]:
        """The newest decision of each of these targets that has one."""

    def uses(
        self, kind: str, target: str, since: Micros, *, dry_run: bool, limit: int, accounts: Accounts = SHARED
    ) -> Sequence[Use]:
        """Budget uses of kind+target after `since` (exclusive), newest first, at most `limit`.

        An allowed decision without an approval counts at its time, unless its record was abandoned; a grant counts at
        its record's commit 1.  Queue and deny verdicts never count.  Dry runs have budgets of their own.
        `accounts` names at most two.
        """

    def uses_of_each(
        self, kind: str, targets: Sequence[str], since: Micros, *, dry_run: bool, limit: int
    ) -> Mapping[str, Sequence[Use]]:
        """Batch form of `uses`, in one query. Targets without a use are left out."""

    def targets(self, kind: str, since: Micros, *, dry_run: bool, accounts: Accounts = SHARED) -> Sequence[Use]:
        """The newest use of each distinct target of that kind after `since` (exclusive)."""

    def results(self, after: int, upto: int, *, limit: int) -> Sequence[DecisionResult]:
        """The decisions numbered above `after` and at most `upto`, oldest first, each with what came of it."""

    def denials_of(self, account: str, since: Micros, *, limit: int) -> Sequence[ActionDecision]:
        """The denials of a caller with its own budgets after `since` (exclusive), newest first."""

    def most_used(self, kind: str, since: Micros, *, limit: int) -> Sequence[str]:
        """Return the targets with the most real uses of the shared budgets; ties go to the newest use."""

    def targets_at_most(self, kind: str, since: Micros, *, dry_run: bool) -> int:
        """Return a cheap upper bound on the length of `targets`."""

    def list(self, page: Page) -> Sequence[ActionDecision]: ...


class ExecutionDraft(Record):
    action_seq: int
    decision_seq: int
    at: Micros
    kind: str
    target: str
    source: str
    state: ExecutionState
    ok: bool
    dry_run: bool
    code: str = ""
    detail: str = ""
    output: str = ""  # a program's, with which the stored detail ends
    started_at: Micros | None = None
    finished_at: Micros | None = None
    evidence: Mapping[str, JsonValue] = {}


class Executions(Protocol):
    """The ledger of executions, derived from outbox records."""

    def append(self, draft: ExecutionDraft) -> ActionExecution:
        """Record an execution, or return the existing row for the same action and state."""

    def rebuild(self, targets: Iterable[str], since: Micros) -> int:
        """Rebuild missing rows from these targets' outbox records that ended after `since`. Return the count."""

    def of_action(self, action_seq: int) -> Sequence[ActionExecution]:
        """Return the action's executions, oldest first."""

    def latest_of_target(self, target: str) -> ActionExecution | None:
        """Return the target's newest execution by `at` (not by row order) that is not recovery_pending."""

    def latest_by_target(self, targets: Sequence[str]) -> Mapping[str, ActionExecution]: ...

    def failing(self, targets: Sequence[str], since: Micros) -> Sequence[Streak]:
        """Return consecutive failures on these targets after `since` (exclusive) with no later success.

        A success of any kind on the target resets the streak. Dry runs and unknown outcomes are ignored.
        """

    def list(self, page: Page) -> Sequence[ActionExecution]: ...


class OutboxDraft(Record):
    request: ActionRequest
    decision_seq: int
    approval_seq: int | None = None
    policy_digest: str
    host: str = ""
    expires_at: Micros


class Outbox(Protocol):
    """One row per side effect.  At most one open row per target, one row per key."""

    def prepare(self, draft: OutboxDraft) -> OutboxRecord:
        """Write a `prepared` row.

        Same key and same digest: returns the row that is there, whatever its state.  Same key, other digest: raises
        OutboxConflict.  Another open row of the target: raises TargetBusy.
        """

    def get(self, seq: int) -> OutboxRecord:
        """Return the record, or raise NotFound. A write transaction on PostgreSQL locks the row."""

    def by_key(self, key: str) -> OutboxRecord | None: ...

    def by_approval(self, approval_seq: int) -> OutboxRecord | None:
        """The newest row of that approval that is not abandoned."""

    def open_of(self, target: str) -> OutboxRecord | None: ...

    def open_of_each(self, targets: Sequence[str]) -> Mapping[str, OutboxRecord]:
        """Batch form of `open_of`, in one query. Targets without an open record are left out."""

    def in_state(self, *states: OutboxState) -> Sequence[OutboxRecord]:
        """All rows in these open states, oldest first."""

    def prepared(self, host: str, *, after: int, limit: int) -> Sequence[OutboxRecord]:
        """Return prepared rows after sequence `after`, oldest first, for `host` or no host ("" matches all)."""

    def lapsed(self) -> Sequence[OutboxRecord]:
        """Prepared rows that are past their expiry, oldest first."""

    def last_called(self, target: str) -> OutboxRecord | None:
        """Return the target's most recently started record, by the time of its commit 1."""

    def start(
        self,
        seq: int,
        *,
        fence: LeaseFence,
        horizon_at: Micros,
        final_if_acknowledged: bool,
        negatives_by_person: bool,
        request: ActionRequest,
    ) -> OutboxRecord:
        """Move a record from prepared to running at `tx.now()`: the compare-and-swap of commit 1.

        Raise IllegalMove if the record is not prepared.
        """

    def finish(
        self,
        seq: int,
        *,
        came_from: OutboxState,
        to: OutboxState,
        outcome: Outcome,
        settled_by: str = "",
        note: str = "",
    ) -> OutboxRecord:
        """Compare-and-swap to a terminal state or to recovery_pending at `tx.now()`; raises IllegalMove."""

    def abandon(self, seq: int, note: str) -> OutboxRecord:
        """Abandon a prepared record and free its budget slot, or raise IllegalMove."""

    def list(self, page: Page) -> Sequence[OutboxRecord]: ...

    def lock(self, seqs: Sequence[int]) -> None:
        """Lock and read these rows in ascending order, in one query. `get` then needs none until a row changes."""

    def last_called_of_each(self, targets: Sequence[str]) -> Mapping[str, OutboxRecord]:
        """Batch form of `last_called`, in one query. Targets that were never called are left out."""

    def unfence(self, seq: int, note: str) -> OutboxRecord:
        """Move a running record whose call did not begin back to `prepared`. Raises IllegalMove."""

    def rollouts(self) -> Sequence[OutboxRecord]:
        """The running rollouts, oldest first. `open_of` leaves out those that are idle."""

    def rollout_of(self, target: str) -> OutboxRecord | None:
        """The target's running rollout. There is at most one."""

    def roll(self, record: OutboxRecord) -> OutboxRecord:
        """Store a running record's `rollout`, `idle`, `fence` and `horizon_at`. Raises IllegalMove.

        To end its idleness, hold the exclusive admission lock and check that its target has no open record.
        """

    def shorten_horizon(self, seq: int, to: Micros) -> None:
        """Bring a started record's horizon forward. A later time changes nothing."""


class ApprovalDraft(Record):
    request: ActionRequest
    digest: str
    decision_seq: int
    reason: str
    waives: tuple[str, ...]
    expires_at: Micros
    needed: Needed = Needed()


class Approvals(Protocol):
    """Approval requests. At most one is pending per kind and target."""

    def file(self, draft: ApprovalDraft) -> ActionApproval:
        """Write a pending row.  Raises Conflict if one is pending for the kind+target."""

    def get(self, seq: int) -> ActionApproval:
        """Return the approval, or raise NotFound. A write transaction on PostgreSQL locks the row."""

    def open_of(self, target: str, kind: str | None = None) -> Sequence[ActionApproval]:
        """Return pending and granted approvals, oldest first."""

    def open_of_each(self, targets: Sequence[str]) -> Mapping[str, Sequence[ActionApproval]]:
        """Batch form of `open_of`, in one query. Targets without an open approval are left out."""

    def rejected(self, targets: Sequence[str], since: Micros) -> Sequence[ActionApproval]:
        """Return these targets' approvals rejected at or after `since`, oldest first."""

    def in_state(self, *states: ApprovalState) -> Sequence[ActionApproval]:
        """All rows in these open states, oldest first."""

    def vote(self, seq: int, vote: Vote) -> ActionApproval:
        """Record a vote. Raises Conflict if the voter has already voted or the approval is not pending.

        An approving vote from outside the required teams raises Refused. `move` checks the quorum when granting.
        """

    def replaced(self, seq: int, by: int) -> ActionApproval:
        """Link a superseded approval to its replacement, once. Raises IllegalMove if it is not superseded."""

    def warned(self, seq: int) -> ActionApproval:
        """Record the expiry warning at `tx.now()`. Raises IllegalMove if the approval is no longer pending."""

    def move(
        self,
        seq: int,
        *,
        came_from: ApprovalState,
        to: ApprovalState,
        note: str = "",
        superseded_by: int | None = None,
    ) -> ActionApproval:
        """Change an approval's state by compare-and-swap at `tx.now()`, or raise IllegalMove."""

    def list(self, page: Page) -> Sequence[ActionApproval]: ...

    def count(self, status: ApprovalState) -> int: ...


class AmendableApprovals(Approvals, Protocol):
    """The approvals with their later additions. `Approvals` is public and cannot gain required methods."""

    def amend(
        self,
        seq: int,
        *,
        needed: Needed | None = None,
        withdraw: Collection[str] = (),
        token: str = "",
        blast: str = "",
    ) -> ActionApproval:
        """Replace the quorum, withdraw these people's votes, or record the token of the latest vote.

        `blast` describes an exceeded blast radius: it is added to the reason, and a grant then waives that check.
        The sealed row and votes stay as they are. Raises NotFound.
        """


class WorkDraft(Record):
    """A work item to enqueue. It is deduplicated by `key` against ready and leased items."""

    kind: str
    key: str
    payload: Mapping[str, JsonValue]
    not_before: Micros = 0
    max_attempts: int = 8
    deadline: Micros | None = None
    target: str = ""
    host: str = ""


class WorkItem(Record):
    seq: int
    kind: str
    key: str
    payload: Mapping[str, JsonValue]
    state: WorkState
    attempts: int
    max_attempts: int
    not_before: Micros
    deadline: Micros | None
    target: str
    host: str
    token: int  # fencing token; grows with every claim
    holder: str
    lease_until: Micros | None
    created_at: Micros
    updated_at: Micros
    error: str = ""
    result: Mapping[str, JsonValue] = {}


class WorkItems(Protocol):
    """Durable work queue. Updates pass the claim's fencing token and raise Fenced if it is stale."""

    def enqueue(self, draft: WorkDraft) -> WorkItem:
        """Enqueue an item, or return the open one with the same key, whose `not_before` can only move earlier."""

    def claim(self, holder: str, kinds: Sequence[str], lease_us: Micros, limit: int) -> Sequence[WorkItem]:
        """Lease items that are ready and due or whose lease expired, incrementing attempts and token."""

    def extend(self, seq: int, token: int, lease_us: Micros) -> WorkItem: ...

    def complete(self, seq: int, token: int, result: Mapping[str, JsonValue]) -> WorkItem: ...

    def again(self, seq: int, token: int, *, not_before: Micros, error: str = "", count: bool = True) -> WorkItem:
        """Requeue an item. `count=False` marks a planned continuation, which is not a failed attempt."""

    def again_each(self, held: Mapping[int, int], *, not_before: Micros, note: str = "") -> Collection[int]:
        """Batch form of `again(count=False)`. `held` maps sequence numbers to tokens; returns those requeued.

        Items with a stale token belong to another holder and are skipped.
        """

    def bury(self, seq: int, token: int, error: str) -> WorkItem:
        """Dead-letter an item."""

    def get(self, seq: int) -> WorkItem: ...

    def list(self, page: Page) -> Sequence[WorkItem]: ...

    def mark(self) -> tuple[int, Micros]:
        """Return a change marker: the newest item and the time of the last enqueue, claim or completion."""

    def next_due(self, kinds: Sequence[str] = ()) -> Micros | None:
        """Return the earliest time at which an item of these kinds (any kind, if empty) can be claimed."""

    def depth(self) -> tuple[int, int]:
        """Count the due, unclaimed items, and the unfinished items that are due or claimed."""

    def void_all(self) -> int:
        """Void all item leases, like `Leases.void_all`. Due times, attempts and tokens are unchanged."""


class Lease(Record):
    fence: LeaseFence
    expires_at: Micros
    acquired_at: Micros


class Leases(Protocol):
    """Leases keyed (cadence, shard), with tokens that only grow."""

    def acquire(self, cadence: str, shard: str, holder: str, ttl_us: Micros) -> LeaseFence | None:
        """Acquire a free or expired lease with token + 1, or extend (never shorten) our own. None if it is taken."""

    def renew(self, cadence: str, holder: str, ttl_us: Micros) -> int:
        """Extend the holder's leases of a cadence, including expired ones that nobody took; return how many."""

    def release(self, fence: LeaseFence) -> None:
        """Release the lease if we still hold it."""

    def check(self, fence: LeaseFence) -> Micros:
        """Lock the row (`FOR SHARE` on PostgreSQL) and return when it expires; raises Fenced if it is lost.

        A joint fence (see `domain.sharding`) is lost with any of its leases.
        """

    def lock_if_expiring(self, fence: LeaseFence, by: Micros) -> None:
        """Lock our lease for update if it expires at or before `by`.

        Call it before `check` if `acquire` may follow: two transactions that upgrade a shared row lock deadlock.
        """

    def void_all(self) -> int:
        """End every lease (SQLite at start: the file lock proves that no other holder lives).  Tokens keep growing."""

    def list(self) -> Sequence[Lease]: ...


class Freeze(Record):
    """A stored freeze, which blocks actions within its scope.

    `scope` is all, group, kind or service, and `value` names the group, kind or service ("" for all).
    """

    seq: int
    scope: str = "all"
    value: str = ""
    owner: str
    reason: str
    at: Micros
    until: Micros | None = None
    lifted_at: Micros | None = None
    lifted_by: str = ""
    told_at: Micros | None = None  # when its expiry was recorded


class Freezes(Protocol):
    def add(
        self, *, owner: str, reason: str, until: Micros | None = None, scope: str = "all", value: str = ""
    ) -> Freeze: ...

    def lift(self, seq: int, by: str) -> Freeze:
        """Lift a freeze. Raise NotFound, or Conflict if it was already lifted."""

    def active(self) -> Sequence[Freeze]:
        """Return freezes that are neither lifted nor expired, oldest first."""

    def ended(self) -> Sequence[Freeze]:
        """Return expired freezes whose expiry has not been recorded, oldest first."""

    def record_expiry(self, seq: int) -> Freeze:
        """Record the expiry at `tx.now()`. Raises Conflict if it has not expired or is already recorded."""

    def list(self, page: Page) -> Sequence[Freeze]: ...


class StoredOverride(Record):
    """A `governance_rule` record: a policy rule written at run time.  `rule` as in the policy file's rules."""

    id: str
    rule: Mapping[str, JsonValue]
    active: bool
    written_by: str
    at: Micros


class PolicyOverrides(Protocol):
    def put(self, override_id: str, rule: Mapping[str, JsonValue], *, active: bool, by: str) -> StoredOverride: ...

    def delete(self, override_id: str) -> None:
        """Delete a policy override, or raise NotFound."""

    def all(self) -> Sequence[StoredOverride]:
        """Return all policy overrides, including inactive ones, ordered by id."""


class StoredToken(Record):
    """A credential: only the digest of its secret is kept."""

    seq: int
    name: str
    secret_digest: str
    roles: tuple[str, ...]
    person: str
    created_at: Micros
    expires_at: Micros | None = None
    revoked_at: Micros | None = None
    teams: tuple[str, ...] = ()


class Tokens(Protocol):
    def add(
        self,
        *,
        name: str,
        secret_digest: str,
        roles: tuple[str, ...],
        person: str,
        expires_at: Micros | None = None,
        teams: tuple[str, ...] = (),
    ) -> StoredToken:
        """Store a new token. Raise Conflict if a live token has that name."""

    def by_digest(self, secret_digest: str) -> StoredToken | None:
        """Return the matching token unless it is revoked or expired."""

    def revoke(self, name: str) -> StoredToken:
        """Revoke the named token, or raise NotFound."""

    def retire(self, name: str, *, as_name: str, until: Micros) -> StoredToken:
        """Rename a live token and set its expiry, never extending it. Raises NotFound."""

    def all(self) -> Sequence[StoredToken]: ...


class JournalEntry(Record):
    """A journal entry: a notice or an audit record of a change."""

    seq: int
    at: Micros
    topic: str  # notice | freeze | token | override | approval | recovery | configuration | shutdown | plane
    actor: str
    subject: str
    severity: str
    summary: str
    detail: Mapping[str, JsonValue] = {}
    xact: int = 0  # id of the writing transaction, on databases with concurrent writers

    @property
    def mark(self) -> FeedMark:
        """The cursor for resuming after this entry."""
        return FeedMark(xact=self.xact, seq=self.seq)


class FeedMark(Record):
    """A journal cursor, ordered by when entries became permanently visible."""

    xact: int = 0
    seq: int = 0


class Journal(Protocol):
    """Append-only: every mutation by a person is attributed here, and every notice is written here."""

    def write(
        self,
        *,
        topic: str,
        actor: str,
        subject: str = "",
        severity: str = "info",
        summary: str,
        detail: Mapping[str, JsonValue] = {},
    ) -> JournalEntry: ...

    def notify(self, notice: Notice, *, topic: str = "notice") -> str:
        """Write a notice with its words as the summary, and return its sentence for a record that keeps text.

        Under another `topic` it is an audit record only, and nobody is notified.
        """

    def list(self, page: Page) -> Sequence[JournalEntry]:
        """Return a page of journal entries. `kind` filters by topic, `target` by subject."""

    def after(self, mark: FeedMark, *, topic: str, limit: int) -> Sequence[JournalEntry]:
        """Return the topic's entries after `mark`, in cursor order.

        Only entries older than every open transaction are returned. None can later appear between them, so resuming
        from the last mark skips nothing.
        """


class StoredReport(Record):
    seq: int
    at: Micros
    kind: str
    body: Mapping[str, JsonValue]


class Reports(Protocol):
    """One compact report per pass that did or refused something."""

    def append(self, kind: str, body: Mapping[str, JsonValue]) -> StoredReport: ...

    def get(self, seq: int) -> StoredReport: ...

    def list(self, page: Page) -> Sequence[StoredReport]: ...


class Facts(Protocol):
    """Small durable key-value data, such as the fleet id and service hosts."""

    def get(self, name: str) -> JsonValue | None: ...

    def put(self, name: str, value: JsonValue) -> None: ...


class Tx(Protocol):
    """One transaction. In a read transaction, the write methods raise."""

    decisions: Decisions
    executions: Executions
    outbox: Outbox
    approvals: AmendableApprovals
    work: WorkItems
    leases: Leases
    freezes: Freezes
    overrides: PolicyOverrides
    tokens: Tokens
    journal: Journal
    reports: Reports
    facts: Facts
    epochs: Epochs
    ledger: Ledger
    retention: Retention
    texts: Texts
    placements: Placements
    hosts: Hosts
    service_overrides: ServiceOverrides
    foreign: ForeignChanges
    baselines: Baselines
    captures: Captures
    versions: VersionHistory
    intents: Intents
    cooldowns: Cooldowns
    allocations: Allocations
    autoscale_rows: AutoscaleRows
    pushed: PushedSamples
    shadows: Shadows
    concerns: Concerns
    events: Events
    deliveries: Deliveries
    blocked: BlockedServices
    faults: Faults
    incidents: Incidents
    console_sessions: ConsoleSessions
    charts: ChartSegments
    activity: ActivityIndex
    watches: Watches
    quarantines: Quarantines
    releases: ReleaseHistories
    applications: ApplicationReleases
    updates: UpdateRecords

    def now(self) -> Micros:
        """Return the store's time, which is constant within a transaction.

        It is the wall clock minus its steps, and never goes back. PostgreSQL uses the database clock, read after the
        admission lock if that was taken. SQLite uses the local clock, adjusted to be strictly increasing.
        """

    def lock_admission(self, *, exclusive: bool) -> None:
        """Take the fleet-wide admission lock until the transaction ends (a no-op on SQLite).

        Take this lock before any other.
        """

    def limit_lock_waits(self, timeout_s: float) -> None:
        """Raise StoreUnavailable if a later statement waits longer than this for a lock (a no-op on SQLite)."""

    def after_commit(self, release: Callable[[], None]) -> None:
        """Run after a successful commit, never otherwise: wake-ups, publications."""


class StoreHealth(Record):
    """The store's self-reported health."""

    dialect: str  # sqlite | postgresql
    reachable: bool
    detail: str = ""
    wal_bytes: int | None = None
    slow_transactions: int = 0


class Store(Protocol):
    """See the module's docstring.  `name` names the transaction in metrics, logs and fault injection."""

    def transact[T](self, name: str, fn: Callable[[Tx], T]) -> T:
        """Run `fn` in one write transaction and return its value once it is durably committed.

        If `fn` raises, nothing of it is kept and the exception passes on.  Raises StoreUnavailable (nothing was
        committed), OutcomeUnknown (PostgreSQL: the connection was lost during COMMIT; read back, never re-run).
        """

    def read[T](self, fn: Callable[[Tx], T]) -> T:
        """Run `fn` in a short read transaction.  Raises StoreUnavailable."""

    def health(self) -> StoreHealth: ...

    def close(self) -> None: ...
