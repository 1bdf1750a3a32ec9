"""`up`: run a plane in the foreground.

The port and store lock are acquired before anything acts. The first signal drains and leaves services running. The
second exits immediately, which is safe because recovery does not depend on a clean shutdown.
"""

import gc
import importlib
import os
import signal
import sys
import warnings
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import count
from threading import Event, Thread
from types import FrameType
from typing import Annotated, Any, Self

import typer

from fleetwarden.cli.commands.setup import from_labels
from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.invocation import from_here
from fleetwarden.domain.errors import FleetError, Misconfigured
from fleetwarden.wording.labels import counted
lazy from fleetwarden.app.auth.identity import Unauthenticated, local_admin, new_secret
lazy from fleetwarden.app.auth.initial_token import first_admin_token
lazy from fleetwarden.app.bootstrap import Plane
lazy from fleetwarden.app.diagnostics.generated import variable_warnings
lazy from fleetwarden.app.listing import Tail
lazy from fleetwarden.app.logs import start_logging, stop_logging
lazy from fleetwarden.app.monitoring.failed_start import page_failed_start
lazy from fleetwarden.app.notifications.operations import failing_targets
lazy from fleetwarden.app.offline import configuration_of
lazy from fleetwarden.app.responses import core
lazy from fleetwarden.app.settings import Settings
lazy from fleetwarden.app.storage.data_dir import (
    Announcement,
    forget_token,
    keep_self_signed,
    keep_token,
    kept_token,
    prepare_data_folder,
    system_clock,
    token_file,
)
lazy from fleetwarden.app.storage.full_disk import DiskFull, naming_a_full_disk
lazy from fleetwarden.cli.render import up as render_up
lazy from fleetwarden.cli.render.up import LINES_MAX, settled, show_activity, show_outcome
lazy from fleetwarden.web.server import Beyond, serve

COLLECT_AFTER_OBJECTS = 20_000  # a pass over a large fleet makes more short-lived objects than the default allows
READY_WITHIN_S = 20.0  # for the screen only: what takes longer goes on becoming ready
DRAIN_S = 30.0
EXIT_S = DRAIN_S + 5  # after this, a store that hangs no longer delays the exit
SERVER_END_S = 15.0
POLL_S = 0.2
DELIVERY_ROUNDS = 15  # of a second each, between two looks for failing messages
LARGE_POLL_S = 2.0  # a look at a large fleet costs more
# Each statement gives the interpreter up, and a thread that computes meanwhile (a large file, a page) keeps it so long.
# Beside such a thread an action of 74 statements takes 0.5 s with Python's own 5 ms, and 0.02 s with this; the thread
# itself hardly feels it (benchmarks/README.md).
SWITCH_S = 0.0001
PortOption = Annotated[
    int | None, typer.Option("--port", min=0, max=65_535, help="Port for the API and console; 0 picks a free one.")
]


@connected
def up(
    call: Call,
    port: PortOption = None,
    source: Annotated[
        str | None,
        typer.Option(
            "--from", metavar="SOURCE", help="Run from variables and the labels of docker or swarm, without files."
        ),
    ] = None,
) -> None:
    """Run the control plane in the foreground."""
    _import_without_extras(uses_docker=source is not None)
    if source is not None:
        with _paging_on_a_full_disk(call.settings):
            from_labels.prepare(call, source)
    elif call.settings.generated:
        raise Misconfigured(
            f"there are no configuration files, and the last plane of {call.settings.fleet_data_dir} ran with --from",
            hint="add --from docker or --from swarm, or name a folder with --config",
        )
    left = run_plane(call, port)
    keep = f"; {counted(left, 'service')} keep{'s' if left == 1 else ''} running" if left else ""
    stops = f", {call.command('down --services')} stops {'it' if left == 1 else 'them'}" if left else ""
    call.progress(f"the plane has ended{keep}{stops}")


