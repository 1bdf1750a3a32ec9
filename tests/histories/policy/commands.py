"""Seeded sequences of commands by several callers on several services, judged by the policy's reference model.

A freeze is judged by the services that it covers. A command that changes what should run is judged by what then happens
on the substrate: each such change must be automatic for its caller, or be approved by somebody else.

To run seeds: `python -m tests.histories.policy.commands FIRST END`.
"""

import sys
import tempfile
from collections import Counter
from contextlib import closing, suppress
from pathlib import Path
from random import Random

from msgspec.structs import replace

from fleetwarden.app.auth.identity import Caller, local_admin
from fleetwarden.domain.errors import Conflict, NotFound, Refused
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.parsing.nodes import located
from fleetwarden.domain.policy.parser import read_policy
from fleetwarden.testing import a_fleet, a_service
from tests.acceptance.http.world import ApiSite
from tests.domain.policy.reference_model import model

STEPS = 12
GROUPS = {"web": "front", "shop": "front", "db": "data"}
CALLERS = [
    Caller(person=person, token=token, roles=("operator", "approver"), teams=teams)
    for person, token, teams in [("ann", "laptop", ()), ("ann", "bot", ("dev",)), ("bob", "phone", ("ext", "dev"))]
]
SECOND = Caller(person="eve", token="desk", roles=("approver",))
COMMAND_KINDS = ("set_freeze", "lift_freeze", "*_freeze", "clear_storm", "resolve_drift")
KINDS = ("*", "*_service", *(f"{verb}_service" for verb in ("stop", "start", "scale", "deploy", "rollback")))
WHO = (
    {},
    {"source": "operator"},
    {"source": "operator"},
    {"source": "reconciler"},
    {"team": "ext"},
    {"team": "dev"},
    {"caller": "bot"},
    {"caller": "ann"},
)
WHERE = ({"target": "*"}, {"target": "db"}, {"target": "web"}, {"target": "*b"}, {"group": "front"})
SCOPES = (("all", ""), ("kind", "deploy_service"), ("group", "front"), ("service", "db"), ("service", "web"))
LIMITS = {"rate_limit": {"max": 9999, "window_s": 1}, "blast_radius": {"max_targets": 99, "window_s": 1}}
RESTRICTIVE = ("approval_required", "forbidden")


def request_of(caller, kind, target, direction=""):
    who = {"source": "operator", "requested_by": caller.person, "token": caller.token, "teams": caller.teams}
    return who | {"kind": kind, "target": target, "group": GROUPS.get(target, ""), "direction": direction}


def is_barred(policy, request):
    """The manual's table of the rules that refuse a command."""
    matching = model.in_order(
        [(str(n), rule) for n, rule in enumerate(policy["rules"]) if model.matches(rule, request)]
    )
    applying = [rule for _, rule in model.own_rules(matching, request)] + [
        rule for _, rule in matching if rule["final"]
    ]
    if model.binding(policy, {}, request)[0].tier in RESTRICTIVE:
        general = [rule for _, rule in matching if not model.personal(rule)]
        applying += [rule for rule in general if "source" in rule or rule["kind"] in COMMAND_KINDS][:1]
    return any(
        rule["tier"] in RESTRICTIVE
        if model.personal(rule) or rule["kind"] in COMMAND_KINDS
        else "source" in rule and rule["tier"] == "forbidden" and request["kind"] != "set_freeze"
        for rule in applying
    )


def covered(scope, value):
    if scope in ("group", "service"):
        return {name for name, group in GROUPS.items() if value in (name, group)}
    return {"", *GROUPS}


