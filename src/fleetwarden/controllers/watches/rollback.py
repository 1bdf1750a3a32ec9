"""Follow-up of a failed watch: propose a rollback to the previous version or replica count.

The proposal goes through its normal gate and is keyed by the release, so it is idempotent after a crash. If there is
nothing to roll back to, or policy denies it, only a notification is sent.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.admission.gate import Admission, AdmissionResult, Gate
from fleetwarden.controllers.admission.preconditions import (
    postponed,
)
from fleetwarden.controllers.autoscaler.intent_batch import ScaleProposal, WriteResult, WriteStatus
from fleetwarden.controllers.autoscaler.intent_writer import IntentWriter
from fleetwarden.controllers.observation.capture import CaptureCollector
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.reconciler.controller import request_for
from fleetwarden.controllers.runtime.worker import Step
from fleetwarden.controllers.state.applications import (
    application_to_roll_back,
    covering_approval,
    is_being_restored,
    parts_of,
    restores,
)
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.controllers.state.versions import remedy_of
from fleetwarden.controllers.state.watch_finish import FollowUpResult, describe_failure
from fleetwarden.domain.actions import ActionRequest, Kind, LeaseFence, Source, Verdict
from fleetwarden.domain.availability.allowance import keeps_crashing, may_hold_data
from fleetwarden.domain.availability.judgement import is_healthy
from fleetwarden.domain.blocks import ON_REQUEST_ONLY, Block
from fleetwarden.domain.contract.lifecycle import IntentOperation, SignalSummaryRef
from fleetwarden.domain.contract.records import RollbackPolicy
from fleetwarden.domain.fleet import InstanceStatus, Mode, ObservedInstance, ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros, digest, seconds
from fleetwarden.domain.lifecycles import OPEN_APPROVALS
from fleetwarden.domain.reconciliation.impact import with_impact
from fleetwarden.domain.reconciliation.planner import PlannedAction
from fleetwarden.domain.redaction import split_output
from fleetwarden.domain.rollouts.applications import with_application
from fleetwarden.domain.rollouts.database_errors import DATABASE_UNAVAILABLE, shows_database_outage
from fleetwarden.domain.rollouts.progression import ATTEMPTS_MAX
from fleetwarden.domain.rollouts.releases import APPROVAL, FailureCause, History, Origin, Release
from fleetwarden.domain.rollouts.rollback import NoRollback, Outlook, Target, crashed_once
from fleetwarden.domain.rollouts.snapshots import writes_at_stake
from fleetwarden.domain.rollouts.versions import DATA_STAYS, SNAPSHOT
from fleetwarden.domain.rollouts.watch import DeployWatch, OnFail
from fleetwarden.domain.sentences import listed, prose
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx

__all__ = ["AGAIN_S", "PATIENCE_S", "Refusal", "WatchFollowUp"]

NOT_FAILED = "the release has not failed, and the earlier one may not work with its data"
AGAIN_S = 5.0  # retry delay when a proposal is not yet possible
BUSY_S = 1.0  # shorter for a busy target, which may be under continual repair
PATIENCE_S = 3_600.0  # time from the verdict until the follow-up is left to operators
RESTART_S = 60.0  # the least time for a release to serve again after one crash
HELD_S = 10.0  # retry delay during a freeze
HELD_MAX: Micros = 86_400 * SECOND  # time limit from the verdict while a freeze blocks it


Refusal = Callable[[ActionRequest, Service], str | None]


class WatchFollowUp:
    """Proposes rollbacks.

    `acting` lists the substrates with actuation enabled; on the others, proposals are simulated. `refusal` returns why
    no actuator could ever execute a request, or None.
    """

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        gate: Gate,
        writer: IntentWriter,
        *,
        acting: frozenset[str],
        refusal: Refusal,
        captures: CaptureCollector | None = None,
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._observations = observations
        self._gate = gate
        self._writer = writer
        self._acting = acting
        self._refusal = refusal
        self._captures = captures or CaptureCollector({})

    def step(self, watch: DeployWatch, fence: LeaseFence) -> Step:
        """Run a failed watch's follow-up, or reschedule it. Raises StoreUnavailable or Fenced."""
        release = self._store.read(lambda tx: tx.releases.of(watch.service)).of_watch(watch.seq)
        step = self._step(watch, release, fence)
        if release is None or release.rollback is None or step.after_s is not None:
            return step
        result = step if isinstance(step, FollowUpResult) else FollowUpResult(after_s=None, note=step.note)
        return replace(result, key=release.rollback.key)

    def _step(self, watch: DeployWatch, release: Release | None, fence: LeaseFence) -> Step:
        files = self._store.read(lambda tx: effective_configuration(tx, self._configuration.current(), [watch.service]))
        if files.fleet.error:
            return Step.later(AGAIN_S, f"the registry cannot be read: {files.fleet.error}")
        service = files.fleet.services.get(watch.service)
        if service is None:
            return self._escalated(watch, f"{watch.service} is no longer in the registry")
        if service.mode is Mode.OBSERVE:
            return self._escalated(watch, "its mode is observe")
        seen = self._observations.look_at(service)
        if seen is None:
            return self._later(watch, AGAIN_S, f"{watch.service} cannot be observed now")
        if watch.on_fail is OnFail.SCALE_BACK:
            return self._scale_back(watch, service, seen, fence)
        if release is None:
            return self._escalated(watch, "its release is no longer on record")
        return self._roll_back(watch, release, service, seen, fence)

    def _roll_back(
        self, watch: DeployWatch, release: Release, service: Service, seen: ObservedService, fence: LeaseFence
    ) -> Step:
        assert release.rollback is not None
        history, target = self._store.read(
            lambda tx: (history := tx.releases.of(service.name), remedy_of(tx, history, release, service, seen))
        )
        if isinstance(target, NoRollback):
            return self._without_rollback(watch, target)
        if release.rollback.attempt >= ATTEMPTS_MAX:
            return self._escalated(watch, f"gave up after {ATTEMPTS_MAX} rollbacks to {target.name}")
        starts = any(each.status is InstanceStatus.STARTING for each in _protected(release, seen))
        if starts and not self._store.read(lambda tx: is_being_restored(tx, release)):
            return self._later(watch, AGAIN_S, f"a replica of {watch.service} is within its start allowance", held=True)
        has_data = may_hold_data(service, seen, needs_volume=self._observations.allowances.needs_volume(service))
        how = "was halted" if release.halted else f"failed watch {watch.id}"
        cause = split_output(watch.reason)[0][:300]
        reason = f"version {watch.version or 'unversioned'} {how} ({cause}), and {target.reason}"
        if release.cause is not FailureCause.TOGETHER and (others := [*filter(service.name.__ne__, release.members)]):
            reason = prose(reason, f"it takes back {listed(others)} too")
        copied = history.copied_before(release)
        if copied.stopped_at and not self._store.read(lambda tx: restores(tx, release)):
            copied = replace(copied, stopped_at=0, snapshot="")
        has_data = has_data and not copied.stopped_at  # that it leaves as it is
        params = {**target.params, **({SNAPSHOT: copied.snapshot} if copied.snapshot else {})}
        need = PlannedAction(kind=Kind.ROLLBACK, params=params, reason=prose(reason, DATA_STAYS * has_data))
        request = request_for(
            need,
            service,
            seen,
            key=release.rollback.key,
            source=Source.DEPLOY_WATCH,
            by=Source.DEPLOY_WATCH,
            acting=self._acting,
        )
        why, provisional = _needs_approval(history, release, copied, service, seen, has_data=has_data), False
        if release.application:
            request = with_application(request, self._store.read(lambda tx: application_to_roll_back(tx, release)))
            request = with_impact(request, service, seen)
            why = why or self._store.read(lambda tx: _went_first(tx, release, seen, has_data=has_data))
        if has_data and not why and shows_database_outage(self._captures.lines_of(service, _running(release, seen))):
            why = "its output shows that its database was unavailable, and the earlier one may not work with its data"
            request = _with_fact(request, DATABASE_UNAVAILABLE, value=True)
        if has_data and not why and crashed_once(release, seen) and not self._is_queued(request):
            if provisional := is_healthy(seen):
                why = "the release serves again after one crash, and the earlier one may not work with its data"
            elif seen.observed_at < (watch.ended_at or 0) + _restart_time(seen):
                return Step.later(AGAIN_S, f"{watch.service} is starting again after one crash")
        request = _with_fact(request, APPROVAL, value=why) if why else request
        if release.application and (shared := self._with_others(watch, release, request, provisional=provisional)):
            return shared
        return self._propose(watch, request, service, target, fence, has_data=has_data, provisional=provisional)

    def _with_others(
        self, watch: DeployWatch, release: Release, request: ActionRequest, *, provisional: bool
    ) -> Step | None:
        """One approval decides for all members of an application."""
        if release.rejected and self._store.read(lambda tx: covering_approval(tx, request)) is None:
            return Step.done("the rollback of its application was rejected")

        def open_approvals(tx: Tx) -> list[str]:
            rollbacks = (each.rollback for each in parts_of(tx, release.application, release.members).values())
            asked = (each.approval_seq for each in rollbacks if each and (provisional or not each.provisional))
            return [each.id for each in map(tx.approvals.get, filter(None, asked)) if each.status in OPEN_APPROVALS]

        if (others := self._store.read(open_approvals)) and self._is_queued(request):
            return self._later(watch, AGAIN_S, f"its rollback is a part of approval {others[0]}", held=True)
        return None

    def _propose(
        self,
        watch: DeployWatch,
        request: ActionRequest,
        service: Service,
        target: Target,
        fence: LeaseFence,
        *,
        has_data: bool,
        provisional: bool,
    ) -> Step:
        if (refusal := self._refusal(request, service)) is not None:
            return self._escalated(watch, refusal.removeprefix(f"{ON_REQUEST_ONLY}: "))
        if (blocker := self._postponed(request)) is not None:
            return self._later(
                watch,
                HELD_S,
                f"the rollback to {target.name} is deferred: {blocker.reason}",
                held=True,
            )
        [admission] = self._gate.admit([request], fence=fence)
        step = self._answered(watch, target, admission, has_data=has_data)
        return replace(step, provisional=provisional) if isinstance(step, FollowUpResult) and step.approval else step

    def _without_rollback(self, watch: DeployWatch, why: NoRollback) -> Step:
        if why.outlook is Outlook.WAIT:
            return self._later(watch, BUSY_S, why.reason)
        if why.outlook in (Outlook.SUPERSEDED, Outlook.DONE):
            return Step.done(f"no rollback is needed: {why.reason}")
        return self._escalated(watch, why.reason)

    def _is_queued(self, request: ActionRequest) -> bool:
        """Whether policy requires approval in any case."""
        inputs = PolicyInputs(self._configuration)
        ruling = self._store.read(lambda tx: inputs.open(tx, [request.target]).evaluate(request))
        return ruling.verdict is Verdict.QUEUE_APPROVAL

    def _postponed(self, request: ActionRequest) -> Block | None:
        inputs = PolicyInputs(self._configuration)
        return self._store.read(lambda tx: postponed(inputs.open(tx, [request.target]), request))

    def _answered(self, watch: DeployWatch, target: Target, answer: Admission, *, has_data: bool) -> Step:
        caveats = target.caveat, DATA_STAYS * has_data
        description = f"the rollback to {target.name}"
        if answer.answer in (AdmissionResult.BUSY, AdmissionResult.STALE, AdmissionResult.DEFERRED):
            wait_s = BUSY_S if answer.answer is AdmissionResult.BUSY else AGAIN_S
            return self._later(watch, wait_s, f"{description} waits: {answer.reason}")
        if answer.answer in (AdmissionResult.DENIED, AdmissionResult.REPEATED):
            return self._escalated(watch, f"{description} was not allowed: {answer.reason.removeprefix('denied, ')}")
        if answer.approval is not None:
            result = self._result_with_notice(
                watch, "warning", prose(f"{description} waits for approval {answer.approval.id}", *caveats)
            )
            return replace(result, approval=answer.approval.seq, routine=not any(caveats))
        if answer.record is None:
            return self._result_with_notice(watch, "warning", f"{description} goes ahead (simulated)")
        notice = prose(f"{description} goes ahead as {answer.record.id}", *caveats)
        result = self._result_with_notice(watch, "warning", notice, action=answer.record.seq)
        return replace(result, routine=not any(caveats))

    def _scale_back(self, watch: DeployWatch, service: Service, seen: ObservedService, fence: LeaseFence) -> Step:
        """Propose the previous replica count as an intent, after the failed change's cooldown."""
        block, count = service.scaling, watch.from_replicas
        if block is None or block.controller_mode != "native" or count is None:
            return self._escalated(watch, f"the count of {watch.service} is no longer autoscaled by this plane")
        count = max(block.min, min(count, block.max))
        if count == seen.total:
            return self._escalated(watch, f"{watch.service} has {count} replicas now", severity="warning")
        # Overload or a crash of older replicas fails the watch although the added ones work.
        removed = () if service.capabilities.adopts else seen.instances[count:]  # an orchestrator picks for itself
        if seen.ready > count or any(replica.status is InstanceStatus.UP for replica in removed):
            return self._escalated(watch, f"{seen.ready} replicas are ready, and going back to {count} would stop some")
        crashed = any(replica.status is InstanceStatus.DOWN and not replica.unready for replica in seen.instances)
        if count < seen.total and (seen.ready or not crashed):
            # The autoscaler would add them again at once, and pending replicas make a node autoscaler add capacity.
            state = f"{seen.ready} of {seen.total} replicas are ready ({seen.detail[:300] or 'the rest are starting'})"
            return self._escalated(watch, f"{state}; the count is kept while the load needs it")
        if service.unit is not None and service.unit.rollback is RollbackPolicy.MANUAL:
            command = f"fleetwarden override set {watch.service} --replicas {count}"
            return self._escalated(watch, f"unit.rollback is manual; to go back: {command}")
        latest = self._store.read(lambda tx: tx.intents.latest(watch.service))
        if latest is not None and latest.action_seq != watch.action_seq and latest.moved_at > (watch.ended_at or 0):
            return self._escalated(watch, f"{latest.id} superseded it", severity="warning")
        revision = 0 if latest is None else latest.intent.revision
        up = count > seen.total
        summary = f"{seen.total} → {count} replicas: watch {watch.id} failed ({watch.reason[:300]})"
        need = PlannedAction(
            kind=Kind.SCALE, params={"replicas": count}, reason=summary, direction="up" if up else "down"
        )
        request = request_for(
            need, service, seen, key="", source=Source.DEPLOY_WATCH, by=Source.DEPLOY_WATCH, acting=self._acting
        )
        if (blocker := self._postponed(request)) is not None:
            return self._later(
                watch, HELD_S, f"{watch.service} back to {count} replicas is deferred: {blocker.reason}", held=True
            )
        since: Micros = watch.started
        signal = SignalSummaryRef(
            digest=digest(["watch", watch.id, watch.reason]),
            window_start=since,
            window_end=max(since, watch.ended_at or since),
            signals=0,
        )
        proposal = ScaleProposal(
            service=service,
            expected_revision=revision,
            desired=count,
            observed=seen.total,
            signal=signal,
            request=request,
            cooldown_s=block.cooldown_s(up=up),
            operation=IntentOperation.ROLLBACK,
        )
        [put] = self._writer.put([proposal], fence=fence)
        return self._put(watch, count, put)

    def _put(self, watch: DeployWatch, count: int, put: WriteResult) -> Step:
        description = f"{watch.service} back to {count} replicas"
        if put.answer in (WriteStatus.ACCEPTED, WriteStatus.PROPOSED, WriteStatus.SAME):
            waits = f", waits for approval {put.approval.id}" if put.approval is not None else ""
            row = "" if put.row is None else f" as {put.row.id}"
            result = self._result_with_notice(watch, "warning", f"{description} is requested{row}{waits}")
            return replace(result, approval=put.approval and put.approval.seq)
        if put.answer in (WriteStatus.DENIED, WriteStatus.REPEATED, WriteStatus.UNIT, WriteStatus.SUSPENDED):
            return self._escalated(watch, f"{description}: {put.reason}")
        wait = AGAIN_S
        if put.until is not None:
            now = self._store.read(lambda tx: tx.now())
            wait = max(1.0, seconds(put.until - now))
        return self._later(watch, wait, f"{description} waits: {put.reason}")

    def _later(self, watch: DeployWatch, wait_s: float, why: str, *, held: bool = False) -> Step:
        """Reschedule, or give up once the watch's evidence is too old."""
        now = self._store.read(lambda tx: tx.now())
        until = (watch.ended_at or now) + int(PATIENCE_S * SECOND)
        if watch.on_fail is OnFail.SCALE_BACK:
            until += 86_400 * SECOND  # the longest cooldown that a block may have
        if held:
            until = max(until, (watch.ended_at or now) + HELD_MAX)
        if now + int(wait_s * SECOND) > until:
            waited = seconds(now - (watch.ended_at or now)) / 60
            return self._escalated(watch, f"abandoned after {waited:.0f} minutes: {why}")
        return Step.later(wait_s, why)

    def _escalated(self, watch: DeployWatch, why: str, *, severity: str = "critical") -> Step:
        """Its notice may be read alone, so it names the failure again."""
        release = self._store.read(lambda tx: tx.releases.of(watch.service)).of_watch(watch.seq)
        note = f"no action is taken: {why}"
        notice = f"{describe_failure(watch, release)}, and {note}"
        return FollowUpResult(after_s=None, note=note, severity=severity, notice=notice, refusal=why)

    def _result_with_notice(self, watch: DeployWatch, severity: str, what: str, *, action: int = 0) -> FollowUpResult:
        return FollowUpResult(
            after_s=None, note=what, severity=severity, notice=f"{watch.service}: {what}", action=action
        )


