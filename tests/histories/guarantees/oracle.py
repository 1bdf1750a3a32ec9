"""The four guarantees, judged from the world's replicas, the messages received and the public API.

It imports nothing from the product. Every exemption here is listed in docs/explanation/guarantees.md.
"""

import math
import re
import shlex
from collections import Counter, defaultdict
from dataclasses import dataclass
from datetime import datetime
from itertools import pairwise

from tests.histories.guarantees.configuration import ALERT, ALERT_FOR_S, JOBS_PER_REPLICA
from tests.histories.guarantees.story import COMPOSE, DATABASES, KINDS, KUBERNETES, MIGRATION_S, PROCESS, SWARM
from tests.histories.guarantees.world import Build

PAGE_S, FROZEN_PAGE_S, ALLOWANCE_S, WATCH_S = 60, 300, 900, 300
SNAPSHOT_S, SAVE_S = 600, 60
UNSEEN_S = 30  # a run that is ready for less may fall between two probes
RECYCLES_SEEN_S = 65  # two exits, and an observation
PROBES_S = 20  # the plane's own check fails at the second probe
BACK_WITHIN_S = {20: 60, 3: 360}  # after a fault of a minute, by the restarts allowed in an hour
DELIBERATE = {"stop", "pause", "remove"}
HARMLESS = {"pause", "stop_one", "recycling", "load", "vote", "freeze", "prune", "plane_outage", "registry_outage"}
HARMLESS |= {"extra_network", "rename_network", "invalid_entry"}
UNOBSERVABLE = {"engine_outage", "lost_route"}
RELEASES = {"release", "outside_release", "edit", "revert"}
BAD_BUILDS = {"crash", "late", "quits", "mute", "breaks"}
BY_HAND = {"rollback", "clear", "stop", "recreate", "outside_release", "revert"}  # each may start a build of its choice
RULES = {
    "silent_outage": 1,
    "silent_store": 1,
    "needless_page": 1,
    "killed_start": 2,
    "killed_serving": 2,
    "undone_stop": 2,
    "not_selected": 2,
    "wrong_migration": 2,
    "damaged_data": 2,
    "lost_write": 2,
    "worse_than_twin": 2,
    "unsettled": 3,
    "slow_recovery": 3,
    "not_scaled": 3,
    "restless": 3,
    "exception": 3,
    "unjudged": 3,
    "split_application": 3,
    "wrong_target": 4,
    "disagreement": 4,
    "stale_incident": 4,
    "false_status": 4,
    "false_resolve": 4,
    "false_success": 4,
    "false_failure": 4,
    "bad_step": 4,
    "stale_cause": 4,
    "stale_request": 4,
    "unnamed_version": 4,
    "repeated_message": 4,
    "unquiet": 1,
    "closed_window": 2,
    "unnamed_step": 4,
}  # with the guarantee that each checks


@dataclass(frozen=True)
class Finding:
    rule: str
    service: str
    text: str

    def __str__(self):
        return f"guarantee {RULES[self.rule]}, {self.rule}: {self.service} {self.text}"


@dataclass
class Outage:
    since: float
    due: float
    started: bool = False
    judged: bool = False


def _time(text):
    return datetime.fromisoformat(text).timestamp() if text else math.inf