def _import_without_extras(*, uses_docker: bool) -> None:
    """Import libraries without the extras that they load where those are installed, since the plane uses none.

    The extras are terminal colours, a reloader, greenlets, and the guessing of a response's encoding.
    """
    hidden = [name for name in ("rich", "watchfiles", "greenlet", "charset_normalizer") if name not in sys.modules]
    sys.modules.update(dict.fromkeys(hidden))  # type: ignore[arg-type]  # None makes an import fail
    try:
        for library in ("structlog", "httpx2", "uvicorn"):
            importlib.import_module(library)
        if uses_docker:  # a missing library is reported by its user
            with suppress(ImportError), warnings.catch_warnings(action="ignore"):
                importlib.import_module("requests")
    finally:
        for name in hidden:
            del sys.modules[name]


def run_plane(call: Call, port: int | None) -> int:
    """Run a plane until it is asked to stop, and return the number of services left running."""
    settings = _settings(call, port)
    with _paging_on_a_full_disk(settings):
        prepare_data_folder(settings)
        sys.setswitchinterval(SWITCH_S)
        start_logging(settings)
        call.screen.may_go = True
        try:
            with _Ending() as ending:
                return _run(call, settings, ending)
        finally:
            stop_logging()


@contextmanager
def _paging_on_a_full_disk(settings: Settings) -> Iterator[None]:
    try:
        with naming_a_full_disk(settings):
            yield
    except DiskFull as error:
        with suppress(FleetError):  # the start's own error is the one to show
            page_failed_start(settings, configuration_of(settings, system_clock()), error.message)
        raise


def _settings(call: Call, port: int | None) -> Settings:
    settings = call.settings
    if not settings.config_dir.is_dir():
        raise Misconfigured(
            f"the configuration folder {settings.config_dir} does not exist",
            hint=f"run {call.command('init')}, or pass --config DIR",
        )
    return settings if port is None else settings.model_copy(update={"fleet_http_port": port})


