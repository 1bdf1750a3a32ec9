"""Follow up a failed change: hand it to the rollback of its release, or to the scale-back of its replica count."""

from msgspec.structs import replace

from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.runtime.worker import Step
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.controllers.state.watch_finish import FollowUpResult
from fleetwarden.controllers.watches.failed_change import AGAIN_S, FailedChange
from fleetwarden.controllers.watches.rollback import RollbackFollowUp
from fleetwarden.controllers.watches.scale_back import ScaleBackFollowUp
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.fleet import Fleet, Mode
from fleetwarden.domain.watches.watch import OnFail
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store


class WatchFollowUp:
    """Checks that the plane may act on the service of a failed change, observes it, and runs the right follow-up."""

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        rollbacks: RollbackFollowUp,
        scale_backs: ScaleBackFollowUp,
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._observations = observations
        self._rollbacks = rollbacks
        self._scale_backs = scale_backs

    def step(self, failed: FailedChange, fence: LeaseFence) -> Step:
        """Run a failed change's follow-up, or reschedule it. Raises StoreUnavailable or Fenced."""
        files = self._configuration.current()
        fleet = self._store.read(lambda tx: effective_configuration(tx, files, [failed.service])).fleet
        step = self._step(failed, fleet, fence)
        is_retry = step.after_s is not None
        if is_retry or failed.release is None or failed.release.rollback is None:
            return step
        # The key makes the watcher record this result as the decision on the release's rollback.
        result = step if isinstance(step, FollowUpResult) else FollowUpResult(after_s=None, note=step.note)
        return replace(result, key=failed.release.rollback.key)

    def _step(self, failed: FailedChange, fleet: Fleet, fence: LeaseFence) -> Step:
        """Run the scale-back or the rollback. Retry or escalate instead if the plane cannot act on the service."""
        name = failed.service
        if fleet.error:
            return Step.later(AGAIN_S, f"the registry cannot be read: {fleet.error}")
        service = fleet.services.get(name)
        if service is None:
            return failed.escalate(f"{name} is no longer in the registry")
        if service.mode is Mode.OBSERVE:
            return failed.escalate("its mode is observe")
        seen = self._observations.observe_one(service)
        if seen is None:
            return failed.retry(AGAIN_S, f"{name} cannot be observed now")
        if failed.watch is not None and failed.watch.on_fail is OnFail.SCALE_BACK:
            return self._scale_backs.step(failed, service, seen, fence)
        return self._rollbacks.step(failed, service, seen, fence)
