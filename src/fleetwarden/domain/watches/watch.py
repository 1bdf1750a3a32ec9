"""Post-action health watch: its record, the evaluation of each observation, and the verdict.

A watch fails as soon as its target is down after the grace period.  It succeeds at its deadline if the target was seen
healthy, never down, and still serves.  Without usable evidence it ends as unobserved.  A `Quarantine` records a version
that failed.
"""

from collections.abc import Mapping, Sequence
from enum import StrEnum

from msgspec.structs import replace

from fleetwarden.domain.actions import Kind, Revision
from fleetwarden.domain.availability.judgement import Availability, is_failing_with_node, is_healthy, judge
from fleetwarden.domain.availability.symptoms import OpenAlert
from fleetwarden.domain.failures import Failing, as_observed
from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService, Service, probe_output
from fleetwarden.domain.identifiers import SECOND, Micros, describe_replicas, seconds, show_id, show_replica
from fleetwarden.domain.lifecycles import Lifecycle, Phase
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.history import FailureCause, History
from fleetwarden.domain.releases.versions import running
from fleetwarden.domain.rollout_state import CheckState
from fleetwarden.domain.sentences import listed
from fleetwarden.domain.signals.model import Reading
from fleetwarden.domain.specs.watch import SignalCheck
from fleetwarden.domain.watches import serving
from fleetwarden.domain.watches.checks import Poll, polled, violation
from fleetwarden.domain.watches.surroundings import Streak

RECOVERY = "recovery"  # the kind of a watch of a failed release that serves again
PROBES_MAX = 40  # probes that are kept: the first `FIRST_KEPT`, and the newest
FIRST_KEPT = 8
REPLACED_WITHIN: Micros = 5 * SECOND  # a replacement may start just before its watch does
BLIND_MAX: Micros = 30 * SECOND  # an older observation verifies nothing at the end of a watch
CRASHES_MAX = 2  # of a new revision's replicas; with only one, its first crash fails the watch


class WatchStatus(StrEnum):
    """Whether a watch is running, or how it has ended."""

    RUNNING = "running"
    SUCCESS = "success"
    FAILED = "failed"
    UNOBSERVED = "unobserved"
    REPLACED = "replaced"  # a later watch of the service took its place


WATCH: Lifecycle[WatchStatus] = Lifecycle(
    "watch", {WatchStatus.RUNNING: frozenset(WatchStatus) - {WatchStatus.RUNNING}}
)


class OnFail(StrEnum):
    """The response to a failed watch, in addition to a notification."""

    ROLLBACK = "rollback"  # rollback_service is proposed
    SCALE_BACK = "scale_back"  # the previous replica count is proposed
    ESCALATE = "escalate"  # notify only


class ProbeResult(StrEnum):
    """The result of one probe."""

    HEALTHY = "healthy"
    DEGRADED = "degraded"  # neither healthy nor down
    EARLY = "early"  # down within the grace period
    DOWN = "down"
    AWAY = "away"  # stopped, running another version, or failing for a cause outside it
    BLIND = "blind"  # no usable observation

    @property
    def usable(self) -> bool:
        """Whether the probe says anything about the watched action."""
        return self not in (ProbeResult.AWAY, ProbeResult.BLIND)


class Probe(Record):
    """One probe, or the first of several with the same result."""

    at: Micros
    sight: ProbeResult
    ready: int = 0
    total: int = 0
    version: str = ""
    detail: str = ""
    output: str = ""  # see `ObservedInstance`


