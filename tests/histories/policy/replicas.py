"""Real replicas that log their own start, and a clock that lets them catch up."""

import contextlib
import os
import signal
import threading
import time
from pathlib import Path

from fleetwarden.testing import FakeClock
from tests.histories.policy.oracle import BROKEN, Replica, Revision

PATIENCE_S = 60


def command(word):
    script = f"echo $$ {{index}} {{version}} {word} >> starts.log; test {{version}} != {BROKEN} && exec sleep 300"
    return ["sh", "-c", script]


def _state(pid):
    """A process's name and state letter, as in `("sleep", "S")`."""
    try:
        name, _, rest = Path(f"/proc/{pid}/stat").read_text().partition("(")[2].rpartition(") ")
    except OSError:
        return "", "X"
    return name, rest[0]


class Replicas:
    """The processes that this thread spawns from now on, and their log in `folder`."""

    def __init__(self, folder):
        self._log = folder / "starts.log"
        self._children = Path(f"/proc/self/task/{threading.get_native_id()}/children")
        self._others = self._all_children()
        self._log.touch()

    def _all_children(self):
        return set(map(int, self._children.read_text().split()))

    def log(self):
        lines = map(str.split, self._log.read_text().splitlines())
        return [Replica(int(pid), int(index), Revision(version, word)) for pid, index, version, word in lines]

    def alive(self):
        """The live pids, once each process has either ended, or logged its start and gone to sleep."""
        deadline, previous = time.monotonic() + PATIENCE_S, None
        while True:
            states = {pid: _state(pid) for pid in self._all_children() - self._others}
            alive = {pid for pid, (_, state) in states.items() if state not in "ZX"}
            if any(states[pid] != ("sleep", "S") for pid in alive):
                assert time.monotonic() < deadline, f"the replicas did not settle: {states}"
                time.sleep(0.0005)
            elif states == previous:  # the kernel may skip a child while another one is reaped
                return alive
            previous = states

    def kill(self, pids):
        for pid in pids:
            os.kill(pid, signal.SIGKILL)
        assert not self.alive() & set(pids)

    def close(self):
        """Kill and reap every replica. The plane must have stopped."""
        for pid in self._all_children() - self._others:
            with contextlib.suppress(ProcessLookupError, ChildProcessError):
                os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, 0)


class SteppedClock(FakeClock):
    """Simulated time for the stepping thread, which passes only once the replicas have settled.

    The substrate's background threads wait in real time, so that they do not move the clock.
    """

    def __init__(self, replicas):
        super().__init__()
        self._replicas, self._thread = replicas, threading.current_thread()

    def wait(self, event, timeout_s):
        if threading.current_thread() is not self._thread:
            return event.wait(timeout_s)
        self._replicas.alive()
        return super().wait(event, max(timeout_s, 1e-6))  # a shorter wait would be rounded to none, and repeated
