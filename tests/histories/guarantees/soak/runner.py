"""Plays consecutive seeds until a deadline, several at once, and prints findings as they occur."""

import shutil
import time
import traceback
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import count

from tests.histories.guarantees.history import History
from tests.histories.guarantees.soak.stories import story_of
from tests.histories.guarantees.soak.world import RealWorld
from tests.live.recovery.waiting import INTERRUPTED

START_S = 120  # of a story's fleets
TRACE_S = 20


class Play:
    """One story. Its folder has the trace so far and the plane's files, and is removed if it passes."""

    def __init__(self, seed, story, folder, deadline):
        self.seed, self.story, self.folder, self.deadline = seed, story, folder, deadline
        self.oracle, self._printed, self._traced_at = None, 0, 0

    def say(self, text):
        print(f"{time.strftime('%T')} {self.story.platform} seed {self.seed}: {text}", flush=True)

    def run(self, site):
        """The outcome: passed, unfinished, failed or error."""
        self.folder.mkdir()
        self.say(self.story)
        outcome = "unfinished"
        try:
            with RealWorld(self.story, site, self.folder) as world, suppress(InterruptedError):
                history = History(self.story, world.start())
                self.oracle, world.on_advance = history.oracle, self._follow
                with suppress(InterruptedError):
                    outcome = "failed" if history.play() else "passed"
                self.oracle.findings += world.audit()
                if world.orders:
                    self.say(f"checked {len(world.orders.acknowledged)} acknowledged orders")
        except Exception:  # noqa: BLE001 (the other stories go on)
            self.say(traceback.format_exc())
            outcome = "error"
        if self.oracle:
            self._report()
            if self.oracle.findings:
                outcome = "failed"
            if outcome in ("failed", "error"):
                self.say(self.oracle.trace())
        self.say(outcome)
        if outcome == "passed":
            shutil.rmtree(self.folder)
        return outcome

    def _follow(self):
        if self.oracle.findings[self._printed :] or time.time() > self._traced_at + TRACE_S:
            self._report()
        if time.time() > self.deadline:
            raise InterruptedError

    def _report(self):
        for finding in self.oracle.findings[self._printed :]:
            self.say(finding)
        (self.folder / "trace.txt").write_text(f"{self.oracle.trace()}\n")
        self._printed, self._traced_at = len(self.oracle.findings), time.time()


def soak(site, folder, options):
    """The number of stories by outcome."""
    later_seeds, deadline = count(options.seed + options.stories), time.time() + 60 * options.minutes

    def lane(seed):
        outcomes = Counter()
        while not INTERRUPTED.is_set() and not outcomes["error"]:
            story = story_of(seed, options.platform)
            if outcomes and time.time() + START_S > deadline:
                break
            outcomes[Play(seed, story, folder / str(seed), deadline).run(site)] += 1
            seed = next(later_seeds)
        return outcomes

    with ThreadPoolExecutor(options.stories) as pool:
        return sum(pool.map(lane, range(options.seed, options.seed + options.stories)), Counter())
