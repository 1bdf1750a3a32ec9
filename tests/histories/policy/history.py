"""A seeded history of one service: a real plane over real processes, stepped by hand and audited after every pass.

To replay seeds and print their steps: `python -m tests.histories.policy.history 7 8`.
"""

import json
import math
import sys
import tempfile
from collections import Counter
from dataclasses import replace
from pathlib import Path
from random import Random
from typing import NamedTuple

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.settings import load_settings
from fleetwarden.domain.errors import Conflict, Misconfigured, NotFound, Refused
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.testing import FakeIds, FakeSignals
from tests.histories.policy.authority import KINDS, UNLIMITED, Authority, Effect, Policy, Request, Rule, Vote
from tests.histories.policy.oracle import BROKEN, IRREVERSIBLE, Oracle
from tests.histories.policy.replicas import Replicas, SteppedClock, command

STEPS = 30
WINDOW_S = 86_400
REFUSALS = (Conflict, Misconfigured, NotFound, Refused)
DECIDING = ("expiry", "deploy_watch", "fleet_autoscaler", "fleet_reconciler", "worker")
VERSIONS = ("1", "2", IRREVERSIBLE, BROKEN)
HEALTH_CHECKS = (None, "!=", "-lt")  # none, or a comparison that only the broken version fails
TEAMS = {"ann": ("dba",), "bob": ("dba",), "cat": (), "operator": ("dba",)}


class Declaration(NamedTuple):
    replicas: int = 2
    version: str = "1"
    word: str = "a"
    desired: str = "running"
    health: str | None = None
    listed: frozenset[str] = frozenset("1")

    def entry(self):
        versions = {version: {"irreversible": version == IRREVERSIBLE} for version in sorted(self.listed)}
        process = {"command": command(self.word), "versions": versions}
        if self.health:
            check = ["test", "{version}", self.health, BROKEN]
            process["health"] = {"command": check, "start_grace_s": 0, "failures": 1, "timeout_s": 60}
        return {
            "name": "web",
            "group": "front",
            "replicas": self.replicas,
            "version": self.version,
            "desired": self.desired,
            "watch": {"window_s": 6, "poll_s": 1, "grace_s": 1},
            "process": process,
        }


def _rule_entry(rule):
    entry = {"kind": f"{rule.kind}_service", "target": "web", "tier": rule.tier, "final": rule.final}
    if rule.direction:
        entry["direction"] = rule.direction
    if rule.limit is not None:
        entry["rate_limit"] = {"max": rule.limit, "window_s": WINDOW_S}
    if rule.tier == "approval_required":
        entry["approvers"] = {"count": rule.votes} | ({"teams": [rule.team]} if rule.team else {})
    return entry


