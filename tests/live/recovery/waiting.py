"""Waiting that is light on a busy machine, and ends when the trial is interrupted."""

import time
from threading import Event

PATIENCE_S = 300
INTERRUPTED = Event()  # cases then end at their next sample, and clean up


def check_interrupted():
    if INTERRUPTED.is_set():
        raise InterruptedError("the trial was interrupted")


def wait_for(condition, describe):
    """Wait for a true value and return it."""
    deadline = time.monotonic() + PATIENCE_S
    while not (value := condition()):
        check_interrupted()
        assert time.monotonic() < deadline, describe()
        time.sleep(1)
    return value
