"""Record the faults of the services that this plane reconciles, from its last observations and statuses.

Only the reconciling plane knows what blocks a repair and can read a local process's output, so it reports both to the
store. A healthy fleet costs one read and no write.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial

import structlog
from msgspec.structs import replace

from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.incidents.single_warnings import warn_of_crashes, warn_of_lost_data, warn_of_presumed_jobs
from fleetwarden.controllers.incidents.situations import situations
from fleetwarden.controllers.observation.capture import CaptureCollector
from fleetwarden.controllers.reconciler.controller import ReconcileStatus
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.availability.crash_loops import crashes_often
from fleetwarden.domain.availability.judgement import Availability, failed_replicas, has_failed, judge
from fleetwarden.domain.availability.outages import OUTAGE_MIN, Shortage, continued
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.fleet import (
    InstanceStatus,
    InvalidEntry,
    Mode,
    ObservedInstance,
    ObservedService,
    Service,
    ServiceStatus,
)
from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.incidents.faults import Delays, assess, assess_invalid, ended, is_unobserved
from fleetwarden.domain.incidents.model import Fault, Output
from fleetwarden.domain.sharding import covered_by
from fleetwarden.ports.configuration import Configuration, ConfigurationSource
from fleetwarden.ports.notices import BlockedRow
from fleetwarden.ports.stores import Store, Tx

__all__ = ["CADENCE", "FaultRecorder"]

log = structlog.get_logger(__name__)
CADENCE = "service_faults"
CAPTURES_MAX = 3  # in one pass
WITH_OUTPUT_MAX = 50  # faults; the output of more would not be read
LINES_MAX = 20
LINE_MAX = 300
_AT_REST = frozenset({"stopped", "scaled_to_zero"})


class FaultRecorder:
    """`statuses` is None if the reconciler is off. `lease` is None while another plane reconciles."""

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        *,
        statuses: Callable[[], Mapping[str, ReconcileStatus]] | None,
        seen: Callable[[], Mapping[str, ObservedService]],
        lease: Callable[[], LeaseFence | None],
        captures: CaptureCollector,
        acting: frozenset[str],
        delays: Delays,
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._statuses = statuses
        self._seen = seen
        self._lease = lease
        self._captures = captures
        self._acting = acting
        self._delays = delays
        self._captured: dict[str, object] = {}  # by service: the failure whose output was last read
        self._shortages: dict[str, Shortage] = {}
        self._warned: set[tuple[str, str]] = set()  # presumed jobs, by name and uid
        self._lost_data: dict[str, Micros] = {}  # by service: the start that was reported
        self._crashing: set[str] = set()  # reported

    def run(self) -> int:
        """Return the number of faults that changed. Raises StoreUnavailable, or Fenced if the lease is lost."""
        files, seen = self._configuration.current(), self._seen()
        known, escalated = self._store.read(lambda tx: (tx.faults.all(), tx.blocked.all()))
        failing = {name for name, fault in known.items() if fault.healthy_since is None}
        self._captured = {name: failure for name, failure in self._captured.items() if name in failing}
        statuses = None if self._statuses is None else _current(self._statuses(), seen)
        lasting = self._follow_shortages(files, seen, statuses or {})
        self._report_lost_data(seen)
        self._report_crashes(files, seen, known)
        names = {*known, *escalated, *lasting, *_suspects(statuses or {}, seen, files.fleet.services)}
        if not names or files.fleet.error or (fence := self._lease()) is None:
            return 0
        own = sorted(filter(covered_by(fence), names))
        after = self._store.read(lambda tx: self._assessed(tx, files, own, known, escalated, seen, statuses))
        if len(known) <= WITH_OUTPUT_MAX:
            after |= self._with_output(after, files.fleet.services, seen)
        changed = {name: fault for name, fault in after.items() if fault != known.get(name)}
        taken = [name for name in after if name in escalated]
        if changed or taken:
            self._store.transact("service_faults", partial(_write, fence, changed, taken))
        return len(changed)

    def _report_lost_data(self, seen: Mapping[str, ObservedService]) -> None:
        lost = {name: each.lost_data_at for name, each in seen.items() if each.lost_data_at is not None}
        if new := [seen[name] for name, at in lost.items() if self._lost_data.get(name) != at]:
            self._store.transact("lost_data", lambda tx: warn_of_lost_data(tx, new))
        self._lost_data = lost

    def _report_crashes(
        self, files: Configuration, seen: Mapping[str, ObservedService], known: Mapping[str, Fault]
    ) -> None:
        crashing = dict(_crashing(seen))
        self._crashing &= crashing.keys()
        unreported = filter(None, map(files.fleet.services.get, crashing.keys() - self._crashing - known.keys()))
        live = [each.name for each in unreported if each.mode is Mode.LIVE and each.substrate in self._acting]
        if live:
            self._store.transact("crashes", lambda tx: warn_of_crashes(tx, {name: crashing[name] for name in live}))
            self._crashing.update(live)

    def _invalid(self, files: Configuration) -> Mapping[str, InvalidEntry]:
        """The services that the plane would repair if their entries were valid."""
        return files.fleet.invalid if self._acting and self._statuses is not None else {}

    def _follow_shortages(
        self, files: Configuration, seen: Mapping[str, ObservedService], statuses: Mapping[str, ReconcileStatus]
    ) -> list[str]:
        """Judge the live services that are not simply up, and return those whose shortage may be overdue."""
        current: dict[str, ObservedService | None] = dict.fromkeys(self._invalid(files))
        for name, status in statuses.items():
            observed = seen.get(name)
            if status.block is None and (observed is None or observed.status is ServiceStatus.UP):
                continue
            service = files.fleet.services.get(name)
            if service is None or service.mode is not Mode.LIVE or service.substrate not in self._acting:
                continue
            if is_unobserved(service, observed, status.block):
                current[name] = observed if observed is not None and observed.status is ServiceStatus.UNKNOWN else None
            elif observed is not None:
                current[name] = observed
        if not current:
            self._shortages = {}
            return []
        declared = [name for name in current if name in files.fleet.services]
        now, fleet = self._store.read(lambda tx: (tx.now(), effective_configuration(tx, files, declared).fleet))
        judged = {name: judge(fleet.services.get(name), observed) for name, observed in current.items()}
        after = {name: continued(self._shortages.get(name), judged[name], current[name], now) for name in current}
        self._shortages = {name: shortage for name, shortage in after.items() if shortage is not None}
        jobs = {(name, seen[name].uid) for name, found in judged.items() if found is Availability.PRESUMED_JOB}
        if new := sorted(jobs - self._warned):
            self._store.transact("presumed_jobs", lambda tx: warn_of_presumed_jobs(tx, new))
        self._warned = jobs
        return [name for name, each in self._shortages.items() if each.seen_at - each.since >= OUTAGE_MIN]

    def _assessed(
        self,
        tx: Tx,
        files: Configuration,
        names: Sequence[str],
        known: Mapping[str, Fault],
        escalated: Mapping[str, BlockedRow],
        seen: Mapping[str, ObservedService],
        statuses: Mapping[str, ReconcileStatus] | None,
    ) -> dict[str, Fault | None]:
        fleet = files.fleet
        removed = [name for name in names if name not in fleet.services and name not in fleet.rejected]
        after = {
            name: ended(known[name], f"{name} is no longer declared", tx.now()) if name in known else None
            for name in removed
        }
        for name in (invalid := self._invalid(files)).keys() & names:
            after[name] = assess_invalid(known.get(name), name, invalid[name], self._shortages[name], self._delays)
        declared = [name for name in names if name in fleet.services]
        if statuses is None:
            blocks: dict[str, Block | None] = dict.fromkeys(declared)
        else:  # a plane that has just taken over has no status yet, and must not report that nothing blocks the repair
            blocks = {name: statuses[name].block for name in declared if name in statuses}
        for situation in situations(
            tx, files, PolicyInputs(self._configuration), blocks, known, escalated, seen, self._acting, self._shortages
        ):
            name = situation.service.name
            after[name] = assess(known.get(name), situation, self._delays)
        return after

    def _with_output(
        self, faults: Mapping[str, Fault | None], services: Mapping[str, Service], seen: Mapping[str, ObservedService]
    ) -> dict[str, Fault]:
        """Read the output once for each failure of a replica, of root causes first."""
        found: dict[str, Fault] = {}
        for fault in sorted(filter(None, faults.values()), key=lambda fault: len(fault.needs)):
            name, observed = fault.service, seen.get(fault.service)
            if observed is None or name not in services or len(found) >= CAPTURES_MAX:
                continue
            stalled = [each for each in observed.instances if fault.overdue and (each.starting_since or each.inactive)]
            stalled = [each for each in stalled if not _is_stopped_for_snapshot(each)]
            crashed = [each for each in observed.instances if each.restarts and each.version == fault.failed_version]
            crashed = [] if fault.output else crashed  # it runs again, and a rollback will remove its log
            failed = (failed_replicas(observed) or stalled or crashed) if fault.healthy_since is None else []
            failure = [(each.id, each.identity, each.restarts) for each in failed[:1]]
            if failure and self._captured.get(name) != failure:
                self._captured[name] = failure
                found[name] = replace(fault, output=self._output(services[name], failed[0]) or fault.output)
        return found

    def _output(self, service: Service, failed: ObservedInstance) -> Output | None:
        """If a rollback has replaced it since it was observed, that has kept its output."""
        captured = self._captures.of_replica(service, failed.id)
        if failed.version and any(each["version"] not in ("", failed.version) for each in captured):
            kept = self._store.read(lambda tx: _kept_by_rollback(tx, service.name))
            captured = [each for each in kept if (each["id"], each["version"]) == (failed.id, failed.version)]
        for each in captured:
            if lines := tuple(line[:LINE_MAX].replace("\0", "") for line in each["lines"][-LINES_MAX:]):
                crashes = bool(failed.restarts) and (failed.incurable or failed.status is not InstanceStatus.DOWN)
                output = Output(service=service.name, replica=failed.id, version=each["version"], lines=lines)
                return replace(output, ended=each["ended"], restarted=crashes and not each["ended"])
        return None


def _current(
    statuses: Mapping[str, ReconcileStatus], seen: Mapping[str, ObservedService]
) -> Mapping[str, ReconcileStatus]:
    """Another controller may have observed a service since the reconciler could not."""
    outdated = {
        name: replace(status, block=None)
        for name, status in statuses.items()
        if status.block is not None and status.block.cause is Cause.UNOBSERVED
        if (later := seen.get(name)) and later.observed_at > status.at and later.status is not ServiceStatus.UNKNOWN
    }
    return {**statuses, **outdated} if outdated else statuses


def _is_stopped_for_snapshot(replica: ObservedInstance) -> bool:
    """Whether its output dates from before its stop for a snapshot, and so explains no failure."""
    return bool(replica.quiet_until) and (replica.started_at or 0) < (replica.starting_since or 0)


def _kept_by_rollback(tx: Tx, service: str) -> list[Mapping[str, JsonValue]]:
    last = (each.action_seq for each in tx.releases.of(service).releases[:1] if each.is_rollback and each.action_seq)
    return [each for capture in filter(None, map(tx.captures.of_action, last)) for each in capture.body["instances"]]


def _crashing(seen: Mapping[str, ObservedService]) -> Iterator[tuple[str, ObservedInstance]]:
    """The replicas that keep crashing. The run lengths of a worker that also exits by design say nothing."""
    for name, observed in seen.items():
        for each in () if observed.recycling else observed.instances:
            if each.crashes and crashes_often(
                each.crashes, each.crashed_after_s, observed.observed_at - (each.started_at or 0)
            ):
                yield name, each


def _suspects(
    statuses: Mapping[str, ReconcileStatus], seen: Mapping[str, ObservedService], services: Mapping[str, Service]
) -> Iterator[str]:
    """The services that may have a new fault."""
    for name, status in statuses.items():
        if status.code in _AT_REST or name not in services:
            continue
        observed = seen.get(name)
        if status.block is not None and status.block.cause is Cause.UNOBSERVED:
            suspect = services[name].spec is not None and not (observed is not None and observed.missing)
        else:
            suspect = status.block is not None if observed is None else has_failed(observed)
        if suspect:
            yield name


def _write(fence: LeaseFence, changed: Mapping[str, Fault | None], taken: Sequence[str], tx: Tx) -> None:
    tx.leases.check(fence)
    for fault in filter(None, changed.values()):
        tx.faults.put(fault)
    tx.faults.forget([name for name, fault in changed.items() if fault is None])
    tx.blocked.forget(taken)
