"""A whole plane on real files and a real store, whose rollouts run on a stepped substrate and the injected clock."""

import json
from functools import cached_property
from unittest.mock import patch

from starlette.testclient import TestClient

from fleetwarden.app.assembly import substrates
from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.plugins import discovery
from fleetwarden.app.settings import load_settings
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.signals.model import Aggregation, Sample, SignalScope
from fleetwarden.ports.stores import Page
from fleetwarden.store.factory import open_store
from fleetwarden.testing import FakeClock, FakeIds
from fleetwarden.web.application import create_app
from tests.histories.protocol.stepped_substrate import SteppedSubstrate

PASSES = ("fleet_reconciler", "worker", "action_executor", "deploy_watch")
POLICY = """\
version: 1
rules:
  - {kind: "*_service", target: "*", tier: auto, rate_limit: {max: 1000, window_s: 3600},
     blast_radius: {max_targets: 100, window_s: 3600}}
"""
PROCESS = {"command": ["app", "{version}"], "versions": {"1": {}, "2": {}, "3": {}}}


class CoarseClock(FakeClock):
    """A wait takes at least half a second, so that polling costs few turns."""

    def wait(self, event, timeout_s):
        return super().wait(event, max(timeout_s, 0.5))


class VersionSignals:
    """`value(signal, version)` is what one serving copy reports, or None. A sample has their means."""

    name = "by-version"

    def __init__(self, substrate):
        self._substrate = substrate
        self.value = lambda signal, version: 0.0

    def signal_values(self, pairs, at):
        return {pair: sample for pair in pairs if (sample := self._sample(pair, at)) is not None}

    def _sample(self, pair, at):
        reports = [(version, self.value(pair.signal, version)) for version in self._substrate.serving(pair.service)]
        reports = [(version, value) for version, value in reports if value is not None]
        if not reports:
            return None
        parts = {version: [value for other, value in reports if other == version] for version, _ in reports}
        return Sample(
            service=pair.service,
            signal=pair.signal,
            value=sum(value for _, value in reports) / len(reports),
            by_version={version: sum(values) / len(values) for version, values in parts.items()},
            source=self.name,
            aggregation=Aggregation.FLEET_TOTAL,
            unit="",
            scope=SignalScope.SERVICE,
            observed_at=at,
        )


class SteppedSite:
    """As on threads, a rollout's turn runs after the pass that dispatched it, and waits for nothing long."""

    def __init__(self, folder, *, substrate=None, clock=None, **environment):
        self.folder, self.clock, self.ids = folder, clock or CoarseClock(), FakeIds()
        self.substrate = substrate or SteppedSubstrate(self.clock)
        self.signals = VersionSignals(self.substrate)
        self.services, self.turns, self.plane = {}, [], None
        (folder / "policy.yml").write_text(POLICY)
        self.declare()
        fixed = {"FLEET_RECONCILER": "1", "FLEET_DATA_DIR": str(folder), "FLEET_ACTUATOR": self.substrate.substrate}
        self.settings = load_settings(folder, fixed | environment)
        self.store = open_store(f"sqlite:///{folder / 'fleet.db'}", self.clock, synchronous_off=True)
        self.plane = self.new_plane()

    def new_plane(self, substrate=None, store=None):
        plane = self.plane_on(substrate or self.substrate, store=store or self.store, clock=self.clock)
        plane._rollouts._runner, plane._rollouts._patient = self.turns.append, False
        return plane

    def plane_on(self, substrate, **parts):
        with (
            patch.object(substrates, "providers", lambda _: {substrate.substrate: substrate}),
            patch.object(discovery, "found", lambda _: []),  # most of the time that building a plane takes
        ):
            return Plane(self.settings, signals=self.signals, ids=self.ids, **parts)

    def close(self):
        self.plane.stop()
        self.store.close()

    def declare(self, *names, **fields):
        """Add these services, or change their fields."""
        for name in names:
            default = {"name": name, "replicas": 4, "version": "1", "process": PROCESS}
            self.services[name] = self.services.get(name, default) | fields
        entries = [{key: value for key, value in each.items() if value is not None} for each in self.services.values()]
        self.write("fleet.yml", json.dumps({"version": 1, "groups": {"shop": {}, "billing": {}}, "services": entries}))

    def write(self, name, text):
        (self.folder / "next").write_text(text)
        (self.folder / "next").replace(self.folder / name)
        if self.plane is not None:
            self.reread()

    def reread(self):
        self.plane.tick("configuration")
        fleet = self.plane.configuration.current().fleet
        assert not fleet.error, fleet.error
        assert not fleet.rejected, fleet.rejected

    def running(self, name="web", **fields):
        """Declare the service, and wait until it serves."""
        self.declare(name, **fields)
        self.until(lambda: len(self.substrate.serving(name)) == self.services[name]["replicas"])

    def tick(self, seconds=1.0, passes=PASSES):
        self.clock.advance(seconds)
        for name in passes:
            self.plane.tick(name)
            assert not self.plane.loop.states[name].error, self.plane.loop.states[name].error
        while self.turns:
            self.turns.pop(0)()

    def run(self, seconds, step=5.0):
        end = self.clock.monotonic() + seconds
        while self.clock.monotonic() < end:
            self.tick(step)

    def until(self, condition, *, within_s=900, step=1.0):
        end = self.clock.monotonic() + within_s
        while not condition():
            assert self.clock.monotonic() < end, "\n".join(["it did not happen", *self.notices()])
            self.tick(step)

    def reaches(self, *states, name="web", step=1.0):
        """The progress of the rollout, once it is in one of these states."""
        self.until(lambda: self.progress(name)["state"] in states, step=step)
        return self.progress(name)

    def progress(self, name="web"):
        return self.plane.components.rollout_progress.of(local_admin(), name)

    def command(self, command, name="web", **options):
        return self.plane.components.rollout_control.command(local_admin(), name, command, **options)["message"]

    def propose(self, kind, name="web", **params):
        return self.plane.proposing.propose(
            local_admin(), kind=f"{kind}_service", target=name, params=params, reason="test"
        )

    @cached_property
    def app(self):
        return create_app(self.plane, on_shutdown=lambda: None)

    def token(self, role):
        name = role.replace(":", "-")
        made = self.plane.administration.create_token(local_admin(), name=name, roles=(role,), person=name, for_s=None)
        return made["secret"]

    def client(self, role):
        headers = {"Authorization": f"Bearer {self.token(role)}"}
        return TestClient(self.app, base_url="http://127.0.0.1:8800", headers=headers)

    def freeze(self):
        self.plane.administration.freeze(local_admin(), reason="test", for_s=None)

    def thaw(self):
        self.plane.administration.thaw(local_admin(), reason="test")

    def rollout(self, name="web"):
        """The state of the running rollout, or None."""
        record = self.store.read(lambda tx: tx.outbox.rollout_of(name))
        return record and record.rollout

    def records(self, kind=None):
        found = self.store.read(lambda tx: tx.outbox.list(Page(limit=500)))
        return [each for each in reversed(found) if kind is None or each.request.kind == f"{kind}_service"]

    def pending(self):
        return list(self.store.read(lambda tx: tx.approvals.in_state(ApprovalState.PENDING)))

    def quarantined(self):
        return [each.version for each in self.store.read(lambda tx: tx.quarantines.active())]

    def notices(self):
        entries = self.store.read(lambda tx: tx.journal.list(Page(kind="notice", limit=500)))
        return [entry.summary for entry in reversed(entries)]
