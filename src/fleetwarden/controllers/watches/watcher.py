"""Runs deploy watches: probe, evaluate and reschedule until the stored deadline.

Each step is a work item, so watches need no threads and resume in their original window after a crash. If the deadline
passed meanwhile, one probe decides. Due steps share one observation and one transaction. A failure's follow-up is a
separate step.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence

import msgspec
import structlog

from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.runtime.worker import Step, retry_later
from fleetwarden.controllers.state import releases
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.controllers.state.rollback_queue import had_no_effect, queue_rollback, retry_follow_up
from fleetwarden.controllers.state.symptoms import alerts_against
from fleetwarden.controllers.state.watch_finish import PENDING, FollowUpResult, end_watch, notify_failure
from fleetwarden.controllers.state.watch_start import WORK_KIND
from fleetwarden.controllers.watches.baselines import SignalBaselines
from fleetwarden.controllers.watches.failed_change import FailedChange, number_in
from fleetwarden.controllers.watches.surroundings import Request, Surroundings
from fleetwarden.domain.actions import Kind, LeaseFence
from fleetwarden.domain.availability.outages import RECONNECT, outage_among, recovery_time, restarted_at
from fleetwarden.domain.errors import FleetError, StoreUnavailable
from fleetwarden.domain.fleet import Fleet, InstanceStatus, ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.notices import NoticeCode
from fleetwarden.domain.reconciliation.dependencies import dependencies_of
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases import versions
from fleetwarden.domain.releases.history import Rollback
from fleetwarden.domain.signals.model import Pair, Reading
from fleetwarden.domain.specs.watch import SignalCheck, WatchBlock
from fleetwarden.domain.watches.surroundings import DEPENDANT_TOLERATED, Response
from fleetwarden.domain.watches.watch import (
    DeployWatch,
    Findings,
    Probe,
    ProbeResult,
    WatchStatus,
    WatchVerdict,
    alert_verdict,
    checked,
    has_ready_replica,
    has_uncounted_crashes,
    overruled,
    port_verdict,
    probe_observation,
    verdict,
    with_crashes,
    with_evidence,
    with_probe,
    with_pull_error,
)
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.signals import ScalingSignalProvider
from fleetwarden.ports.stores import Store, Tx, WorkItem
from fleetwarden.ports.watches import Tally

log = structlog.get_logger(__name__)
CADENCE = "deploy_watch"
BATCH_MAX = 1_000  # steps per observation and transaction
ROUNDS_MAX = 20  # batches of one pass: the next pass goes on
_AS_DECLARED = WatchBlock()
PROBES_AFTER_ROLLOUT = 4
PORT_PROBE_POLL: Micros = SECOND
SEVERAL = ", "  # between the versions of a mixture

FollowUp = Callable[[FailedChange, LeaseFence], Step]
Values = Mapping[str, Mapping[str, Reading]]


class WatchDefaults(Record):
    """Defaults for a service's `watch:` block, in seconds."""

    window_s: float = 300.0
    poll_s: float = 15.0
    grace_s: float = 15.0