class Findings(Record, omit_defaults=True):
    """The counts and facts that a watch has gathered besides its probe results."""

    checks: Mapping[str, CheckState] = {}
    restarts: Mapping[str, int] = {}  # the platform's count for each replica that has been ready
    crashes: int = 0
    excused: bool = False  # a crash was not counted, as in the outage of a dependency
    resumes: Micros = 0  # the start of the watch of the same release that ended unobserved before it
    overdue: bool = False  # it was reported for having no ready replica at the end of its window
    aborted: bool = False  # by a person; only in watches from before schema 0022
    partial: bool = False  # its version runs on some replicas only, so it can fail and cannot be verified
    restored: bool = False  # its signals may still show the errors of a release that has failed
    unchecked: bool = False  # a person has accepted the failure of its checks
    http: Streak | None = None  # of `watch.http`, once that is known to have worked
    dependants: Mapping[str, Streak] = {}  # those that were healthy before the release
    no_health_check: bool = False  # its probes show only that the replicas run
    open_port: int | None = None  # a port on which the watched version has answered
    server_error: int | None = None  # the status of that answer, if it was one

    @property
    def in_doubt(self) -> bool:
        """Whether the service's `watch.http` URL or one of its dependants is failing."""
        return any(each is not None and each.since for each in (self.http, *self.dependants.values()))


class DeployWatch(Record):
    """The stored record of a watch: what it judges, when, and what it has found so far."""

    seq: int
    service: str
    action_seq: int | None
    kind: str
    source: str
    version: str = ""  # the watched version, or "" if unknown
    from_version: str = ""
    from_replicas: int | None = None
    definition: str = ""
    replica: str = ""  # the repaired replica, or "" for the whole service
    changes_version: bool = False  # it judges a deploy or a rollback, or has replaced a watch that did
    on_fail: OnFail = OnFail.ESCALATE
    status: WatchStatus = WatchStatus.RUNNING
    started: Micros
    settled: Micros  # earlier observations are ignored
    grace_until: Micros  # until then, no observation counts as down
    deadline: Micros
    poll: Micros = 0  # the interval of its probes; 0 until its first step applies the service's settings
    made: int = 0  # these three count its probes
    usable: int = 0
    healthy: int = 0
    last_at: Micros | None = None
    probes: tuple[Probe, ...] = ()
    judged: tuple[str, ...] = ()  # the checked signals that have had a usable value
    proven: bool = False  # its success verifies `version`
    reason: str = ""  # never has a program's output
    failure: Reason | None = None  # the same as a reason, where the failure may quote a program
    ended_at: Micros | None = None
    replaced_by: int | None = None
    follow_up: str = ""  # what was done about its failure, or "pending"
    findings: Findings = Findings()

    @property
    def id(self) -> str:
        return show_id("V", self.seq)

    @property
    def follows_rollback(self) -> bool:
        """Whether the watch judges a revision that a rollback has restored, even after a repair in between."""
        return self.changes_version and self.on_fail is OnFail.ESCALATE and self.action_seq is not None

    @property
    def crashes(self) -> int:
        """How often the platform has restarted a watched replica.

        A release's replicas are new, so all of their restarts count.
        """
        return max(self.findings.crashes, sum(self.findings.restarts.values()) if self.changes_version else 0)

    @property
    def evidence(self) -> str:
        """Return what a successful watch has seen. Only a health check justifies the word "healthy"."""
        if not self.findings.no_health_check:
            crashes = self.crashes
            ending = f"but restarted {'once' if crashes == 1 else f'{crashes} times'}" if crashes else "never down"
            return f"healthy in {self.healthy} of {self.made} checks, {ending}"
        if self.findings.server_error:
            answer = f"answered with HTTP {self.findings.server_error} on port {self.findings.open_port}"
            return f"{answer}, and no earlier release is known to have done better"
        if self.findings.open_port:
            return f"listened on port {self.findings.open_port}"
        span_s = round(seconds(self.deadline - self.settled))
        return f"kept running for {span_s} s" if span_s < 120 else f"kept running for {span_s // 60} min"

    @property
    def last(self) -> ProbeResult | None:
        """The latest probe's result."""
        return self.probes[-1].sight if self.probes else None

    @property
    def serves(self) -> bool:
        """Whether the latest probe that observed the service found it healthy or a replica ready. True without one."""
        seen = [probe for probe in self.probes if probe.sight is not ProbeResult.BLIND]
        if not seen:
            return True
        latest = seen[-1]
        return latest.sight is ProbeResult.HEALTHY or bool(latest.ready)


