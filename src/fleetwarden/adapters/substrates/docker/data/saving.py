"""Stop a container for a copy, and spare one that is still saving its data when its time to stop is over."""

from contextlib import suppress
from threading import Event, Thread

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.actions import recreate
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.client import helper_containers
from fleetwarden.adapters.substrates.docker.client.engine import READ_TIMEOUT_S, EngineError
from fleetwarden.adapters.substrates.docker.workloads.container import Container, ExitCause

FORWARD_S = 2.0  # most servers have ended by then, and need no helper
QUIET_S = 10.0  # a container that has written nothing for this long is not saving


def stop_for_snapshot(operation: Operation, container: Container) -> None:
    """Stop a container, and keep a reboot from starting it, since that might be on half of a restore."""
    if container.alive:
        _stop_once_saved(operation, container)
    if container.outlasts_stop:
        recreate.set_restart_policy(operation, container, "no")


def _stop_once_saved(operation: Operation, container: Container) -> None:
    """Stop a container, and see that its server gets the signal.

    Without a declared stop timeout, wait for as long as the container writes, up to the start allowance.
    """
    allowance_s = int(operation.call.service.rollout.start_allowance_s)
    is_patient = container.serving and container.stop_timeout_s < container.release_timeout_s < allowance_s
    ended = Event()

    def accompany() -> None:
        if not ended.wait(FORWARD_S):
            _forward_signal(operation, container)
        if is_patient and not ended.wait(container.release_timeout_s - FORWARD_S - QUIET_S):
            _kill_once_idle(operation, container, ended)

    Thread(target=accompany, name="docker-stop", daemon=True).start()
    try:
        stopping = replace(container, stop_timeout_s=allowance_s) if is_patient else container
        operation.end_run(stopping, ExitCause.INTERRUPTED)
    finally:
        ended.set()


def _forward_signal(operation: Operation, container: Container) -> None:
    """A shell that has started the server without `exec` ignores the signal, so the server would be killed unsaved."""
    engine = operation.engine
    with suppress(EngineError):
        body = helper_containers.joining(engine, container.id, "forward", {"signal": container.stop_signal})
        if body["HostConfig"]["PidMode"] == f"container:{container.id}":  # else process 1 is not its own
            body["HostConfig"]["CapAdd"] = ["KILL"]
            helper_containers.run(engine, f"fleetwarden-probe-stop-{container.id[:12]}", body, QUIET_S)


def _kill_once_idle(operation: Operation, container: Container, ended: Event) -> None:
    endpoint = operation.endpoint
    while _writes(operation, container):
        endpoint.state.update(container.id, own_at=endpoint.clock.now())  # the stop is still the plane's own
    if not ended.is_set():
        with suppress(EngineError):  # the stop then ends at the start allowance
            endpoint.engine.write("POST", f"/containers/{container.id}/stop", None, {"t": 0}, READ_TIMEOUT_S)


def _writes(operation: Operation, container: Container) -> bool:
    """Whether its processes write to a disk within `QUIET_S`. False if that cannot be seen."""
    engine = operation.engine
    with suppress(EngineError):
        job = {"wait_s": QUIET_S, "signal": container.stop_signal, "is_first": "pid" not in container.namespaces}
        body = helper_containers.joining(engine, container.id, "writes", job)
        return bool(
            helper_containers.run(engine, f"fleetwarden-writes-{container.id[:12]}", body, 6 * QUIET_S)[0].get("writes")
        )
    return False
