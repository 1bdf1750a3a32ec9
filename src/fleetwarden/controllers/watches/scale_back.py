"""Follow up a failed watch of an autoscaling change: propose the previous replica count as an intent."""

from msgspec.structs import replace

from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.admission.preconditions import postponed
from fleetwarden.controllers.autoscaler.intent_batch import ScaleProposal, WriteResult, WriteStatus
from fleetwarden.controllers.autoscaler.intent_writer import IntentWriter
from fleetwarden.controllers.reconciler.controller import request_for
from fleetwarden.controllers.runtime.worker import Step
from fleetwarden.controllers.watches.failed_change import AGAIN_S, HELD_S, FailedChange
from fleetwarden.domain.actions import ActionRequest, Kind, LeaseFence, Source
from fleetwarden.domain.contract.lifecycle import IntentOperation, SignalSummaryRef
from fleetwarden.domain.contract.records import RollbackPolicy
from fleetwarden.domain.fleet import InstanceStatus, ObservedService, Service
from fleetwarden.domain.identifiers import digest, seconds
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.reconciliation.planner import PlannedAction
from fleetwarden.domain.watches.watch import DeployWatch
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store


class ScaleBackFollowUp:
    """Proposes scale-backs. `acting` lists the substrates with actuation enabled; on the others, they are simulated."""

    def __init__(
        self, store: Store, configuration: ConfigurationSource, writer: IntentWriter, *, acting: frozenset[str]
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._writer = writer
        self._acting = acting

    def step(self, failed: FailedChange, service: Service, seen: ObservedService, fence: LeaseFence) -> Step:
        """Propose the count from before the failed change, once the cooldown of that change has passed."""
        watch, scaling = failed.watch, service.scaling
        assert watch is not None
        if scaling is None or scaling.controller_mode != "native" or watch.from_replicas is None:
            return failed.escalate(f"the count of {service.name} is no longer autoscaled by this plane")
        count = max(scaling.min, min(watch.from_replicas, scaling.max))
        if count == seen.total:
            return failed.escalate(f"{service.name} has {count} replicas now", severity="warning")
        reason = _reason_to_keep_count(service, seen, count)
        if reason:
            return failed.escalate(reason)
        latest = self._store.read(lambda tx: tx.intents.latest(service.name))
        # Another intent that has moved since the verdict takes precedence over the scale-back.
        if latest is not None and latest.action_seq != watch.action_seq and latest.moved_at > (watch.ended_at or 0):
            return failed.escalate(f"{latest.id} superseded it", severity="warning")
        request, inputs = self._request(watch, service, seen, count), PolicyInputs(self._configuration)
        blocker = self._store.read(lambda tx: postponed(inputs.open(tx, [service.name]), request))
        description = f"{service.name} back to {count} replicas"
        if blocker is not None:
            return failed.retry(HELD_S, f"{description} is deferred: {blocker.reason}", held=True)
        proposal = ScaleProposal(
            service=service,
            expected_revision=0 if latest is None else latest.intent.revision,
            desired=count,
            observed=seen.total,
            signal=_as_signal(watch),
            request=request,
            cooldown_s=scaling.cooldown_s(up=count > seen.total),
            operation=IntentOperation.ROLLBACK,
        )
        [written] = self._writer.put([proposal], fence=fence)
        return _step_after(failed, description, written)

    def _request(self, watch: DeployWatch, service: Service, seen: ObservedService, count: int) -> ActionRequest:
        """Return the request that scales the service back to `count` replicas."""
        need = PlannedAction(
            kind=Kind.SCALE,
            params={"replicas": count},
            reason=f"{seen.total} → {count} replicas: watch {watch.id} failed ({watch.reason[:300]})",
            direction="up" if count > seen.total else "down",
        )
        source = Source.DEPLOY_WATCH
        return request_for(need, service, seen, key="", source=source, by=source, acting=self._acting)


def _reason_to_keep_count(service: Service, seen: ObservedService, count: int) -> str:
    """Return why the service should not go back to `count` replicas, or "" if it should."""
    # Going back removes the last replicas, except on an orchestrator, which chooses the replicas itself.
    removed = () if service.capabilities.adopts else seen.instances[count:]
    # Overload or a crash of older replicas can fail the watch although the added replicas work, so keep those.
    if seen.ready > count or any(replica.status is InstanceStatus.UP for replica in removed):
        return f"{seen.ready} replicas are ready, and going back to {count} would stop some"
    crashed = any(replica.status is InstanceStatus.DOWN and not replica.unready for replica in seen.instances)
    if count < seen.total and (seen.ready or not crashed):
        # The autoscaler would add the removed replicas again at once. Besides, replicas that are pending make a node
        # autoscaler add capacity.
        state = f"{seen.ready} of {seen.total} replicas are ready ({seen.detail[:300] or 'the rest are starting'})"
        return f"{state}; the count is kept while the load needs it"
    if service.unit is not None and service.unit.rollback is RollbackPolicy.MANUAL:
        return f"unit.rollback is manual; to go back: {command_of(Verb.PIN_COUNT, service.name, ref=str(count))}"
    return ""


def _as_signal(watch: DeployWatch) -> SignalSummaryRef:
    """Return the watch as the evidence that an intent cites in place of signals."""
    return SignalSummaryRef(
        digest=digest(["watch", watch.id, watch.reason]),
        window_start=watch.started,
        window_end=max(watch.started, watch.ended_at or 0),
        signals=0,
    )


def _step_after(failed: FailedChange, description: str, written: WriteResult) -> Step:
    """Return the follow-up's result for the intent writer's answer."""
    if written.answer in (WriteStatus.ACCEPTED, WriteStatus.PROPOSED, WriteStatus.SAME):
        intent = "" if written.row is None else f" as {written.row.id}"
        if written.approval is None:
            return failed.report(f"{description} is requested{intent}")
        result = failed.report(f"{description} is requested{intent}, waits for approval {written.approval.id}")
        return replace(result, approval=written.approval.seq)
    if written.answer in (WriteStatus.DENIED, WriteStatus.REPEATED, WriteStatus.UNIT, WriteStatus.SUSPENDED):
        return failed.escalate(f"{description}: {written.reason}")
    wait_s = AGAIN_S if written.until is None else max(1.0, seconds(written.until - failed.now))
    return failed.retry(wait_s, f"{description} waits: {written.reason}")
