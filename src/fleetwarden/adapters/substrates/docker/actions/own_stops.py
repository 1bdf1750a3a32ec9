"""Give the endpoint's state back what the store knows of a rollout's stops, in case its file was lost."""

from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.workloads.container import Container, ExitCause
from fleetwarden.domain.lifecycles import CompanionState
from fleetwarden.domain.rollout_state import Rollout, Verb


def recall(operation: Operation, rollout: Rollout) -> None:
    """Restore the endpoint's record of a rollout's stops from the store.

    Call this when a plane first sees a rollout. Otherwise the rollout would take its own stops for manual stops.
    """
    if not rollout.has_acted:
        return
    endpoint = operation.endpoint
    for container_id, known in rollout.containers.items():
        if (container := endpoint.inventory.inspect(container_id)) is None:
            continue
        if known.restart_policy not in (None, (container.restart_policy, container.retries_max)):
            endpoint.state.update(container_id, restart_policy=known.restart_policy)
        is_paused = rollout.companions is not CompanionState.RUNNING
        if known.was_running and (is_paused if known.is_companion else bool(rollout.stopped)):
            _recall_stop(operation, container)
    for replica in (each for each in endpoint.replicas_of(operation.spec) if each.name == rollout.replica):
        if rollout.stopped_old or (rollout.step is not None and rollout.step.verb is Verb.RESTORE):
            _recall_stop(operation, replica.settled)
        if replica.leftover is not None and not rollout.has_new_copy:
            _recall_stop(operation, replica.newest)


def _recall_stop(operation: Operation, container: Container) -> None:
    state = operation.endpoint.state
    if container.state == "exited" and state.history(container.id).own_run < 0:
        own = {"own_cause": ExitCause.INTERRUPTED, "own_key": operation.call.key, "own_at": container.finished_at}
        state.update(container.id, own_run=container.started_at, **own)