class Quarantine(Record):
    """Blocks the deploy of a revision that has failed its watch, until a person clears it."""

    seq: int
    service: str
    version: str
    watch_seq: int
    reason: str
    at: Micros
    cleared_at: Micros | None = None
    cleared_by: str = ""
    note: str = ""
    definition: str = ""  # without one, every revision of the version is blocked
    failure: Reason | None = None  # that of its watch

    @property
    def id(self) -> str:
        return show_id("Q", self.seq)

    @property
    def words(self) -> str:
        """The message that says why the version is not deployed, and how to end the quarantine."""
        clear = command_of(Verb.CLEAR_QUARANTINE, self.service)
        return (
            f"version {self.version} of {self.service} is in quarantine ({self.id}: it failed watch "
            f"{show_id('V', self.watch_seq)}): to deploy again, clear it with `{clear}`, "
            f"or declare another version{' or definition' if self.definition else ''}"
        )


def with_probe(probes: tuple[Probe, ...], probe: Probe) -> tuple[Probe, ...]:
    """Append a probe, dropping the middle ones beyond PROBES_MAX."""
    appended = (*probes, probe)
    if len(appended) <= PROBES_MAX:
        return appended
    newest_kept = PROBES_MAX - FIRST_KEPT
    return (*appended[:FIRST_KEPT], *appended[-newest_kept:])


DETAIL_MAX = 300


class WatchVerdict(Record):
    """How a watch ends, and why. A `failure` takes the place of the `reason`, which the store then words."""

    status: WatchStatus
    reason: str = ""
    failure: Reason | None = None
    cause: FailureCause | None = None  # of a failure that its probes do not explain
    repeatable: bool = False  # the watch lacked an observation that a later watch may have
    alert: str = ""  # the name of the alert that has decided the watch


def probe_observation(watch: DeployWatch, observed: ObservedService | None, at: Micros) -> Probe:
    """Convert an observation made at `at` into a probe of this watch."""
    if observed is None:
        return Probe(at=at, sight=ProbeResult.BLIND, detail="it cannot be observed")
    if observed.observed_at <= watch.settled:
        return Probe(at=at, sight=ProbeResult.BLIND, detail="observed before the action finished")
    result, detail = _classify(watch, observed)
    if result is ProbeResult.DOWN and observed.follows_dependency:  # no fault of the watched action
        result = ProbeResult.DEGRADED
    if result is ProbeResult.DOWN and observed.observed_at < watch.grace_until:
        result = ProbeResult.EARLY
    return Probe(
        at=at,
        sight=result,
        ready=observed.ready,
        total=observed.total,
        version=", ".join(running(observed))[:DETAIL_MAX],
        detail=detail[:DETAIL_MAX],
        output=probe_output(_judged_replicas(watch, observed))
        if result in (ProbeResult.DOWN, ProbeResult.EARLY)
        else "",
    )


def _judged_replicas(watch: DeployWatch, observed: ObservedService) -> Sequence[ObservedInstance]:
    """Return the repaired replica, or else those of the watched revision, or else all."""
    repaired = _repaired(watch, observed) if watch.replica else None
    return [repaired] if repaired is not None else _of_version(watch, observed) or observed.instances


