"""Record the faults of the services that this plane reconciles, from its last observations and statuses.

Only the reconciling plane knows what blocks a repair and can read a local process's output, so it reports both to the
store. A healthy fleet costs one read and no write.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial

import structlog
from msgspec.structs import replace

from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.incidents import warnings
from fleetwarden.controllers.incidents.output import OutputReader
from fleetwarden.controllers.incidents.situations import situations
from fleetwarden.controllers.observation.capture import CaptureCollector
from fleetwarden.controllers.reconciler.controller import ReconcileStatus
from fleetwarden.controllers.state.concerns import ConcernTracker
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.availability.judgement import Availability, has_failed, judge
from fleetwarden.domain.availability.outages import OUTAGE_MIN, Shortage, continued
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.concerns import Concern
from fleetwarden.domain.fleet import (
    InvalidEntry,
    Mode,
    ObservedService,
    Service,
    ServiceStatus,
)
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.incidents.faults import assess, assess_invalid, assess_undeclared
from fleetwarden.domain.incidents.model import Fault
from fleetwarden.domain.incidents.situation import Delays, is_unobserved
from fleetwarden.domain.sharding import covered_by
from fleetwarden.domain.watches.serving import as_users_see_it, has_stopped_answering
from fleetwarden.ports.configuration import Configuration, ConfigurationSource
from fleetwarden.ports.notices import BlockedRow
from fleetwarden.ports.stores import Store, Tx

log = structlog.get_logger(__name__)
CADENCE = "service_faults"
WITH_OUTPUT_MAX = 50  # with more faults than this, no output is captured
_AT_REST = frozenset({"stopped", "scaled_to_zero"})


class FaultRecorder:
    """Assesses each service that has or may have a fault, and stores the faults that have changed.

    `statuses` returns the reconciler's status of each service, and is None if the reconciler is off. `seen` returns the
    last observations. `lease` returns None while another plane reconciles. `acting` names the substrates that execute
    actions for real. `is_answering` says whether a service's platform answers calls, even if its observation is late.
    """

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
        is_answering: Callable[[Service], bool] = lambda _: False,
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._statuses = statuses
        self._seen = seen
        self._is_answering = is_answering
        self._lease = lease
        self._outputs = OutputReader(store, captures)
        self._acting = acting
        self._delays = delays
        self.has_suspects = False  # whether the last pass found a service that has a fault, or may get one
        self._shortages: dict[str, Shortage] = {}
        self._at_zero: set[str] = set()  # as last observed
        self._presumed_jobs: list[str] = []
        self._concerns = ConcernTracker(store, warnings.TOPICS)

    def run(self) -> int:
        """Make one pass, and return the number of faults that changed. Raises StoreUnavailable or Fenced."""
        files, seen = self._configuration.current(), self._seen()
        unanswered = {name: as_users_see_it(each) for name, each in seen.items() if has_stopped_answering(each)}
        seen = {**seen, **unanswered} if unanswered else seen
        known, escalated = self._store.read(lambda tx: (tx.faults.all(), tx.blocked.all()))
        self._outputs.forget_ended(known)
        statuses = None if self._statuses is None else _without_outdated_blocks(self._statuses(), seen)
        maybe_overdue = self._follow_shortages(files, seen, statuses or {})
        self._report_concerns(files, seen, known)
        names = {*known, *escalated, *maybe_overdue, *unanswered}
        names.update(_suspects(statuses or {}, seen, files.fleet.services))
        self.has_suspects = bool(names or self._shortages)
        fence = self._lease() if names and not files.fleet.error else None
        if fence is None:  # there is nothing to assess, the registry is unusable, or another plane reconciles
            return 0
        own = sorted(filter(covered_by(fence), names))  # the services in this plane's shards
        after = self._store.read(lambda tx: self._assessed(tx, files, own, known, escalated, seen, statuses))
        if len(known) <= WITH_OUTPUT_MAX:
            after |= self._outputs.with_output(after, files.fleet.services, seen)
        changed = {name: fault for name, fault in after.items() if fault != known.get(name)}
        handled_escalations = [name for name in after if name in escalated]
        if changed or handled_escalations:
            self._store.transact("service_faults", partial(_write, fence, changed, handled_escalations))
        return len(changed)

    def _report_concerns(
        self, files: Configuration, seen: Mapping[str, ObservedService], known: Mapping[str, Fault]
    ) -> None:
        """Report the conditions that open no incident as concerns.

        A concern stays open while its service cannot be observed.
        """
        services = files.fleet.services
        found = [warnings.presumed_job(name, seen[name]) for name in self._presumed_jobs]
        for name, observed in seen.items():
            is_left_alone = name in known or name not in services or not self._is_live(services[name])
            found += warnings.found_in(name, observed, is_left_alone=is_left_alone)

        def has_judged(concern: Concern) -> bool:
            if (observed := seen.get(concern.subject)) is not None:
                return observed.status is not ServiceStatus.UNKNOWN
            return bool(seen) and concern.subject not in files.last_good_fleet.services

        self._concerns.update(found, has_judged)

    def _is_live(self, service: Service) -> bool:
        """Whether the plane executes actions on this service for real."""
        return service.mode is Mode.LIVE and service.substrate in self._acting

    def _invalid(self, files: Configuration) -> Mapping[str, InvalidEntry]:
        """Return the services that the plane would repair if their entries were valid."""
        repairs_services = bool(self._acting) and self._statuses is not None
        return files.fleet.invalid if repairs_services else {}

    def _follow_shortages(
        self, files: Configuration, seen: Mapping[str, ObservedService], statuses: Mapping[str, ReconcileStatus]
    ) -> list[str]:
        """Update the shortages of replicas, and return the services whose shortage may be overdue.

        Also note the workloads that are taken for jobs, since the same judgement finds those.
        """
        current, at_zero = self._not_simply_up(files, seen, statuses), self._at_zero
        self._at_zero = {name for name, each in seen.items() if not each.total and each.status is ServiceStatus.UP}
        if not current:
            self._shortages, self._presumed_jobs = {}, []
            return []
        declared = [name for name in current if name in files.fleet.services]
        now, fleet = self._store.read(lambda tx: (tx.now(), effective_configuration(tx, files, declared).fleet))
        judged = {name: judge(fleet.services.get(name), observed) for name, observed in current.items()}
        after = {
            name: continued(self._shortages.get(name), judged[name], current[name], now, was_at_zero=name in at_zero)
            for name in current
        }
        self._shortages = {name: shortage for name, shortage in after.items() if shortage is not None}
        self._presumed_jobs = [name for name, found in judged.items() if found is Availability.PRESUMED_JOB]
        return [name for name, each in self._shortages.items() if each.seen_at - each.since >= OUTAGE_MIN]

    def _not_simply_up(
        self, files: Configuration, seen: Mapping[str, ObservedService], statuses: Mapping[str, ReconcileStatus]
    ) -> dict[str, ObservedService | None]:
        """Return the live services that are blocked or not up, and those with an invalid entry.

        Each service maps to its observation, or to None if it has no current observation.
        """
        found: dict[str, ObservedService | None] = dict.fromkeys(self._invalid(files))
        for name, status in statuses.items():
            observed = seen.get(name)
            if status.block is None and (observed is None or observed.status is ServiceStatus.UP):
                continue
            service = files.fleet.services.get(name)
            if service is None or not self._is_live(service):
                continue
            if is_unobserved(service, observed, status.block):
                # An observation with a known status is left from before the gap, and so is outdated.
                shows_gap = observed is not None and observed.status is ServiceStatus.UNKNOWN
                found[name] = observed if shows_gap else None
            elif observed is not None:
                found[name] = observed
        return found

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
        """Return by service its updated fault, or None if it has no fault.

        A service that cannot be assessed yet is left out, so that its stored fault stays as it is.
        """
        fleet, invalid = files.fleet, self._invalid(files)
        removed = [name for name in names if name not in fleet.services and name not in fleet.rejected]
        after = {name: assess_undeclared(known.get(name), tx.now()) for name in removed}
        for name in invalid.keys() & names:
            after[name] = assess_invalid(known.get(name), name, invalid[name], self._shortages[name], self._delays)
        declared = [name for name in names if name in fleet.services]
        if statuses is None:  # the reconciler is off, so it reports no blocks
            blocks: dict[str, Block | None] = dict.fromkeys(declared)
        else:  # a plane that has just taken over has no status yet, and must not report that nothing blocks the repair
            blocks = {name: statuses[name].block for name in declared if name in statuses}
        for situation in situations(
            tx, files, PolicyInputs(self._configuration), blocks, known, escalated, seen, self._acting, self._shortages
        ):
            name = situation.service.name
            is_late = situation.is_unobserved and self._is_answering(situation.service)
            after[name] = assess(known.get(name), replace(situation, is_late=is_late), self._delays)
        return after


def _without_outdated_blocks(
    statuses: Mapping[str, ReconcileStatus], seen: Mapping[str, ObservedService]
) -> Mapping[str, ReconcileStatus]:
    """Return the statuses, without the UNOBSERVED block of each service that has been observed again since."""
    updated = {}
    for name, status in statuses.items():
        was_unobserved = status.block is not None and status.block.cause is Cause.UNOBSERVED
        if was_unobserved and _is_known_since(seen.get(name), status.at):
            updated[name] = replace(status, block=None)
    return {**statuses, **updated} if updated else statuses


def _is_known_since(observed: ObservedService | None, at: Micros) -> bool:
    """Whether the observation is later than `at`, and its status is known."""
    return observed is not None and observed.observed_at > at and observed.status is not ServiceStatus.UNKNOWN


def _suspects(
    statuses: Mapping[str, ReconcileStatus], seen: Mapping[str, ObservedService], services: Mapping[str, Service]
) -> Iterator[str]:
    """Yield the services that may have a new fault: those that have failed, or that cannot be observed."""
    for name, status in statuses.items():
        if status.code in _AT_REST or name not in services:
            continue
        observed = seen.get(name)
        if status.block is not None and status.block.cause is Cause.UNOBSERVED:
            # Without a substrate, only alerts report on a service, so a lack of observations is normal.
            has_substrate = services[name].spec is not None
            was_removed = observed is not None and observed.missing
            suspect = has_substrate and not was_removed
        elif observed is None:
            suspect = status.block is not None
        else:
            suspect = has_failed(observed)
        if suspect:
            yield name


def _write(fence: LeaseFence, changed: Mapping[str, Fault | None], handled_escalations: Sequence[str], tx: Tx) -> None:
    """Store the changed faults, where None deletes a fault, and delete the escalations that have been handled."""
    tx.leases.check(fence)
    for fault in filter(None, changed.values()):
        tx.faults.put(fault)
    tx.faults.forget([name for name, fault in changed.items() if fault is None])
    tx.blocked.forget(handled_escalations)
