"""Guarantee 4 for the two accounts that people read: a request's effect, and the outcome of a failed release.

Both are read from the public API, and compared field by field with what the simulated world has logged.
"""

import math
import re
from collections import defaultdict
from datetime import datetime

from tests.histories.guarantees.history import History
from tests.histories.guarantees.story import SWARM

SLACK_S = 12  # the world's data is sampled at each step
ROLLING_S = 60  # in which Swarm replaces the tasks of a service
BY_PERSON = {"vote", "restore"}


def _time(text):
    return datetime.fromisoformat(text).timestamp() if text else math.inf


def _build_of(name):
    """The number of the build that a version's short name means."""
    return int(re.search(r"(\d+)(?:\.0|-[a-z]+-\d)", name)[1])


class AuditedHistory(History):
    """A history that also notes when acknowledged writes leave the live data."""

    def __init__(self, story, world):
        super().__init__(story, world)
        self.checked = {"effects": 0, "restores": 0, "outcomes": 0}
        self._live, self._gone_at = defaultdict(set), defaultdict(dict)  # by service, and by the number of a write

    def _approve_fixes(self):
        """It is called at each step. A restore empties the data first, so a write that returns does not count."""
        super()._approve_fixes()
        for name, data in self.world.managed.applications.items():
            gone_at = dict.fromkeys(self._live[name], self.world.now()) | self._gone_at[name]
            self._gone_at[name] = {number: at for number, at in gone_at.items() if number not in data.writes}
            self._live[name] = set(data.writes)

    def _removals(self):
        """Yield each time at which writes have left a service's data, with the time of the oldest."""
        for name, gone_at in self._gone_at.items():
            acknowledged = self.world.managed.applications[name].acknowledged
            for at in set(gone_at.values()):
                yield at, name, min(acknowledged[number][0] for number in gone_at if gone_at[number] == at)

    def false_accounts(self):
        actions = [each | self._effect_of(each) for each in self.world.get("/actions?limit=500")["items"]]
        begun = [each for each in actions if each["started_at"]]
        self.checked["effects"] += len(begun)
        return [
            *self._unshown_stops(begun),
            *self._unshown_restores(begun),
            *self._beyond_approval(begun),
            *self._false_outcomes(),
        ]

    def _effect_of(self, action):
        """That of its approval, if a person has seen one."""
        topic, record = (
            ("approvals", action["approval_id"]) if action["approval_id"] else ("decisions", action["decision_id"])
        )
        evidence = self.world.get(f"/{topic}/{record}")["evidence"]
        effect = evidence.get("effect", {})
        for field in effect.keys() & {"stops", "restores"}:  # a companion has the name of its Compose project too
            effect[field] = [name.removeprefix("shop-") for name in effect[field]]
        return {"effect": effect, "application": evidence.get("application", {}).get("id")}

    def _running(self, actions, at):
        return [each for each in actions if _time(each["started_at"]) - 1 <= at <= _time(each["finished_at"]) + SLACK_S]

    def _unshown_stops(self, actions):
        for stop in self.world.interruptions:
            running = self._running(actions, stop.at)
            named = {name for each in running for name in (each["target"], *each["effect"].get("stops", ()))}
            if self.story.platform == SWARM:  # it goes on replacing tasks after the action has ended
                named |= {each["target"] for each in actions if 0 < stop.at - _time(each["finished_at"]) < ROLLING_S}
            if running and stop.service not in named:
                yield f"{stop} is not in the effect of {[each['id'] for each in running]}"

    def _unshown_restores(self, actions):
        """A deploy may restore the copy that it has just taken."""
        for at, name, oldest_write in self._removals():
            running, sharing = self._running(actions, at), {name, *self.story.application(name)}
            since = [
                each["effect"].get("copied_at", 0) / 1e6
                for each in running
                if sharing & set(each["effect"].get("restores", ()))
            ]
            since += [
                _time(each["started_at"])
                for each in running
                if each["kind"] == "deploy_service" and name in each["effect"].get("stops", ())
            ]
            self.checked["restores"] += bool(running)
            if running and not any(time <= oldest_write + SLACK_S for time in since):
                shown = [each["effect"] for each in running]
                yield f"{name} lost its writes since {oldest_write} at {at}, beyond {shown}"

    def _beyond_approval(self, actions):
        """One member's approval covers the others."""
        for action in (each for each in actions if each["application"] and not each["approval_id"]):
            same = (
                each
                for each in actions
                if (each["application"], each["kind"]) == (action["application"], action["kind"])
            )
            approved = [each["effect"] for each in same if each["approval_id"]]
            for field in ("moves", "stops", "restores") if approved else ():
                if more := set(action["effect"].get(field, ())).difference(*(each.get(field, ()) for each in approved)):
                    yield f"{action['id']} {field} {more}, which no approval of its application has shown"

    def _false_outcomes(self):
        for incident in self.world.get("/incidents")["items"]:
            if outcome := self.world.get(f"/incidents/{incident['id']}")["outcome"]:
                self.checked["outcomes"] += 1
                false = [field for field, is_true in self._fields(outcome).items() if not is_true]
                yield from (f"{incident['id']} has a false {field}: {outcome}" for field in false)

    def _fields(self, outcome):
        name, kinds = outcome["service"], {kind for event in self.story.events for kind in event.kinds}
        released = (build for member in self.story.application(name) for build in self._builds[member])
        build = next((each for each in released if each.number == _build_of(outcome["version"])), None)
        was_disturbed = any(event.kind != "release" for event in self.story.events_of(name)) or self.story.dependencies(
            name
        )
        by_command = self.story.shape(name).released_by == "hand" and kinds & {"release", "revert"}
        return {
            "version": build is not None,
            "service": build is None or build.behaviour != "good" or was_disturbed or len(self._builds[name]) > 2,
            "runs": all(self._may_run(member, outcome) for member in outcome["runs"]),
            "later_writes": "volume_prune" in kinds
            or all(self._has_copy(*each) for each in outcome["later_writes"].items()),
            "deployed_by": {"a": by_command, "": True}.get(
                outcome["deployed_by"], kinds & {"outside_release", "edit", "recreate"}
            ),
            "rolled_back_by": outcome["rolled_back_by"] in ("", "a" * ("rollback" in kinds)),
            "approved_by": outcome["approved_by"] in ([], ["a"] * bool(kinds & BY_PERSON)),
        }

    def _may_run(self, name, outcome):
        running = {run.build.number for run in self.world.runs(name)}
        named = [*outcome["runs"][name].split(" and "), outcome["rolling_out"].get(name)]
        return running <= {_build_of(version) for version in named if version}

    def _has_copy(self, name, snapshot):
        return any(
            each["id"] == snapshot and each["replaced"]
            for each in self.world.get(f"/services/{name}/snapshots")["items"]
        )
