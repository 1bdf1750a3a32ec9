"""Run the hooks or the health check of a Compose service in one of its containers."""

import json
from collections.abc import Sequence
from threading import Event

from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.compose.compose_files import Declared, Hook
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.releases.versions import BACKUP_FAILED
from fleetwarden.domain.secrets.redaction import redact_error

HOOK_S = 120.0  # for the hooks of one kind; a container that fails its health check gets its stop timeout
POLL_S = 0.1


def post_start(operation: Operation, container: Container) -> str:
    """Run the container's `post_start` hooks. Return the reason why a hook failed, or ""."""
    return _run(operation, container, "post_start", _declared(operation, container).post_start, HOOK_S)


def pre_stop(operation: Operation, container: Container, *, may_refuse: bool = False) -> str:
    """Run the `pre_stop` hooks of a running container. Return the reason why a hook failed, or "".

    With `may_refuse`, a hook that exits with an error raises Refused.
    """
    hooks = _declared(operation, container).pre_stop if container.state == "running" else ()
    within_s = HOOK_S if container.health != "unhealthy" else max(1, container.repair_timeout_s)
    return _run(operation, container, "pre_stop", hooks, within_s, may_refuse=may_refuse)


def passes_check(operation: Operation, container: Container) -> bool:
    """Run the command of a container's health check once."""
    kind, *words = (json.loads(container.inspection)["Config"].get("Healthcheck") or {}).get("Test") or ["NONE"]
    command = ("/bin/sh", "-c", *words) if kind == "CMD-SHELL" else tuple(words)
    return not words or not _run(operation, container, "health", [Hook(command=command)], HOOK_S)


def _declared(operation: Operation, container: Container) -> Declared:
    declared = operation.endpoint.compose.declared(container)
    if declared.skipped_hooks not in operation.completed:
        operation.note(declared.skipped_hooks)
    return declared


def _run(
    operation: Operation,
    container: Container,
    kind: str,
    hooks: Sequence[Hook],
    within_s: float,
    *,
    may_refuse: bool = False,
) -> str:
    clock, failed = operation.endpoint.clock, f"the {kind} hook of {container.name}"
    until = clock.monotonic() + min(within_s, operation.left_s / 2)
    for hook in hooks:
        body = {"Cmd": hook.command, "User": hook.user, "Privileged": hook.privileged, "Env": hook.environment}
        try:
            run = operation.write(f"/containers/{container.id}/exec", body | {"WorkingDir": hook.working_dir})["Id"]
            operation.write(f"/exec/{run}/start", {"Detach": True})
        except Refused as error:
            cause = redact_error(str(error), (*hook.environment, *hook.command), container.env)
            return f"{failed} could not run: {cause}"
        while (state := operation.engine.find(f"/exec/{run}/json") or {"ExitCode": -1})[
            "ExitCode"
        ] is None or state.get("Running"):
            if clock.monotonic() >= until:
                return f"{failed} did not end in time"
            clock.wait(Event(), POLL_S)
        if state["ExitCode"]:
            reason = f"{failed} exited with code {state['ExitCode']}"
            if may_refuse:
                raise Refused(f"{reason}, so nothing was replaced", code=BACKUP_FAILED)
            return reason
    return ""
