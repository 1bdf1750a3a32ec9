"""Find out what a rollout has to know before anything stops. Each precheck runs once, in the background."""

from collections.abc import Callable, Sequence

from fleetwarden.adapters.substrates.docker.actions import recreate
from fleetwarden.adapters.substrates.docker.actions.background import Background
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.data.snapshot_plan import SnapshotPlan
from fleetwarden.adapters.substrates.docker.data.writable_layer import search_layer
from fleetwarden.adapters.substrates.docker.file_tags import prepare_file
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.rollouts.jobs import JobState
from fleetwarden.domain.rollouts.views import Precheck


class Prechecks:
    """The prechecks of a rollout, for one view or step.

    `old` is the container to replace, and `image_id` the image of its replacement.
    """

    def __init__(
        self, operation: Operation, background: Background, plan: SnapshotPlan, old: Container, image_id: str
    ) -> None:
        self._operation, self._background, self._plan = operation, background, plan
        self._old, self._image_id, self._key = old, image_id, operation.call.key

    def states(self, wanted: Sequence[Precheck]) -> dict[Precheck, JobState]:
        """Return the state of each of these that applies to the workload."""
        return {each: self._state(each) for each in wanted if self._applies(each)}

    def finding(self, precheck: Precheck) -> str:
        """Return the risk or the obstacle that it has found, or ""."""
        return self._background.failure(self._key, self._job_name(precheck))

    def begin(self, wanted: Sequence[Precheck]) -> None:
        work: dict[Precheck, Callable[[], str]] = {
            Precheck.PORTS: self._probe_ports,
            Precheck.FILES: lambda: prepare_file(self._operation, self._old),
            Precheck.DATABASES: self._plan.examine,
            Precheck.LAYER: lambda: search_layer(self._operation.engine, self._old),
        }
        for precheck, state in self.states(wanted).items():
            if state is JobState.ABSENT:
                self._background.begin(self._key, self._job_name(precheck), work[precheck], quick_s=0)

    def _job_name(self, precheck: Precheck) -> str:
        """Return the name of a precheck's background job.

        The layer check's name includes the container's id, because a container that another tool recreates has a new
        writable layer.
        """
        return f"{precheck} {self._old.id}" if precheck is Precheck.LAYER else precheck

    def _state(self, precheck: Precheck) -> JobState:
        if precheck is Precheck.DATABASES:
            return self._plan.examination_state
        return self._background.state(self._key, self._job_name(precheck))

    def _applies(self, precheck: Precheck) -> bool:
        operation, old = self._operation, self._old
        if precheck is Precheck.FILES:
            return operation.served is None and bool(recreate.image_for_file(operation, old, operation.version))
        if precheck is Precheck.LAYER:
            return old.image_id != self._image_id and not operation.call.service.rollout.reversible
        return True

    def _probe_ports(self) -> str:
        """Note how the old container answers."""
        ports = self._operation.endpoint.ports
        while ports.ask(self._operation.call.service, self._old, confirm_s=0):
            ports.await_probe(self._old)
        return ""
