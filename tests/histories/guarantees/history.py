"""Play a story in a world, with nobody to help, and return the oracle's findings."""

from collections import defaultdict

from tests.histories.guarantees.oracle import Oracle
from tests.histories.guarantees.story import FOREVER, Event
from tests.histories.guarantees.world import Build

SETTLE_S = 1020  # the allowance of a start, and one repair
QUIET_S = 600  # twice a watch, the longest backoff and the calm that ends a storm


class History:
    def __init__(self, story, world):
        self.story, self.world, self.oracle = story, world, Oracle(story, world)
        self._builds = defaultdict(lambda: [Build()])
        self._registry_down, self._unpulled = False, {}  # by service, the release that the twin could not pull
        self._messages_read = 0

    def play(self):
        began, events = self.world.now(), self.story.events
        moments = [(event.at, self._begin, event) for event in events]
        moments += [(event.at + event.lasts_s, self._end, event) for event in events if 0 < event.lasts_s < FOREVER]
        for at, act, event in sorted(moments, key=lambda moment: moment[0]):
            self._wait(began + at - self.world.now())
            act(event)
        self._settle()
        if self.oracle.delays_fix():
            for _ in range(SETTLE_S // 170):
                self._wait(170 * self.oracle.delays_fix())
            self._settle()
        for _ in range(SETTLE_S // 170):  # a release that had to wait has an allowance of its own
            self._wait(170 * self.oracle.is_settling())
        self.oracle.check_settled()
        self._begin(restart := Event(0, "plane_outage", lasts_s=1))
        self._end(restart)
        self._wait(QUIET_S)
        self.oracle.check_end()
        return self.oracle.findings

    def _settle(self):
        for _ in range(SETTLE_S // 170):
            self._wait(170)
            if self.oracle.is_at_rest():
                break

    def _wait(self, seconds):
        until = self.world.now() + seconds
        while self.world.now() < until - 0.001:
            self.world.advance(until)
            self.oracle.observe()
            self._approve_fixes()

    def _approve_fixes(self):
        """Whoever publishes a fix also lets it start on the data that the failed release has left."""
        news, self._messages_read = self.world.messages[self._messages_read :], len(self.world.messages)
        for _, message in news:
            if "its last update may have damaged its data" in message["text"] and self.oracle.plane_works:
                self.world.command("approvals", "grant", message["approval"] or "", "--reason", "a story")

    def _begin(self, event):
        world, builds, build = self.world, self._builds[event.service], None
        if event.kind in ("release", "outside_release") and event.value != "again":
            schema = max(each.schema for each in builds) + (event.value in ("migrates", "breaks"))
            builds.append(build := Build(len(builds) + 1, "crash" if event.value == "breaks" else event.value, schema))
        elif event.kind in ("revert", "outside_release"):
            builds.append(build := builds[-1 if event.value == "again" else -2 :][0])
        self._registry_down |= event.kind == "registry_outage"
        if self._registry_down and build and self.story.shape(event.service).released_by != "hand":
            self._unpulled[event.service] = build
        if event.kind not in ("freeze", "rollout", "vote", "clear", "rollback", "restore"):
            world.begin(event, build)
        elif self.oracle.plane_works:
            self._command(event)
        else:
            return
        self.oracle.began(event)

    def _command(self, event):
        world = self.world
        if event.kind == "freeze":
            world.command("freeze", "on", "--reason", "a story")
        elif event.kind == "rollout":
            world.command("rollout", event.value, event.service)
        elif event.kind == "clear":
            world.command("quarantine", "clear", event.service, "--reason", "a story")
        elif event.kind == "rollback":
            world.command("rollback", event.service, "--reason", "a story")
        elif event.kind == "restore":
            for approval in world.get("/approvals?state=pending")["items"]:
                if approval["kind"] == "rollback_service" and approval["target"] in self.story.application(
                    event.service
                ):
                    world.command("approvals", "grant", approval["id"], "--reason", "a story")
        else:
            for approval in world.get(f"/approvals?state=pending&target={event.service}")["items"]:
                world.command("approvals", event.value, approval["id"], "--reason", "a story")

    def _catch_up(self):
        """The plane retries a declared or followed release, and so does the twin."""
        for name in [each for each in self._unpulled if not (self._registry_down or self.oracle.is_stopped(each))]:
            build = self._unpulled.pop(name)
            for member in self.story.application(name):
                self.world.twin.up(self.story.shape(member), build)

    def _end(self, event):
        if event.kind != "freeze":
            self.world.end(event)
            self._registry_down &= event.kind != "registry_outage"
        elif self.oracle.plane_works:
            self.world.command("freeze", "off", "--reason", "a story")
        else:
            return
        self.oracle.ended(event)
        self._catch_up()
