"""`down`: stop the plane of a data folder; with `--services`, first stop its services through policy.

The plane is stopped by a signal to the holder of the store's lock, or over HTTP if `--url` names it, and drains first.
If no plane runs, a temporary one with the reconciler off stops the services.  A service whose stop is denied or needs
approval is reported and keeps running.
"""

import os
import signal
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from threading import Event
from typing import Annotated, Any

import typer

from fleetwarden._pidfd import pidfd_open, pidfd_send_signal
from fleetwarden.cli.client import PlaneClient, Unreachable
from fleetwarden.cli.context import Call, connected
from fleetwarden.domain.errors import FleetError, Retryable
from fleetwarden.wording.labels import counted
from fleetwarden.wording.times import localised
lazy from fleetwarden.app.auth.identity import local_admin
lazy from fleetwarden.app.bootstrap import Plane
lazy from fleetwarden.app.logs import start_logging, stop_logging
lazy from fleetwarden.app.storage.data_dir import RunningPlane, system_clock
lazy from fleetwarden.ports.system import Clock

STALLED_AFTER_S = 120.0  # without progress; longer than a stop's grace period
ASK_EVERY_S = 0.5
REASON = "fleetwarden down --services"
Ask = Callable[[], Mapping[str, Any]]  # repeats the request; returns {running, asked, blocked}


def over_http(client: PlaneClient) -> Ask:
    """Request stops from a running plane."""
    return lambda: client.post("/shutdown", {"services": True, "reason": REASON})


@contextmanager
def without_a_plane(call: Call) -> Iterator[Ask]:
    """Run a temporary in-process plane with the reconciler off."""
    settings = call.settings.model_copy(
        update={"fleet_reconciler": False, "fleet_autoscaler": False, "fleet_shards": 1}
    )
    start_logging(settings)
    try:
        plane = Plane(settings)
        try:
            plane.start()
            yield lambda: plane.stopping.stop_services(local_admin(), acting=plane.acting, reason=REASON)
        finally:
            plane.stop()
    finally:
        stop_logging()


def stop_services(call: Call, ask: Ask, clock: Clock) -> list[str]:
    """Request stops until nothing runs, and return the stopped services.

    Exits 1 if a stop is blocked. Raises FleetError if progress stalls.
    """
    before: set[str] = set()
    stopped: list[str] = []
    moved_at = clock.monotonic()
    while True:
        body = ask()
        running = set(body["running"])
        for name in sorted(before - running - set(body.get("refused", ()))):
            stopped.append(name)
            call.progress(f"✓ {name} stopped", tone="good")
            moved_at = clock.monotonic()
        before = running
        if body["blocked"]:
            _show_blocked(call, body, stopped)
            raise typer.Exit(1)
        if not running:
            for name in body.get("unsupported", ()):
                call.progress(f"{name} keeps running: its substrate does not support stop")
            for name, reason in body.get("refused", {}).items():
                call.progress(f"{name} keeps running: {reason}")
            return stopped
        if clock.monotonic() - moved_at > STALLED_AFTER_S:
            raise FleetError(
                f"still running after {STALLED_AFTER_S:.0f} s: {', '.join(sorted(running))}",
                hint=f"see {call.command('actions')}",
            )
        clock.wait(Event(), ASK_EVERY_S)


def _show_blocked(call: Call, body: Mapping[str, Any], stopped: list[str]) -> None:
    """Print the state of each service that still runs, and the next step."""
    if call.as_json:
        call.show_json({"ended": False, "services_stopped": stopped, **body})
        return
    blocked = [request for request in body["asked"] if request["service"] in body["blocked"]]
    for request in blocked:
        call.screen.line(f"✗ {request['service']} is not stopped: {_obstacle(call, request)}", indent=4, tone="bad")
    begun = {request["service"] for request in body["asked"] if not request["approval_id"]} - {*body["blocked"]}
    if begun:
        call.screen.line(f"being stopped: {', '.join(sorted(begun))}")
    if waiting := {*body["running"]} - begun - {*body["blocked"]}:
        call.screen.line(f"to be stopped later, in dependency order: {', '.join(sorted(waiting))}")
    call.screen.line(f"The shutdown is incomplete: {counted(len(blocked), 'stop')} could not be executed.")
    _show_next_step(call, [request for request in blocked if request["approval_id"]])