class DeployWatches:
    """Runs the steps of watches.

    `follow_up` handles a change that has failed. `lease_s` must exceed the duration of the longest batch of steps.
    """

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        signals: ScalingSignalProvider | None,
        follow_up: FollowUp,
        *,
        holder: str,
        lease_s: float,
        request: Request = lambda _: {},
        probe_ports: Callable[[Service], bool] = lambda _: False,
        terms: WatchDefaults | None = None,
    ) -> None:
        """Create the runner of deploy watches.

        `request` sends the HTTP requests of `watch.http`. `terms` are the defaults for every watch. `probe_ports` has a
        service's ports probed, and returns whether its observations still lack the result.
        """
        self._store = store
        self._configuration = configuration
        self._observations = observations
        self._signals = signals
        self._follow_up = follow_up
        self._probe_ports = probe_ports
        self._holder = holder
        self._lease_us = int(lease_s * SECOND)
        self._terms = terms or WatchDefaults()
        self._baselines = SignalBaselines()
        self._surroundings = Surroundings(observations, request)
        self._sample_at: Micros = 0  # for the interval at which signals, URLs and dependants are sampled

    def run(self, fence: LeaseFence) -> int:
        """Run every step that is due, and return how many there were. Raises StoreUnavailable."""
        done = now = 0
        for _ in range(ROUNDS_MAX):
            due, now = self._store.read(lambda tx: (tx.work.next_due([WORK_KIND]), tx.now()))
            if due is None or due > now:
                break
            items = self._store.transact(
                "claim_watches", lambda tx: tx.work.claim(self._holder, [WORK_KIND], self._lease_us, BATCH_MAX)
            )
            if not items:
                break
            exhausted = [item for item in items if item.attempts > item.max_attempts]
            for item in exhausted:  # earlier workers crashed on these items, so they are given up without a step
                self._retry_later(item, "its worker stopped before finishing")
            live = [item for item in items if item not in exhausted]
            rollbacks = [item for item in live if "release" in item.payload]
            queued = self._step_batch([item for item in live if item not in rollbacks], fence)
            for item in rollbacks:
                self._follow(item, fence)
            done += len(items)
            if len(items) < BATCH_MAX and not queued:
                break
        if now >= self._sample_at:
            self._sample(now)
        return done

    def _sample(self, now: Micros) -> None:
        """Read the checked signals, URLs and dependants of all services, since a deploy may begin at any time."""
        fleet = self._configuration.current().last_good_fleet
        watched = (fleet.services[name] for name in fleet.index.watched)
        blocks = [(service, service.watch) for service in watched if service.watch]
        polls = [block.poll_s for _, block in blocks if (block.checks or block.http) and block.poll_s is not None]
        self._sample_at = now + int(min([self._terms.poll_s, *polls]) * SECOND)
        self._baselines.record(self._values([service for service, _ in blocks], now))
        self._surroundings.sample(fleet, now)

    def _step_batch(self, items: Sequence[WorkItem], fence: LeaseFence) -> int:
        """Step these watches, and return how many rollbacks were queued.

        If the batch fails, each watch is stepped separately.
        """
        if not items:
            return 0
        try:
            batch = self._step(items, fence)
        except StoreUnavailable:
            raise  # the items are reclaimed when their leases expire
        except Exception as error:  # one failing item must not block the others
            if len(items) > 1:
                log.warning("watch batch failed; processing each watch separately", error=str(error))
                return sum(self._step_batch([item], fence) for item in items)
            if not isinstance(error, FleetError):
                log.exception("watch step failed", work=items[0].seq)
            self._retry_later(items[0], str(error) or type(error).__name__)
            return 0
        for item in batch.to_follow:
            self._follow(item, fence)
        return batch.rollbacks_queued

    def _step(self, items: Sequence[WorkItem], fence: LeaseFence) -> _Batch:
        """Step these watches with one observation and transaction."""
        seqs = sorted({seq for item in items if (seq := number_in(item, "watch")) is not None})
        watches, now = self._store.read(lambda tx: (tx.watches.these(seqs), tx.now()))
        files = self._configuration.current()
        names = [watch.service for watch in watches.values()]
        names += [name for watch in watches.values() for name in watch.findings.dependants]
        fleet = self._store.read(lambda tx: effective_configuration(tx, files, names)).last_good_fleet
        running = [watch for watch in watches.values() if watch.status is WatchStatus.RUNNING]
        services = [
            fleet.services[name] for name in sorted({watch.service for watch in running} & fleet.services.keys())
        ]
        dependants = {name for watch in running for name in watch.findings.dependants} & fleet.services.keys()
        # Observe the watched services and their dependants, and the dependencies that may explain a failure of either.
        needed = {
            each.name: each
            for service in (*services, *(fleet.services[name] for name in sorted(dependants)))
            for each in (service, *dependencies_of(service, fleet.services))
        }
        responses = self._surroundings.responses(running, fleet)
        ending = {each.service for each in running if each.changes_version and each.deadline <= now}
        answered = {each.name for each in services if each.name in ending and not self._probe_ports(each)}
        taken = self._observations.observe(list(needed.values())) if services else None
        seen: Mapping[str, ObservedService] = {} if taken is None else taken.seen
        values = self._values(services, None if taken is None else taken.at)

        def run(tx: Tx) -> _Batch:
            tx.leases.check(fence)
            fresh = tx.watches.these(seqs)  # a watch may have ended or been replaced during the observation
            batch = _Batch(tx, fleet, seen, values, responses, self._terms, self._baselines, self._surroundings)
            batch.run(items, fresh, answered)
            return batch

        return self._store.transact("watch_steps", run)

    def _values(self, services: Sequence[Service], at: Micros | None) -> Values:
        """Return the readings of the services' checked signals, by service and signal, from one call of the provider.

        The result is empty if that call fails, so that the checks are skipped.
        """
        pairs = [
            Pair(service=service.name, signal=check.signal)
            for service in services
            for check in (service.watch.checks if service.watch is not None else ())
        ]
        found: dict[str, dict[str, Reading]] = defaultdict(dict)
        if not pairs or self._signals is None or at is None:
            return found
        try:
            readings = self._signals.signal_values(pairs, at)
        except FleetError as error:
            log.warning("the signals of watches cannot be read", error=str(error))
            return found
        except Exception:  # a third-party provider must not end the pass
            log.exception("signal provider failed", provider=self._signals.name)
            return found
        for pair, reading in readings.items():
            found[pair.service][pair.signal] = reading
        return found

    def _follow(self, item: WorkItem, fence: LeaseFence) -> None:
        """Run the follow-up of a failed change, and record its result or its next attempt."""
        failed = self._store.read(lambda tx: FailedChange.of(tx, item))
        watch = failed.watch
        try:
            is_forgotten = watch is None and failed.release is None
            step = Step.done("its release is no longer on record") if is_forgotten else self._follow_up(failed, fence)
        except StoreUnavailable:
            raise
        except FleetError as error:
            self._retry_later(item, str(error))
            return

        def run(tx: Tx) -> None:
            action_seq = step.action if isinstance(step, FollowUpResult) else 0
            if action_seq and had_no_effect(tx.outbox.get(action_seq)):  # the proposed action has already ended
                retry_follow_up(tx, tx.outbox.get(action_seq))
                tx.work.again(item.seq, item.token, not_before=tx.now(), error=step.note, count=False)
            elif step.after_s is None:  # the follow-up is finished
                if watch is not None and watch.follow_up == PENDING:
                    tx.watches.followed(watch.seq, step.note)
                if isinstance(step, FollowUpResult) and step.key:
                    releases.rollback_decided(tx, failed.service, step.rollback)
                if isinstance(step, FollowUpResult) and step.notice:
                    notify_failure(tx, failed.service, step.severity, step.notice, watch=watch, awaits=step.approval)
                tx.work.complete(item.seq, item.token, {"status": WatchStatus.FAILED.value, "note": step.note})
            else:
                due = tx.now() + int(step.after_s * SECOND)
                tx.work.again(item.seq, item.token, not_before=due, error=step.note, count=False)

        self._store.transact("watch_followed", run)

    def _retry_later(self, item: WorkItem, error: str) -> None:
        """Retry a failed step later. After the step's last attempt, end its watch, or refuse its release's rollback."""

        def run(tx: Tx) -> None:
            if retry_later(tx, item, error):
                return
            failed = FailedChange.of(tx, item)
            watch, release = failed.watch, failed.release
            if watch is not None and watch.status is WatchStatus.RUNNING:
                end_watch(tx, watch, WatchVerdict(status=WatchStatus.UNOBSERVED, reason=f"its steps failed: {error}"))
                return
            if watch is not None and release is None:
                release = tx.releases.of(failed.service).of_watch(watch.seq)
            if release and release.rollback:
                refusal = f"its rollback could not be proposed: {error}"
                releases.rollback_decided(tx, failed.service, Rollback(key=release.rollback.key, refusal=refusal))

        self._store.transact("watch_put_off", run)


