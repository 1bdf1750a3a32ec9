"""Post-action health watch: its record, the evaluation of each observation, and the verdict.

A watch fails as soon as its target is down after the grace period.  It succeeds at its deadline if the target was seen
healthy and never down.  Without usable evidence it ends as unobserved.  A `Quarantine` records a version that failed.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import StrEnum

from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService, Presence, ServiceStatus
from fleetwarden.domain.identifiers import Micros, show_id
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollouts.versions import running
from fleetwarden.domain.signals.model import Reading, Sample
from fleetwarden.domain.specs.watch import SignalCheck

__all__ = [
    "PROBES_MAX",
    "DeployWatch",
    "OnFail",
    "Probe",
    "Quarantine",
    "Sight",
    "WatchStatus",
    "WatchVerdict",
    "checked",
    "probe_observation",
    "proves",
    "verdict",
    "with_probe",
]

PROBES_MAX = 40  # changes that are kept: the first few and the newest
FIRST_KEPT = 8


class WatchStatus(StrEnum):
    """`running`, or how it ended.  `replaced`: a later watch of the service took its place."""

    RUNNING = "running"
    SUCCESS = "success"
    FAILED = "failed"
    UNOBSERVED = "unobserved"
    REPLACED = "replaced"


class OnFail(StrEnum):
    """What a failure leads to, besides that people are told."""

    ROLLBACK = "rollback"  # rollback_service is proposed
    SCALE_BACK = "scale_back"  # the count from before is proposed
    ESCALATE = "escalate"  # nothing


class Sight(StrEnum):
    """What one look says."""

    HEALTHY = "healthy"
    DEGRADED = "degraded"  # neither well nor down
    EARLY = "early"  # down within the grace period
    DOWN = "down"
    AWAY = "away"  # it is not there to be judged: stopped, or another version runs
    BLIND = "blind"  # no usable observation

    @property
    def usable(self) -> bool:
        return self not in (Sight.AWAY, Sight.BLIND)


class Probe(Record):
    """One look, or the first of several that said the same."""

    at: Micros
    sight: Sight
    ready: int = 0
    total: int = 0
    version: str = ""
    detail: str = ""


class DeployWatch(Record):
    """One watch, as it stands in the store.

    `version`: what is watched, "" where it is not known; `changes_version`: the watch of a deploy, a rollback or of
    `watch_deploy` with a version, or one that took over from such a watch.  `replica`: the slot that was repaired, ""
    for the service as a whole.  Evidence from before `settled` says nothing, a look before `grace_until` is never
    down.  `poll` 0: the first step has yet to take the service's own terms over.  `judged`: signals of its checks that
    gave a usable value.  `proven`: its success proves `version`.  `follow_up`: what became of a failure ("pending": to
    be done).
    """

    seq: int
    service: str
    action_seq: int | None
    kind: str
    source: str
    version: str = ""
    from_version: str = ""
    from_replicas: int | None = None
    definition: str = ""
    replica: str = ""
    changes_version: bool = False
    on_fail: OnFail = OnFail.ESCALATE
    status: WatchStatus = WatchStatus.RUNNING
    started: Micros
    settled: Micros
    grace_until: Micros
    deadline: Micros
    poll: Micros = 0
    made: int = 0
    usable: int = 0
    healthy: int = 0
    last_at: Micros | None = None
    probes: tuple[Probe, ...] = ()
    judged: tuple[str, ...] = ()
    proven: bool = False
    reason: str = ""
    ended_at: Micros | None = None
    replaced_by: int | None = None
    follow_up: str = ""

    @property
    def id(self) -> str:
        return show_id("V", self.seq)

    @property
    def last(self) -> Sight | None:
        """What the newest look said."""
        return self.probes[-1].sight if self.probes else None


class Quarantine(Record):
    """A version of a service that failed its watch.  It stands until a person clears it, with a reason."""

    seq: int
    service: str
    version: str
    watch_seq: int
    reason: str
    at: Micros
    cleared_at: Micros | None = None
    cleared_by: str = ""
    note: str = ""

    @property
    def id(self) -> str:
        return show_id("Q", self.seq)

    @property
    def words(self) -> str:
        """Why the version is not deployed, and what ends that."""
        return (
            f"version {self.version} of {self.service} is in quarantine ({self.id}: it failed watch "
            f"{show_id('V', self.watch_seq)}): it is deployed again once a person clears it with "
            f"`fleetwarden quarantine clear {self.service} --reason TEXT`, or another version is declared"
        )


def with_probe(probes: tuple[Probe, ...], one: Probe) -> tuple[Probe, ...]:
    """The kept looks with a new one.  Of too many, those in the middle go."""
    new = (*probes, one)
    return new if len(new) <= PROBES_MAX else (*new[:FIRST_KEPT], *new[len(new) - PROBES_MAX + FIRST_KEPT :])


DETAIL_MAX = 300


class WatchVerdict(Record):
    """How a watch ends, and why, in a sentence."""

    status: WatchStatus
    reason: str


def probe_observation(watch: DeployWatch, observed: ObservedService | None, at: Micros) -> Probe:
    """What one look says to this watch.  `at`: when it was made."""
    if observed is None:
        return Probe(at=at, sight=Sight.BLIND, detail="no observation")
    if observed.observed_at <= watch.settled:
        return Probe(at=at, sight=Sight.BLIND, detail="seen before the action was done")
    sight, detail = _sight(watch, observed)
    if sight is Sight.DOWN and observed.observed_at < watch.grace_until:
        sight = Sight.EARLY
    return Probe(
        at=at,
        sight=sight,
        ready=observed.ready,
        total=observed.total,
        version=", ".join(running(observed))[:DETAIL_MAX],
        detail=detail[:DETAIL_MAX],
    )


def _sight(watch: DeployWatch, observed: ObservedService) -> tuple[Sight, str]:
    if observed.status is ServiceStatus.UNKNOWN:
        return Sight.BLIND, observed.detail or "its state is unknown"
    if observed.presence is not Presence.STARTED:
        return Sight.AWAY, f"not running ({observed.presence.value})"
    if watch.replica:
        one = next((each for each in observed.instances if each.id == watch.replica), None)
        return _of_replica(watch, one)
    told = running(observed)
    if watch.changes_version and watch.version and told and watch.version not in told:
        if observed.version == watch.version:  # an orchestrator accepted it and has not started a replica yet
            return Sight.DEGRADED, f"rollout pending, version {', '.join(told)} runs"
        return Sight.AWAY, f"version {', '.join(told)} runs"
    ours = _of_version(watch, observed)
    if ours and all(one.status is InstanceStatus.DOWN for one in ours):
        return Sight.DOWN, _because(ours) or observed.detail or "all of its replicas are down"
    if observed.status is ServiceStatus.DOWN and observed.total > 0:
        if any(one.status is InstanceStatus.STARTING for one in observed.instances):
            return Sight.DEGRADED, "still starting"
        return Sight.DOWN, _because(observed.instances) or observed.detail or "down"
    mixed = watch.changes_version and watch.version and len(told) > 1
    if observed.status is ServiceStatus.UP and not mixed:
        return Sight.HEALTHY, ""
    return Sight.DEGRADED, observed.detail or f"{observed.ready} of {observed.total} ready"


def _of_replica(watch: DeployWatch, one: ObservedInstance | None) -> tuple[Sight, str]:
    if one is None:
        return Sight.AWAY, f"replica {watch.replica} is gone"
    sights = {
        InstanceStatus.UP: Sight.HEALTHY,
        InstanceStatus.DOWN: Sight.DOWN,
        InstanceStatus.STARTING: Sight.DEGRADED,
        InstanceStatus.UNKNOWN: Sight.BLIND,
    }
    return sights[one.status], one.detail


def _of_version(watch: DeployWatch, observed: ObservedService) -> Sequence[ObservedInstance]:
    """The replicas that run what is watched, where a version is."""
    if not watch.changes_version or not watch.version:
        return ()
    return [one for one in observed.instances if one.version == watch.version]


def _because(instances: Sequence[ObservedInstance]) -> str:
    return "; ".join(
        f"#{one.id} {one.detail}" for one in instances if one.status is InstanceStatus.DOWN and one.detail
    )[:DETAIL_MAX]


def checked(
    watch: DeployWatch, probe: Probe, checks: Sequence[SignalCheck], readings: Mapping[str, Reading]
) -> tuple[Probe, tuple[str, ...]]:
    """The look with the signals held against their bounds, and the signals that gave a value so far.

    A broken bound counts as down.  A signal without a sample since the action is not judged.  After a rollback an
    averaged signal still holds the errors of the version before, so it is judged only once it has been within bounds.
    """
    judged, told = list(watch.judged), ""
    rolled_back = watch.changes_version and watch.on_fail is OnFail.ESCALATE and watch.action_seq is not None
    for check in checks:
        reading = readings.get(check.signal)
        if not isinstance(reading, Sample) or reading.observed_at <= watch.settled:
            continue
        if check.signal not in judged:
            if rolled_back and check.problem(reading.value):
                continue
            judged.append(check.signal)
        told = told or check.problem(reading.value)
    if not told or not probe.sight.usable or probe.sight in (Sight.DOWN, Sight.EARLY):
        return probe, tuple(judged)
    sight = Sight.EARLY if probe.at < watch.grace_until else Sight.DOWN
    return Probe(
        at=probe.at, sight=sight, ready=probe.ready, total=probe.total, version=probe.version, detail=told
    ), tuple(judged)


def verdict(watch: DeployWatch, now: Micros, checks: Sequence[SignalCheck] = ()) -> WatchVerdict | None:
    """How this watch ends at `now`, its newest look included; None while it goes on."""
    if watch.last is Sight.DOWN:
        return WatchVerdict(status=WatchStatus.FAILED, reason=f"down: {watch.probes[-1].detail}")
    if now < watch.deadline:
        return None
    if watch.usable == 0:
        why = f" ({watch.probes[-1].detail})" if watch.probes and watch.probes[-1].detail else ""
        return WatchVerdict(status=WatchStatus.UNOBSERVED, reason=f"nothing usable was seen of it{why}")
    if watch.last is Sight.AWAY:
        reason = f"it was not there to be judged at the end ({watch.probes[-1].detail})"
        return WatchVerdict(status=WatchStatus.UNOBSERVED, reason=reason)
    if watch.healthy == 0:
        return WatchVerdict(status=WatchStatus.FAILED, reason=f"never seen healthy in {watch.usable} looks")
    if silent := [one.signal for one in checks if one.signal not in watch.judged]:
        reason = f"no value of {', '.join(silent)} since the action was within bounds: the version could not be judged"
        return WatchVerdict(status=WatchStatus.UNOBSERVED, reason=reason)
    return WatchVerdict(
        status=WatchStatus.SUCCESS, reason=f"healthy in {watch.healthy} of {watch.made} looks, never down"
    )


def proves(watch: DeployWatch) -> bool:
    """Whether a success proves the watched version: one version ran, that one, and the service as a whole was seen."""
    if not watch.version or not watch.probes or watch.replica:
        return False
    return watch.probes[-1].version in ("", watch.version)
