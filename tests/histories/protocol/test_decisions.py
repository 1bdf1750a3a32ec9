"""Seeded histories of file edits, plane restarts, load and failures, audited from the substrate's own log.

The protocol histories interleave threads over a fake configuration.  These run a whole plane on real files, one pass at
a time, and check its decisions:

1. Every change of count, version or running state is allowed under each kind that it implies.
2. No healthy replica that load and desired state both need is stopped, except one at a time in a rollout.
"""

import contextlib
import os
from random import Random

import pytest

from fleetwarden.controllers.admission import change
from fleetwarden.controllers.state import desired
from fleetwarden.domain.errors import FleetError
from fleetwarden.testing import FakeSubstrate
from tests.app.site import Site

KINDS = ("start", "stop", "scale", "deploy", "rollback", "restart")
HISTORIES = 1000 if os.environ.get("FLEETWARDEN_TEST_DEPTH") == "full" else 4
DEFAULTS = "{tier: auto, rate_limit: {max: 999, window_s: 60}}"


class History:
    def __init__(self, folder, seed):
        folder.mkdir()
        self.site, self.rng, self.findings, self.changes = Site(folder), Random(seed), [], 0
        self.substrate = self.site.substrate = FakeSubstrate(self.site.clock, told=self.audit)
        self.substrate.boot("web", 2, version="v1")
        self.substrate.broken.add("bad")
        # The last valid statement of each input.  A broken file changes none of these.
        self.autoscaled, self.replicas, self.version, self.load, self.forbidden = seed % 2, 2, "v1", 2, set()
        self.override, self.requested, self.ran, self.last_count = None, None, {"v1"}, 2
        self.write_registry()
        self.edit_policy()

    def run(self):
        steps = [self.edit_policy, self.edit_registry, self.break_file, self.crash, self.site.restart]
        steps += [self.change_load] * 2 if self.autoscaled else [self.request, self.request, self.edit_override]
        try:
            self.site.restart()
            for _ in range(25):
                self.rng.choice(steps)()
                self.site.run(8)
        finally:
            self.site.stop()
        return self.findings

    def write_registry(self, typo=""):
        block = f", scaling: {{max: 6, signal: q, target: 1, scale_up_step: 6, cooldown_s: 4{typo}}}" * self.autoscaled
        self.site.declare(
            f", version: {self.version}, watch: {{window_s: 6, poll_s: 2}}{block}", replicas=self.replicas
        )
        entries = "" if self.override is None else f"{{name: web, replicas: {self.override}}}"
        self.site.write("desired-state.yml", f"version: 1\nservices: [{entries}]")

    def edit_policy(self):
        self.forbidden = set(self.rng.sample(KINDS, self.rng.randint(0, 2)))
        rules = ", ".join(f"{{kind: {kind}_service, target: web, tier: forbidden}}" for kind in sorted(self.forbidden))
        self.site.write("policy.yml", f"version: 1\ndefaults: {DEFAULTS}\nrules: [{rules}]")

    def edit_registry(self):
        self.version = self.rng.choice(("v1", "v2", "v3", "bad"))
        self.replicas = 2 if self.autoscaled else self.rng.randint(0, 4)
        self.write_registry()

    def edit_override(self):
        self.override = self.rng.choice((None, 0, 5))
        self.write_registry()

    def break_file(self):
        name = self.rng.choice(("fleet.yml", "policy.yml", "desired-state.yml"))
        if self.autoscaled and self.rng.random() < 0.5:
            self.write_registry(typo=", dedband: 0")
        elif name != "desired-state.yml" and self.rng.random() < 0.5:
            (self.site.folder / name).unlink(missing_ok=True)
        else:
            self.site.write(name, "version: [")
        if self.rng.random() < 0.5:
            self.site.run(2)
            self.site.restart()

    def change_load(self):
        load = self.rng.randint(1, 6)
        self.site.signals.set("web", "q", load)
        self.site.run(2)  # the plane cannot know the new load before its next sample
        self.load = load

    def crash(self):
        self.substrate.crash("web", self.rng.randint(0, 2))

    def request(self):
        kind, count, version = self.rng.choice(KINDS), self.rng.randint(0, 4), self.rng.choice(("v1", "v2", "v4"))
        params = {"scale": {"replicas": count}, "start": {"replicas": count + 1}}.get(kind, {})
        with contextlib.suppress(FleetError):
            response = self.site.propose(kind, **({"version": version} if kind in ("deploy", "rollback") else params))
            if response["decision"] == "allow" and kind in ("start", "scale", "stop"):
                count = params.get("replicas", 0)
                self.requested = None if count == self.declared else count  # the declared count needs no override

    @property
    def declared(self):
        return self.replicas if self.override is None else self.override

    def audit(self, effect):
        slots, kind = self.substrate.instances("web"), effect.kind.removesuffix("_service")
        if effect.what == "called":
            self.before = slots
        elif effect.what == "touched":
            needed = self.load if self.autoscaled else self.declared if self.requested is None else self.requested
            stopped = [index for index, healthy in self.before.items() if healthy and not slots.get(index)]
            if stopped and (len(slots) < needed if kind in ("scale", "stop") else len(stopped) > 1):
                self.findings.append(f"stopped needed replicas {stopped} of {needed}: {effect}")
        elif effect.what == "answered":
            if denied := self.implied(kind, len(self.before), len(slots)) & self.forbidden:
                self.findings.append(f"forbidden effect {denied}: {effect}")
            self.ran |= set(self.substrate.versions("web").values())
            self.last_count, self.changes = len(slots) or self.last_count, self.changes + 1

    def implied(self, kind, before, after):
        effects = {
            kind: True,
            "stop": kind == "stop" or (before and not after),
            "start": kind == "start" or (after and not before),
            "scale": kind == "scale"
            or (after and after not in ((before,) if before else (self.last_count, self.declared))),
            "deploy": kind == "deploy" or not set(self.substrate.versions("web").values()) <= self.ran,
        }
        return {name for name, happened in effects.items() if happened}


@pytest.mark.slow
@pytest.mark.parametrize("first", range(0, HISTORIES, 4))
def test_both_invariants_hold(tmp_path, first):
    histories = {seed: History(tmp_path / str(seed), seed) for seed in range(first, first + 4)}
    assert {seed: findings for seed, history in histories.items() if (findings := history.run())} == {}
    assert sum(history.changes for history in histories.values()) > 4


@pytest.mark.deep
@pytest.mark.parametrize(
    ("module", "name", "finding"),
    [(change, "effects", "forbidden effect"), (desired, "_left_by_load", "stopped needed")],
    ids=["policy judges only the kind", "a scaling typo resets the count"],
)
def test_a_planted_fault_is_caught(tmp_path, monkeypatch, module, name, finding):
    monkeypatch.setattr(module, name, lambda *_, **__: {})
    assert any(finding in found for seed in range(100) for found in History(tmp_path / str(seed), seed).run())