def _classify(watch: DeployWatch, observed: ObservedService) -> tuple[ProbeResult, str]:
    """Return the result of a probe and its detail. Causes outside the watched action are ruled out first."""
    availability = judge(None, observed)
    if not availability.is_known:
        return ProbeResult.BLIND, observed.detail or "its state is unknown"
    if any(each.disconnected for each in observed.instances):
        return ProbeResult.BLIND, "it has lost its network"
    if is_failing_with_node(observed):
        return ProbeResult.AWAY, "its node is not ready"
    if availability is Availability.NOT_STARTED:
        return ProbeResult.AWAY, "it is not running"
    if watch.changes_version and observed.rollout_paused:
        return ProbeResult.AWAY, "its rollout is paused"
    if watch.replica:
        replica = _repaired(watch, observed)
        on_orchestrator = observed.generation is not None
        if replica is not None or not on_orchestrator:  # else the whole service stands in for the replica
            return _of_replica(watch, replica)
    versions = running(observed)
    only_other_versions_run = watch.version and versions and watch.version not in versions
    if watch.changes_version and only_other_versions_run:
        if observed.version == watch.version:  # an orchestrator accepted it and has not started a replica yet
            return ProbeResult.DEGRADED, f"rollout pending, version {', '.join(versions)} runs"
        if observed.reverted:
            return ProbeResult.DOWN, observed.reverted
        return ProbeResult.AWAY, f"version {', '.join(versions)} runs"
    return _of_service(watch, observed, availability)


def _of_service(watch: DeployWatch, observed: ObservedService, availability: Availability) -> tuple[ProbeResult, str]:
    """Return the result of a probe of the whole service. `ours` are the replicas of the watched revision."""
    ours = _of_version(watch, observed)
    others = [each for each in observed.instances if watch.findings.partial and each not in ours]
    if others and all(each.status is not InstanceStatus.UP for each in others):
        return ProbeResult.AWAY, "the other replicas are not ready either"
    if ours and all(instance.status is InstanceStatus.DOWN for instance in ours):
        return ProbeResult.DOWN, _because(ours) or observed.detail or "all of its replicas are down"
    if availability is Availability.DOWN and observed.total > 0:
        if any(each.status in (InstanceStatus.STARTING, InstanceStatus.UNKNOWN) for each in observed.instances):
            return ProbeResult.DEGRADED, observed.detail or "still starting"
        return ProbeResult.DOWN, _because(observed.instances) or observed.detail or "it is down"
    mixed = watch.changes_version and watch.version and len(running(observed)) > 1
    if is_healthy(observed) and (watch.findings.partial or not mixed):
        return ProbeResult.HEALTHY, ""
    active = [each for each in observed.instances if each in ours or not each.inactive]
    all_others_inactive = len(ours) == len(active) and len(active) < len(observed.instances)
    if ours and all_others_inactive and has_ready_replica(watch, observed):
        return ProbeResult.AWAY, "replicas of another version have exited, and are left to a person"
    return ProbeResult.DEGRADED, observed.detail or f"{observed.ready} of {observed.total} ready"


def _repaired(watch: DeployWatch, observed: ObservedService) -> ObservedInstance | None:
    """Return the repaired replica or, where an orchestrator gives replicas new names, its replacement."""
    same = next((each for each in observed.instances if each.id == watch.replica), None)
    if same is not None or observed.generation is None:  # only an orchestrator has a generation
        return same
    return next(
        (each for each in observed.instances if (each.started_at or 0) >= watch.started - REPLACED_WITHIN), None
    )


def _of_replica(watch: DeployWatch, instance: ObservedInstance | None) -> tuple[ProbeResult, str]:
    """Return the result and detail of a probe of the repaired replica. `instance` is None if the replica is gone."""
    if instance is None:
        return ProbeResult.AWAY, f"replica {watch.replica} is gone"
    results = {
        InstanceStatus.UP: ProbeResult.HEALTHY,
        InstanceStatus.DOWN: ProbeResult.DOWN,
        InstanceStatus.STARTING: ProbeResult.DEGRADED,
        InstanceStatus.UNKNOWN: ProbeResult.BLIND,
    }
    return results[instance.status], instance.detail