class Oracle:
    def __init__(self, story, world):
        self.story, self.world, self.findings, self._began = story, world, [], world.now()
        self._services = [shape for shape in story.shapes if not shape.job]
        self._periods = {}  # by event: its beginning and end
        self._states = defaultdict(list)  # by service: each change, as (time, its runs)
        self._outages, self._settled, self._settled_at, self._lines = {}, (), math.inf, []
        self._lag_s = self.story.observation_s + world.slack_s
        self.observe()

    def began(self, event):
        self._periods[event] = self.world.now(), math.inf if event.lasts_s else self.world.now()
        self._lines.append((self.world.now(), f"== {event}"))

    def ended(self, event):
        if event in self._periods:
            self._periods[event] = self._periods[event][0], self.world.now()
            self._lines.append((self.world.now(), f"== end of {event.kind} {event.service}"))
        if event.kind == "power_cut":
            self._check_reboot(*self._periods[event])

    def _check_reboot(self, first, last):
        """A replica that the plane had stopped returns without the plane, if its twin does."""
        for name in {stop.service for stop in self.world.interruptions if stop.at >= first and stop.phase == "serving"}:
            twin = any(run.ready and last - run.started_at > PAGE_S for run in self.world.runs(name, twin=True))
            returned = any(self._runs_between(name, last - 120, last))
            returns = self.story.shape(name).restart_policy and not self._stops_for_snapshot(self.story.shape(name))
            self._require(returned or not (returns and twin), "worse_than_twin", name, "stays down after a reboot")

    @property
    def plane_works(self):
        return not self._kinds("") & {"plane_outage", "store_outage"}

    def is_stopped(self, name):
        return bool(self._kinds(name) & DELIBERATE)

    def _kinds(self, name, since=None, until=math.inf):
        """The kinds of its own and the fleet's events that last now, or that overlap with this period."""
        since = self.world.now() + 0.001 if since is None else since
        overlapping = (event for event, (first, last) in self._periods.items() if first <= until and last >= since)
        owner = name and self.story.shape(name).image_of  # its releases are those of this one too
        own = (
            each
            for each in overlapping
            if each.service in (name, "") or (each.service, each.kind) == (owner, "release")
        )
        return {kind for event in own for kind in event.kinds}

    def _kinds_needed(self, name, *period):
        """Those of its dependencies."""
        return {kind for each in self.story.dependencies(name) for kind in self._kinds(each, *period)}

    def _runs_between(self, name, since, until=math.inf):
        states = self._states[name]
        first = max((index for index, (at, _) in enumerate(states) if at <= since), default=0)
        return [runs for at, runs in states[first:] if at <= until] or [states[0][1]]

    def _ready_between(self, name, since, until=math.inf):
        return [sum(run.ready for run in runs) for runs in self._runs_between(name, since, until)]

    def _is_steady(self, name):
        """Ready throughout the last watch. The restarts of a build that keeps crashing may fall between samples."""
        crashes = any(run.build.behaviour == "late" for run in self.world.runs(name))
        return all(self._ready_between(name, self.world.now() - WATCH_S)) and not crashes

    def _require(self, holds, rule, name, text):
        if not holds and all((each.rule, each.service) != (rule, name) for each in self.findings):
            self.findings.append(Finding(rule, name, text))
            self._lines.append((self.world.now(), f"!! {self.findings[-1]}"))

    def _open_incidents(self):
        return [self.world.get(f"/incidents/{each['id']}") for each in self.world.get("/incidents?state=open")["items"]]

    def _pages(self):
        return [
            (at, each)
            for at, each in self.world.messages
            if each["severity"] == "critical" and not each["resolved"]
            if each["code"] != "started_without_data"  # it stands for no outage, and has its own rules
        ]

    def observe(self):
        for shape in self._services:
            runs, states = self.world.runs(shape.name), self._states[shape.name]
            if not states or states[-1][1] != runs:
                states.append((self.world.now(), runs))
            self._follow_outage(shape, runs)
            alone = shape.volume and shape.replicas == 1 and not (shape.autoscaled or "order" in dict(shape.rollout))
            doubled = alone and self.story.platform == COMPOSE and len(runs) > 1
            self._require(not doubled, "damaged_data", shape.name, "runs twice on its volume")

    def _follow_outage(self, shape, runs):
        now, kinds = self.world.now(), self._kinds(shape.name)
        serves = (any(run.ready for run in runs) or self._served_briefly(shape)) and not kinds & UNOBSERVABLE
        lag = self.story.observation_s
        outages = (period for event, period in self._periods.items() if event.kind == "engine_outage")
        last_seen = {
            kind for first, last in outages if last > now for kind in self._kinds(shape.name, first - lag, first)
        }
        if serves or (kinds | last_seen) & DELIBERATE or not self.plane_works:
            self._outages.pop(shape.name, None)
            return
        outage = self._outages.setdefault(shape.name, Outage(now, now + PAGE_S))
        outage.due = max(outage.due, self.world.killed_at + PAGE_S)  # as after any other outage of the plane
        if runs and shape.probed_by and (not outage.started or now <= outage.since + self.story.observation_s):
            newest = max(run.started_at for run in runs)
            known = (run for _, each in self._states[shape.name] for run in each if run.started_at == newest)
            outage.started = not any(run.ready for run in known)  # else its restart is the first start
            outage.due = max(outage.due, newest + shape.start_period_s)
        states = self._states[shape.name]
        began = states[1:] and states[-1][0] == now and not states[-2][1]  # the stop has ended since the last sample
        if self._stops_for_snapshot(shape) and (not runs or began) and self._kinds(shape.name, 0) & {"release"}:
            due = min(min((run.started_at for run in runs), default=now) + PAGE_S, outage.since + SNAPSHOT_S)
            outage.due = max(outage.due, due) if self._is_copying() else outage.due
        if "freeze" in kinds:
            outage.due = max(outage.due, min(now, outage.since + FROZEN_PAGE_S))
        own_probes = shape.probed_by == "plane" or self.story.platform == PROCESS
        if not outage.judged and now > outage.due + self.story.observation_s + self._lag_s + PROBES_S * own_probes:
            outage.judged = True
            missing = self._missing_page(shape)
            self._require(not missing, "silent_outage", shape.name, f"is out for {now - outage.since:.0f} s, {missing}")

    def _served_briefly(self, shape):
        """It has recovered and been replaced between two samples."""
        if shape.name not in self._outages:
            return False
        since = max(self._outages[shape.name].since, self.world.now() - self.world.slack_s)
        ended = (each for each in self.world.interruptions if (each.service, each.phase) == (shape.name, "serving"))
        needs = not shape.needs or any(run.ready for run in self.world.runs(shape.needs))
        return needs and any(each.at > since for each in ended)

    def _stops_for_snapshot(self, shape):
        members = self.story.application(shape.name)
        return shape.is_companion or any("snapshot" in dict(self.story.shape(name).rollout) for name in members)

    def _is_copying(self):
        return any(
            each["kind"] in ("deploy_service", "rollback_service")
            for each in self.world.get("/actions?state=running")["items"]
        )

    def _missing_page(self, shape):
        if self._was_warned_of_guess(shape):
            return ""
        listing = [each for each in self._open_incidents() if shape.name in _members(each)]
        incidents = [each for each in listing if shape.name in _failing(each)] or listing  # a crash loop is up at times
        if len(incidents) != 1:
            return f"in {len(incidents)} open incidents"
        if all(each["key"] != incidents[0]["key"] for _, each in self._pages()):
            return "and its incident has not paged"
        since, paged = self._outages[shape.name].since, {each["key"] for _, each in self._pages()}
        merged = (each for at, each in self.world.messages if at >= since and each["code"] == "incident_merged")
        keys = {incidents[0]["key"], *paged.intersection(each["key"] for each in merged)}
        first = since - self._lag_s if self._had_recovered(shape.name, since) else 0
        texts = (each["summary"] for at, each in self.world.messages if each["key"] in keys and at >= first)
        return "" if any(re.search(rf"\b{shape.name}\b|\d+ more", text) for text in texts) else "and no page names it"

    def _had_recovered(self, name, until):
        """Whether it had served for so long that a person takes an earlier page to be dealt with."""
        since = until - 2 * PAGE_S - self._lag_s
        unseen = self._kinds(name, since, self.world.now()) & {*UNOBSERVABLE, "store_outage", "plane_outage"}
        runs, *later = self._runs_between(name, since, until - 1)
        return any(run.ready for run in runs) and not (later or unseen)

    def _was_warned_of_guess(self, shape):
        """Nothing tells the plane whether a container without a restart policy was meant to end."""
        if self.story.platform != COMPOSE or shape.restart_policy or self.world.runs(shape.name):
            return False
        restarts = (first for event, (first, _) in self._periods.items() if event.value == "restart")
        if any(0 <= self._states[shape.name][-1][0] - at <= self._lag_s for at in restarts):  # the engine ended it
            return False
        return any(each["service"] == shape.name and each["code"] == "taken_for_job" for _, each in self.world.messages)

    def _is_as_declared(self, shape, for_s=0):
        states = self._runs_between(shape.name, self.world.now() - for_s)
        stopped = "stop_one" in self._kinds(shape.name)
        recent = self._kinds(shape.name, self.world.now() - for_s - 30)
        crashes = "failing_starts" in recent or any(run.build.behaviour == "late" for runs in states for run in runs)
        if "recycling" in recent and not crashes:  # its runs are new, and as good
            states = list({tuple((run.build, run.ready) for run in runs): runs for runs in states}.values())
        ready = len(states[0]) >= shape.replicas - stopped and all(run.ready for run in states[0])
        ready = ready and all(run.build.behaviour != "errors" for run in states[0])
        return len(states) == 1 and ready and len({run.build for run in states[0]}) == 1

    def _needed(self, shape):
        loads = [each.value for each in self.story.events if (each.kind, each.service) == ("load", shape.name)]
        return loads[-1] // JOBS_PER_REPLICA if loads else shape.replicas

    def is_at_rest(self):
        """Whether waiting longer is not needed to judge guarantee 3."""
        calm = all(self._is_as_declared(each, 160) or self._kinds(each.name) & DELIBERATE for each in self._services)
        pending = ("/incidents?state=open", "/watches?state=running", "/actions?state=running")
        if not calm or any(self.world.get(path)["items"] for path in pending):
            return False
        return all(each["state"] != "waiting" for each in self.world.get("/updates")["items"])

    def is_settling(self):
        """Whether a release that had to wait for others is under way, or a service has only just recovered."""
        running = (
            each for path in ("actions", "watches") for each in self.world.get(f"/{path}?state=running")["items"]
        )
        releases = any(each["kind"] == "deploy_service" and not each.get("paused") for each in running)
        recovered = any(self._is_as_declared(each) and not self._is_as_declared(each, 60) for each in self._services)
        return (releases or recovered) and not self._open_incidents()

    def delays_fix(self):
        """Whether an update waits for the start allowance of a replica that it would replace."""
        return any("start allowance" in each["reason"] for each in self.world.get("/updates")["items"])

    def check_settled(self):
        incidents = self._open_incidents()
        reported = set().union(*map(_members, incidents))
        running = self.world.get("/actions?state=running")["items"]
        paused = {each["target"] for each in running if each["paused"]}
        # The incident of another member has ended the wait for this one's allowance.
        young = (each["target"] for each in running if self.world.now() - _time(each["at"]) < ALLOWANCE_S)
        paused |= {name for name in young if reported.intersection(self.story.application(name))}
        pending = self.world.get("/approvals?state=pending")["items"]
        paused |= {each["target"] for each in pending if each["kind"] == "deploy_service"}
        for shape in self._services:
            name, kinds = shape.name, self._kinds(shape.name)
            if name in reported or kinds & DELIBERATE or self._was_warned_of_guess(shape):
                continue
            runs = self.world.runs(name)
            held = (name in paused or "freeze" in kinds) and sum(run.ready for run in runs) >= shape.replicas
            # Its exits with 0 count only in a watch, and none can judge it while its dependency is down.
            held = held or (shape.needs in reported and any(run.build.behaviour == "quits" for run in runs))
            # Without a playbook, an alert pages and opens no incident. `_check_answers` requires that page.
            held = held or (self.story.monitoring and self._only_errors(name, self.world.now()))
            settled = self._is_as_declared(shape, 60)
            shrinks = shape.autoscaled and len(runs) > self._needed(shape)
            self._settled += (name,) * (settled and not shrinks)
            self._require(settled or held, "unsettled", name, f"has no incident, and runs {_shown(runs)}")
        self._settled_at = self.world.now()

    def _only_errors(self, name, at):
        """Whether every request has failed for so long that the plane has the evidence of an alert."""
        since = at - ALERT_FOR_S - 2 * self._lag_s
        statuses = {status for when, status in self.world.requests[name] if since <= when <= at}
        return statuses == {500} and "plane_outage" not in self._kinds("", since, at)

    def _check_answers(self, shape, actions):
        """Guarantee 4 by requests: a service that answers only with errors is not verified, resolved or up."""
        name = shape.name
        for watch in self.world.get(f"/watches?state=success&target={name}&limit=500")["items"]:
            failed = self._only_errors(name, _time(watch["ended_at"]))
            self._require(not failed, "false_success", name, f"passed {watch['id']} while every request failed")
        for at, message in self.world.messages:
            resolved = message["code"] == "incident_resolved" and message["service"] == name
            self._require(not (resolved and self._only_errors(name, at)), "false_resolve", name, message["summary"])
        if self._only_errors(name, self.world.now()):
            view = self.world.get(f"/services/{name}")
            named = not self.story.monitoring or [each["name"] for each in view["alerts"]] == [ALERT]
            self._require(view["status"] != "up" and named, "false_status", name, f"fails, and is {view['reason']}")
            paged = any(page["service"] == name for _, page in self._pages())
            self._require(paged, "silent_outage", name, "fails every request, and nobody is paged")
        for each in actions:
            if (each["kind"], each["target"], each["state"]) == ("rollback_service", name, "succeeded"):
                restored = self._builds_at(shape, _time(each["finished_at"]) + self._lag_s)
                released = self._kinds(name, _time(each["at"]), _time(each["finished_at"]) + self._lag_s) & RELEASES
                wrong = {build.behaviour for build in restored} == {"errors"} and not released
                self._require(not wrong, "wrong_target", name, f"went back to {restored}, which answers with errors")

    def check_end(self):
        actions = self.world.get("/actions?limit=500")["items"]
        for each in actions:
            text = f"{each['kind']} {each['target']} {each['params']} by {each['source']}: {each['state']}"
            self._lines.append((_time(each["at"]), f"-> {text}, {each['detail']}"))
        incidents = self._open_incidents()
        self._check_interruptions(actions)
        self._check_stops(actions)
        self._check_abandoned(actions)
        self._check_snapshots(actions, incidents)
        self._check_writes()
        self._check_messages()
        self._check_causes()
        self._check_observability()
        self._check_attribution()
        self._check_failed_returns(actions)
        self._check_requests()
        self._check_repetition()
        self._check_watches(actions)
        for shape in self._services:
            if shape.selected and all(each["name"] != shape.name for each in self.world.get("/services")["items"]):
                self._require(self.is_stopped(shape.name), "silent_outage", shape.name, "is no longer managed")
                continue
            self._require("namesake" not in self._kinds(shape.name), "not_selected", shape.name, "is still managed")
            if shape.listens or self.story.monitoring:
                self._check_answers(shape, actions)
            self._check_found_down(shape)
            self._check_titles(shape)
            self._check_second_try(shape, actions)
            self._check_unwarned_return(shape, actions)
            self._check_rare_crashes(shape)
            self._check_recreation(shape)
            self._check_moved_data(shape)
            self._check_stray_data(shape, actions)
            self._check_quiet(shape, actions)
            self._check_recovery(shape)
            self._check_fix(shape, actions)
            self._check_load(shape)
            self._check_targets(shape, actions)
            self._check_verdicts(shape, incidents)
            self._check_final_state(shape, incidents, actions)
        for shape in (each for each in self.story.shapes if each.image_of):
            self._check_migrations(shape, actions) if shape.job else self._check_together(shape, incidents, actions)
        taken = set()  # incidents may share a step, such as the end of a freeze, which works only once
        for incident in incidents:
            self._check_step(incident, taken)

    def _is_undeclared(self, shape):
        """Whether its file has named another build since the registry went down."""
        since = min(first for each, (first, _) in self._periods.items() if each.kind == "registry_outage") - WATCH_S
        return shape.released_by == "file" and bool(self._kinds(shape.name, since) & RELEASES)

    def _is_split(self, name):
        return (
            len({run.build for each in self.story.application(name) for run in self.world.runs(each)})
            > 1
            < len(self.story.application(name))
        )

    def _may_be_split(self, name):
        """The build of a member without a replica cannot be seen."""
        others = (each for each in self.story.application(name) if each != name)
        return self._is_split(name) or not all(map(self.world.runs, others))

    def _shares_failed_snapshot(self, name):
        """It stays on the build of a member that has never been ready on it, until their restore is approved."""
        others = [self.story.shape(each) for each in self.story.application(name) if each != name]
        unready = any(self._never_ready(each.name) & {run.build for run in self.world.runs(name)} for each in others)
        failing = {each.name for each in others if not self._is_as_declared(each)}
        pending = self.world.get("/approvals?state=pending")["items"]
        restores = any(each["target"] in failing and "snapshot" in each["params"] for each in pending)
        return (unready or restores) and self._stops_for_snapshot(self.story.shape(name))

    def _never_ready(self, name):
        """The builds that it runs, and has never been ready on."""
        proven = {run.build for _, runs in self._states[name] for run in runs if run.ready}
        return {run.build for run in self.world.runs(name)} - proven

    def _has_failed_dependant(self, name):
        """A dependant has failed its release, and has not served steadily since."""
        dependants = (each for each in self._services if name in self.story.dependencies(each.name))
        failing = [each.name for each in dependants if not self._is_as_declared(each, 2 * WATCH_S + 60)]
        texts = [each["text"] for _, each in self.world.messages if each["service"] == name]
        return any(f"its dependant {each} " in text for each in failing for text in texts)

    def _is_behind_its_job(self, name, *, of_last_run=False):
        """It runs an earlier build than a migration job has, and nothing says that this is safe."""
        members = self.story.application(name)
        if not any(each.job and each.image_of in members for each in self.story.shapes):
            return False
        outside = self.story.has_data_elsewhere(name)
        outside = outside or any(each.job and each.image_of and not each.volume for each in self.story.shapes)
        restored = self._stops_for_snapshot(self.story.shape(name)) and not outside  # its job may have changed that
        unsafe = not (restored or self._is_reversible(members))
        newest = max(each.number for each in self.world.jobs())
        runs = next(runs for _, runs in reversed(self._states[name]) if runs) if of_last_run else self.world.runs(name)
        return unsafe and any(run.build.number < newest for run in runs)

    def _is_reversible(self, names):
        return all(("reversible", True) in self.story.shape(name).rollout for name in names)

    def _check_together(self, shape, incidents, actions):
        """Those that share an image end on one build. Undisturbed, the second follows the first at once."""
        names = self.story.application(shape.name)
        told = (
            any(_members(each) & set(names) for each in incidents)
            or self.world.get("/approvals?state=pending")["items"]
        )
        kinds = {kind for name in names for kind in self._kinds(name, 0) | self._kinds_needed(name, 0)}
        held = any(
            self._kinds(name) & {*DELIBERATE, *UNOBSERVABLE, "freeze", "registry_outage", "stop_one"} for name in names
        )
        self._require(
            not self._is_split(shape.name)
            or told
            or held
            or "rollout" in kinds
            or self._went_back_alone(names, actions),
            "split_application",
            shape.name,
            "ends on another build",
        )
        changes = [each for each in actions if each["target"] in names and each["kind"] != "restart_service"]
        last = {each["target"]: each for each in sorted(changes, key=lambda each: each["at"])}
        clean = all(each["state"] == "succeeded" and each["source"] != "operator" for each in changes)
        back = clean and len(last) == len(names) and all(each["kind"] == "rollback_service" for each in last.values())
        self._require(not (back and self._is_split(shape.name)), "wrong_target", shape.name, "goes back by itself")
        left = [each["id"] for each in changes if each["kind"] == "rollback_service" and "not begun" in each["detail"]]
        alone = left and ("restore" in kinds or kinds <= {"release", "rollback", "rollout", "vote", "plane_outage"})
        self._require(not alone, "split_application", shape.name, f"waited in vain for a member in {left}")
        waits = [str(self.world.get(f"/services/{name}/rollout")) for name in names]
        rollbacks = (each for each in changes if (each["kind"], each["state"]) == ("rollback_service", "running"))
        stuck = [each["id"] for each in rollbacks if self.world.now() - _time(each["started_at"]) > ALLOWANCE_S]
        self._require(not stuck or self._is_hindered(names), "unsettled", shape.name, f"still waits in {stuck}")
        deadlock = all(any(f"waiting for {other} to" in each for other in names) for each in waits)
        self._require(not deadlock, "split_application", shape.name, "and its members wait for each other")
        needed = (each for each in self.story.events if each.service not in names and each.value != "good")
        kinds |= {"failure" for each in needed if each.service in self.story.dependencies(shape.name)}
        if kinds == {"release", "plane_outage"} and not self.story.shape(shape.image_of).pause_s:
            first = [{run.build: at for at, runs in reversed(self._states[name]) for run in runs} for name in names]
            slow = [each for each in first[0].keys() & first[1].keys() if abs(first[0][each] - first[1][each]) > 200]
            slow = [each for each in slow if each.behaviour != "mute"]  # the second awaits the readiness of the first
            outages = any(each.kind == "plane_outage" for each in self.story.events)
            self._require(not slow or outages, "split_application", shape.name, f"takes {slow} apart from {names[0]}")

    def _is_hindered(self, names):
        """Whether a fault of these services, or of their dependencies, has lasted until the last 15 minutes."""
        since = self.world.now() - ALLOWANCE_S
        return any((self._kinds(name, since) | self._kinds_needed(name, since)) - {"plane_outage"} for name in names)

    def _went_back_alone(self, names, actions):
        """Whether a person has rolled back a member after the verdict on its last deploy."""
        passed = self.world.get("/watches?state=success&limit=500")["items"]
        deployed = max(
            (each["at"] for each in actions if each["kind"] == "deploy_service" and each["target"] in names), default=""
        )
        by_hand = (each for each in actions if (each["kind"], each["source"]) == ("rollback_service", "operator"))
        return any(
            watch["service"] == each["target"] in names and deployed < watch["at"] < watch["ended_at"] < each["at"]
            for each in by_hand
            for watch in passed
        )

    def _check_migrations(self, job, actions):
        """It runs before any replica of its build, is never stopped, and runs again only after a cancelled update."""
        runs = self.world.jobs()
        ran = {
            run.build for name in self.story.application(job.image_of) for _, each in self._states[name] for run in each
        }
        self._require(ran <= set(runs), "wrong_migration", job.name, f"has not run for {ran - set(runs)}")
        repeated = len(runs) > len(set(runs)) and all(each["state"] != "failed" for each in actions)
        self._require(not repeated, "wrong_migration", job.name, f"has run for {runs}")
        owner = self.story.shape(job.image_of)
        undisturbed = all(each.kind in ("release", "rollback") for each in self.story.events)
        self._require(len(runs) == len(set(runs)) or not undisturbed, "wrong_migration", job.name, f"ran for {runs}")
        own = [each for each in actions if each["target"] == owner.name and each["kind"] != "restart_service"]
        reverted = own and all(each["state"] == "failed" and "ran its job" in each["detail"] for each in own)
        if reverted and self._is_behind_its_job(owner.name) and ("reversible", True) not in owner.rollout:
            told = any(_members(each) & set(self.story.application(owner.name)) for each in self._open_incidents())
            self._require(
                told or self._kinds(owner.name, 0) & DELIBERATE, "wrong_migration", owner.name, "is unchecked"
            )
        ended = own and all(each["state"] in ("succeeded", "failed") for each in own)
        if ended and hasattr(self.world, "installed") and not self._is_reversible([owner.name]):
            kept = {build for name in self.story.application(owner.name) for build in self.world.installed(name)}
            left = set(self.world.installed(job.name)) - kept
            if job.own_image and not self._was_warned_after_prune(job):
                left |= {self.world.tagged(job) or runs[-1]} - kept  # Compose pulls a missing image
            self._require(not left, "wrong_migration", job.name, f"would migrate a restored backup again, as {left}")
        kinds = {each.kind for each in self.story.events}
        if kinds - {"job_create"} == {"job_prune", "release"}:
            notified = any(job.name in each["text"] for _, each in self.world.messages)
            self._require(own or notified, "unsettled", owner.name, "is not updated, and nobody is notified")
            waits = "job_create" not in kinds
            self._require(own or waits, "unsettled", owner.name, "is not updated, although its job has a container")
        stopped = any(each.service == job.name for each in self.world.interruptions)
        self._require(not stopped, "wrong_migration", job.name, "was stopped")

    def _was_warned_after_prune(self, job):
        """No tag protects an image from `prune --all`."""
        warned = any(f"later image of its job {job.name}" in each["text"] for _, each in self.world.messages)
        return warned and any(each.kind == "prune" for each in self.story.events)

    def _check_interruptions(self, actions):
        for stop in (each for each in self.world.interruptions if each.service in self._states):
            shape, age_s = self.story.shape(stop.service), stop.at - stop.started_at
            self._require(stop.phase != "on damaged data", "damaged_data", shape.name, "was started in a restore")
            self._require(stop.phase != "beside another server", "damaged_data", shape.name, "runs twice on its volume")
            fits = stop.phase != "on unfit data" or self._had_chosen_build(shape.name, stop.at)
            self._require(fits, "damaged_data", shape.name, f"{stop.build.tag} was started on data of another build")
            warnings = (each["text"] for _, each in self.world.messages if each["severity"] == "warning")
            told = shape.saves_s > SAVE_S and any("was killed" in each for each in warnings)
            self._require(stop.phase != "saving" or told, "damaged_data", shape.name, "was killed while it saved")
            recent = [
                each
                for each in actions
                if each["target"] == stop.service
                and _time(each["started_at"]) - 1 <= stop.at <= _time(each["finished_at"]) + self.world.slack_s
            ]
            asked = self._kinds(stop.service, stop.at - 30, stop.at) & {"rollout", "vote"}
            if asked or any(each["source"] == "operator" and _time(each["at"]) > stop.started_at for each in recent):
                continue
            earlier = {
                run for runs in self._runs_between(shape.name, 0, stop.at) for run in runs if run.build == stop.build
            }
            release = not any(run.ready for run in earlier)
            replicas = max(len(earlier.intersection(runs)) for runs in self._runs_between(shape.name, 0, stop.at))
            kinds = {each["kind"] for each in recent}
            # A crash loop has no allowance. A new version, or an earlier one, may end that of a stable revision too.
            on_trial = release or kinds in ({"rollback_service"}, {"deploy_service"})
            sampled = sum(run.started_at < stop.started_at for run in earlier)
            keeps_crashing = on_trial and (sampled > replicas or stop.crashes > max(replicas, 1))
            keeps_crashing = keeps_crashing and age_s < 2 * self._longest_run_s(stop) + self._lag_s
            protected = (shape.volume or (release and self.story.may_hold_data(shape))) and not keeps_crashing
            visible = any(_time(each["finished_at"]) > stop.started_at for each in recent)  # else Swarm acted late
            seen_ready = any(
                run.ready and run.started_at == stop.started_at for run in self._runs_at(shape, stop.at - 1)
            )
            is_deploy = kinds == {"deploy_service"}
            protected = protected and not (is_deploy and (seen_ready or self._was_put_back(stop)))
            killed = stop.phase == "starting" and protected and visible and age_s < ALLOWANCE_S
            self._require(not killed, "killed_start", shape.name, f"{stop.build.tag} was stopped after {age_s:.0f} s")
            repaired = stop.phase == "serving" and kinds == {"restart_service"}
            reverted = any("reverted the replacement" in (each["detail"] or "") for each in recent)
            repaired = repaired and (seen_ready or not reverted)  # the extra copy of a change that has failed
            blind = self._kinds_needed(shape.name, stop.at - self._lag_s, stop.at) & UNOBSERVABLE
            blind = blind or (shape.needs and not shape.declares_need)
            repaired = repaired and not (blind and not all(self._ready_between(shape.needs, stop.at - PAGE_S, stop.at)))
            self._require(not repaired, "killed_serving", shape.name, f"was restarted at {stop.at - self._began:.0f} s")

    def _was_put_back(self, stop):
        """Whether the stopped build had been ready, and has not been since another build ran on its data."""
        runs = [run for each in self._runs_between(stop.service, 0, stop.started_at) for run in each]
        ready = [place for place, run in enumerate(runs) if run.ready and run.build == stop.build]
        return bool(ready) and any(run.build != stop.build for run in runs[ready[-1] :])

    def _had_chosen_build(self, name, at):
        """Whether by then a person had chosen a build of its application, or had accepted that one's data."""
        earlier = (event for event, (first, _) in self._periods.items() if first <= at)
        own = (each for each in earlier if each.service in self.story.application(name))
        return any(each.kind in BY_HAND or each.value in ("again", "accept") for each in own)

    def _check_writes(self):
        """Each acknowledged write ends in the live data or in a listed copy, unless a person removes that copy."""
        for shape in (each for each in self._services if "snapshot" in dict(each.rollout)):
            if lost := self.world.lost_writes(shape.name):
                at, build = lost[0]
                text = f"has lost {len(lost)} writes, which {build.tag} took from {at - self._began:.0f} s on"
                self._require(False, "lost_write", shape.name, text)

    def _check_snapshots(self, actions, incidents):
        """A run may take writes although it is not ready, and the data of the last good build stays within reach."""
        for shape in (each for each in self._services if "snapshot" in dict(each.rollout)):
            own = [each for each in actions if (each["kind"], each["target"]) == ("deploy_service", shape.name)]
            for deploy in (each for each in own if "restored its data" in each["detail"]):
                first, last = _time(deploy["started_at"]), _time(deploy["finished_at"])
                states = (each for name in self.story.application(shape.name) for each in pairwise(self._states[name]))
                runs = [(run, until) for (_, each), (until, _) in states for run in each if first <= until <= last]
                old = {run.build for each in self._runs_between(shape.name, 0, first) for run in each}
                ran_s = max((until - run.started_at for run, until in runs if run.build not in old), default=0)
                text = f"was restored unasked after a run of {ran_s:.0f} s"
                served = (until - run.started_at for run, until in runs if run.build not in old and run.ready)
                brief = ran_s < shape.start_period_s + 3 * PAGE_S and max(served, default=0) < UNSEEN_S
                self._require(brief, "damaged_data", shape.name, text)
            releases = [each for each in self.story.events if (each.kind, each.service) == ("release", shape.name)]
            self._check_offered_restore(shape)
            undisturbed = self._kinds(shape.name, 0) <= {"release", "plane_outage"} and releases[1:]
            fails = any(shape.name in _failing(each) for each in incidents)
            if undisturbed and fails and all(each.value in ("late", "crash") for each in releases):
                copies = self.world.get(f"/services/{shape.name}/snapshots")["items"]
                kept = any("@" not in each["version"] for each in copies)  # only the first build runs by its tag
                self._require(kept or not copies, "damaged_data", shape.name, "has lost the copy of its good build")

    def _check_moved_data(self, shape):
        """An image that may not find its data runs only after a person has agreed."""
        agreed = (first for each, (first, _) in self._periods.items() if each.value == "promote")
        runs = (run for each in self._runs_between(shape.name, 0, min(agreed, default=math.inf)) for run in each)
        moved = shape.volume and any(run.build.behaviour == "moves" for run in runs)
        self._require(not moved, "damaged_data", shape.name, "has taken an image with another volume unasked")

    def _check_stray_data(self, shape, actions):
        """A lost folder is reported, and holds up the plane unless it might be a drained spool."""
        name, kinds = shape.name, self._kinds(shape.name, 0)
        own = [each for each in actions if each["target"] == name]
        lost = "stray_data" in self._kinds(name)
        held = (
            not lost
            and kinds & {"drain", "replace_folder", "stray_data"}
            and not (self._is_as_declared(shape) and len(self.world.runs(name)) >= self._needed(shape))
        )
        self._require(not held, "slow_recovery", name, "is not served although its data is in place")
        if any(each.value == "in a stop" for each in self.story.events):
            created = self.world.managed.applications[name].stray_data != "in a stop"
            self._require(not created, "damaged_data", name, "got an empty folder while its own was being moved")
        ambiguous = shape.distroless and not (shape.mounts or shape.stable_inodes)
        doubtful = (shape.guarded and ambiguous) or "stray_data" in kinds
        waits = any(each["state"] == "running" for each in own) and not doubtful
        self._require(not (waits and kinds & {"drain", "replace_folder"}), "unsettled", name, "is not updated")
        warned = sum(each["code"] == "started_without_data" for _, each in self.world.messages)
        severities = {each["severity"] for _, each in self.world.messages if each["code"] == "started_without_data"}
        self._require(severities <= {"critical"}, "damaged_data", name, "has started without its data, without a page")
        had_backlog = shape.guarded and ambiguous and shape.content == "uploads"
        losses = sum(each.value == "moved" for each in self.story.events) * lost
        needless = shape.bind and warned > (losses or had_backlog)
        self._require(not needless, "needless_page", name, "is said to run without its data")
        if not lost:
            return
        since = min(first for each, (first, _) in self._periods.items() if each.kind == "stray_data")
        starts = {run.started_at for each in self._runs_between(name, since) for run in each}
        others = ("rollback", "stop", *["crash"] * shape.restart_policy)
        by_other = sum(each.kind in others for each in self.story.events)
        by_exec = not (shape.distroless or ("crash" in kinds and not shape.restart_policy))
        comparable = by_exec or (shape.visible and shape.stable_inodes)
        told = any(f"/srv/{name}" in each["text"] for _, each in self.world.messages)
        moved = any(each.value == "moved" for each in self.story.events)
        self._require(told or not moved, "damaged_data", name, "has lost its folder, and no message names that")
        unreported = moved and len(starts) > 1 and shape.bind != "ro" and warned < losses
        self._require(not unreported, "damaged_data", name, "has started without its data, and no message says so")
        deploys = {each["state"] for each in own if each["kind"] == "deploy_service" and _time(each["at"]) > since}
        if shape.content != "database" and ambiguous and "release" not in kinds:
            serves = self._is_as_declared(shape) and "running" not in deploys
            self._require(serves, "slow_recovery", name, "is held up by a folder without a database")
        elif comparable or "refill" not in kinds:
            self._require(len(starts) <= 1 + by_other, "damaged_data", name, "was started without its data")
            waited = "succeeded" not in deploys and (deploys != {"failed"} or shape.released_by == "hand")
            self._require(waited, "damaged_data", name, "has an update that did not wait for its data")
        for _, page in self._pages():
            starting = re.search("rollback|restart|promote", page["command"] or "")
            harms = "went missing" in (page["cause"] or "") and starting
            self._require(not harms, "bad_step", page["service"], f"offers a start without its data: {page['command']}")

    def _check_offered_restore(self, shape):
        if not DATABASES.get(shape.database) and self._kinds(shape.name, 0) <= {"release", "vote", "plane_outage"}:
            unfit = [build.tag for build, schema in self.world.copies(shape.name) if build.schema < schema]
            self._require(not unfit, "bad_step", shape.name, f"offers to start {unfit} on a copy with a later schema")
        pending = self.world.get("/approvals?state=pending")["items"]
        own = (each for each in pending if each["target"] in self.story.application(shape.name))
        if restores := [each for each in own if "restores the snapshot" in str(each)]:
            stored = {each["id"] for each in self.world.get(f"/services/{shape.name}/snapshots")["items"]}
            missing = not stored or any(each["params"].get("snapshot") not in {None, *stored} for each in restores)
            self._require(not missing, "bad_step", shape.name, "offers to restore a snapshot that is gone")

    def _check_stops(self, actions):
        for each in (each for each in actions if each["kind"] == "start_service" and each["started_at"]):
            at = _time(each["started_at"])
            stopped = self._kinds(each["target"], at, at) & {"stop", "pause"}
            self._require(not stopped, "undone_stop", each["target"], f"was started at {at - self._began:.0f} s")

    def _check_abandoned(self, actions):
        """A deploy that waits until it expires keeps a person from acting on its service."""
        expired = [each for each in actions if (each["kind"], each["state"]) == ("deploy_service", "abandoned")]
        for name, count in Counter(each["target"] for each in expired).items():
            self._require(count < 4, "restless", name, f"had {count} deploys that never began")

    def _longest_run_s(self, stop):
        """Of the earlier runs of its build."""
        lengths = (
            until - run.started_at
            for (_, runs), (until, _) in pairwise(self._states[stop.service])
            for run in runs
            if run.build == stop.build and run.started_at < stop.started_at
        )
        return max(lengths, default=0)

    def _check_messages(self):
        for event, (first, last) in self._periods.items():
            if "store_outage" in event.kinds and last - first > PAGE_S + self._lag_s:
                paged = any(first < at <= first + PAGE_S + self._lag_s for at, _ in self._pages())
                self._require(
                    paged or "plane_outage" in self._kinds("", first, last), "silent_store", "", "has no page"
                )
        for lost in (each for _, each in self.world.messages if each["code"] == "action_left_removed"):
            self._require(lost["severity"] == "critical", "silent_outage", lost["service"], "is lost without a page")
        names = {shape.name for shape in self._services}
        for at, page in self._pages():
            suspects = {page["service"]} & names or names
            if page["service"] in names and not all(self._ready_between(page["service"], at - self._lag_s, at + 2)):
                suspects |= names.intersection(re.findall(r"\w+", page["summary"]))  # those that fail with it
            justified = "the limit is" in page["text"] or any(
                self._is_worth_a_page(self.story.shape(name), at) for name in suspects
            )
            self._require(justified, "needless_page", page["service"], page["summary"])
            if (name := page["summary"].partition(" is down, 0 of")[0]) in names:
                since = at - self._lag_s - PROBES_S
                unseen = self._kinds(name, since, at) & {*UNOBSERVABLE, "store_outage", "plane_outage"}
                steady = len(self._runs_between(name, since, at + 1)) == 1 and any(self._ready_between(name, at, at))
                self._require(not steady or unseen, "false_status", name, f"serves, and is paged: {page['summary']}")
        for at, message in self.world.messages:
            if message["code"] == "incident_resolved" and (name := message["service"]) in names:
                outages = (period for event, period in self._periods.items() if "plane_outage" in event.kinds)
                queued_at = min((first for first, last in outages if 0 <= at - last <= self._lag_s), default=at)
                since = queued_at - self._lag_s - PROBES_S  # a message waits in the store for the next plane
                true = any(self._ready_between(name, since, at + 1)) or self._kinds(name, since, at) & DELIBERATE
                true = true and not any(
                    (event.kind, event.service, event.value) == ("failing_starts", name, "late") and first < at < last
                    for event, (first, last) in self._periods.items()
                )  # it serves for a moment in each run
                self._require(
                    true or self._was_warned_of_guess(self.story.shape(name)), "false_resolve", name, message["summary"]
                )

    def _check_found_down(self, shape):
        """The page for a lost engine does not tell a person who restores it that a service has stayed down."""
        for event, (_, last) in self._periods.items():
            until = last + 3 * PAGE_S + self._lag_s
            if event.value != "restart" or until > self.world.now() or self._kinds(shape.name, last + 1, until):
                continue
            texts = (each["summary"] for at, each in self.world.messages if at <= until and not each["resolved"])
            told = any(re.search(rf"\b{shape.name}\b|\d+ more", each) and "observed," not in each for each in texts)
            down = not any(self._runs_between(shape.name, last, until))
            self._require(told or not down, "silent_outage", shape.name, "is down, and only reported as unobserved")
            later = (each for at, each in self.world.messages if last + self._lag_s < at <= until)
            stale = any("cannot reach" in str(each["cause"]) for each in later)
            self._require(not stale, "stale_cause", "", "blames an engine that has returned")

    def _check_titles(self, shape):
        """A message names the version that runs again, unless only a setting had changed."""
        for _, each in self.world.messages:
            moved = re.search(r"(\S+) has another IP address.* container of \1 was kept", each["text"])
            self._require(not moved, "false_status", shape.name, "is said to have another address, and never stopped")
        for at, each in self.world.messages:
            for number in re.findall(rf"{shape.name} was released outside .* in place of (\d+)\.0,", each["text"]):
                runs = self._runs_between(shape.name, at - 3 * PAGE_S, at)
                builds = {run.build.number for state in runs for run in state}
                true = int(number) in builds or not any(run.ready for run in runs[0]) or self._kinds("", 0, at)
                self._require(true, "false_status", shape.name, f"did not run {number}.0: {each['text']}")
        if "edit" not in self._kinds(shape.name, 0):
            for _, each in self.world.messages:
                unnamed = re.search(rf"{shape.name} \S+ failed and its earlier revision runs again", each["summary"])
                self._require(not unnamed, "unnamed_version", shape.name, each["summary"])

    def _check_unwarned_return(self, shape, actions):
        """Where migrations are declared, a person confirms that their own rollback leaves the data as it is."""
        if not dict(shape.rollout).keys() & {"jobs", "snapshot"} or self._is_reversible([shape.name]):
            return
        approved = any(each.kind in ("vote", "restore") for each in self.story.events)
        for each in (each for each in actions if (each["kind"], each["target"]) == ("rollback_service", shape.name)):
            runs = self._runs_at(shape, _time(each["at"]) - 1)
            migrated = any(run.build.behaviour == "migrates" and run.ready for run in runs)
            self._require(
                approved or not migrated, "damaged_data", shape.name, "went back onto a later schema unwarned"
            )

    def _check_observability(self):
        """No release, prune or recreation hides a container from the plane."""
        kinds = {KINDS[each.kind].like or each.kind for each in self.story.events}
        if self.story.platform == COMPOSE and kinds <= {"release", "rollback", "vote", "prune", "recreate"}:
            paged = [each["text"] for _, each in self.world.messages if "cannot be observed" in each["text"]]
            self._require(not paged, "needless_page", "", str(paged))

    def _check_recreation(self, shape):
        """Equal containers are no release, so a rollback still leaves the update."""
        kinds = [each.kind for each in self.story.events if each.kind != "rollback"]
        due = any(each.kind == "rollback" or each.value == "late" for each in self.story.events)
        if due and kinds == ["release", "recreate", "vote"]:
            running = {run.build for run in self.world.runs(shape.name)}
            sent = " ".join(each["text"] for _, each in self.world.messages)
            interrupted = "the rollback to 1.0 failed: Compose service" in sent and "Roll back to 1.0" in sent
            self._require(
                running == {Build()} or interrupted, "wrong_target", shape.name, f"runs {running} after its rollback"
            )

    def _check_rare_crashes(self, shape):
        """Docker restarts it each time, so it is never down for long."""
        own = [each for each in self.story.events if each.service in (shape.name, "")]
        if [(each.kind, each.value) for each in own[-4:]] == [("crash_all", 1)] * 4:
            notified = any(shape.name in each["text"] and each["severity"] != "info" for _, each in self.world.messages)
            self._require(notified, "silent_outage", shape.name, "keeps crashing, and nobody is notified")

    def _check_second_try(self, shape, actions):
        """A bad build that a person has released under the followed tag is not tried again unasked."""
        releases = [(each.kind, each.value) for each in self.story.events if each.kind in RELEASES]
        releases = [each for each in releases if each != ("outside_release", "again")]
        if releases in ([("outside_release", "crash")], [("outside_release", "late")]):
            again = any((each["target"], each["source"]) == (shape.name, "follow") for each in actions)
            self._require(not again, "wrong_target", shape.name, "was updated to a build that had failed")
            if shape.released_by == "follow" and all(each.service == shape.name for each in self.story.events):
                running = {run.build for run in self.world.runs(shape.name)}
                stale = running == {Build()} and self.world.tagged(shape) not in (None, Build())
                self._require(not stale, "wrong_target", shape.name, "would get the failed build from a plain `up`")

    def _check_attribution(self):
        """An abort is no failure of its version, and a stop with the platform's own tool shows no intent."""
        for _, each in self.world.messages:
            blamed = (each["cause"] or "").startswith("aborted by") and re.match(r"\S+ \S+ failed", each["summary"])
            self._require(not blamed, "false_failure", each["service"], each["summary"])
            meant = "is now meant to be stopped" in each["summary"] and self.story.platform != PROCESS
            self._require(not meant, "false_resolve", each["service"], each["summary"])

    def _check_failed_returns(self, actions):
        """A page tells the failure of the earlier revision from that of the release."""
        for at, page in (each for each in self._pages() if each[1]["service"] in self._states):
            name, text = page["service"], page["summary"]
            own = [each for each in actions if each["target"] == name and _time(each["at"]) < at]
            last = max(own, key=lambda each: each["at"], default={})
            has_reverted = last.get("state") == "failed" and re.search("was restored|run again", last["detail"])
            if not has_reverted or _time(last["finished_at"]) > at:
                continue
            hidden = last["kind"] == "rollback_service" and "There is no good version" in page["text"]
            self._require(not hidden, "bad_step", name, f"is silent on its failed rollback: {text}")
            tag = last["params"].get("version", "?").rpartition(":")[2] if last["kind"] == "deploy_service" else "?"
            blamed = re.search(rf"{re.escape(tag)} failed, 0 of 1 ready\. It (has not been|is starting)", page["text"])
            self._require(not blamed, "stale_cause", name, f"takes the restored revision for the failed one: {text}")

    def _check_causes(self):
        """A failure after a recovery is not described by the one before it."""
        for event, (first, last) in self._periods.items():
            for name in (each.name for each in self._services if (event.kind, event.service) == ("stop", each.needs)):
                self._check_cause_of_dependant(name, first, last)

    def _check_cause_of_dependant(self, name, first, last):
        """Its dependency was stopped in this period."""
        for listed in self.world.get(f"/incidents?target={name}")["items"]:
            incident = self.world.get(f"/incidents/{listed['id']}")
            titles = [(_time(each["at"]), each["text"]) for each in incident["timeline"]]
            titles = [(at, text) for at, text in titles if re.match(rf"{name} .* of \d+ ready", text)]
            recovered = any(" failed and " in text for text in [text for at, text in titles if at < first][-1:])
            blamed = any(first < at < last and "fails too" in text for at, text in titles)
            blamed = blamed and not self._kinds(name, first, last)
            self._require(not (recovered and blamed), "stale_cause", name, "blames a release for its dependency's stop")
            released = (self._kinds(name, last) | self._kinds_needed(name, last + 1)) - {"plane_outage"} == {"release"}
            failed = released and any(at > last and re.search(r"\d\S* failed", text) for at, text in titles[-1:])
            quoted = "could not translate host" in str(incident["output"]) and "crashed" in incident["cause"]
            self._require(not (failed and quoted), "stale_cause", name, "quotes the output of an earlier failure")

    def _check_requests(self):
        for at, message in self.world.messages:
            for approval in re.findall(r"waits for approval (A-\d+)", message["text"]) * (message["kind"] == "watch"):
                votes = self.world.get(f"/approvals/{approval}")["votes"]
                late = any(_time(each["at"]) < at - 1 for each in votes)
                self._require(not late, "stale_request", message["service"], f"requests {approval} after its answer")

    def _check_repetition(self):
        waits = [(at, each) for at, each in self.world.messages if each["code"] in ("rollout_waits", "restart_waits")]
        for (first, one), (last, other) in pairwise(waits):
            unchanged = len(self._runs_between(one["service"], first - PAGE_S, last)) == 1
            repeated = unchanged and one["summary"] == other["summary"]
            self._require(not repeated, "repeated_message", one["service"], one["summary"])

    def _is_worth_a_page(self, shape, at):
        kinds = {kind for name in self.story.application(shape.name) for kind in self._kinds(name, 0, at)}
        kinds |= self._kinds_needed(shape.name, 0, at)
        events = [each for each in self.story.events_of(shape.name) if self._periods.get(each, (at,))[0] < at]
        migrates = any(each.job and each.image_of in self.story.application(shape.name) for each in self.story.shapes)
        asks = (
            self.story.needs_approval
            or ("reversible", False) in shape.rollout
            or migrates
            or self._stops_for_snapshot(shape)
        )
        if any(each.value == "errors" for each in events):
            return True
        if any(each.value in BAD_BUILDS for each in events) and self._was_released_without_copy(shape.name):
            return True  # its data is at risk
        if asks or not (len(events) == 1 and kinds == {"release"}):
            drift = shape.autoscaled and "pause" in kinds  # the plane owns its count
            return drift or bool(kinds - HARMLESS) or "pause" in self._kinds_needed(shape.name, 0, at)
        # One release, and nothing hinders its rollback: only an outage of about a minute is worth a page.
        first = next((when for when, runs in self._states[shape.name] if not any(run.ready for run in runs)), math.inf)
        return at - first >= PAGE_S - self._lag_s or not self._is_as_declared(shape)

    def _check_watches(self, actions):
        for watch in self.world.get("/watches?state=success&limit=500")["items"]:
            name, began, ended = watch["service"], _time(watch["at"]), _time(watch["ended_at"])
            if name in self._states:
                ready = any(self._ready_between(name, ended - self._lag_s - PROBES_S, ended + 1))
                self._require(ready, "false_success", name, f"passed {watch['id']} with no ready replica")
                seen = {run for runs in self._runs_between(name, began, ended) for run in runs}
                # A service that exits with 0 by design does just what a build that quits does.
                faulty = ("late",) if "recycling" in self._kinds(name, began, ended) else ("late", "quits")
                ending = {run.started_at for run in seen if run.build.behaviour in faulty}
                whole = not watch["replica"] or self.story.shape(name).replicas == 1
                deploys = (each for each in actions if (each["kind"], each["target"]) == ("deploy_service", name))
                of_next = any(
                    began < _time(each["started_at"]) < ended <= _time(each["finished_at"]) for each in deploys
                )
                still = whole and not of_next and any(at > ended - 60 for at in ending)
                self._require(
                    len(ending) < 5 or not still, "false_success", name, f"passed {watch['id']} and keeps ending"
                )

    def _check_quiet(self, shape, actions):
        if set(self._settled) >= {*self.story.application(shape.name), *self.story.dependencies(shape.name)}:
            later = [
                each["kind"]
                for each in actions
                if each["target"] == shape.name and _time(each["at"]) > self._settled_at
            ]
            later += [
                page["summary"] for at, page in self._pages() if at > self._settled_at and page["service"] == shape.name
            ]
            self._require(not later, "restless", shape.name, f"had settled, and then got {later}")

    def _check_recovery(self, shape):
        """A short fault, with nothing else in the way of its repair."""
        events = [each for each in self.story.events_of(shape.name) if not self._is_pausing_release(shape, each)]
        if [each.kind for each in events] != ["failing_starts"] or events[0].service != shape.name:
            return
        if events[0].lasts_s <= 60 and not ("restart" in self.story.needs_approval or self._is_taken_for_job(shape)):
            within_s = BACK_WITHIN_S[self.story.restarts_per_hour if events[0].lasts_s > 5 else 20]
            within_s += 15 * (events[0].value == "times_out")  # the last start that fails outlasts the fault
            due = self._periods[events[0]][1] + within_s + self.world.slack_s
            self._require(
                any(self._ready_between(shape.name, due, due)),
                "slow_recovery",
                shape.name,
                f"is not back in {within_s} s",
            )

    def _check_fix(self, shape, actions):
        """The fix of a release that has broken the schema begins at the next poll, also if the old code is down."""
        events = self.story.events_of(shape.name)
        releases = [each for each in events if each.kind == "release"]
        if [each.value for each in releases] == ["breaks", "good"] and ("jobs", "run") in shape.rollout:
            at = self._periods[releases[1]][0]
            begun = (_time(each["at"]) - at for each in actions if each["kind"] == "deploy_service")
            taken = any(0 < after_s < 2 * PAGE_S for after_s in begun) or any(
                each.kind == "rollback" for each in events
            )
            self._require(taken, "slow_recovery", shape.name, "has not taken its fix")

    def _is_taken_for_job(self, shape):
        return self.story.platform == COMPOSE and not (shape.probed_by or shape.restart_policy)

    def _is_pausing_release(self, shape, event):
        good = (event.kind, event.service, event.value) == ("release", shape.name, "good")
        return event.kind == "prune" or (good and shape.pause_s and not self.story.needs_approval)

    def _check_load(self, shape):
        events = [each for each in self.story.events_of(shape.name) if each.kind != "load" or shape.autoscaled]
        harmless = all(each.kind == "load" or each.value in ("good", "pause", "promote") for each in events)
        for event in [each for each in events if each.kind == "load"][-1:] if harmless else ():
            due, needed = self._periods[event][0] + WATCH_S, event.value // JOBS_PER_REPLICA
            ready = max(self._ready_between(shape.name, due - WATCH_S, due))
            self._require(
                ready >= needed, "not_scaled", shape.name, f"has {ready} of {needed} replicas after 5 minutes"
            )

    def _last_proven(self, shape, until):
        """The last build that served undisturbed for two watches, and when that ended, if another has run since."""
        for (first, runs), (last, _) in reversed(list(pairwise(self._states[shape.name]))):
            whole = len(runs) >= shape.replicas and all(run.ready and run.build == runs[0].build for run in runs)
            whole = whole and runs[0].build.behaviour != "errors"
            unjudged = self._kinds(shape.name, 0, last) & {"rollout", "revert", "edit", *UNOBSERVABLE}
            if whole and last <= until and (last - first > 2 * WATCH_S + 120 or first == self._began):
                later = {run.build for each in self._runs_between(shape.name, last, until - 1) for run in each}
                return (runs[0].build, last) if later - {runs[0].build} and not unjudged else (None, 0)
        return None, 0

    def _check_targets(self, shape, actions):
        """A rollback passes over no build that has proved itself."""
        for each in actions:
            if (each["kind"], each["target"], each["state"]) == ("rollback_service", shape.name, "succeeded"):
                build, since = self._last_proven(shape, _time(each["at"]))
                named = each["params"].get("version", "")
                recent = {run.build for runs in self._runs_between(shape.name, since) for run in runs}
                ran = {run.build for _, runs in self._states[shape.name] for run in runs}
                older = {old.tag for old in ran if build and old.number < build.number and old in recent}
                left = build in self._builds_at(shape, _time(each["at"]))
                chosen = each["source"] == "operator" and (left or each["approval_id"])  # perhaps long before
                wrong = any(run.build.tag in older for run in self._runs_at(shape, _time(each["finished_at"]) + 20))
                text = f"went back to {named}, although {build and build.tag} had served"
                self._require(not wrong or chosen, "wrong_target", shape.name, text)
        for at, message in self.world.messages:
            if message["service"] == shape.name and re.search(
                "no good version|rollback has failed too", message["text"]
            ):
                build, since = self._last_proven(shape, at)
                kinds = {kind for name in self.story.application(shape.name) for kind in self._kinds(name, since, at)}
                failed_since = kinds - {*RELEASES, *HARMLESS, "clear"}
                failed_since |= self._kinds_needed(shape.name, since, at) & {"remove"}  # no build works without it
                later = (run.build for runs in self._runs_between(shape.name, since, at) for run in runs)
                migrated = build and any(each.schema > build.schema for each in later)  # so it no longer starts
                self._require(
                    not build or failed_since or migrated, "wrong_target", shape.name, "has no rollback target"
                )

    def _check_blame(self, shape, failed):
        """A sound release does not fail for a dependency that made it exit or was not even running.

        If the plane cannot see that outage, the release may fail, and is not rolled back unasked.
        """
        own = [each for each in self.story.events if each.service in self.story.application(shape.name)]
        if not shape.needs or any(each.value not in ("good", "migrates") for each in own):
            return
        if shape.exits_alone and (not shape.declares_need or "replay" in self._kinds(shape.needs, 0)):
            undone = self.world.get(f"/actions?target={shape.name}&kind=rollback_service")["items"]
            self._require(not undone, "false_failure", shape.name, f"was rolled back for {shape.needs}")
            return
        for watch in (each for each in failed if each["on_fail"] == "rollback"):
            # A release that a newer one has halted, on this member or on another, has no verdict.
            if re.search("left the replicas on different revisions|which it moves with, has ended", watch["reason"]):
                blamed = [each["version"] for each in self.world.get("/quarantines")["items"]]
                self._require(watch["version"] not in blamed, "false_failure", shape.name, "is halted and quarantined")
                continue
            ended = _time(watch["ended_at"])
            absent = shape.exits_alone or not any(self._runs_between(shape.needs, ended - 30, ended))
            hidden = self._kinds(shape.needs, 0, ended) & {"remove", *UNOBSERVABLE}
            self._require(not absent or hidden, "false_failure", shape.name, f"failed {watch['id']} for {shape.needs}")

    def _began_to_recycle_in_release(self, name):
        """Unless a release has been accepted with such exits, they cannot be told from those of one that quits."""
        events = [each for each in self.story.events if each.service == name]
        releases = [each.at for each in events if each.kind in RELEASES]
        began = min((each.at for each in events if each.kind == "recycling"), default=None)
        return began is not None and min(releases, default=math.inf) < began + RECYCLES_SEEN_S

    def _runs_at(self, shape, at):
        return self._runs_between(shape.name, at, at)[-1]

    def _builds_at(self, shape, at):
        return {run.build for run in self._runs_at(shape, at)}

    def _check_verdicts(self, shape, incidents):
        name, kinds = shape.name, self._kinds(shape.name)
        failed = self.world.get(f"/watches?state=failed&target={name}&limit=500")["items"]
        self._check_blame(shape, failed)
        cut_off = {each.kind for each in self.story.events if each.value not in ("good", "migrates")} == {"disconnect"}
        self._require(not (cut_off and failed), "false_failure", name, "failed a release for its lost network")
        advised = any(each["command"] and f"rollback {name}" in each["command"] for _, each in self._pages())
        self._require(not (cut_off and advised), "bad_step", name, "is to be rolled back for its lost network")
        if kinds & {*DELIBERATE, *UNOBSERVABLE} or self._kinds_needed(name, self.world.now() - 2 * WATCH_S):
            return
        if not all(map(self._is_steady, self.story.dependencies(name))):
            return
        bad = {run.build.tag for run in self.world.runs(name) if run.build.behaviour == "late"}
        judged = any(each["on_fail"] == "rollback" or each["kind"] == "rollback_service" for each in failed[:200])
        state = self.world.get(f"/services/{name}/rollout")["state"]
        reported = any(each["kind"] == "failed_release" and name in _failing(each) for each in incidents)
        own = reported and any((each["kind"], each["service"]) == ("failed_release", name) for each in incidents)
        self._require(not (own and state == "succeeded"), "disagreement", name, "succeeded, and has failed")
        pending = self.world.get(f"/approvals?state=pending&target={name}")["items"]
        offered = any((each["kind"], each["source"]) == ("rollback_service", "deploy_watch") for each in pending)
        rolled_back = {each["version"] for each in failed} | (bad if shape.released_by == "follow" else set())
        unjudged = bad and not (judged and (reported or offered or any(tag in str(rolled_back) for tag in bad)))
        pulled = self.story.platform == KUBERNETES and shape.released_by == "follow" and state == "none"
        unjudged = unjudged and not (pulled and any(name in _failing(each) for each in incidents))
        deploys = self.world.get(f"/actions?state=running&target={name}&kind=deploy_service")["items"]
        unjudged = unjudged and not (deploys and any(name in _failing(each) for each in incidents))
        self._require(not unjudged or state in ("paused", "pending"), "unjudged", name, f"keeps crashing in {bad}")
        explained = "rollout" in self._kinds(name, 0) or self._may_be_split(name) or self._has_failed_dependant(name)
        explained = explained or self._began_to_recycle_in_release(name) or self._shares_failed_snapshot(name)
        events = [each for member in self.story.application(name) for each in self.story.events_of(member)]
        faultless = all(each.kind in ("recycling", "prune", "load") or each.value == "good" for each in events)
        self._require(explained or not (faultless and failed), "false_failure", name, "failed a watch without a fault")
        if offered and not explained:
            steady = self._is_as_declared(shape, 2 * WATCH_S + 60) and len(self.world.runs(name)) >= self._needed(shape)
            self._require(not steady, "disagreement", name, "has served for two watches, and a rollback is offered")

    def _check_final_state(self, shape, incidents, actions):
        name, kinds = shape.name, self._kinds(shape.name)
        down = not any(self._ready_between(name, self.world.now() - 120))
        twin = [
            run for run in self.world.runs(name, twin=True) if run.ready and self.world.now() - run.started_at > 120
        ]
        if down and twin and not kinds & DELIBERATE:
            self._compare_with_twin(shape, twin, actions)
        status, steady = self.world.get(f"/services/{name}")["status"], self._is_as_declared(shape, WATCH_S + 60)
        self._require(not (down and status == "up") or kinds & DELIBERATE, "false_status", name, "is shown as up")
        if steady and "lost_route" not in kinds and len(self.world.runs(name)) >= self._needed(shape):
            self._require(status == "up", "false_status", name, f"serves, and is shown as {status}")
            aborted = any((each.service, each.value) == (name, "abort") for each in self.story.events)
            own = (each for each in incidents if name in _failing(each))
            stale = [
                each["title"]
                for each in own
                if not (aborted and (each["kind"] == "failed_release" or " was aborted, " in each["title"]))
                if not ("had no copy" in each["progress"] and self._was_released_without_copy(name))
            ]
            self._require(
                not stale
                or self._may_be_split(name)
                or self._has_failed_dependant(name)
                or self._shares_failed_snapshot(name)
                or self._is_behind_its_job(name)
                or self._began_to_recycle_in_release(name)
                or ("registry_outage" in kinds and self._is_undeclared(shape)),
                "stale_incident",
                name,
                f"serves, and has the incident {stale}",
            )

    def _was_released_without_copy(self, name):
        """Whether a release of its application could write to data that had no copy. A person closes that incident."""
        members = [self.story.shape(each) for each in self.story.application(name)]
        is_copied = self.story.platform == COMPOSE and any("snapshot" in dict(each.rollout) for each in members)
        needed = {each for member in members for each in self.story.dependencies(member.name)}
        shared = needed - {*self.story.companions, *(each.name for each in members)}
        has_server = any(self.story.shape(each).volume for each in shared)
        has_gap = any(DATABASES.get(each.database) or (each.volume and not is_copied) for each in members)
        return (has_server or has_gap) and any(self._kinds(each.name, 0) & RELEASES for each in members)

    def _compare_with_twin(self, shape, twin, actions):
        """It is down, and its twin serves. The twin obeys no policy, and each release restarts it."""
        names = [shape.name, *self.story.dependencies(shape.name)]
        frozen = any("freeze" in self._kinds(name) for name in names)
        behind, asks = any(map(self._is_behind_twin, names)), self.story.needs_approval
        of_plane = ("vote", "rollout", "invalid_entry", "freeze")  # the twin is not affected
        last = [each for each in self.story.events if each.service in names and each.kind not in of_plane]
        reverts = (self._periods[each][0] for each in last if each.kind == "revert" and each in self._periods)
        restarted = (last and last[-1].kind == "revert") or any(
            not any(self._ready_between(shape.name, at)) for at in reverts
        )
        unexplained = "power_cut" in self._kinds("", 0) and not all(self.story.shape(n).restart_policy for n in names)
        unexplained = unexplained or any(self._is_taken_for_job(self.story.shape(name)) for name in names)
        used = sum((each["kind"], each["target"]) == ("restart_service", shape.name) for each in actions)
        unrepaired = frozen or "restart" in asks or used >= self.story.restarts_per_hour or unexplained
        blind = any("lost_route" in self._kinds(each) for name in names for each in self.story.application(name))
        jobs = any(each.job and each.image_of and ("jobs", "run") not in shape.rollout for each in self.story.shapes)
        held = (
            behind and (frozen or blind or unexplained or "deploy" in asks or (jobs and self._awaits_deploy()))
        ) or (restarted and unrepaired)
        moves = behind and all(run.build.behaviour == "moves" for run in twin)
        held = held or (
            moves
            and sum(each.value == "promote" for each in self.story.events) < len(self.story.application(shape.name))
        )
        unpulled = behind and "registry_outage" in self._kinds("")  # the twin pulled just before
        offered = (step["kind"] for each in self._open_incidents() for step in each["next_steps"][:1])
        held = held or (unpulled and "rollback" in asks and "rollback_service" in offered)
        # How many old tasks a failing update spares depends on its timing.
        chance = self.story.platform == SWARM and not behind
        chance = chance and all(each["source"] == "operator" for each in actions if each["target"] in names)
        text = f"is down beside {_shown(twin)}" + ", which has a newer release" * behind
        text += "".join(map(self._went_back, names))
        paged = "older schema" in text and any(shape.name in _members(each) for each in self._open_incidents())
        # After a snapshot, only one replica of the first member runs until it has been ready.
        first = self.story.application(shape.name)[0]
        waits = self._stops_for_snapshot(shape) and not any(run.ready for run in self.world.runs(first))
        held = held or (
            waits
            and (first != shape.name or shape.replicas > 1)
            and any(shape.name in _members(x) for x in self._open_incidents())
        )
        cut = "power_cut" in self._kinds("", 0) and self._is_behind_its_job(shape.name, of_last_run=True)
        held = held or (cut and any(shape.name in _members(each) for each in self._open_incidents()))
        self._require(held or chance or (paged and self._kept_failing(names)), "worse_than_twin", shape.name, text)

    def _awaits_deploy(self):
        return any(each["kind"] == "deploy_service" for each in self.world.get("/approvals?state=pending")["items"])

    def _kept_failing(self, names):
        """Whether a release that migrated was then aborted, or failed by more than one restarted crash."""
        names = {member for name in names for member in self.story.application(name)}
        events = [each for each in self.story.events if each.service in names]
        for release in (each for each in events if each.value == "migrates"):
            shape, own = self.story.shape(release.service), self.story.application(release.service)
            later = [each for each in events if each.service in own and each.at + each.lasts_s >= release.at]
            crashes = sum(each.kind in ("crash", "crash_all") for each in later)
            killed = self.story.platform == SWARM and shape.start_period_s < MIGRATION_S  # by Swarm itself
            inherited = any(each.at > release.at and each.value in ("crash", "late", "quits") for each in later)
            faults = any(each.kind in ("failing_starts", "recovery", "hang") for each in later)
            aborted = any(each.value == "abort" for each in later)
            if killed or inherited or faults or aborted or crashes > shape.restart_policy:
                return True
        return False

    def _is_behind_twin(self, name):
        ran = {run.build for _, runs in self._states[name] for run in runs}
        return any(run.build not in ran for run in self.world.runs(name, twin=True))

    def _went_back(self, name):
        runs = sorted((run for _, runs in self._states[name] for run in runs), key=lambda run: run.started_at)
        last = runs[-1].build
        if last.schema < max(run.build.schema for run in runs):
            return ", after a return to an older schema"
        bad = last.behaviour not in ("good", "migrates") and last.number < max(run.build.number for run in runs)
        return ", after a return to a bad release" * bad

    def _check_step(self, incident, taken):
        refused = hasattr(self.world, "refused_link") and self.world.refused_link(incident["id"])
        self._require(not refused, "bad_step", incident["service"], f"has a button that fails: {refused}")
        for step in (each for each in incident["next_steps"][:1] if each["command"] not in taken):
            taken.add(step["command"])
            program, *words = shlex.split(step["command"].replace("--as …", "--as failed").replace("…", "offered"))
            if program == "fleetwarden" and words != ["doctor"]:  # which examines this machine
                code, output = self.world.command(*words)
                self._require(
                    code == 0, "bad_step", step["service"], f"`{step['command']}` fails: {output.strip()[:300]}"
                )

    def trace(self):
        lines = [(at, f"   {name}: {_shown(runs)}") for name, states in self._states.items() for at, runs in states]
        lines += [
            (at, f"[{each['severity']}] {each['text'].rpartition(chr(10))[0]!r}") for at, each in self.world.messages
        ]
        ordered = sorted([*self._lines, *lines], key=lambda line: line[0])
        return "\n".join([repr(self.story), *(f"{at - self._began:6.0f} {text}" for at, text in ordered)])


def _members(incident):
    return {each["name"] for each in incident["services"]}


def _failing(incident):
    return {each["name"] for each in incident["services"] if each["failing"]}


def _shown(runs):
    return ", ".join(run.build.tag + " (not ready)" * (not run.ready) for run in runs) or "nothing"
