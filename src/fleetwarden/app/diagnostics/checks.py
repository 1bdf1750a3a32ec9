"""Read-only diagnostic checks of a store or running plane, with suggested fixes.

They use what controllers have already reported and add no probes. Findings never contain secrets.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from itertools import islice
from typing import Literal, Protocol

from fleetwarden.adapters.deadlines import SharedCall
from fleetwarden.adapters.system import SystemClock
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.auth.rotation import OLD
from fleetwarden.app.diagnostics.alerts import unmatched_alerts
from fleetwarden.app.monitoring.clock_steps import step_warning
from fleetwarden.controllers.cluster.shards import ShardMember
from fleetwarden.controllers.observation.health import DependencyHealthMonitor
from fleetwarden.controllers.runtime.scheduler import TickState
from fleetwarden.controllers.state.names import incident_names, version_names
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.health import HealthStatus
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros, rfc3339, show_id
from fleetwarden.domain.lifecycles import FaultState, OutboxState, WorkState
from fleetwarden.domain.policy.freezes import lift_command
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.names import short
from fleetwarden.ports.stores import Lease, Page, Store, StoreHealth, Tx
from fleetwarden.ports.system import Clock
from fleetwarden.store.timekeeper import Timekeeper, timekeeper_of

type Level = Literal["ok", "warning", "error"]
INCIDENTS_MAX = 5
QUEUE_WAITS_S = 120  # due work normally starts within a second or two
STEPS_LOOKED_AT = 500
LEASE_GRACE_S = 30
READINESS_S = 4.0
WAL_WARNING_BYTES = 64 << 20
SKEW_WARNING_S, SKEW_ERROR_S = 2, 30
EXPIRES_SOON_S = 3 * 86_400


class Finding(Record):
    """The result of one check. `hint` suggests a fix, if one is needed."""

    check: str
    level: Level
    told: str
    hint: str = ""
    service: str = ""  # that is failing, or whose release has failed


def plain(findings: Sequence[Finding]) -> dict[str, JsonValue]:
    """Serialise findings as `{findings, errors, warnings}`."""
    return {
        "findings": [
            {"check": finding.check, "level": finding.level, "told": finding.told, "hint": finding.hint or None}
            | ({"service": finding.service} if finding.service else {})
            for finding in findings
        ],
        "errors": sum(1 for finding in findings if finding.level == "error"),
        "warnings": sum(1 for finding in findings if finding.level == "warning"),
    }


def store_unreachable(error: FleetError) -> Finding:
    """Build the finding for an unreachable store."""
    return Finding(
        check="store",
        level="error",
        told=f"the store cannot be used: {error.message}",
        hint=error.hint or "no actions are decided or executed until it is available again",
    )


def examine_store(store: Readable, clock: Clock) -> list[Finding]:
    """Run the checks that need only the store."""
    try:
        health = store.health()
        found = store.read(lambda tx: _in_store(tx, clock, timekeeper_of(store, clock)))
    except FleetError as error:
        return [store_unreachable(error)]
    found.insert(0, Finding(check="store", level="ok", told=f"{health.dialect} answers"))
    if (wal_bytes := health.wal_bytes or 0) > WAL_WARNING_BYTES:
        message = f"the write-ahead log has grown to {wal_bytes >> 20} MiB"
        hint = "end any long read of the database, such as an open sqlite3 shell; the plane then truncates the log"
        found.append(Finding(check="store", level="warning", told=message, hint=hint))
    return found


def _in_store(tx: Tx, clock: Clock, time: Timekeeper) -> list[Finding]:
    now = tx.now()
    of_plane = [*_check_clock_skew(time.to_wall(now), clock.now()), *_steps(time)]
    of_plane += [*_check_freezes(tx), *_queue(tx, now), *_check_unknown_outcomes(tx), *_check_tokens(tx, now)]
    return [*_check_incidents(tx), *failed_releases(tx), *_alerts(tx), *of_plane]


def _alerts(tx: Tx) -> list[Finding]:
    message = unmatched_alerts(tx)
    hint = "if one is about a service, compare its labels (fleetwarden events show ID) with that service's match"
    return [Finding(check="alerts", level="warning", told=message, hint=hint)] if message else []


def _check_incidents(tx: Tx) -> list[Finding]:
    """Report open incidents and repeated failures, only as warnings, since the plane itself works."""
    incidents = [each for each in tx.incidents.open() if each.failing or each.storms]
    names = incident_names(tx, shown := incidents[:INCIDENTS_MAX])
    lines = [
        (short(each.title, names[each.seq]), f"fleetwarden incidents show {each.id}", each.subject) for each in shown
    ]
    relapsed = (each for each in tx.faults.all().values() if each.relapsed and each.state is FaultState.RECOVERING)
    lines += [
        (f"{each.service} is up, but has failed repeatedly", "fleetwarden incidents", each.service)
        for each in islice(relapsed, INCIDENTS_MAX)
    ]
    if more := len(incidents) - len(shown):
        lines.append((f"and {more} more", "fleetwarden incidents", ""))
    return [
        Finding(check="incident", level="warning", told=told, hint=hint, service=name) for told, hint, name in lines
    ]


def failed_releases(tx: Tx) -> list[Finding]:
    """Warn about each service that runs a release which has failed or is in quarantine."""
    failed = {
        name: f"{release.revision.version or 'a release'}, which has failed"
        for name, history in tx.releases.open().items()
        for release in history.releases
        if release.runs and release.has_failed and not (release.accepted or release.is_rollback)
    }
    quarantines = tx.quarantines.active()
    histories = tx.releases.these(sorted({row.service for row in quarantines}))
    for row in (row for row in quarantines if row.service in histories):
        revision = Revision(version=row.version, definition=row.definition)
        if any(each.runs and each.revision.matches(revision) for each in histories[row.service].releases):
            failed[row.service] = f"{row.version or 'a release'}, which is in quarantine ({row.id})"
    names = version_names(tx, failed)
    return [
        Finding(
            check="release",
            level="warning",
            told=short(f"{name} runs {release}", names.get(name, {})),
            hint=f"fleetwarden rollout status {name}",
            service=name,
        )
        for name, release in sorted(failed.items())
    ]


def _check_clock_skew(theirs: Micros, ours: Micros) -> list[Finding]:
    apart = abs(theirs - ours) // SECOND
    if apart < SKEW_WARNING_S:
        return [Finding(check="clock", level="ok", told="the store's clock and this machine's agree")]
    side = "ahead of" if theirs > ours else "behind"
    return [
        Finding(
            check="clock",
            level="error" if apart >= SKEW_ERROR_S else "warning",
            told=f"the store's clock is {apart} s {side} this machine's",
            hint="policy uses the store's clock: synchronise both with the same time server",
        )
    ]


def _steps(time: Timekeeper) -> list[Finding]:
    message, hint = step_warning(time), "nothing to do if the clock is right now; otherwise correct it"
    return [Finding(check="clock", level="warning", told=message, hint=hint)] if message else []


def _check_freezes(tx: Tx) -> list[Finding]:
    epochs = {epoch.freeze_seq: epoch for epoch in tx.epochs.holding()}
    found = []
    for freeze in tx.freezes.active():
        if freeze.seq in epochs:
            message = f"the store was restored and is frozen since {rfc3339(freeze.at)}"
            hint = "check the services and 'fleetwarden recover list', then: fleetwarden db release --reason …"
            found.append(Finding(check="epoch", level="error", told=message, hint=hint))
        else:
            where = "everything" if freeze.scope == "all" else f"{freeze.scope} {freeze.value}"
            message = f"{show_id('F', freeze.seq)} by {freeze.owner} freezes {where}" + (
                f": {freeze.reason}" if freeze.reason else ""
            )
            hint = lift_command(freeze.seq, freeze.owner, freeze.scope, freeze.value)
            found.append(Finding(check="freeze", level="warning", told=message, hint=hint))
    return found or [Finding(check="freeze", level="ok", told="nothing is frozen")]


def _queue_wait_s(tx: Tx, now: Micros) -> int:
    """Estimate how long due work has been waiting, from the newest ready items."""
    due = tx.work.next_due()
    if due is None or now - due <= QUEUE_WAITS_S * SECOND:
        return 0
    ready = tx.work.list(Page(state=WorkState.READY.value, limit=STEPS_LOOKED_AT))
    since = [max(item.not_before, item.updated_at) for item in ready]  # enqueued or requeued
    return max(0, *((now - queued_at) // SECOND for queued_at in since)) if since else 0


def _queue(tx: Tx, now: Micros) -> list[Finding]:
    late = _queue_wait_s(tx, now)
    if late > QUEUE_WAITS_S:
        message = f"the queue does not drain: a step has been waiting for {late} s"
        hint = "is a plane running?  'fleetwarden work list --state ready' names the steps"
        return [Finding(check="queue", level="error", told=message, hint=hint)]
    waiting = [
        record
        for record in tx.outbox.in_state(OutboxState.PREPARED)
        if now - record.expires_at > QUEUE_WAITS_S * SECOND
    ]
    if waiting:
        message = f"{len(waiting)} authorised actions have expired and were not cleaned up, the oldest {waiting[0].id}"
        return [Finding(check="queue", level="error", told=message, hint="the executor is not running: is a plane up?")]
    return [Finding(check="queue", level="ok", told="no work item is overdue")]


def _check_unknown_outcomes(tx: Tx) -> list[Finding]:
    rows = tx.outbox.in_state(OutboxState.RECOVERY_PENDING)
    if not rows:
        return [Finding(check="outcomes", level="ok", told="every outcome is known")]
    message = f"the outcome of {len(rows)} actions is unknown, the oldest {rows[0].id} on {rows[0].request.target}"
    return [Finding(check="outcomes", level="warning", told=message, hint="fleetwarden recover list")]


def _check_tokens(tx: Tx, now: Micros) -> list[Finding]:
    unrevoked = [token for token in tx.tokens.all() if token.revoked_at is None]
    found = []
    for token in unrevoked:
        if token.name.endswith(OLD):  # a rotated secret is expected to expire
            continue
        if token.expires_at is not None and token.expires_at <= now:
            message, hint = (
                f"the token {token.name} expired at {rfc3339(token.expires_at)}",
                "token revoke or token rotate",
            )
            found.append(Finding(check="tokens", level="warning", told=message, hint=f"fleetwarden {hint}"))
        elif token.expires_at is not None and token.expires_at - now < EXPIRES_SOON_S * SECOND:
            message, hint = (
                f"the token {token.name} expires at {rfc3339(token.expires_at)}",
                f"token rotate {token.name}",
            )
            found.append(Finding(check="tokens", level="warning", told=message, hint=f"fleetwarden {hint}"))
    live = [token for token in unrevoked if token.expires_at is None or token.expires_at > now]
    if not any(Role.ADMIN.value in token.roles for token in live):
        message, hint = "no admin token is valid", "fleetwarden token create --local, while no plane runs"
        found.append(Finding(check="tokens", level="error", told=message, hint=hint))
    counted = (
        "1 token is valid, it does not expire soon"
        if len(live) == 1
        else f"{len(live)} tokens are valid, none expires soon"
    )
    return found or [Finding(check="tokens", level="ok", told=counted)]


class Readable(Protocol):
    """The read-only part of a store."""

    def read[T](self, fn: Callable[[Tx], T]) -> T: ...

    def health(self) -> StoreHealth: ...


class Diagnosis:
    """Diagnoses a running plane.

    `leased` names the passes that need a lease, `ticks` holds each pass's last run, and `silent_hosts` describes the
    other hosts that have services but are not reporting. `further` adds checks that read the store.
    """

    def __init__(
        self,
        store: Store,
        clock: Clock,
        health: DependencyHealthMonitor,
        ticks: Mapping[str, TickState],
        leased: Sequence[str],
        warnings: Sequence[str],
        silent_hosts: Callable[[], Sequence[str]],
        shards: ShardMember | None = None,
        further: Callable[[Tx], list[Finding]] = lambda _: [],
        store_failure: Callable[[], str] = str,
    ) -> None:
        self._store_failure = store_failure
        self._readiness = SharedCall(SystemClock(), "readiness", self._check_readiness, bound_s=READINESS_S)
        self._further = further
        self._store = store
        self._clock = clock
        self._health = health
        self._ticks = ticks
        self._leased = leased
        self._warnings = warnings
        self._silent_hosts = silent_hosts
        self._shards = shards

    def examine(self, caller: Caller, of_services: Sequence[Finding] = ()) -> dict[str, JsonValue]:
        """Return all findings for the plane and its store, including passed checks."""
        require(caller, Role.VIEWER)
        settings = [
            Finding(check="settings", level="warning", told=warning, hint="in the settings or the configuration folder")
            for warning in self._warnings
        ]
        found = [
            *self._check_passes(),
            *self._check_leases_held(),
            *self._check_dependencies(),
            *self._check_hosts(),
            *self._check_shards(),
            *settings,
        ]
        with suppress(FleetError):  # the store check reports this
            found += self._store.read(self._further)
        stored = examine_store(self._store, self._clock)
        if failure := self._store_failure():
            stored = [store_unreachable(FleetError(failure)), *(each for each in stored if each.check != "store")]
        return plain([*stored, *found, *of_services])

    def readiness(self) -> tuple[bool, list[str]]:
        """Return whether the plane serves, and what has stalled. A store that hangs does not delay the answer."""
        return self._readiness.result() or (False, [f"store: the store gave no response within {READINESS_S:g} s"])

    def _check_readiness(self) -> tuple[bool, list[str]]:
        return self._health.evidence().ready and not self._store_failure(), self._stalled()

    def _stalled(self) -> list[str]:
        """List stalled components for the readiness probe, without service names or secrets. Never raises."""
        found = [*self._check_passes(), *self._check_leases_held()]
        if self._store_failure():
            found.append(Finding(check="store", level="error", told="the store is not writable"))
        try:
            found += self._store.read(lambda tx: _queue(tx, tx.now()))
        except FleetError:
            found.append(Finding(check="store", level="error", told="the store cannot be read"))
        return [f"{finding.check}: {finding.told}" for finding in found if finding.level == "error"]

    def _check_passes(self) -> list[Finding]:
        found = []
        for name, state in sorted(self._ticks.items()):
            if state.late:
                message, hint = (
                    f"{name} is overdue: {state.late}",
                    "see plane.log for the cause; restart the plane",
                )
                found.append(Finding(check="pass", level="error", told=message, hint=hint))
            if state.slow:
                message = f"{name} is slow: {state.slow}"
                hint = "nothing is blocked; see plane.log for the cause, or raise its interval"
                found.append(Finding(check="pass", level="warning", told=message, hint=hint))
            if state.error:
                message, hint = f"the last pass of {name} failed: {state.error}", "it is retried automatically"
                found.append(Finding(check="pass", level="warning", told=message, hint=hint))
            if state.restarts:
                message = f"the thread of {name} died and was started again, {state.restarts} times"
                found.append(
                    Finding(check="pass", level="warning", told=message, hint="please report it, with plane.log")
                )
        return found or [Finding(check="pass", level="ok", told=f"{len(self._ticks)} passes run on time")]

    def _check_leases_held(self) -> list[Finding]:
        try:
            now, leases = self._store.read(lambda tx: (tx.now(), tx.leases.list()))
        except FleetError:
            return []  # the store check reports this
        held = {lease.fence.cadence for lease in leases if _lives(lease, now)}
        started = {name for name in self._leased if self._ticks[name].runs}
        found = [
            Finding(
                check="lease",
                level="error",
                told=f"nobody holds the lease of {name}",
                hint="its pass cannot start: 'fleetwarden status' shows its last error",
            )
            for name in sorted(started - held)
        ]
        return found or [Finding(check="lease", level="ok", told="every lease is held")]

    def _check_hosts(self) -> list[Finding]:
        try:
            silent = self._silent_hosts()
        except FleetError:
            return []  # the store check reports this
        hint = "check that each host's plane and engine run, with the same settings, and that each host's name is right"
        return [Finding(check="host", level="error", told=message, hint=hint) for message in silent]

    def _check_shards(self) -> list[Finding]:
        if self._shards is None:
            return []
        try:
            problems = self._shards.warnings()
        except FleetError:
            return []  # the store check reports this
        hint = "'fleetwarden status' shows the planes and their shards"
        found = [Finding(check="shards", level="error", told=problem, hint=hint) for problem in problems]
        return found or [Finding(check="shards", level="ok", told="every shard has an owner")]

    def _check_dependencies(self) -> list[Finding]:
        found = []
        for name, dependency in sorted(self._health.evidence().dependencies.items()):
            if dependency.status is not HealthStatus.HEALTHY and name != "store" and not name.startswith("controller:"):
                message = f"{name} is {dependency.status.value}: {'; '.join(dependency.diagnostics) or 'no evidence'}"
                hint = "no action is proposed for the affected services; see 'fleetwarden status'"
                found.append(Finding(check="substrate", level="error", told=message, hint=hint))
        return found or [Finding(check="substrate", level="ok", told="all observers respond")]


def _lives(one: Lease, now: Micros) -> bool:
    return one.expires_at + LEASE_GRACE_S * SECOND > now