class Sequence:
    def __init__(self, world, seed):
        self.world, self.plane, self.rng = world, world.plane, Random(f"commands {seed}")
        self.findings, self.seen, self.trace = [], Counter(), [f"seed {seed}"]

    def play(self):
        rng = self.rng
        self.reset()
        self.edit_policy()
        for step in rng.choices((self.override, self.freeze, self.thaw, self.control), (4, 1, 2, 2), k=STEPS):
            step(rng.choice(CALLERS))
        if not self.findings:
            self.edit_while_overrides_wait()
        if not self.findings:
            self.set_off_an_action()

    def edit_while_overrides_wait(self):
        self.reset()
        self.plane.administration.freeze(local_admin(), reason="test", for_s=None)
        for name in GROUPS:
            self.override(self.rng.choice(CALLERS), name)
        accepted = self.trace[2:]
        self.edit_policy()
        self.trace += ["accepted during a freeze, before these rules:", *accepted]
        self.plane.administration.thaw(local_admin(), reason="test")
        self.audit()

    def set_off_an_action(self):
        """Play one command that changes what should run. Its caller votes on what follows, and then somebody else."""
        self.reset()
        name, caller = self.rng.choice(("web", "db")), self.rng.choice(CALLERS)
        situation = self.rng.choice((self.overridden, self.drifted, self.watched, self.quarantined))
        operation, *arguments, keywords = situation(name)
        self.edit_policy(favour_actions=True)
        self.trace.append(f"{name} is {situation.__name__}")
        if not self.passes(caller, operation, name, *arguments, **keywords):
            return
        self.authors[name] = [caller]
        self.audit()
        self.approve_all(caller)
        self.audit()
        self.approve_all(SECOND)
        self.audit(barring=("forbidden",))
        self.seen[f"{situation.__name__} played"] += 1

    def overridden(self, name):
        """Return the command that ends an administrator's override, at once or by replacing it with a short one."""
        overrides = self.plane.overrides
        fields = {"replicas": None, "state": None} | self.rng.choice(({"state": "stopped"}, {"replicas": 3}))
        overrides.put_override(local_admin(), name, **fields, for_s=None, reason="test")
        self.converge()
        return self.rng.choice([(overrides.clear_override, {}), (overrides.put_override, fields | {"for_s": 1})])

    def drifted(self, name):
        change, *values = self.rng.choice([("stopped",), ("scaled", 3), ("deployed", "foreign")])
        getattr(self.world.substrate, change)(name, *values, by="somebody")
        self.converge()
        return self.plane.overrides.reassert, {}

    def watched(self, name):
        self.declare_next_version(name)
        return self.plane.components.rollout_control.command, "abort", {}

    def quarantined(self, name):
        self.declare_next_version(name)
        self.plane.components.rollout_control.command(local_admin(), name, "abort")
        self.converge()
        self.pass_watches()
        return self.plane.components.quarantining.clear, {}

    def declare_next_version(self, name):
        services = dict(self.world.configuration.current().fleet.services)
        services[name] = replace(services[name], version=str(int(services[name].version) + 1))
        self.world.configuration.declare(fleet=a_fleet(*services.values()))
        self.converge()

    def pass_watches(self):
        """Let every release get its verdict, so that only a situation gives a command something to abort."""
        for _ in range(100):
            watches = self.plane.store.read(lambda tx: [tx.watches.running(name) for name in GROUPS])
            if not any(watch and watch.changes_version for watch in watches):
                return
            self.converge()
        raise AssertionError("a watch does not end")

    def pending(self):
        return self.plane.store.read(lambda tx: tx.approvals.in_state(ApprovalState.PENDING))

    def approve_all(self, voter):
        for approval in self.pending():
            self.trace.append(f"{voter.token}: grant {approval.request.kind} of {approval.request.requested_by}")
            try:
                self.plane.approval_service.grant(approval.seq, by=voter.person, reason="test", teams=voter.teams)
                self.seen["vote counted"] += 1
            except Refused as refusal:
                self.seen[refusal.code] += 1

    def reset(self):
        self.freezes = set()
        self.authors = {name: [] for name in GROUPS}  # of the commands whose actions may be outstanding
        self.set_policy("auto", [])
        self.plane.administration.thaw(local_admin(), reason="test")
        for name in GROUPS:
            with suppress(NotFound):
                self.plane.overrides.clear_override(local_admin(), name, reason="test")
            with suppress(NotFound):
                self.plane.overrides.reassert(local_admin(), name, reason="test")
        self.converge()
        for quarantine in self.plane.store.read(lambda tx: tx.quarantines.active()):
            self.plane.components.quarantining.clear(local_admin(), quarantine.service, reason="test")
            self.converge()
        self.pass_watches()
        assert not self.pending()

    def edit_policy(self, *, favour_actions=False):
        """`favour_actions` adds a rule that lets most commands pass, and holds their actions for one source or all."""
        rng = self.rng
        tier, rules = rng.choice(("auto", "auto", *RESTRICTIVE)), [self.rule() for _ in range(rng.randint(1, 6))]
        if favour_actions:
            held = rng.choice(WHO[:2]) | {"kind": "*_service", "target": "*", "tier": "approval_required"}
            rules = [*rules[:2], held | {"final": rng.random() < 0.5}]
        self.set_policy(tier, rules)

    def rule(self):
        rng = self.rng
        rule = rng.choice(WHO) | rng.choice(WHERE) | {"kind": rng.choice((*KINDS, "*", rng.choice(COMMAND_KINDS)))}
        if rule["kind"] == "scale_service" and rng.random() < 0.6:
            rule["direction"] = rng.choice(("up", "down"))
        return rule | {"tier": rng.choice(("auto", *RESTRICTIVE)), "final": rng.random() < 0.3}

    def set_policy(self, tier, rules):
        self.policy = {"version": 1, "defaults": {"tier": tier} | LIMITS, "rules": rules}
        self.trace[1:] = [f"default {tier}", *map(str, rules)]
        self.world.configuration.declare(policy=read_policy(located(self.policy, "policy.yml"), text_digest=str(rules)))

    def converge(self):
        """Run passes until nothing happens, and return each call's service, kind and counts."""
        calls, substrate = [], self.world.substrate
        for _ in range(6):
            substrate.log.clear()
            before = {name: len(substrate.instances(name)) for name in GROUPS}
            self.world.clock.advance(10)
            self.plane.tick("deploy_watch")
            self.world.look()
            made = [(each.target, each.kind) for each in substrate.log if each.what == "called"]
            calls += [(name, kind, before[name], len(substrate.instances(name))) for name, kind in made]
            if not made:
                break
        return calls

    def passes(self, caller, operation, *arguments, **keywords):
        """Whether policy lets the command pass, even if it then finds nothing to change."""
        self.trace.append(f"{caller.token}: {operation.__name__} {arguments} {keywords}")
        try:
            with suppress(NotFound, Conflict):
                operation(caller, *arguments, **keywords, reason="test")
        except Refused as refusal:
            if refusal.code != "caller_rule":
                raise
            self.trace.append(f"  {refusal}")
            self.seen[f"{operation.__name__} refused"] += 1
            return False
        self.seen[f"{operation.__name__} passed"] += 1
        return True

    def judge(self, caller, kind, targets, passed):
        if passed == any(is_barred(self.policy, request_of(caller, kind, target)) for target in targets):
            self.findings.append(f"{kind} was wrongly {'accepted' if passed else 'refused'}")
        return passed

    def audit(self, barring=RESTRICTIVE):
        for name, kind, before, after in self.converge():
            self.trace.append(f"  => {kind} {name}, from {before} to {after}")
            self.seen[kind] += 1
            direction = "up" if after > before else "down" if after < before else ""
            requests = [request_of(each, kind, name, direction) for each in self.authors[name]]
            if all(self.restricted(request, barring) for request in requests):
                self.findings.append(f"a command led to {kind}, which its caller may not bring about alone")

    def restricted(self, request, barring):
        return any(each.tier in barring for each in model.binding(self.policy, {}, request))

    def override(self, caller, name=None):
        rng, overrides = self.rng, self.plane.overrides
        name = name or rng.choice(("web", "db"))
        wanted = rng.choice(({}, {"state": "stopped"}, {"state": "running"}, *({"replicas": n} for n in (0, 1, 3))))
        fields = wanted and {"replicas": None, "state": None, "for_s": None} | wanted
        if self.passes(caller, overrides.put_override if wanted else overrides.clear_override, name, **fields):
            self.authors[name].append(caller)
            self.audit()
            if not self.freezes:
                self.authors[name] = [caller]

    def freeze(self, caller):
        scope, value = self.rng.choice(SCOPES)
        passed = self.passes(caller, self.plane.administration.freeze, for_s=None, scope=scope, value=value)
        if self.judge(caller, "set_freeze", covered(scope, value), passed):
            self.freezes.add((scope, value))

    def thaw(self, caller):
        if not self.freezes:
            return
        scope, value = self.rng.choice([("", ""), *sorted(self.freezes)])
        lifted = {(scope, value)} if scope else set(self.freezes)
        standing = self.plane.store.read(lambda tx: tx.freezes.active())
        ids = [f"F-{each.seq}" for each in standing if (each.scope, each.value) == (scope, value)] or [""]
        passed = all(self.passes(caller, self.plane.administration.thaw, freeze_id=each) for each in ids)
        if self.judge(caller, "lift_freeze", {name for each in lifted for name in covered(*each)}, passed):
            self.freezes -= lifted
            self.audit()
        active = self.plane.store.read(lambda tx: tx.freezes.active())
        assert {(each.scope, each.value) for each in active} == self.freezes

    def control(self, caller):
        parts, name = self.plane.components, self.rng.choice(sorted(GROUPS))
        kind, targets, *call = self.rng.choice(
            [
                ("clear_storm", covered("all", ""), parts.storms.clear),
                ("deploy_service", [name], parts.quarantining.clear, name),
                (
                    "deploy_service",
                    [name],
                    parts.rollout_control.command,
                    name,
                    self.rng.choice(("pause", "resume", "promote")),
                ),
                ("rollback_service", [name], parts.rollout_control.command, name, "abort"),
                ("resolve_drift", [name], self.plane.overrides.reassert, name),
            ]
        )
        self.judge(caller, kind, targets, self.passes(caller, *call))


def play(folder, seeds):
    """Yield each seed's finished sequence. They share a plane, which each first returns to the declared state."""
    services = [a_service(name, group=group, replicas=2, version="1") for name, group in GROUPS.items()]
    with closing(ApiSite(folder, *services, settings={"DEPLOY_WATCH_WINDOW": "100"})) as world:
        for seed in seeds:
            sequence = Sequence(world, seed)
            sequence.play()
            yield sequence


if __name__ == "__main__":
    findings, seen = Counter(), Counter()
    with tempfile.TemporaryDirectory() as scratch:
        for played in play(Path(scratch), range(*map(int, sys.argv[1:]))):
            if set(played.findings) - findings.keys():
                sys.stderr.write("\n".join([*played.trace, *played.findings, "", ""]))
            findings.update(played.findings)
            seen += played.seen
    sys.stderr.write(f"{dict(seen)}\nfindings: {dict(findings)}\n")
