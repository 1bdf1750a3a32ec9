"""CLI entry point, which turns every failure into one message and an exit code.

Exit codes: 0 success, 1 a negative result or failed action, 2 a usage or configuration error. Tracebacks are shown only
with FLEETWARDEN_DEBUG=1.
"""

import atexit
import errno
import gc
import logging
import os
import sys
import traceback

from fleetwarden.cli.terminal import Screen, clean
from fleetwarden.domain.errors import FleetError, Misconfigured
lazy from fleetwarden.cli.application import application

DEBUG = "FLEETWARDEN_DEBUG"
INTERRUPTED = 130  # shell convention for Ctrl-C


def main() -> None:
    """Run the command line and exit."""
    atexit.register(gc.freeze)  # the final garbage collection takes a tenth of a short command
    if not sys.stdout:
        sys.exit("fleetwarden: standard output is closed")
    code = _run_application()
    try:
        sys.stdout.flush()
    except OSError as error:
        code = _output_failed(error)
    sys.exit(code)


def _output_failed(error: OSError) -> int:
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # or the flush at exit would fail again
    if error.errno == errno.ENOSPC:
        sys.stderr.write(f"fleetwarden: cannot write: {error.strerror}\n")
    return 1


def _run_application() -> int:
    for stream in (sys.stdout, sys.stderr):
        reconfigure = getattr(stream, "reconfigure", None)
        if reconfigure is not None:
            reconfigure(errors="replace")  # a terminal that lacks a character still gets the rest of the line
    # Keep log records out of command output. `up` installs its own handlers.
    logging.getLogger("fleetwarden").addHandler(logging.NullHandler())
    try:
        application(*sys.argv[1:2])()
    except SystemExit as end:
        return end.code if isinstance(end.code, int) else 0 if end.code is None else 1
    except KeyboardInterrupt:
        return INTERRUPTED
    except BrokenPipeError as error:
        return _output_failed(error)
    except Exception as error:  # noqa: BLE001  an entry point catches everything
        if isinstance(error, OSError) and error.errno == errno.ENOSPC:
            return _output_failed(error)
        if os.environ.get(DEBUG):
            traceback.print_exc()
        explain_failure(error, Screen.of_terminal(sys.stderr))
        return exit_code(error)
    return 0


def exit_code(error: BaseException) -> int:
    return 2 if isinstance(error, Misconfigured) else 1


def explain_failure(error: BaseException, screen: Screen) -> None:
    """Print an error with its locations and hint."""
    if not isinstance(error, FleetError):
        message = clean(error) or "no message"
        screen.line(f"fleetwarden failed unexpectedly: {type(error).__name__}: {message}", tone="bad")
        screen.line(f"{DEBUG}=1 shows where; please report it")
        return
    screen.line(error.message, tone="bad")
    for problem in getattr(error, "problems", ()):
        screen.line(f"  {problem}", indent=4)
    if error.hint:
        screen.line(f"→ {error.hint}", indent=2)
