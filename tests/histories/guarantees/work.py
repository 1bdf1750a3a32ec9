"""The general histories with busy replicas and failing readings: `python -m tests.histories.guarantees.work FIRST END`.

The four guarantees are judged as in any history. Two further rules come from what the world has staged:
`cut_work` if an automatic action stops a serving replica while all are busy and its wait has not reached its limit,
and `untold_wait` if a wait outlasts its limit without a message.
"""

import sys
from collections import Counter
from datetime import datetime
from random import Random
from typing import NamedTuple
from unittest.mock import patch

from fleetwarden.app.autoscaling.busy import BusyReadings
from fleetwarden.domain.busy.readings import Readings
from tests.histories.guarantees import configuration
from tests.histories.guarantees.history import History
from tests.histories.guarantees.oracle import Finding
from tests.histories.guarantees.simulated.world import SimulatedWorld
from tests.histories.guarantees.story import BYSTANDER, generate

WAIT_S, IMPLIED_WAIT_S, SLACK_S = 120, 900, 90
AUTOMATIC = ("reconciler", "autoscaler", "follow")


class Episode(NamedTuple):
    """From `at` on, `all` replicas are busy, or the `first`, or the reading `fails`. Times count from the story."""

    service: str
    at: float
    until: float
    kind: str


class Amounts(NamedTuple):
    """The work of any replica, whatever its id."""

    kinds: set

    def get(self, replica, _default=None):
        return int("all" in self.kinds or ("first" in self.kinds and replica.endswith("1")))


def episodes_of(story, seed):
    """Each begins shortly before an event, so that it meets whatever the plane does about that."""
    random, found = Random(f"work {seed}"), []
    for event in (each for each in story.events if each.service not in ("", BYSTANDER)):
        at, kind = max(0, event.at - random.choice((1, 20))), random.choice(("all", "all", "first", "fails"))
        found.append(Episode(event.service, at, at + random.choice((40, 100, 260)), kind))
    return found


class BusyWorld(SimulatedWorld):
    """Autoscaled services have an implied reading, and the others declare one."""

    def __init__(self, story, episodes):
        self.episodes, self.began_at, self.waits, self._waiting, self._looked_at = episodes, None, [], {}, 0
        super().__init__(story)

    def _patches(self):
        yield from super()._patches()
        plain = configuration.entry

        def entry(story, shape, *more, **keys):
            declared = {} if shape.autoscaled else {"busy": {"metric": "jobs_running", "wait_s": WAIT_S}}
            return plain(story, shape, *more, **keys) | declared

        yield patch.object(configuration, "entry", entry)
        yield patch.object(BusyReadings, "read", lambda _, services, **__: self._read(services))

    def kinds(self, name, first, last):
        """Those of the episodes that last throughout this period."""
        first, last = first - self.began_at, last - self.began_at
        return {each.kind for each in self.episodes if each.service == name and each.at <= first and last < each.until}

    def _read(self, services):
        return {each.name: self._readings(each.name) for each in services if each.busy or each.scaling}

    def _readings(self, name):
        kinds = set() if self.began_at is None else self.kinds(name, self.now(), self.now())
        if "fails" in kinds:
            return Readings(source="test", problem="no answer within 2 s")

        return Readings(source="test", amounts=Amounts(kinds))

    def advance(self, until):
        super().advance(until)
        if self.began_at is not None and self.now() - self._looked_at >= 20:
            self._looked_at = self.now()
            self._look()

    def _look(self):
        """Note each wait that the plane shows, as (service, first seen, last seen)."""
        staged = any(self.kinds(each.service, self.now(), self.now()) for each in self.episodes)
        works = self.plane is not None and self._writable and (staged or self._waiting)
        waiting = set()
        for path, key in (("/services", "name"), ("/updates", "service")) if works else ():
            waiting |= {each[key] for each in self._items(path) if "for the work of" in each["reason"]}
        self._waiting = {name: self._waiting.get(name, self.now()) for name in waiting}
        self.waits += [(name, since, self.now()) for name, since in self._waiting.items()]

    def _items(self, path):
        try:
            return self.get(path)["items"]
        except AssertionError, KeyError:  # the store is damaged
            return ()


class BusyHistory(History):
    def _settle(self):
        """Work ends like any other event, before the fleet has to settle."""
        ends = [self.world.began_at + each.until + 30 for each in self.world.episodes]
        self._wait(max(ends, default=0) - self.world.now())
        super()._settle()


def _limit_s(world, name):
    return IMPLIED_WAIT_S if world.story.shape(name).autoscaled else WAIT_S


def _untold_waits(world):
    for name, since, until in world.waits:
        texts = (each["text"] for at, each in world.messages if at <= until and name in each["text"])
        told = any("still busy" in text or "for the work of" in text for text in texts)
        if until - since > _limit_s(world, name) + SLACK_S and not told:
            yield Finding("untold_wait", name, f"has waited for {until - since:.0f} s")
            return


def _cut_work(world):
    actions = [each for each in world.get("/actions?limit=500")["items"] if each["started_at"] and each["finished_at"]]
    for stop in (each for each in world.interruptions if each.phase == "serving" and each.at > world.began_at):
        acting = [
            each
            for each in actions
            if each["target"] == stop.service and _time(each["started_at"]) <= stop.at <= _time(each["finished_at"])
        ]
        planned = all(each["source"] in AUTOMATIC and each["kind"] != "restart_service" for each in acting)
        planned = planned and acting and all(each["kind"] != "rollback_service" for each in acting)
        is_old = all(stop.started_at < _time(each["started_at"]) for each in acting)  # else a failed release goes
        promoted = any(each.kind == "rollout" and each.service == stop.service for each in world.story.events)
        has_reading = stop.service in {each.name for each in world.story.shapes if not each.selected}
        busy = has_reading and world.kinds(stop.service, stop.at - 2, stop.at) & {"all", "fails"}
        told = any("cuts off" in each["text"] or "cut off" in each["text"] for _, each in world.messages)
        if planned and is_old and busy and not (promoted or told):
            yield Finding("cut_work", stop.service, f"was stopped at {stop.at - world.began_at:.0f} s")


def _time(text):
    return datetime.fromisoformat(text).timestamp()


def play(story, episodes):
    """Return the findings, the trace, and the world."""
    with BusyWorld(story, episodes) as world:
        history = BusyHistory(story, world.start())
        world.began_at = world.now()
        findings = [*history.play(), *_untold_waits(world), *_cut_work(world)]
        findings += [Finding("exception", "", each["exception"][-400:]) for each in world.logs if "exception" in each]
        return findings, f"{episodes}\n{history.oracle.trace()}", world


def play_seed(seed):
    story = generate(seed)
    return play(story, episodes_of(story, seed))


if __name__ == "__main__":
    outcomes, (first, *end) = Counter(), map(int, sys.argv[1:])
    for seed in range(first, end[0] if end else first + 1):
        findings, trace, world = play_seed(seed)
        outcomes.update(["failed" if findings else "passed", *["had a wait"] * bool(world.waits)])
        sys.stdout.writelines([f"{seed}: {each}\n" for each in findings] + [f"{trace}\n"] * (not end))
        sys.stdout.flush()
    sys.stdout.write(f"{dict(outcomes)}\n")
    sys.exit(bool(outcomes["failed"]))
