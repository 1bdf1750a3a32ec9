"""Stop a container for a copy, and spare one that is still saving its data when its time to stop is over."""

from __future__ import annotations

from contextlib import suppress
from threading import Event, Thread

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.client import helper_containers
from fleetwarden.adapters.substrates.docker.client.engine import READ_TIMEOUT_S, EngineError
from fleetwarden.adapters.substrates.docker.workloads.container import Container, ExitCause

__all__ = ["stop_once_saved"]

QUIET_S = 10.0  # a container that has written nothing for this long is not saving


def stop_once_saved(operation: Operation, container: Container) -> None:
    """Without a declared stop timeout, wait for as long as the container writes, up to the start allowance."""
    allowance_s = int(operation.call.service.rollout.start_allowance_s)
    limit_s = container.release_timeout_s
    if not (container.serving and container.stop_timeout_s < limit_s < allowance_s):
        operation.end_run(container, ExitCause.INTERRUPTED)
        return
    ended = Event()
    Thread(target=_kill_once_idle, args=(operation, container, ended), name="docker-stop", daemon=True).start()
    try:
        operation.end_run(replace(container, stop_timeout_s=allowance_s), ExitCause.INTERRUPTED)
    finally:
        ended.set()


def _kill_once_idle(operation: Operation, container: Container, ended: Event) -> None:
    endpoint = operation.endpoint
    if ended.wait(container.release_timeout_s - QUIET_S):
        return
    while _writes(operation, container):
        endpoint.state.update(container.id, own_at=endpoint.clock.now())  # the stop is still the plane's own
    if not ended.is_set():
        with suppress(EngineError):  # the stop then ends at the start allowance
            endpoint.engine.write("POST", f"/containers/{container.id}/stop", None, {"t": 0}, READ_TIMEOUT_S)


def _writes(operation: Operation, container: Container) -> bool:
    """Whether its processes write to a disk within `QUIET_S`. False if that cannot be seen."""
    engine = operation.engine
    with suppress(EngineError):
        body = helper_containers.joining(engine, container.id, "writes", {"wait_s": QUIET_S})
        return bool(
            helper_containers.run(engine, f"fleetwarden-writes-{container.id[:12]}", body, 6 * QUIET_S)[0].get("writes")
        )
    return False