class _Batch:
    """Steps several watches in one transaction, on one observation."""

    def __init__(
        self,
        tx: Tx,
        fleet: Fleet,
        seen: Mapping[str, ObservedService],
        values: Values,
        responses: Mapping[str, Response],
        terms: WatchDefaults,
        baselines: SignalBaselines,
        surroundings: Surroundings,
    ) -> None:
        self._tx = tx
        self._now = tx.now()
        self._fleet = fleet
        self._seen = seen
        self._values = values
        self._terms = terms
        self._baselines = baselines
        self._responses = responses
        self._surroundings = surroundings
        self.to_follow: list[WorkItem] = []  # of failed watches that have no release to roll back
        self.rollbacks_queued = 0
        # These two collect the writes that `run` makes in bulk.
        # By the time of their next step: the claim token of each work item, by its seq.
        self._next: dict[Micros, dict[int, int]] = defaultdict(dict)
        # By whether their probe was usable and whether it was healthy: the watches of which only counters change.
        self._same: dict[tuple[bool, bool], list[int]] = defaultdict(list)

    def run(self, items: Sequence[WorkItem], watches: Mapping[int, DeployWatch], answered: Collection[str]) -> None:
        """Step each item's watch.

        `answered` names the services whose observation includes the final result of the port probe.
        """
        for item in items:
            watch = watches.get(number_in(item, "watch") or 0)
            if watch is None:
                self._complete_item(item, "unobserved", "its watch record is missing")
            elif watch.status is WatchStatus.FAILED and watch.follow_up == PENDING:
                self._follow_up(item, watch)
            elif watch.status is not WatchStatus.RUNNING:
                self._complete_item(item, watch.status.value, watch.reason)
            elif (ended := self._step_watch(item, watch, is_answered=watch.service in answered)) is not None:
                self._follow_up(item, ended)
        for (usable, healthy), seqs in self._same.items():
            self._tx.watches.tally(Tally(seqs=tuple(seqs), usable=usable, healthy=healthy))
        for due, tokens in self._next.items():
            self._tx.work.again_each(tokens, not_before=due)

    def _follow_up(self, item: WorkItem, watch: DeployWatch) -> None:
        """Queue the rollback of a failed watch's release. Without such a release, leave the item to `to_follow`."""
        release = self._tx.releases.of(watch.service).of_watch(watch.seq)
        if release is None or release.rollback is None:
            self.to_follow.append(item)
            return
        queue_rollback(self._tx, watch.service, release)
        self.rollbacks_queued += 1
        self._complete_item(item, watch.status.value, watch.reason)

    def _step_watch(self, item: WorkItem, watch: DeployWatch, *, is_answered: bool) -> DeployWatch | None:
        """Probe a running watch, and end it or schedule its next step. Return the watch if it needs a follow-up."""
        service = self._fleet.services.get(watch.service)
        checks: Sequence[SignalCheck] = ()
        if service is not None and service.watch is not None and not watch.findings.unchecked:
            checks = service.watch.checks
        first = not watch.poll  # the first step sets the interval
        if first:
            watch = self._begun(watch, service, has_checks=bool(checks))
        if first and self._now < watch.deadline:
            self._tx.watches.change(watch)
            self._schedule_next_step(item, watch)
            return None
        watch, outage = self._with_dependencies(watch, service)
        watch, probe, findings = self._take_probe(watch, service, checks, outage)
        interrupted = self._caused_by_next_action(watch, probe)
        if interrupted:
            findings = watch.findings
            probe = Probe(at=self._now, sight=ProbeResult.AWAY, detail="the next action is stopping its replicas")
        changed = not watch.probes or not _same(watch.probes[-1], probe)
        after = _counted(watch, probe, findings, changed=changed)
        after, ends = self._surroundings.judged(self._tx, after, self._fleet, self._seen, self._responses)
        after = self._outlasting_doubt(watch, after, service)
        after = self._outlasting_rollout(after, service, interrupted=interrupted)
        awaits_probe = after.changes_version and service and not is_answered
        if awaits_probe and self._now >= after.deadline:
            after = msgspec.structs.replace(after, deadline=self._now + PORT_PROBE_POLL)
        ends = ends or verdict(after, self._now, checks)
        if ends is not None and ends.status is WatchStatus.SUCCESS and (objection := self._objection(after)):
            after, ends = overruled(after, objection), objection
        if ends is not None:
            ended = end_watch(self._tx, after, self._explained(after, ends, service))
            if ended.follow_up == PENDING:
                return ended
            self._complete_item(item, ended.status.value, ended.reason)
            return None
        if first or changed or outage or (after.findings, after.deadline) != (watch.findings, watch.deadline):
            self._tx.watches.change(after)
        else:  # only its counters move, which one statement does for the whole batch
            self._same[probe.sight.usable, probe.sight is ProbeResult.HEALTHY].append(watch.seq)
        self._schedule_next_step(item, after)
        return None

    def _objection(self, watch: DeployWatch) -> WatchVerdict | None:
        """Return the verdict that replaces the watch's success because of the port probe or an alert, or None."""
        history, observed = self._tx.releases.of(watch.service), self._seen.get(watch.service)
        if observed is not None and (closed := port_verdict(watch, history, observed, self._now)):
            return closed
        release = history.of_watch(watch.seq) if watch.changes_version else history.current
        return alert_verdict(alerts_against(self._tx, history, release))

    def _begun(self, watch: DeployWatch, service: Service | None, *, has_checks: bool) -> DeployWatch:
        """Return the watch as its first step sets it up, and store the baseline for a rollout's signal checks."""
        with_settings = self._adopted(watch, service)
        begun = self._surroundings.with_what_worked(self._tx, with_settings, self._fleet)
        if has_checks and watch.kind in versions.ROLLOUTS:
            request = None if watch.action_seq is None else self._tx.outbox.get(watch.action_seq).request
            before_release = watch.started if request is None else (request.evidence.observed_at or 0)
            self._baselines.pin(watch, before_release)
        return begun

    def _take_probe(
        self, watch: DeployWatch, service: Service | None, checks: Sequence[SignalCheck], outage: str
    ) -> tuple[DeployWatch, Probe, Findings]:
        """Make this step's probe, with crashes and signal checks applied, and return the watch, probe and findings.

        A watch without a version takes the version that the probe finds. `outage` describes a dependency's outage, or
        is "". During such an outage, an unhealthy probe does not count.
        """
        observed = self._seen.get(watch.service)
        probe = probe_observation(watch, observed, self._now)
        if not watch.version and probe.version and SEVERAL not in probe.version:
            watch = _with_version(watch, service, probe.version)
        probe, findings = with_crashes(watch, probe, observed)
        if service is not None and observed is not None and probe.sight.usable:
            findings = with_evidence(findings, service, observed, watch.version)
        probe, states = checked(watch, probe, checks, self._values.get(watch.service, {}), self._baselines.of(watch))
        if outage and probe.sight.usable and probe.sight is not ProbeResult.HEALTHY:
            probe = msgspec.structs.replace(probe, sight=ProbeResult.AWAY, detail=outage, output="")
        return watch, probe, msgspec.structs.replace(findings, checks=states)

    def _outlasting_rollout(self, watch: DeployWatch, service: Service | None, *, interrupted: bool) -> DeployWatch:
        """Return the watch with time for a few more probes while replicas are still being replaced or started.

        `interrupted` means that a later action is stopping the replicas. The watch of a release is then extended too.
        """
        earliest_end = self._now + PROBES_AFTER_ROLLOUT * watch.poll
        if watch.deadline >= earliest_end:
            return watch
        if interrupted and watch.changes_version:  # so that the next action's watch can take over the release
            return msgspec.structs.replace(watch, deadline=earliest_end)
        undecided = self._now >= watch.deadline and not (watch.healthy and watch.serves)
        if _progressing(service, self._seen.get(watch.service), undecided=undecided):
            return self._extended(watch, earliest_end)
        return watch

    def _with_dependencies(self, watch: DeployWatch, service: Service | None) -> tuple[DeployWatch, str]:
        """Return the watch with its grace period extended past a dependency's outage, and that outage or "".

        A dependency's restart since the release counts as an outage that ended with the restart. After such a restart,
        or in a repeated watch, a gap between probes may have hidden an outage, so the grace period begins again.
        """
        if service is None or not service.depends_on:
            return watch, ""
        released_at = (watch.findings.resumes or watch.started) if watch.changes_version else None
        outage = outage_among(service, self._seen, released_at=released_at)
        restarted = restarted_at(service, self._seen)
        restarted_since_release = released_at is not None and restarted > released_at
        has_gap = watch.last in (None, ProbeResult.BLIND) or self._now - (watch.last_at or 0) > RECONNECT + watch.poll
        if outage or (has_gap and (restarted_since_release or watch.findings.resumes)):
            outage_until = self._now
        elif restarted_since_release:
            outage_until = restarted
        else:
            return watch, outage
        recovered_by = outage_until + recovery_time(self._seen.get(watch.service))
        return msgspec.structs.replace(watch, grace_until=max(watch.grace_until, recovered_by)), outage

    def _explained(self, watch: DeployWatch, ends: WatchVerdict, service: Service | None) -> WatchVerdict:
        """Return the verdict with what its reason lacks: an ignored `watch.http`, or the error of a failed pull."""
        declares_url = service is not None and service.watch is not None and bool(service.watch.http)
        url_never_worked = watch.changes_version and declares_url and not watch.findings.http
        if ends.status is WatchStatus.SUCCESS and url_never_worked:
            return msgspec.structs.replace(ends, reason=f"{ends.reason}; watch.http never worked, and was ignored")
        return with_pull_error(watch, ends, self._seen.get(watch.service))

    def _outlasting_doubt(self, before: DeployWatch, watch: DeployWatch, service: Service | None) -> DeployWatch:
        """Return the watch with a later deadline if a verdict would be premature. `before` is its state a step ago.

        After crashes that did not count, the watch lasts for at least another half of its window. A URL or dependant
        that is failing at the deadline adds one poll at a time, up to a limit.
        """
        window = int(self._window_s(service) * SECOND)
        if has_uncounted_crashes(before.findings, watch.findings):
            watch = msgspec.structs.replace(watch, deadline=max(watch.deadline, self._now + window // 2))
        if self._now < watch.deadline or not watch.findings.in_doubt:
            return watch
        limit = watch.settled + window + 2 * max(DEPENDANT_TOLERATED, watch.poll)
        return msgspec.structs.replace(watch, deadline=max(watch.deadline, min(limit, self._now + watch.poll)))

    def _window_s(self, service: Service | None) -> float:
        """Return the length of the service's watch in seconds: its own setting, or the default."""
        return ((service and service.watch) or _AS_DECLARED).window_s or self._terms.window_s

    def _extended(self, watch: DeployWatch, deadline: Micros) -> DeployWatch:
        """Return the watch with this later deadline. Warn once if the release has no ready replica after its window."""
        service, observed = self._fleet.services[watch.service], self._seen[watch.service]
        window_s = self._window_s(service)
        window_has_passed = self._now >= watch.settled + int(window_s * SECOND)
        overdue = watch.changes_version and window_has_passed and not has_ready_replica(watch, observed)
        already_warned = watch.findings.overdue
        # A later rollout reports its own replicas, so there is no warning while one is in progress.
        if overdue and not already_warned and self._tx.outbox.rollout_of(watch.service) is None:
            reason = NoticeCode.WATCH_OVERDUE.of(
                service=watch.service,
                version=watch.version,
                window_s=f"{window_s:g}",
                ready=observed.ready,
                total=observed.total,
            )
            notify_failure(self._tx, watch.service, "warning", reason, watch=watch)
            watch = msgspec.structs.replace(watch, findings=msgspec.structs.replace(watch.findings, overdue=True))
        return msgspec.structs.replace(watch, deadline=deadline)

    def _caused_by_next_action(self, watch: DeployWatch, probe: Probe) -> bool:
        """Whether a later action on the service explains this unhealthy probe, which then must not decide the watch."""
        degraded = probe.sight in (ProbeResult.DEGRADED, ProbeResult.EARLY)
        if not (degraded or probe.sight is ProbeResult.DOWN):
            return False
        observed = self._seen.get(watch.service)
        if observed is not None and any(each.quiet_until for each in observed.instances):
            return True  # it is stopped for a snapshot, which may be that of another service
        outbox = self._tx.outbox
        record = outbox.rollout_of(watch.service) or outbox.open_of(watch.service)
        if record is None:
            return False
        request, rollout = record.request, record.rollout
        if rollout is not None and rollout.stopped:  # the action has stopped replicas for a snapshot
            return True
        if request.dry_run:
            return False
        # A degraded probe cannot fail a watch that has been healthy, and a change of the count does not excuse one.
        if degraded and (watch.healthy or request.kind == Kind.SCALE):
            return False
        waits_between_replicas = rollout is not None and rollout.wait is not None and not rollout.replica
        if waits_between_replicas and not watch.changes_version:  # a rollout that waits there takes no replica down
            return False
        # A repair follows a failure, and explains none.
        is_repair = request.kind == Kind.RESTART and not (request.is_manual or request.is_remedy)
        return record.state is OutboxState.RUNNING and not is_repair

    def _schedule_next_step(self, item: WorkItem, watch: DeployWatch) -> None:
        """Schedule the watch's next step after one poll interval, or at its deadline if that comes first."""
        due = min(self._now + watch.poll, max(watch.deadline, self._now))
        self._next[due][item.seq] = item.token

    def _complete_item(self, item: WorkItem, status: str, note: str) -> None:
        """Complete the work item of a watch that takes no further step."""
        self._tx.work.complete(item.seq, item.token, {"status": status, "note": note, "service": item.target})

    def _adopted(self, watch: DeployWatch, service: Service | None) -> DeployWatch:
        """Return the watch with its service's window, poll interval and grace period, which then stay fixed.

        If a repair's watch has taken over a release, it keeps a later deadline and an earlier end of the grace period.
        """
        block = _AS_DECLARED if service is None or service.watch is None else service.watch
        terms = self._terms
        window = watch.deadline - watch.settled
        if block.window_s is not None:
            window = int(block.window_s * SECOND)
        poll = int((terms.poll_s if block.poll_s is None else block.poll_s) * SECOND)
        grace = int(terms.grace_s * SECOND) if block.grace_s is None else int(block.grace_s * SECOND)
        took_over_release = (
            watch.changes_version and watch.kind not in versions.ROLLOUTS and watch.action_seq is not None
        )
        deadline = watch.settled + window
        grace_until = watch.settled + min(grace, window // 2)
        return msgspec.structs.replace(
            watch,
            deadline=max(deadline, watch.deadline) if took_over_release else deadline,
            grace_until=min(watch.grace_until, grace_until) if took_over_release else grace_until,
            poll=max(poll, 1),
            definition=watch.definition or ("" if service is None else versions.definition(service, watch.version)),
        )


def _with_version(watch: DeployWatch, service: Service | None, version: str) -> DeployWatch:
    """Return the watch with the first version that it has observed, for an action that named none."""
    made_from = "" if service is None else versions.definition(service, version)
    return msgspec.structs.replace(watch, version=version, definition=watch.definition or made_from)


def _progressing(service: Service | None, observed: ObservedService | None, *, undecided: bool) -> bool:
    """Whether replicas are still being replaced or started, since a slow rollout must not count against its version.

    A start counts only for an `undecided` watch, which has reached its deadline without seeing the service healthy and
    serving. Progress ends once the newest replica is older than the platform's deadline or the start grace.
    """
    if service is None or observed is None:
        return False
    starting = [replica for replica in observed.instances if replica.status is InstanceStatus.STARTING]
    in_start_allowance = any(replica.protected for replica in starting)  # it may be migrating its data
    if undecided and in_start_allowance:
        return True
    if observed.rolling_out:
        limit_s = service.capabilities.progress_deadline_s
    elif undecided and starting:
        limit_s = max([service.start_grace_s, *(replica.start_grace_s for replica in observed.instances)])
    else:
        return False
    last_start = max((replica.started_at or 0 for replica in observed.instances), default=0)
    return max(0, observed.observed_at - last_start) < limit_s * SECOND


def _same(probe: Probe, other: Probe) -> bool:
    """Whether two probes are equal apart from their time."""
    return (probe.sight, probe.ready, probe.total, probe.version, probe.detail) == (
        other.sight,
        other.ready,
        other.total,
        other.version,
        other.detail,
    )


def _counted(watch: DeployWatch, probe: Probe, findings: Findings, *, changed: bool) -> DeployWatch:
    """Return the watch with this probe counted. The probe itself is kept only if it has `changed`."""
    return msgspec.structs.replace(
        watch,
        made=watch.made + 1,
        usable=watch.usable + probe.sight.usable,
        healthy=watch.healthy + (probe.sight is ProbeResult.HEALTHY),
        last_at=probe.at,
        probes=with_probe(watch.probes, probe) if changed else watch.probes,
        judged=tuple(signal for signal, state in findings.checks.items() if state.judged),
        findings=findings,
    )