class Stage:
    """The plane, with the operations of its users. Each is also entered in the record that the oracle reads."""

    def __init__(self, folder, *, autoscaled=False):
        self.folder, self.autoscaled, self.trace, self.held = folder, autoscaled, [], Counter()
        self.replicas, self.authority = Replicas(folder), Authority()
        self.oracle = Oracle(self.authority, autoscaled=autoscaled)
        self.clock, self.ids, self.signals = SteppedClock(self.replicas), FakeIds(str(folder)), FakeSignals()
        self.plane, self.declarations, self.callers = None, [], {}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        try:
            if self.plane is not None:
                self.plane.stop()
        finally:
            self.replicas.close()

    @property
    def declared(self):
        return self.declarations[-1]

    def note(self, text):
        self.trace.append(f"{self.clock.monotonic():6.1f}  {text}")

    def restart_plane(self):
        self.note("start the plane")
        if self.plane is not None:
            plane, self.plane = self.plane, None
            plane.stop()
        environment = {"FLEET_RECONCILER": "1", "FLEET_ACTUATOR": "process", "FLEET_DATA_DIR": str(self.folder)}
        settings = load_settings(self.folder, environment | {"FLEET_AUTOSCALER": str(int(self.autoscaled))})
        self.plane = Plane(settings, clock=self.clock, ids=self.ids, signals=self.signals)
        for person in TEAMS.keys() - self.callers.keys():
            self._issue_token(person)

    def run(self, rounds=1, *, execute=True):
        """Run the passes in turn. Without `execute`, what they authorise stays in the outbox."""
        for _ in range(rounds):
            self.clock.advance(2)
            for name in DECIDING:
                if name in self.plane.loop.states:
                    self.plane.tick(name)
            self._sync_requests()
            self.authority.now_s = self.clock.monotonic()
            if execute:
                self.plane.tick("action_executor")
            alive = self.replicas.alive()
            if change := self.oracle.observe(self.replicas.log(), alive):
                self.note(f"    => {change}")

    def _sync_requests(self):
        """Add the approvals that an approver would see, and drop the requests that have ended."""
        states = (ApprovalState.PENDING, ApprovalState.GRANTED)
        approvals, action = self.plane.store.read(
            lambda tx: ([row for state in states for row in tx.approvals.in_state(state)], tx.outbox.open_of("web"))
        )
        known = self.authority.requests
        current = {action.id: known[action.id]} if action is not None and action.id in known else {}
        for row in approvals:
            seen = Request(row.request.kind.removesuffix("_service"), dict(row.request.params), self.declared.word)
            if row.request.source == "operator":  # the plane requests approval again if a grant has lost its authority
                seen = replace(seen, person="operator", break_glass=row.request.break_glass)
            current[row.job_id] = known.get(row.job_id, seen)
        self.authority.requests = current
        return [row.job_id for row in approvals if row.status is ApprovalState.PENDING]

    def _write(self, name, document):
        (self.folder / name).write_text(json.dumps({"version": 1} | document))
        if self.plane is not None:
            self.plane.tick("configuration")
            self.plane.tick("configuration_monitor")
            loaded = self.plane.configuration.current()
            assert "web" in loaded.fleet.services
            assert not loaded.policy_problems

    def declare(self, declaration):
        self.note(f"declare {' '.join(map(str, declaration[:-1]))}, listed {' '.join(sorted(declaration.listed))}")
        self.declarations.append(declaration)
        self.oracle.declared_counts.add(declaration.replicas)
        entry = declaration.entry()
        if self.autoscaled:
            steps = {"scale_up_step": 3, "scale_down_step": 3, "scale_down_stabilization_samples": 1}
            entry["scaling"] = {"min": 0, "max": 3, "signal": "load", "target": 1, "cooldown_s": 0} | steps
        self._write("fleet.yml", {"groups": {"front": {}}, "services": [entry]})

    def edit(self, **fields):
        edited = self.declared._replace(**fields)
        self.declare(edited._replace(listed=edited.listed | {edited.version}))

    def set_policy(self, policy):
        rules = [" ".join(str(value) for value in rule if value not in ("", None)) for rule in policy.rules]
        self.note(f"policy: default {policy.tier}, limit {policy.limit}, rules {rules}")
        self.authority.policy = policy
        defaults = {"tier": policy.tier, "rate_limit": {"max": policy.limit, "window_s": WINDOW_S}}
        self._write("policy.yml", {"defaults": defaults, "rules": list(map(_rule_entry, policy.rules))})

    def set_runtime_rule(self, rule, *, active=True):
        self.note(f"runtime rule {rule}, active {active}")
        entry = {key: value for key, value in _rule_entry(rule).items() if key != "final"}
        self.plane.administration.put_override(local_admin(), "runtime", entry, active=active)
        self.authority.runtime_rule = rule if active else None

    def _attempt(self, text, operation, *arguments, **keywords):
        """The response, or None if the plane refuses."""
        try:
            response = operation(*arguments, **keywords)
        except REFUSALS as error:
            self.note(f"{text}: refused ({error})")
            return None
        self.note(f"{text}: {response.get('decision') or response.get('outcome') or 'done'}")
        return response

    def request(self, kind, *, break_glass=False, **params):
        response = self._attempt(
            f"request {kind} {params or ''}{' break-glass' * break_glass}",
            self.plane.proposing.propose,
            self.callers["operator"],
            kind=f"{kind}_service",
            target="web",
            params=params,
            reason="test",
            break_glass=break_glass,
        )
        if response is None:
            return
        request = Request(kind, params, self.declared.word, "operator", break_glass)
        if key := response["approval_id"] or response["action_id"]:
            key = response["approval"]["job_id"] if response["approval_id"] else key
            self.authority.requests.setdefault(key, request)
        if response["decision"] != "allow" and (objection := self.authority.objection(Effect(kind), request)):
            self.held.update((kind, objection))

    def override(self, *, replicas=None, state=None, for_s=None):
        self.oracle.declared_counts.add(replicas)
        wanted = {"replicas": replicas, "state": state, "for_s": for_s}
        put = self.plane.overrides.put_override
        self._attempt(f"override {wanted}", put, self.callers["operator"], "web", **wanted, reason="test")

    def clear_override(self):
        self._attempt("clear the override", self.plane.overrides.clear_override, local_admin(), "web", reason="test")

    def freeze(self, scope, kind="*", for_s=None):
        self.note(f"freeze {scope} {kind} for {for_s}")
        if scope == "file":
            (self.folder / "FREEZE").touch()
            for_s = None
        else:
            value = {"all": "", "group": "front", "service": "web", "kind": f"{kind}_service"}[scope]
            self.plane.administration.freeze(local_admin(), reason="test", for_s=for_s, scope=scope, value=value)
        self.authority.freezes.append((kind, self.clock.monotonic() + (for_s or math.inf)))

    def unfreeze(self):
        self.note("lift every freeze")
        (self.folder / "FREEZE").unlink(missing_ok=True)
        self.plane.tick("configuration")
        self.plane.administration.thaw(local_admin(), reason="test", scope="")
        self.authority.freezes.clear()

    def vote(self, person, decision="approved"):
        """Vote on every pending approval."""
        caller = self.callers[person]
        for key in self._sync_requests():
            request, answer = self.authority.requests[key], self.plane.approving.answer
            text = f"{caller.token} votes {decision} on {request.kind} {request.params}"
            if self._attempt(text, answer, caller, key, decision=decision, reason="") and decision == "approved":
                request.votes.append(Vote(person, caller.token, TEAMS[person]))

    def revoke(self, person):
        """Revoke the person's token, and issue another."""
        token = self.callers[person].token
        self.note(f"revoke {token}")
        self.plane.administration.revoke_token(local_admin(), token)
        self.authority.revoked.add(token)
        self._issue_token(person)

    def _issue_token(self, person):
        name, role = f"{person}-{len(self.authority.revoked)}", "admin" if person == "operator" else "approver"
        token = self.plane.administration.create_token(
            local_admin(), name=name, roles=(role,), person=person, for_s=None, teams=TEAMS[person]
        )
        self.callers[person] = self.plane.authenticate(token["secret"])

    def crash(self, slots):
        alive = self.replicas.alive()
        pids = [replica.pid for replica in self.replicas.log() if replica.pid in alive and replica.slot in slots]
        self.note(f"kill the replicas in slots {slots}")
        self.replicas.kill(pids)
        self.oracle.crashed(pids)

    def set_load(self, load):
        self.note(f"load {load}")
        self.signals.set("web", "load", load)


