"""The evidence about a rollout besides its replicas: the signals of its checks, and the state of its dependencies."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

import structlog
from msgspec.structs import replace

from fleetwarden.controllers.observation.capture import CaptureCollector
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.state.watch_start import GRACE_S
from fleetwarden.domain.actions import Kind, OutboxRecord
from fleetwarden.domain.availability.allowance import allowance_s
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
from fleetwarden.domain.rollouts.views import Copy, Life, View
from fleetwarden.domain.signals.model import Pair, Reading, Sample
from fleetwarden.domain.specs.watch import WatchBlock
from fleetwarden.ports.configuration import ConfigurationSource

__all__ = ["RolloutEvidence"]

log = structlog.get_logger(__name__)
DEPENDENCIES_EVERY: Micros = 2 * SECOND

Signals = Callable[[list[Pair], Micros], Mapping[Pair, Reading]]


class RolloutEvidence:
    """`poll_s` is the default interval between two reads of a check."""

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
        for known in (self._readings, self._outages):
            for seq in known.keys() - actions:
                known.pop(seq, None)

    def needs_volume(self, service: Service) -> bool:
        """Valid after `gather`, which observes its dependencies."""
        return self._observations.allowances.needs_volume(service)

    def gather(
        self, record: OutboxRecord, service: Service, view: View, at: Micros
    ) -> tuple[Callable[[Rollout], Rollout], str]:
        """A function that applies the checks to a rollout, and the outage of a dependency, or ""."""
        assert record.rollout is not None
        outage = self._outage(record, service, view, at)
        block = service.watch or WatchBlock()
        if not (record.rollout.release and block.checks):
            return lambda rollout: replace(rollout, checks={}), outage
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

        return judge, outage

    def _read(self, service: Service, block: WatchBlock, at: Micros) -> Mapping[str, Reading]:
        try:
            found = self._signals([Pair(service=service.name, signal=check.signal) for check in block.checks], at)
        except Exception as error:  # noqa: BLE001 - a provider may be third-party code; no value is no evidence
            log.warning("the signals of a rollout cannot be read", service=service.name, error=str(error))
            return {}
        return {pair.signal: reading for pair, reading in found.items()}

    def _outage(self, record: OutboxRecord, service: Service, view: View, at: Micros) -> str:
        assert record.rollout is not None
        read_at, outage = self._outages.get(record.seq, (0, ""))
        suspects = relapses.suspects(record.rollout, view)
        if at - read_at >= DEPENDENCIES_EVERY or (suspects and not outage):
            released_at = record.started_at if record.rollout.release else None
            outage = self._among_dependencies(service, released_at, read_at) if service.depends_on else ""
            if not outage and released_at is not None and record.request.kind == Kind.DEPLOY:
                outage = self._in_output(service, view, suspects)
            self._outages[record.seq] = at, outage
        return outage

    def _among_dependencies(self, service: Service, released_at: Micros | None, read_at: Micros) -> str:
        """A restart since the last read counts too, since no plane may have run meanwhile."""
        needed = dependencies_of(service, self._configuration.current().last_good_fleet.services)
        seen = self._observations.look(needed).seen
        restarted = released_at is not None and restarted_at(service, seen) > max(released_at, read_at)
        return outage_among(service, seen, released_at=released_at) or "its dependency has restarted" * restarted

    def _in_output(self, service: Service, view: View, suspects: Mapping[str, Copy]) -> str:
        """Only where taking the release back could harm data."""
        failing = frozenset(name for name, copy in suspects.items() if copy.life is not Life.READY)
        needs_volume = view.needs_volume or self.needs_volume(service)
        at_risk = allowance_s(service.rollout, has_volume=view.has_volume, needs_volume=needs_volume, release=True)
        shown = at_risk and shows_database_outage(self._captures.lines_of(service, failing))
        return "its output shows that its database is unavailable" if shown else ""
