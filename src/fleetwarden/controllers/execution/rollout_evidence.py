"""The evidence about a rollout besides its replicas: the signals of its checks, and the state of its dependencies."""

from __future__ import annotations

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
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.reconciliation.dependencies import dependencies_of
from fleetwarden.domain.rollout_state import CheckState, Rollout
from fleetwarden.domain.rollouts import checks, relapses
from fleetwarden.domain.rollouts.database_errors import shows_database_outage
from fleetwarden.domain.rollouts.decisions import halted
from fleetwarden.domain.rollouts.revisions import known_from
from fleetwarden.domain.rollouts.versions import CHECK_FAILED
from fleetwarden.domain.rollouts.views import View
from fleetwarden.domain.signals.model import Pair, Reading, Sample
from fleetwarden.domain.specs.watch import WatchBlock
from fleetwarden.ports.configuration import ConfigurationSource

__all__ = ["Evidence", "RolloutEvidence"]

log = structlog.get_logger(__name__)
DEPENDENCIES_EVERY: Micros = 2 * SECOND

Signals = Callable[[list[Pair], Micros], Mapping[Pair, Reading]]


@dataclass(frozen=True, slots=True)
class Evidence:
    """What was gathered for one turn of a rollout."""

    judge: Callable[[Rollout], Rollout]  # applies the service's signal checks
    outage: str  # describes a dependency that is down, or ""
    database_in_doubt: bool  # a failing new copy blames its database, and no health check shows that to be wrong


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
        self._readings: dict[int, tuple[Micros, Mapping[str, Reading]]] = {}
        self._outages: dict[int, tuple[Micros, str]] = {}

    def keep(self, actions: Collection[int]) -> None:
        """Forget what is cached for all other actions."""
        for known in (self._readings, self._outages):
            for seq in known.keys() - actions:
                known.pop(seq, None)

    def needs_volume(self, service: Service) -> bool:
        """Whether the service depends on one with a volume. Call this after `gather`, which observes those."""
        return self._observations.allowances.needs_volume(service)

    def gather(self, record: OutboxRecord, service: Service, view: View, at: Micros) -> Evidence:
        assert record.rollout is not None
        suspects = relapses.suspects(record.rollout, view)
        outage = self._outage(record, service, at, urgent=bool(suspects))
        return Evidence(
            judge=self._judge(record, service, view, at, outage),
            outage=outage,
            database_in_doubt=record.request.kind == Kind.DEPLOY and self._blames_database(service, view, suspects),
        )

    def _judge(
        self, record: OutboxRecord, service: Service, view: View, at: Micros, outage: str
    ) -> Callable[[Rollout], Rollout]:
        """Read the signals if they are due, and return the function that applies them to a rollout."""
        assert record.rollout is not None
        block = service.watch or WatchBlock()
        if not (record.rollout.release and block.checks):
            return lambda rollout: replace(rollout, checks={})
        every = int((block.poll_s or self._poll_s) * SECOND)
        read_at, readings = self._readings.get(record.seq, (0, {}))
        if at - read_at >= every or read_at < record.rollout.replaced_at:
            self._readings[record.seq] = _, readings = at, self._read(service, block, at)
        grace = int((GRACE_S if block.grace_s is None else block.grace_s) * SECOND)
        before = [known.revision.version for known in known_from(record.request.evidence.facts) if known.replicas]
        poll = checks.Poll(
            since=record.started_at or 0,
            version="" if record.request.revision is None else record.request.revision.version,
            stable=before if any(not replica.current for replica in view.replicas) else (),
            spacing=every // 2,
        )

        def judge(rollout: Rollout) -> Rollout:
            if not rollout.steps:
                values = {name: each.value for name, each in readings.items() if isinstance(each, Sample)}
                return replace(
                    rollout, checks={each.signal: CheckState(before=values.get(each.signal)) for each in block.checks}
                )
            if not rollout.replaced:
                return rollout
            # A sample from just after a replacement may show its disruption. That holds the next replica back.
            oldest = min((each.observed_at for each in readings.values() if isinstance(each, Sample)), default=0)
            excused = bool(outage or rollout.replica) or oldest < rollout.replaced_at + grace
            states = checks.polled(rollout.checks, block.checks, readings, replace(poll, excused=excused))
            rollout, problem = replace(rollout, checks=states), checks.violation(states, block.checks)
            return halted(rollout, CHECK_FAILED, f"a check failed: {problem}") if problem else rollout

        return judge

    def _read(self, service: Service, block: WatchBlock, at: Micros) -> Mapping[str, Reading]:
        try:
            found = self._signals([Pair(service=service.name, signal=check.signal) for check in block.checks], at)
        except Exception as error:  # noqa: BLE001 - a provider may be third-party code; no value is no evidence
            log.warning("the signals of a rollout cannot be read", service=service.name, error=str(error))
            return {}
        return {pair.signal: reading for pair, reading in found.items()}

    def _outage(self, record: OutboxRecord, service: Service, at: Micros, *, urgent: bool) -> str:
        """Describe a dependency that is down, or return "". With `urgent`, a cached answer of "" is not used."""
        assert record.rollout is not None
        read_at, outage = self._outages.get(record.seq, (0, ""))
        if service.depends_on and (at - read_at >= DEPENDENCIES_EVERY or (urgent and not outage)):
            outage = self._among_dependencies(service, record.started_at if record.rollout.release else None, read_at)
            self._outages[record.seq] = at, outage
        return outage

    def _among_dependencies(self, service: Service, released_at: Micros | None, read_at: Micros) -> str:
        """Observe the dependencies. A restart since the last read counts too, since no plane may have run meanwhile."""
        needed = dependencies_of(service, self._configuration.current().last_good_fleet.services)
        seen = self._observations.look(needed).seen
        if outage := outage_among(service, seen, released_at=released_at):
            return outage
        restarted = released_at is not None and restarted_at(service, seen) > max(released_at, read_at)
        return "its dependency has restarted" if restarted else ""

    def _blames_database(self, service: Service, view: View, suspects: Collection[str]) -> bool:
        """Whether the output of these replicas shows a database error that may not be the release's own."""
        needs_volume = view.needs_volume or self.needs_volume(service)
        has_data = allowance_s(service.rollout, has_volume=view.has_volume, needs_volume=needs_volume, release=True)
        if not (has_data and shows_database_outage(self._captures.lines_of(service, frozenset(suspects)))):
            return False
        dependencies = all_dependencies(service, self._configuration.current().last_good_fleet.services)
        return not (dependencies and database_is_healthy(dependencies, self._observations.look(dependencies).seen))
