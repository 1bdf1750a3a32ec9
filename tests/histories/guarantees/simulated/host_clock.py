"""The wall clock of the simulated host, which a story may step. The world and its oracle keep true time."""

import re
from datetime import UTC, datetime

from fleetwarden.testing.system import START
from tests.histories.guarantees.oracle import Finding
from tests.histories.guarantees.story import WINDOW_S

_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z")


class HostClock:
    """A story's steps never repeat a time, so each time that the host shows has one true time."""

    def __init__(self, true_clock, story):
        self.monotonic, self.wait, self.boot = true_clock.monotonic, true_clock.wait, true_clock.boot
        self._true_clock, self._story = true_clock, story
        self._errors = [(0, 0), *((START / 1e6 + at, error_s) for at, error_s in story.clock_errors)]

    def now(self):
        true = self._true_clock.now()
        return true + self.error_s(true / 1e6) * 1_000_000

    def error_s(self, at):
        return next(error_s for since, error_s in reversed(self._errors) if since <= at)

    def shown(self, at):
        return at + self.error_s(at)

    def in_true_time(self, text):
        return _TIME.sub(lambda match: self._true(match[0]), text) if self._story.clock_errors else text

    def _true(self, text):
        shown = datetime.fromisoformat(text).timestamp()
        true = min((shown - error_s for _, error_s in self._errors), key=lambda at: abs(at - START / 1e6))
        return datetime.fromtimestamp(true, UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")

    def findings(self, world):
        """No deploy begins unasked in a closed window, and `status` and a message name a step."""
        if not self._story.clock_errors:
            return
        for each in world.get("/actions?kind=deploy_service&limit=500")["items"]:
            if self._story.window_at is None or not each["started_at"] or each["source"] == "operator":
                continue
            shown = self.shown(datetime.fromisoformat(each["started_at"]).timestamp())
            is_open = (shown - START / 1e6 - self._story.window_at) % 86_400 < WINDOW_S
            if not (is_open or each["approval_id"]):
                yield Finding("closed_window", each["target"], f"{each['id']} began at {each['started_at']}")
        told = sum("the clock was set" in each["summary"].lower() for _, each in world.messages)
        if not 1 <= told <= len(self._story.clock_errors):
            yield Finding("unnamed_step", "", f"{told} messages name a step")
        if "the clock was set" not in str(world.get("/status")):
            yield Finding("unnamed_step", "", "the status names no step")