def _of_version(watch: DeployWatch, observed: ObservedService) -> Sequence[ObservedInstance]:
    """Return the replicas that run the watched revision, or none if the watch judges no release.

    If no replica has the watched definition, return the replicas of the watched version.
    """
    if not watch.changes_version or not watch.version:
        return ()
    same = [each for each in observed.instances if each.version == watch.version and not each.outdated]
    watched = Revision(version=watch.version, definition=watch.definition)
    exact = [each for each in same if watched.matches(Revision(version=each.version, definition=each.definition))]
    return exact or same


def has_ready_replica(watch: DeployWatch, observed: ObservedService) -> bool:
    """Whether a replica of the watched revision is ready."""
    return any(each.status is InstanceStatus.UP for each in _of_version(watch, observed))


def with_crashes(watch: DeployWatch, probe: Probe, observed: ObservedService | None) -> tuple[Probe, Findings]:
    """Count the crashes that the platform has hidden by restarting replicas, and return the probe and the findings.

    Too many crashes turn the probe's result into DOWN. Crashes within the grace period are excused.
    """
    before = watch.findings
    if observed is None or not probe.sight.usable:
        return probe, before
    ours, limit = _counted_replicas(watch, observed)
    once_ready = (each for each in ours if each.id in before.restarts or each.status is InstanceStatus.UP)
    restarts = {each.id: each.restarts for each in once_ready}
    if not restarts:
        return probe, before
    risen = _new_crashes(watch, ours, observed, watch.last_at or probe.at)
    if probe.at < watch.grace_until:
        return probe, replace(before, restarts=restarts, excused=before.excused or bool(risen))
    crashes = before.crashes + sum(risen.values())
    if risen and crashes >= limit:
        how = f"crashed {crashes} times" if crashes > 1 else "crashed and was restarted"
        detail = f"{listed([show_replica(each) for each in risen])} {how}"
        probe = replace(probe, sight=ProbeResult.DOWN, detail=detail[:DETAIL_MAX], output="")
    return probe, replace(before, restarts=restarts, crashes=crashes)


def _counted_replicas(watch: DeployWatch, observed: ObservedService) -> tuple[Sequence[ObservedInstance], int]:
    """Return the replicas whose crashes count against the watch, and how many crashes fail it."""
    if watch.changes_version:
        ours = _of_version(watch, observed)
        return ours, min(CRASHES_MAX, len(ours))
    if watch.kind == RECOVERY:
        return observed.instances, 1
    ours = [each for each in observed.instances if watch.replica in ("", each.id)]
    return ours, CRASHES_MAX * len(ours)


def _new_crashes(
    watch: DeployWatch, replicas: Sequence[ObservedInstance], observed: ObservedService, since: Micros
) -> dict[str, int]:
    """Return, by replica id, how often the platform has restarted the replica since the previous probe at `since`."""
    known, crashes = watch.findings.restarts, {}
    for replica in (each for each in replicas if each.id in known):
        if replica.restarts > known[replica.id]:
            crashes[replica.id] = replica.restarts - known[replica.id]
        elif observed.template and replica.restarts and (replica.started_at or 0) > since:
            crashes[replica.id] = 1  # Swarm keeps only a few tasks, so its count stops rising
    return crashes


def has_uncounted_crashes(before: Findings, after: Findings) -> bool:
    """Whether a replica that is seen ready for the first time has already been restarted.

    Those crashes do not count against the watch, so only a longer watch shows whether the replica keeps crashing.
    """
    return any(count for name, count in after.restarts.items() if name not in before.restarts)


def _because(instances: Sequence[ObservedInstance]) -> str:
    """Say why these replicas are down."""
    down = (each for each in instances if each.status is InstanceStatus.DOWN and each.detail)
    return describe_replicas((each.id, each.detail) for each in down)[:DETAIL_MAX]


def down_verdict(probe: Probe) -> WatchVerdict:
    """Return the verdict that follows from a probe that found the service down."""
    return WatchVerdict(status=WatchStatus.FAILED, failure=as_observed(probe.detail or "it is down", probe.output))


