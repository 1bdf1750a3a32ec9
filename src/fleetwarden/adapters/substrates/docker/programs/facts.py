"""How a helper answers the plane: facts as JSON lines, and a failure as an exit code with a cause."""

import json
import os
import re
import signal
import sys
from collections.abc import Callable, Mapping
from typing import Any

Job = Mapping[str, Any]

DATABASE_FILE = re.compile(r"((?<![Tt]humbs)\.(sqlite3?|db|rdb|aof|mdb|duckdb)|/PG_VERSION|/ibdata1|/WiredTiger)$")
NO_SOURCE = 44  # the snapshot to restore is gone or damaged, and the data is untouched
UNTOUCHED = 45  # the data could not be set aside, and is untouched
DIFFERS = 46  # another program has changed the data during a restore
STANDBY_S = 3_600


class Failure(Exception):
    """Ends the helper. The message is for a person, and has the service's paths."""

    def __init__(self, cause: str, code: int = 1) -> None:
        super().__init__(cause)
        self.code = code


def report(**facts: object) -> None:
    """Print facts. A later line overrides the same fact of an earlier one."""
    sys.stdout.write(json.dumps(facts) + "\n")
    sys.stdout.flush()


def _is_woken() -> bool:
    """Wait for the plane's signal to begin. False means a stop, or that no plane has come."""
    signals = (signal.SIGUSR1, signal.SIGTERM)
    signal.pthread_sigmask(signal.SIG_BLOCK, signals)
    received = signal.sigtimedwait(signals, STANDBY_S)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
    return received is not None and received.si_signo == signal.SIGUSR1


def main(task: Callable[[Job], None], job: Job) -> None:
    """Run a task in the folder that its job names. The engine shows the exit later than the last fact, `done`."""
    if job.get("standby"):
        if not _is_woken():
            return
        report(woken=True)
    try:
        os.chdir(job.get("folder", "."))
        task(job)
        report(done=True)
    except (Failure, OSError) as error:
        sys.stderr.write(" ".join(str(error).encode(errors="replace").decode().splitlines()) + "\n")
        sys.exit(error.code if isinstance(error, Failure) else 1)