def _show_next_step(call: Call, pending: list[Mapping[str, Any]]) -> None:
    """Offer a grant only for the approvals that this user may grant."""
    by_refusal: dict[str | None, list[str]] = {}
    for request in pending:
        by_refusal.setdefault(request.get("grant_refusal"), []).append(request["approval_id"])
    if pending and call.remote_if_ready() is None:
        call.screen.line(f"→ approvals need a running plane:  {call.command('up')}", indent=2)
    own = by_refusal.pop(None, None)
    for refusal, ids in by_refusal.items():
        call.screen.line(f"→ another approver must grant {', '.join(ids)} ({refusal}); then run this again", indent=2)
    if own:
        again = "" if by_refusal else f" && {call.command('down --services')}"
        call.screen.line(f"→ {call.command('approvals grant')} {' '.join(own)}{again}", indent=2)


def _obstacle(call: Call, request: Mapping[str, Any]) -> str:
    approval, decision = request.get("approval_id"), request.get("decision_id")
    if approval:
        return f"it waits for approval {approval}"
    hint = f" ({call.command(f'decisions show {decision}')})" if decision else ""
    return f"{localised(str(request['reason']), None)}{hint}"


END_WITHIN_S = 60.0  # a plane drains for at most half of this
POLL_S = 0.25


@connected
def down(
    call: Call,
    services: Annotated[
        bool, typer.Option("--services", help="First stop the managed services, subject to policy.")
    ] = False,
) -> None:
    """Stop the plane. Services keep running unless --services is given."""
    clock = system_clock()
    client = call.remote_if_ready()
    running = None if call.names_a_plane else call.running()
    if client is None and running is None:
        stopped: list[str] = []
        if services and call.has_store():
            call.progress("no plane runs here: starting a temporary server to stop the services")
            with without_a_plane(call) as ask:
                stopped = stop_services(call, ask, clock)
        call.answer({"ended": False, "services_stopped": stopped}, "nothing runs here")
        return
    stopped = []
    if services:
        if client is None:
            raise Retryable(
                "the plane is still starting and does not accept requests yet", hint="try again in a moment"
            )
        stopped = stop_services(call, over_http(client), clock)
    if running is not None:
        _end_process(call, running, clock)
    elif client is not None:
        _end_remote(client, clock)
    left = "" if services else f"; services keep running, {call.command('down --services')} stops them"
    call.answer({"ended": True, "services_stopped": stopped}, f"the plane has ended{left}")


def _end_process(call: Call, running: RunningPlane, clock: Clock) -> None:
    """Signal the lock holder and wait until the lock is free."""
    here = os.uname().nodename
    if running.host != here:
        where = f"the plane runs on {running.host}, this is {here}"
        raise FleetError(where, hint="stop it there, or name it with --url")
    _signal(running, lambda: _holds(call, running))
    until = clock.monotonic() + END_WITHIN_S
    while _holds(call, running):
        if clock.monotonic() > until:
            raise FleetError(
                f"process {running.pid} has not ended within {END_WITHIN_S:.0f} s",
                hint=f"it may be waiting for a call in flight; kill -9 {running.pid} is safe: nothing is done twice",
            )
        clock.wait(Event(), POLL_S)


def _holds(call: Call, running: RunningPlane) -> bool:
    now = call.running()
    return now is not None and (now.pid, now.since) == (running.pid, running.since)


def _signal(running: RunningPlane, still_holds: Callable[[], bool]) -> None:
    """Send SIGTERM, guarding against PID reuse."""
    try:
        handle = pidfd_open(running.pid)
    except ProcessLookupError:
        return
    except OSError:  # an old kernel, or a sandbox
        handle = None
    try:
        if not still_holds():  # checked after opening the handle, so the handle refers to the lock holder
            return
        if handle is None:
            os.kill(running.pid, signal.SIGTERM)
        else:
            pidfd_send_signal(handle, signal.SIGTERM)
    except ProcessLookupError:
        return
    except PermissionError as error:
        raise FleetError(f"process {running.pid} belongs to another user", hint="stop it as its owner") from error
    finally:
        if handle is not None:
            os.close(handle)


def _end_remote(client: PlaneClient, clock: Clock) -> None:
    """Request shutdown over HTTP and wait until the plane is unreachable."""
    client.post("/shutdown", {"services": False, "reason": "fleetwarden down"})
    until = clock.monotonic() + END_WITHIN_S
    while clock.monotonic() < until:
        try:
            client.get("/status")
        except Unreachable:
            return
        except FleetError:
            pass  # it is shutting down
        clock.wait(Event(), POLL_S)
    raise FleetError(f"the plane at {client.url} still responds after {END_WITHIN_S:.0f} s")