def checked(
    watch: DeployWatch,
    probe: Probe,
    checks: Sequence[SignalCheck],
    readings: Mapping[str, Reading],
    before: Mapping[str, Sequence[float]] = {},
) -> tuple[Probe, Mapping[str, CheckState]]:
    """Apply the signal checks to the probe, and return the probe and the state of each check.

    `before` has each signal's values from before the deploy. A check that has failed too often makes the probe DOWN. A
    problem that the stable replicas share proves nothing, and makes the probe AWAY. Any other problem makes the probe
    DEGRADED, or EARLY within the grace period.
    """
    states = {}
    for check in checks:
        state = watch.findings.checks.get(check.signal, CheckState(judged=check.signal in watch.judged))
        best_before = min(before.get(check.signal, ()), key=check.excess, default=None)  # a spike excuses nothing
        states[check.signal] = replace(state, before=best_before)
    poll = Poll(
        since=watch.settled,
        version=watch.version,
        stable=probe.version.split(", ") if watch.changes_version else (),
        excused=probe.at < watch.grace_until or not probe.sight.usable,
        inherits_all=watch.findings.restored or watch.kind == Kind.ROLLBACK,
    )
    # `compared` stays as the rollout left it: only a rollout's pause is long enough for a comparison to count later.
    after = {
        name: replace(state, passed_at=0, compared=states[name].compared)
        for name, state in polled(states, checks, readings, poll).items()
    }
    with_problem = (state for state in after.values() if state.problem)
    failing = min(with_problem, key=lambda state: state.shared, default=None)  # prefer a problem that is not shared
    if failing is None or not probe.sight.usable or probe.sight in (ProbeResult.DOWN, ProbeResult.EARLY):
        return probe, after
    if problem := violation(after, checks):
        return replace(probe, sight=ProbeResult.DOWN, detail=problem), after
    if failing.shared:
        return replace(probe, sight=ProbeResult.AWAY, detail=failing.problem), after
    result = ProbeResult.EARLY if probe.at < watch.grace_until else ProbeResult.DEGRADED
    return replace(probe, sight=result, detail=failing.problem), after


def with_pull_error(watch: DeployWatch, ends: WatchVerdict, observed: ObservedService | None) -> WatchVerdict:
    """Blame the pull instead of the release if a release has failed because its image cannot be pulled."""
    release_failed = ends.status is WatchStatus.FAILED and watch.changes_version
    if not release_failed or observed is None or not observed.pull_error:
        return ends
    failure = Failing.IMAGE_NOT_PULLED.of(error=observed.pull_error[:DETAIL_MAX])
    return replace(ends, failure=failure, cause=FailureCause.NOT_PULLED)


def verdict(watch: DeployWatch, now: Micros, checks: Sequence[SignalCheck] = ()) -> WatchVerdict | None:
    """Return the watch's verdict at `now`, or None if it continues."""
    if watch.last is ProbeResult.DOWN:
        return down_verdict(watch.probes[-1])
    if now < watch.deadline:
        return None
    if watch.usable == 0:
        return _interrupted((watch.probes[-1].detail if watch.probes else "") or "no usable observation")
    if watch.last is ProbeResult.AWAY:
        return _interrupted(f"it could not be evaluated when the watch ended ({watch.probes[-1].detail})")
    if watch.healthy == 0:
        state = "ready" if watch.findings.no_health_check else "healthy"
        return WatchVerdict(status=WatchStatus.FAILED, reason=f"never {state} in {watch.usable} checks")
    seen_at = max((probe.at for probe in watch.probes if probe.sight is not ProbeResult.BLIND), default=0)
    blind_for_too_long = watch.last is ProbeResult.BLIND and now - seen_at >= BLIND_MAX
    if not watch.serves or blind_for_too_long:
        return _interrupted(f"no replica was known to be ready when the watch ended ({watch.probes[-1].detail})")
    mostly_unhealthy = 2 * watch.healthy < watch.made
    troubled = watch.findings.excused or mostly_unhealthy
    # A dependency's outage has extended the grace period, which would have excused the service's own failures too.
    if now < watch.grace_until and troubled:
        return _interrupted("its failures fell into the outage of a dependency, or the time to recover from it")
    if watch.kind == RECOVERY and watch.findings.excused:
        return _interrupted("it crashed again, perhaps because a dependency failed")
    silent = [check.signal for check in checks if check.signal not in watch.judged]
    if silent:
        reason = f"no value of {', '.join(silent)} since the action was within bounds: the version could not be judged"
        return WatchVerdict(status=WatchStatus.UNOBSERVED, reason=reason)
    return WatchVerdict(status=WatchStatus.SUCCESS, reason=watch.evidence)


