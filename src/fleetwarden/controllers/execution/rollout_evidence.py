"""The evidence about a rollout besides its replicas: the signals of its checks, and the state of its dependencies."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass

import structlog
from msgspec.structs import replace

from fleetwarden.controllers.observation.capture import CaptureCollector
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.state.watch_start import GRACE_S
from fleetwarden.domain.actions import Kind, OutboxRecord
from fleetwarden.domain.availability.allowance import allowance_s
from fleetwarden.domain.availability.databases import all_dependencies, database_is_healthy
from fleetwarden.domain.availability.outages import outage_among, restarted_at
from fleetwarden.domain.busy import waits
from fleetwarden.domain.failures import Halted
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.reconciliation.dependencies import dependencies_of
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.releases.database_errors import shows_database_outage
from fleetwarden.domain.releases.revisions import known_from
from fleetwarden.domain.releases.versions import CHECK_FAILED
from fleetwarden.domain.rollout_state import CheckState, Rollout
from fleetwarden.domain.rollouts import relapses
from fleetwarden.domain.rollouts.decisions import halted
from fleetwarden.domain.rollouts.views import View
from fleetwarden.domain.rollouts.work import Work, may_stop_more
from fleetwarden.domain.signals.model import Pair, Reading, Sample
from fleetwarden.domain.specs.watch import WatchBlock
from fleetwarden.domain.watches import checks
from fleetwarden.ports.configuration import ConfigurationSource

log = structlog.get_logger(__name__)
DEPENDENCIES_EVERY: Micros = 2 * SECOND

Signals = Callable[[list[Pair], Micros], Mapping[Pair, Reading]]


@dataclass(frozen=True, slots=True)
class Evidence:
    """The signal checks, dependency state and work in progress gathered for one turn of a rollout."""

    judge: Callable[[Rollout], Rollout]  # applies the service's signal checks
    outage: str  # describes a dependency that is down, or ""
    database_in_doubt: bool  # a failing new copy blames its database, and no health check shows that to be wrong
    work: Work


class RolloutEvidence:
    """Gathers the evidence, and caches what is costly to read. `poll_s` is the default interval of a signal check."""

    def __init__(
        self,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        captures: CaptureCollector,
        signals: Signals,
        *,
        poll_s: float,
    ) -> None:
        self._captures = captures
        self._configuration = configuration
        self._observations = observations
        self._signals = signals
        self._poll_s = poll_s
        # Both caches are by action, and have the time of the read with its result.
        self._readings: dict[int, tuple[Micros, Mapping[str, Reading]]] = {}
        self._outages: dict[int, tuple[Micros, str]] = {}

    def keep(self, actions: Collection[int]) -> None:
        """Keep the cached evidence of these actions, and forget that of all others."""
        for cache in (self._readings, self._outages):
            for seq in cache.keys() - actions:
                cache.pop(seq, None)

    def needs_volume(self, service: Service) -> bool:
        """Whether a dependency of the service has a volume. Call this after `gather`, which observes dependencies."""
        return self._observations.allowances.needs_volume(service)

    def gather(self, record: OutboxRecord, service: Service, view: View, at: Micros) -> Evidence:
        """Gather the evidence for one turn of the action's rollout. `at` is the store's time of that turn."""
        assert record.rollout is not None
        suspects = relapses.suspects(record.rollout, view)
        outage = self._outage(record, service, at, urgent=bool(suspects))
        return Evidence(
            judge=self._judge(record, service, view, at, outage),
            outage=outage,
            database_in_doubt=record.request.kind == Kind.DEPLOY and self._blames_database(service, view, suspects),
            work=self._measure_work(record, service, view),  # last, since work may begin at any moment
        )

    def _measure_work(self, record: OutboxRecord, service: Service, view: View) -> Work:
        assert record.rollout is not None
        seen = self._observations.last_of(service.name) if view.data and not record.rollout.stopped else None
        if seen is not None and seen.stopping:
            seen = self._observations.seen(service) or seen
        is_due = may_stop_more(record.rollout) and waits.may_wait(record.request, service)
        readings = self._observations.busy.read_now(service) if is_due else None
        return Work(
            amounts=None if readings is None else readings.amounts,
            limit_s=waits.limit_s(service),
            is_declared=service.busy is not None,
            stopping=0 if seen is None else seen.stopping,
        )

    def _judge(
        self, record: OutboxRecord, service: Service, view: View, at: Micros, outage: str
    ) -> Callable[[Rollout], Rollout]:
        """Read the signals if they are due, and return a function that applies the service's checks to a rollout.

        That function does no I/O, so it can run inside a transaction. It halts the rollout if a check has failed.
        """
        assert record.rollout is not None
        block = service.watch or WatchBlock()
        if not (record.rollout.release and block.checks):
            return lambda rollout: replace(rollout, checks={})
        interval = int((block.poll_s or self._poll_s) * SECOND)
        read_at, readings = self._readings.get(record.seq, (0, {}))
        if at - read_at >= interval or read_at < record.rollout.replaced_at:
            readings = self._read(service, block, at)
            self._readings[record.seq] = at, readings
        samples = {signal: reading for signal, reading in readings.items() if isinstance(reading, Sample)}
        grace = int((GRACE_S if block.grace_s is None else block.grace_s) * SECOND)
        ran_before = [known.revision.version for known in known_from(record.request.evidence.facts) if known.replicas]
        has_old_replicas = any(not replica.current for replica in view.replicas)
        poll = checks.Poll(
            since=record.started_at or 0,
            version="" if record.request.revision is None else record.request.revision.version,
            stable=ran_before if has_old_replicas else (),
            spacing=interval // 2,
        )

        def judge(rollout: Rollout) -> Rollout:
            if not rollout.has_acted:  # nothing has changed yet, so these values are the baseline
                values = {signal: sample.value for signal, sample in samples.items()}
                baseline = {check.signal: CheckState(before=values.get(check.signal)) for check in block.checks}
                return replace(rollout, checks=baseline)
            if not rollout.replaced:
                return rollout
            # A bad value may come from an outage, or from the disruption during and just after a replacement.
            # An excused value delays the next replica, but does not count as a failed poll.
            oldest_sample_at = min((sample.observed_at for sample in samples.values()), default=0)
            excused = bool(outage or rollout.replica) or oldest_sample_at < rollout.replaced_at + grace
            states = checks.polled(rollout.checks, block.checks, readings, replace(poll, excused=excused))
            checked = replace(rollout, checks=states)
            problem = checks.violation(states, block.checks)
            return halted(checked, CHECK_FAILED, Halted.CHECK_HAS_FAILED.of(problem=problem)) if problem else checked

        return judge

    def _read(self, service: Service, block: WatchBlock, at: Micros) -> Mapping[str, Reading]:
        """Return the reading of each check's signal, by signal. Return no readings if the provider fails."""
        try:
            found = self._signals([Pair(service=service.name, signal=check.signal) for check in block.checks], at)
        except Exception as error:  # noqa: BLE001 - a provider may be third-party code; no value is no evidence
            log.warning("the signals of a rollout cannot be read", service=service.name, error=str(error))
            return {}
        return {pair.signal: reading for pair, reading in found.items()}

    def _outage(self, record: OutboxRecord, service: Service, at: Micros, *, urgent: bool) -> str:
        """Describe a dependency that is down, or return "". The answer is cached for `DEPENDENCIES_EVERY`.

        `urgent` means that a new copy is failing. A cached "" is then not trusted, since the release would be blamed.
        """
        assert record.rollout is not None
        read_at, outage = self._outages.get(record.seq, (0, ""))
        is_due = at - read_at >= DEPENDENCIES_EVERY or (urgent and not outage)
        if service.depends_on and is_due:
            released_at = record.started_at if record.rollout.release else None
            outage = self._among_dependencies(_without_own_stops(service, record), released_at, read_at)
            self._outages[record.seq] = at, outage
        return outage

    def _among_dependencies(self, service: Service, released_at: Micros | None, read_at: Micros) -> str:
        """Observe the service's dependencies, and describe one that is down. Return "" if none is.

        `released_at` is when the release began, or None if the rollout is not a release. During a release, a dependency
        that has restarted since the previous read at `read_at` counts too: no plane may have run to see it down.
        """
        needed = dependencies_of(service, self._configuration.current().last_good_fleet.services)
        seen = self._observations.observe(needed).seen
        if outage := outage_among(service, seen, released_at=released_at):
            return outage
        restarted = released_at is not None and restarted_at(service, seen) > max(released_at, read_at)
        return "its dependency has restarted" if restarted else ""

    def _blames_database(self, service: Service, view: View, suspects: Collection[str]) -> bool:
        """Whether an outage of the database, and not the release, may be why the replicas in `suspects` fail.

        That is so if their output says that the database is unavailable, or could not be read in time, and no health
        check shows the database to be healthy.
        """
        needs_volume = view.needs_volume or self.needs_volume(service)
        # Only a service with data has a start allowance.
        has_data = allowance_s(service.rollout, has_volume=view.has_volume, needs_volume=needs_volume, release=True)
        if not has_data:
            return False
        output = self._captures.lines_of(service, frozenset(suspects))
        if output is not None and not shows_database_outage(output):
            return False
        dependencies = all_dependencies(service, self._configuration.current().last_good_fleet.services)
        if not dependencies:  # the database is not declared, so nothing shows its health
            return True
        return not database_is_healthy(dependencies, self._observations.observe(dependencies).seen)


def _without_own_stops(service: Service, record: OutboxRecord) -> Service:
    """Drop the dependencies that the release has stopped and started itself, since that was no outage."""
    rollout, application = record.rollout, application_of(record.request)
    if rollout is None or not rollout.stopped:
        return service
    companions = () if rollout.protection is None else rollout.protection.companions
    own = {*(each.name for each in companions), *(() if application is None else application.names)}
    return replace(service, depends_on=tuple(name for name in service.depends_on if name not in own))