class History:
    """Random steps on a stage. Each seed has its own mix of them, so that rare combinations occur."""

    def __init__(self, stage, seed):
        self.stage, self.rng = stage, Random(seed)

    def play(self):
        stage, rng = self.stage, self.rng
        stage.declare(Declaration(replicas=rng.randint(1, 3)))
        stage.set_policy(self.random_policy() if rng.random() < 0.2 else Policy())
        stage.restart_plane()
        stage.set_load(2)
        stage.run(3)
        self.change_policy()
        usual = {
            self.edit: 5, self.release: 2, self.revert: 2, self.request: 6, self.override: 2, self.freeze: 2,
            self.approve: 4, self.contested_approval: 2, self.change_policy: 3, self.runtime_rule: 1, self.crash: 2,
            self.through_zero: 3, self.failed_release: 2, self.wait: 1, stage.restart_plane: 0.7,
            self.change_load: 6 * stage.autoscaled, self.limited_requests: 3, self.return_to_normal: 3,
        }  # fmt: skip
        weights = [weight * rng.choice((0.3, 1, 1, 2)) for weight in usual.values()]
        for step in rng.choices(list(usual), weights, k=STEPS):
            step()
            self.proceed()
        stage.run(2)

    def proceed(self):
        """Usually let the plane act. Otherwise the next step falls between a decision and its execution."""
        if self.rng.random() < 0.2:
            self.stage.run(execute=False)
        else:
            self.stage.run(2)

    def spent(self, kind):
        return sum(times for effect, times in self.stage.authority.spent.items() if effect.kind == kind)

    def replace_rule(self, rule):
        policy = self.stage.authority.policy
        others = (other for other in policy.rules if other.kind != rule.kind)
        self.stage.set_policy(policy._replace(rules=(*others, rule)))

    def random_rule(self, kind, direction=""):
        rng = self.rng
        spent = self.spent(kind)
        return Rule(
            kind=kind,
            tier=rng.choice(("auto", "auto", "auto_notify", "approval_required", "approval_required", "forbidden")),
            direction=direction,
            limit=rng.choice((0, spent, spent + 1, spent + 2)) if rng.random() < 0.2 else None,
            votes=rng.choice((1, 1, 2)),
            team=rng.choice(("", "", "dba")),
            final=rng.random() < 0.3,
        )

    def random_policy(self):
        rng = self.rng
        tier = rng.choice(("auto", "auto", "auto", "approval_required", "approval_required", "forbidden"))
        rules = []
        for kind in KINDS:
            for direction in ("up", "down") if kind == "scale" and rng.random() < 0.5 else ("",):
                if tier != "auto" and rng.random() < 0.5:
                    rules.append(Rule(kind, "auto", direction))
                elif rng.random() < 0.4:
                    rules.append(self.random_rule(kind, direction))
        return Policy(tier, tuple(rules), rng.randint(2, 6) if rng.random() < 0.1 else UNLIMITED)

    def change_policy(self):
        self.stage.set_policy(self.random_policy())

    def runtime_rule(self):
        rule = self.random_rule(self.rng.choice(KINDS))._replace(final=False)
        self.stage.set_runtime_rule(rule, active=self.rng.random() < 0.7)

    def edit(self):
        rng, declared = self.rng, self.stage.declared
        edits = {
            "replicas": rng.choice((0, 1, 1, 2, 2, 3, 3)),
            "version": rng.choice(VERSIONS),
            "word": rng.choice("abcdef"),
            "desired": "stopped" if declared.desired == "running" and rng.random() < 0.5 else "running",
            "health": rng.choice(HEALTH_CHECKS),
            "listed": declared.listed ^ {rng.choice(VERSIONS)},
        }
        names = rng.choices(list(edits), (3, 2, 3, 2, 1, 1), k=rng.choice((1, 1, 2)))
        self.stage.edit(**{name: edits[name] for name in names})

    def release(self):
        """Declare a version, have it approved, and then revert the commit or roll back."""
        before = self.stage.declared
        self.stage.edit(version=self.rng.choice(("1", "2", "2", IRREVERSIBLE, IRREVERSIBLE)), desired="running")
        self.stage.run()
        self.approve()
        self.stage.run(2)
        if self.rng.random() < 0.5:
            self.stage.declare(before)
        else:
            self.stage.request("rollback", version=before.version)

    def failed_release(self):
        """Declare the broken version, and scale up before its rollback is approved."""
        self.replace_rule(Rule("rollback", self.rng.choice(("auto", "approval_required", "approval_required"))))
        self.stage.edit(version=BROKEN, desired="running")
        self.stage.run()
        self.approve()
        self.stage.run(2)
        self.stage.request("scale", replicas=self.rng.choice((3, 4)))

    def revert(self):
        self.stage.declare(self.rng.choice(self.stage.declarations[-4:]))

    def request(self, kind=None, break_glass=0.2):
        rng, declared = self.rng, self.stage.declared
        kind = kind or rng.choice(KINDS)
        params = {
            "scale": {"replicas": rng.randint(0, 3)},
            "start": rng.choice(({}, {}, {"replicas": rng.randint(1, 3)})),
            "deploy": {"version": declared.version},
            "rollback": rng.choice(({}, *({"version": version} for version in sorted(declared.listed)))),
        }
        self.stage.request(kind, break_glass=rng.random() < break_glass, **params.get(kind, {}))

    def limited_requests(self):
        """Request one kind twice, against a freeze of a kind or a rate limit that is almost spent."""
        stage, rng = self.stage, self.rng
        kind = rng.choice(("restart", "restart", "scale", "stop", "start", "deploy", "rollback"))
        if rng.random() < 0.5:
            stage.freeze("kind", rng.choice((kind, "deploy")), 10)
        else:
            self.replace_rule(Rule(kind, "auto", limit=self.spent(kind) + rng.randint(0, 1)))
        if rng.random() < 0.5:
            stage.edit(word=rng.choice("abcdef"))
        self.request(kind, break_glass=0)
        self.proceed()
        self.request(kind, break_glass=0.6)

    def return_to_normal(self):
        """Have the service run under a lenient policy, so that a history does not stay stopped or blocked."""
        stage = self.stage
        stage.unfreeze()
        stage.clear_override()
        stage.set_policy(Policy(rules=(self.random_rule(self.rng.choice(KINDS)),)))
        version = stage.declared.version.replace(BROKEN, "2")
        stage.edit(desired="running", replicas=stage.declared.replicas or 2, version=version)

    def override(self):
        rng = self.rng
        if rng.random() < 0.4:
            self.stage.clear_override()
        else:
            wanted = rng.choice(({"replicas": rng.randint(0, 3)}, {"state": rng.choice(("stopped", "running"))}))
            self.stage.override(**wanted, for_s=rng.choice((None, 5, 15)))

    def through_zero(self):
        """Stop the service by one of the routes, edit it, and bring it back."""
        stage, rng = self.stage, self.rng
        count = rng.randint(1, 3)
        if rng.random() < 0.3:  # a default that holds only the implied kinds
            kinds = rng.choice((("scale",), ("start", "stop")))
            stage.set_policy(Policy("approval_required", tuple(Rule(kind, "auto") for kind in kinds)))
        down, up = rng.choice(
            (
                (lambda: stage.request("stop"), lambda: stage.request("start")),
                (lambda: stage.request("scale", replicas=0), lambda: stage.request("scale", replicas=count)),
                (lambda: stage.edit(desired="stopped"), lambda: stage.edit(desired="running")),
                (lambda: stage.edit(replicas=0), lambda: stage.edit(replicas=count)),
                (lambda: stage.override(state="stopped", for_s=7), self.wait),
                *[(lambda: stage.set_load(0), lambda: stage.set_load(count))] * 5 * stage.autoscaled,
            )
        )
        down()
        stage.run(2)
        stage.edit(**rng.choice(({"word": rng.choice("abcdef")}, {"replicas": count}, {"version": "2"})))
        up()

    def freeze(self):
        rng, stage = self.rng, self.stage
        if any(end_s == math.inf for _, end_s in stage.authority.freezes):
            stage.unfreeze()
        elif rng.random() < 0.7:
            stage.freeze("kind", rng.choice((*KINDS, "deploy")), rng.choice((None, 30)))
        else:
            stage.freeze(rng.choice(("all", "group", "service", "file")), for_s=rng.choice((6, 12)))
            self.request()
            if (stage.folder / "FREEZE").exists():
                stage.run(2)
                stage.unfreeze()

    def approve(self):
        if self.rng.random() < 0.1:
            self.stage.vote("ann", "denied")
        for person in self.rng.sample(sorted(TEAMS), self.rng.randint(2, 4)):
            self.stage.vote(person)

    def contested_approval(self):
        """Revoke a voter's token or tighten the approvers, between the votes or after the last one."""
        stage, rng = self.stage, self.rng
        kind = rng.choice(("restart", "restart", "scale", "stop"))
        rule, voters = Rule(kind, "approval_required", votes=rng.choice((1, 2))), rng.sample(("ann", "bob", "cat"), 2)
        self.replace_rule(rule)
        self.request(kind)
        early = rng.randint(1, rule.votes)
        for person in voters[:early]:
            stage.vote(person)
        if rng.random() < 0.5:
            stage.run(execute=False)
        tightened = rule._replace(votes=2, team="dba")
        rng.choice(
            (
                lambda: stage.revoke(voters[0]),
                lambda: stage.revoke(voters[0]),
                lambda: self.replace_rule(tightened),
                lambda: stage.set_runtime_rule(tightened),
            )
        )()
        for person in voters[early : rule.votes]:
            stage.vote(person)

    def crash(self):
        self.stage.crash(self.rng.choice(((0,), (1,), (0, 1, 2, 3))))

    def change_load(self):
        self.stage.clear_override()
        self.stage.set_load(self.rng.choice((0, 0, 1, 2, 3)))
        self.stage.run()

    def wait(self):
        """Let overrides, freezes, watches and backoff expire."""
        self.stage.clock.advance(self.rng.choice((10, 60, 700)))


def play(folder, seed):
    """Play one history, and return its stage, whose plane and replicas have ended."""
    folder.mkdir()
    with Stage(folder, autoscaled=seed % 4 == 3) as stage:
        History(stage, seed).play()
    return stage


if __name__ == "__main__":
    for argument in sys.argv[1:]:
        with tempfile.TemporaryDirectory() as scratch:
            sys.stdout.write("\n".join([f"seed {argument}", *play(Path(scratch, "fleet"), int(argument)).trace, ""]))