class _Ending:
    """Signal handling: the first signal requests a drain, and the second or a deadline forces an exit."""

    def __init__(self) -> None:
        self.wanted = Event()
        self.reread = Event()
        self.drained = True  # else threads are left that the interpreter would wait for
        self._over = Event()
        self._before: dict[int, Any] = {}

    def __enter__(self) -> Self:
        for number in (signal.SIGINT, signal.SIGTERM):
            self._before[number] = signal.signal(number, self._end)
        self._before[signal.SIGHUP] = signal.signal(signal.SIGHUP, lambda *_: self.reread.set())
        Thread(target=self._exit_at_deadline, name="exit-deadline", daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        for number, handler in self._before.items():
            signal.signal(number, handler)
        if self.drained:
            self._over.set()
        self.wanted.set()

    def _exit_at_deadline(self) -> None:
        self.wanted.wait()
        if not self._over.wait(EXIT_S):
            with suppress(OSError):
                os.write(2, b"! stopped without waiting any longer; what was in flight is settled at the next start\n")
            os._exit(0)

    def _end(self, number: int, _: FrameType | None) -> None:
        if self.wanted.is_set() and number == signal.SIGINT:
            os.write(2, b"\nended at once; what was in flight is settled at the next start\n")
            os._exit(130)
        self.wanted.set()


@contextmanager
def _loading() -> Iterator[None]:
    """Suspend garbage collection while modules load, then exempt them from it: they live as long as the process."""
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.set_threshold(COLLECT_AFTER_OBJECTS)
        gc.enable()


def _run(call: Call, settings: Settings, ending: _Ending) -> int:
    with _loading():
        plane = Plane(settings)
    announcement = Announcement(settings, plane.store, plane.clock)
    try:
        fingerprint = keep_self_signed(settings, plane.clock)
        with _Serving(plane, settings, ending.wanted) as serving:
            token = _token(call, plane, settings)  # made once the port is known to be ours, so that it is also shown
            announcement.announce(serving.url)
            body = _status(plane)
            plane.start()
            url = settings.fleet_public_url if settings.generated and settings.fleet_public_url else serving.url
            _greet(call, plane, body, f"{url}    {token}", ending.wanted)
            if fingerprint:
                call.progress(f"Its certificate is self-signed, with the SHA-256 fingerprint {fingerprint}")
            if settings.generated:
                Thread(target=from_labels.report, args=(call, plane), name="report", daemon=True).start()
            if not announcement.taken:
                warning = f"! another plane answers for this data folder; this one: --url {serving.url}"
                call.progress(warning, tone="warn")
            _wait(call, plane, ending, serving)
            left = _still_running(plane)
            call.progress("")  # behind the ^C of a terminal
            call.progress("stopping: actions in progress may finish (press Ctrl-C again to skip the wait)")
    finally:
        ending.drained = plane.stop(DRAIN_S)
        announcement.release()
    if serving.error is not None:
        raise serving.error
    if not ending.drained:
        call.progress("! an action was still in progress; its outcome is settled at the next start", tone="warn")
    return left


def _still_running(plane: Plane) -> int:
    """Services last observed running that this plane could stop."""
    services = _status(plane)["services"]
    return sum(1 for service in services if service["acts"] and service["observed"] and service["observed"]["existing"])


def _wait(call: Call, plane: Plane, ending: _Ending, serving: _Serving) -> None:
    """Print actions, new approvals and failing messages until shutdown is requested or the server exits."""
    failing: list[str] = []
    rounds = count()
    tails = Tail(plane.store, "executions"), Tail(plane.store, "approvals")
    while not ending.wanted.is_set() and serving.is_alive():
        if ending.reread.is_set():
            ending.reread.clear()
            plane.wakes.wake("configuration")
        if plane.rest is None or not plane.rest.active:
            with suppress(FleetError):  # a store outage is logged and reported by the health checks
                show_activity(call.screen, tails[0].items(), tails[1].items(), call.command)
                if next(rounds) % DELIVERY_ROUNDS == 0:
                    known, failing = failing, plane.store.read(failing_targets)
                    for line in (each for each in failing if each not in known):
                        call.progress(f"! {line}", tone="warn")
        plane.clock.wait(ending.wanted, 1.0)


class _Serving:
    """Runs the HTTP server in a thread, leaving the main thread free for signals."""

    def __init__(self, plane: Plane, settings: Settings, wanted: Event) -> None:
        self.url = ""
        self.error: BaseException | None = None
        self._plane = plane
        self._settings = settings
        self._wanted = wanted
        self._ends = Event()
        self._known = Event()  # it answers, or it failed
        self._thread = Thread(target=self._serve, name="http", daemon=True)

    def __enter__(self) -> Self:
        with _loading():
            self._thread.start()
            self._known.wait()
        if self.error is not None:
            raise self.error
        return self

    def __exit__(self, *_: object) -> None:
        self._ends.set()
        self._thread.join(SERVER_END_S)

    def is_alive(self) -> bool:
        return self._thread.is_alive()

    def _serve(self) -> None:
        settings = self._settings
        secure = settings.fleet_http_tls_self_signed or settings.fleet_http_tls_cert_file
        try:
            serve(
                self._plane,
                host=settings.fleet_http_host,
                port=settings.fleet_http_port,
                on_ready=self._ready,
                on_shutdown=self._wanted.set,
                ends=self._ends,
                beyond=Beyond(
                    settings.certificate_file if secure else None,
                    settings.fleet_http_tls_key_file,
                    settings.fleet_http_proxy or (),
                ),
                on_demand=settings.generated,
            )
        except BaseException as error:  # noqa: BLE001  handed to the main thread, which says it
            self.error = error
        finally:
            self._known.set()
            self._wanted.set()

    def _ready(self, url: str) -> None:
        self.url = url
        self._known.set()


def _token(call: Call, plane: Plane, settings: Settings) -> str:
    """Ensure that an admin token exists, and return its banner text.

    The secret is written to its file before it is activated, so a crash in between cannot lock the user out.
    """
    if settings.fleet_admin_token is not None:
        first_admin_token(plane.store, settings, "")
        return "token: the one in FLEET_ADMIN_TOKEN"
    where = from_here(token_file(settings))
    kept = kept_token(settings)
    secret = kept or new_secret()
    if kept is None:
        keep_token(settings, secret)
    facts = plane.fleet.facts
    made = first_admin_token(plane.store, settings, secret, host=facts.host if facts.generated else "")
    if made is not None:
        show = kept is None and sys.stdout.isatty()  # redirected output ends up in logs
        return f"token {made}  (saved in {where})" if show else f"token in {where}"
    if kept is None:
        forget_token(settings)
        return f"no token is kept here; a lost one is replaced with {call.command('token create --local')}"
    try:
        plane.authenticate(kept)
    except Unauthenticated:
        return f"the token in {where} is no longer valid: {call.command('token create --local')} creates another"
    return f"token in {where}"


def _greet(call: Call, plane: Plane, body: core.Status, console: str, wanted: Event) -> None:
    """Print the banner, service states, console address and suggested commands.

    `body` is the status from just before startup.
    """
    reported_later = variable_warnings(plane.settings, os.environ)  # by `from_labels.report`
    banner = body.copy()
    banner["warnings"] = [each for each in body["warnings"] if each not in reported_later]
    render_up.show_banner(call.screen, banner)
    services = _lines(call, plane, body, wanted)
    if wanted.is_set():
        return
    render_up.show_console(call.screen, console)
    if services and not plane.settings.generated:
        render_up.show_tries(call.screen, services, call.command)
    call.screen.flush()


def _status(plane: Plane) -> core.Status:
    return plane.fleet.status(local_admin())


def _lines(call: Call, plane: Plane, body: core.Status, wanted: Event) -> list[core.Service]:
    """Print each service once it settles, or its current state after a timeout."""
    names = [service["name"] for service in body["services"]]
    if not names:
        call.progress("no services are loaded")
        return []
    width = max(len(name) for name in names[:LINES_MAX])
    reported: set[str] = set()
    services = list(body["services"])
    moves = body["reconciler"] == "on"
    pause_s = POLL_S if len(names) <= LINES_MAX else LARGE_POLL_S
    for late in _rounds(plane, wanted, within_s=READY_WITHIN_S if moves else 0.0, pause_s=pause_s):
        only_summary_left = len(reported) == LINES_MAX and not late
        if only_summary_left and plane.store.read(lambda tx: tx.outbox.prepared("", after=0, limit=1)):
            continue  # actions are still queued, and the status of a large fleet would slow them down
        fresh = _status(plane)
        services = list(fresh["services"])
        if fresh["last_pass_s"] is None and not late:
            continue  # nobody has looked yet
        for service in services[:LINES_MAX]:
            if service["name"] not in reported and (late or settled(service)):
                reported.add(service["name"])
                show_outcome(call.screen, service, call.command, width=width, began=body["at"])
                call.screen.flush()
        if late or all(service["name"] in reported or settled(service) for service in services):
            break
    if len(services) > LINES_MAX:
        rest = services[LINES_MAX:]
        ready = sum(1 for service in rest if service["status"] == "up")
        call.progress(f"  and {len(rest)} more services, {ready} of them up:  {call.command('status')}")
    return services


def _rounds(plane: Plane, wanted: Event, *, within_s: float, pause_s: float) -> Iterator[bool]:
    """Yield once per poll; True marks the last one."""
    until = plane.clock.monotonic() + within_s
    while not wanted.is_set():
        late = plane.clock.monotonic() >= until
        yield late
        if late:
            return
        plane.clock.wait(wanted, pause_s)