def _needs_approval(
    history: History, release: Release, copied: Release, service: Service, seen: ObservedService, *, has_data: bool
) -> str:
    """Why its rollback requires approval whatever its tier, or ""."""
    if copied.stopped_at:
        return writes_at_stake(copied, seen.observed_at)
    if history.copied_before(release).stopped_at:
        return "another member has gone back without the snapshot, and the earlier release may not work with the data"
    if _protected(release, seen):
        return "a new replica has never been ready, and may still be migrating its data"
    if release.cause is FailureCause.DEPENDANT:
        return "the release itself serves, and the failure of its dependant may have another cause"
    if release.migrated and service.rollout.reversible is not True:
        return "a job of the release has run, and the earlier one may not work with its data"
    if has_data and release.cause is FailureCause.HALTED and any(_serves(release, each) for each in seen.instances):
        return NOT_FAILED
    if release.origin is not Origin.EXTERNAL:
        return ""
    if any(each.has_failed for each in history.before(release) if each.revision == release.revision):
        return "another tool has applied this failed revision again"
    owned = "another tool made the release, and may own it (see rollout.roll_back_external)"
    return "" if service.rollout.roll_back_external else owned


def _went_first(tx: Tx, release: Release, seen: ObservedService, *, has_data: bool) -> str:
    """Why a serving member needs approval to go back: it did not wait for the failed one, and may have migrated."""
    if not (
        has_data and release.cause is FailureCause.TOGETHER and any(_serves(release, each) for each in seen.instances)
    ):
        return ""
    now = (each.current for each in tx.releases.these(list(release.follows)).values())
    left = any(each is None or each.is_rollback or each.application != release.application for each in now)
    return "" if left else NOT_FAILED


def _with_fact(request: ActionRequest, name: str, *, value: JsonValue) -> ActionRequest:
    return replace(request, evidence=replace(request.evidence, facts={**request.evidence.facts, name: value}))


def _running(release: Release, seen: ObservedService) -> frozenset[str]:
    """Its replicas, unless it has not failed by itself."""
    own = release.cause is not FailureCause.ABORTED and not release.halted
    return frozenset(each.id for each in seen.instances if own and each.version == release.revision.version)


def _serves(release: Release, replica: ObservedInstance) -> bool:
    return replica.status is InstanceStatus.UP and replica.version == release.revision.version


def _restart_time(seen: ObservedService) -> Micros:
    return int(max([RESTART_S, *(each.start_grace_s or each.start_period_s for each in seen.instances)]) * SECOND)


def _protected(release: Release, seen: ObservedService) -> list[ObservedInstance]:
    """The replicas that its rollback may not stop unasked."""
    spared = [each for each in seen.instances if each.protected and not keeps_crashing(each, seen.observed_at)]
    return [] if release.failure is not None and release.failure.cause is FailureCause.ABORTED else spared