def with_evidence(findings: Findings, service: Service, observed: ObservedService, version: str) -> Findings:
    """Return the findings with whether the replicas of this version have a health check, and have opened a port."""
    running_replicas = [each for each in serving.replicas_of(observed, version) if each.status is InstanceStatus.UP]
    if not running_replicas:
        return findings
    return replace(
        findings,
        no_health_check=service.lacks_health_check or all(each.unchecked for each in running_replicas),
        open_port=serving.open_port(observed, version),
        server_error=serving.server_error(observed, version),
    )


def port_verdict(watch: DeployWatch, history: History, observed: ObservedService, now: Micros) -> WatchVerdict | None:
    """Return the verdict that replaces a watch's success because its release does not serve, or None.

    A watch that judges no release is concerned only with a failed release, which its success might keep.
    """
    release = history.of_watch(watch.seq) if watch.changes_version else history.current
    if release is None:
        return None
    if not watch.changes_version:
        is_unproven = release.phase is Phase.FAILED and serving.awaits_port(history, release, observed)
        return WatchVerdict(status=WatchStatus.UNOBSERVED, reason="it still does not answer") if is_unproven else None
    if not (regression := serving.regression_of(history, release, observed)):
        return None
    if now < watch.grace_until:
        return _interrupted(f"it {regression}, perhaps because a dependency failed")
    started_at = max(each.started_at or 0 for each in serving.replicas_of(observed, watch.version))
    started_late = 2 * (now - started_at) < watch.deadline - watch.settled  # as after a reboot
    if started_late:
        return _interrupted(f"it {regression}, but was started again only lately")
    reason = f"it runs, but unlike the previous release it {regression}"
    return WatchVerdict(status=WatchStatus.FAILED, reason=reason[:DETAIL_MAX], cause=FailureCause.PORT)


def alert_verdict(alerts: Sequence[OpenAlert]) -> WatchVerdict | None:
    """Return the verdict that replaces a watch's success because one of these alerts fires, or None.

    The alert may have another cause, so the release does not fail. It is watched again once the alert has ended.
    """
    alert = next((each for each in alerts if each.firing), None)
    if alert is None:
        return None
    return replace(_interrupted(alert.explained(alert.state)), alert=alert.name)


def overruled(watch: DeployWatch, ends: WatchVerdict) -> DeployWatch:
    """Return the watch with its last probe counted as failed, since an alert or the port probe has overruled it."""
    if watch.last is not ProbeResult.HEALTHY:
        return watch
    probe = replace(
        watch.probes[-1], at=watch.last_at or 0, sight=ProbeResult.DEGRADED, detail=ends.reason[:DETAIL_MAX]
    )
    return replace(watch, healthy=watch.healthy - 1, probes=with_probe(watch.probes, probe))


def _interrupted(reason: str) -> WatchVerdict:
    """Return the verdict of a watch that could not judge its service, and that may be repeated."""
    return WatchVerdict(status=WatchStatus.UNOBSERVED, reason=reason, repeatable=True)


def proves(watch: DeployWatch) -> bool:
    """Whether success verifies the version: the whole service was watched, and only that version ran."""
    if not watch.version or not watch.probes or watch.replica:
        return False
    return watch.probes[-1].version in ("", watch.version)
