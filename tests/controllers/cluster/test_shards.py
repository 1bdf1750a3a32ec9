"""Whole planes on one PostgreSQL, with their passes run by hand."""

from collections import Counter
from contextlib import ExitStack

import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.settings import load_settings
from fleetwarden.controllers.cluster.shard_placement import MOVES_MAX
from fleetwarden.domain.errors import Fenced, Misconfigured
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.sharding import covered_by
from fleetwarden.ports.stores import Page
from fleetwarden.testing import FakeClock, FakeSignals, FakeSubstrate

pytestmark = pytest.mark.needs("postgresql")
NAMES = [f"s{number}" for number in range(24)]
POLICY = """\
version: 1
rules:
  - {kind: "*_service", target: "*", tier: %s, blast_radius: {max_targets: %d, window_s: 3600}}
"""
SCALING = ", scaling: {min: 1, max: 3, signal: queue, target: 10}"


class Planes:
    def __init__(self, folder, server, stack):
        self.folder, self.server, self._stack = folder, server, stack
        self.database = server.database()
        self.clock = FakeClock()
        self.fake = FakeSubstrate(self.clock)
        self.signals = FakeSignals({(name, "queue"): 10 for name in NAMES})
        self.live = []
        for name in NAMES:
            self.fake.boot(name)
        self.declare()

    def declare(self, fields="", tier="auto", budget=99):
        services = "".join(f"  - {{name: {name}{fields}}}\n" for name in NAMES)
        (self.folder / "fleet.yml").write_text(f"version: 1\nservices:\n{services}")
        (self.folder / "policy.yml").write_text(POLICY % (tier, budget))

    def add(self, host, **changes):
        (self.folder / host).mkdir()
        settings = {
            "FLEET_STORE_URL": self.server.url(self.database),
            "FLEET_DATA_DIR": str(self.folder / host),
            "FLEET_HOST": host,
            "FLEET_SHARDS": "12",
            "FLEET_RECONCILER": "1",
            "FLEET_AUTOSCALER": "1",
            "FLEET_RECONCILER_MAX_ACTIONS": "99",
            "FLEET_LEASE_TTL_S": "600",
            "FLEET_STORM_MIN": "99",
        }
        parts = {
            "actuators": {self.fake.substrate: self.fake},
            "observers": [self.fake],
            "signals": self.signals,
            "clock": self.clock,
        }
        plane = Plane(load_settings(self.folder, settings | changes), **parts)
        self._stack.callback(lambda: plane in self.live and plane.stop())
        self.live.append(plane)
        return plane

    def tick(self, *names, planes=None):
        for name in names:
            for plane in planes or self.live:
                if name in plane.loop.states:
                    plane.tick(name)
                    assert not plane.loop.states[name].error

    def sql(self, statement, *values):
        with self.server.connect(self.database) as connection:
            connection.execute(statement, values)

    def place(self, rounds=4):
        """Renew as if a third of the lease had passed, and run placement until a revision is verified."""
        for _ in range(rounds):
            self.sql("UPDATE leases SET expires_at = expires_at - 170e6 WHERE cadence = 'plane' AND holder <> ''")
            self.tick("shard_membership", "shard_placement", "shard_placement")

    def counts(self):
        return [len(shards) for shards in self.live[0].shards.placement().values()]

    def journal(self, topic):
        return self.live[0].store.read(lambda tx: tx.journal.list(Page(kind=topic)))[::-1]

    def down(self):
        return {name for name in NAMES if not all(self.fake.instances(name).values())}

    def execute(self, planes=None):
        for _ in NAMES:
            self.tick("action_executor", planes=planes)


@pytest.fixture
def planes(tmp_path, postgresql):
    with ExitStack() as stack:
        yield Planes(tmp_path, postgresql, stack)


def two(planes, **settings):
    pair = planes.add("a", **settings), planes.add("b", **settings)
    planes.place(2)
    planes.tick("action_executor", "host_observer", "fleet_reconciler")
    return pair


def share(plane):
    fence = plane.shards.fence()
    return set() if fence is None else set(filter(covered_by(fence), NAMES))


def test_each_plane_repairs_only_its_own_services(planes):
    a, b = two(planes)
    assert planes.counts() == [6, 6]
    for name in NAMES:
        planes.fake.crash(name, 0)
    planes.tick("fleet_reconciler", planes=[a])
    planes.execute([b])
    assert planes.down() == set(NAMES)
    planes.execute([a])
    assert planes.down() == share(b) == set(NAMES) - share(a)
    assert "the owner of its shard decides" in a.fleet.service(local_admin(), min(share(b)))["reason"]
    planes.tick("fleet_reconciler")
    planes.execute()
    assert planes.down() == set()


def test_budgets_are_global(planes):
    planes.declare(budget=15)
    a, b = two(planes)
    assert max(len(share(a)), len(share(b))) <= 15
    for name in NAMES:
        planes.fake.crash(name, 0)
    planes.tick("fleet_reconciler")
    planes.execute()
    assert len(planes.down()) == len(NAMES) - 15


def test_the_circuit_breaker_counts_the_failures_of_all_shards(planes):
    a, b = two(planes, FLEET_STORM_MIN="8")
    failed = {*sorted(share(a))[:4], *sorted(share(b))[:4]}
    for name in failed:
        planes.fake.crash(name, 0)
    planes.tick("fleet_reconciler")
    planes.execute()
    assert planes.down() == failed


def test_a_joining_plane_gets_shards_in_bounded_recorded_revisions(planes):
    first = planes.add("a")
    planes.place(2)
    old = first.shards.fence()
    planes.add("b")
    planes.tick("shard_membership", *["shard_placement"] * 5)
    assert planes.counts() == [12 - MOVES_MAX, MOVES_MAX]  # the rest waits until the new owner has renewed these
    with pytest.raises(Fenced):
        first.store.transact("late", lambda tx: tx.leases.check(old))
    planes.place()
    assert planes.counts() == [6, 6]
    entries = planes.journal("shard_placement")
    assert [entry.summary for entry in entries] == [
        "revision 1: moved 12 shards to a",
        "revision 1: converged",
        "revision 2: moved 4 shards to b",
        "revision 2: converged",
        "revision 3: moved 2 shards to b",
        "revision 3: converged",
    ]
    chain = {**entries[-2].detail, **entries[-1].detail}
    assert len({chain[part]["intent_id"] for part in ("intent", "decision", "execution", "outcome")}) == 1
    assert len(chain["outcome"]["evidence"]) == 2
    assert planes.journal("notice") == []


def test_a_fence_is_lost_even_if_its_shard_comes_back(planes):
    a, _ = two(planes)
    old = a.shards.fence()
    planes.sql("UPDATE leases SET token = token + 2 WHERE shard = %s", f"{old.shard[:2]}/12")
    with pytest.raises(Fenced):
        a.store.transact("late", lambda tx: tx.leases.check(old))


@pytest.mark.deep
@pytest.mark.parametrize("clean", [True, False])
def test_all_shards_of_a_lost_plane_move_at_once(planes, clean):
    a, b = two(planes)
    planes.live.remove(b)
    if clean:
        b.stop()
    else:
        planes.sql("UPDATE leases SET expires_at = 0 WHERE holder = %s", b.holder)
        assert "6 of 12 shards have no owner" in " ".join(a.fleet.warnings())
        b.store.close()
    planes.tick("shard_placement")
    assert a.fleet.status(local_admin())["shards"] == {"count": 12, "planes": {a.holder: list(range(12))}}
    notices = [entry.summary for entry in planes.journal("notice")]
    assert notices == ([] if clean else ["the plane on b stopped renewing its leases: moved 6 shards to a"])


def test_a_hung_plane_stops_renewing(planes):
    a, b = two(planes)
    planes.clock.advance(600)  # no pass of either has run for ten intervals
    planes.tick(*(name for name in a.loop.states if name != "shard_membership"), planes=[a])
    planes.sql("UPDATE leases SET expires_at = 0 WHERE cadence IN ('plane', 'service_replica')")
    planes.tick("shard_membership", "shard_placement")
    assert (share(a), b.shards.fence()) == (set(NAMES), None)


def test_each_service_is_scaled_once_and_keeps_its_status_across_a_move(planes):
    planes.declare(SCALING)
    a, _ = two(planes)
    for name in NAMES:
        planes.signals.set(name, "queue", 20)
    planes.tick("fleet_autoscaler", "fleet_autoscaler")
    planes.add("c")
    planes.place()
    for _ in range(2):
        planes.tick("host_observer", "fleet_autoscaler", "fleet_reconciler")
        planes.execute()
    assert planes.counts() == [4, 4, 4]
    assert {len(planes.fake.instances(name)) for name in NAMES} == {2}
    intents, rows = a.store.read(lambda tx: (tx.intents.list(Page()), tx.autoscale_rows.all()))
    assert Counter(row.intent.service for row in intents) == Counter(NAMES) == Counter(list(rows))


def test_a_plane_leaves_the_pending_approvals_of_other_shards_alone(planes):
    planes.declare(SCALING, tier="approval_required")
    a, b = two(planes)
    name = min(share(b))
    planes.signals.set(name, "queue", 20)
    planes.tick("fleet_autoscaler", "fleet_autoscaler")
    before = a.store.read(lambda tx: tx.intents.latest(name))
    planes.declare(tier="approval_required")  # only `a` loads this
    planes.tick("configuration", "configuration", "fleet_autoscaler", "fleet_reconciler", planes=[a])
    assert a.store.read(lambda tx: tx.intents.latest(name)) == before
    [approval] = a.store.read(lambda tx: tx.approvals.in_state(ApprovalState.PENDING))
    b.approval_service.grant(approval.seq, by="operator", reason="")
    planes.tick("fleet_reconciler", "fleet_reconciler")
    planes.execute()
    assert len(planes.fake.instances(name)) == 2


def test_only_one_shard_count_is_in_use_at_a_time(planes):
    old, new = planes.add("a", FLEET_SHARDS="4"), planes.add("b")
    planes.place(2)
    assert (share(old), new.shards.fence()) == (set(NAMES), None)
    assert "FLEET_SHARDS is 12 here and differs on a" in " ".join(new.fleet.warnings())
    fence = old.shards.fence()
    planes.sql("UPDATE leases SET expires_at = 0 WHERE cadence = 'shard_placement'")
    planes.tick("shard_placement", planes=[new])
    assert (old.shards.fence(), share(new)) == (None, set(NAMES))
    with pytest.raises(Fenced):
        old.store.transact("late", lambda tx: tx.leases.check(fence))


def test_shards_wait_while_a_plane_without_shards_leads(planes):
    sharded = planes.add("a")
    planes.place(2)
    whole, fence = planes.add("b", FLEET_SHARDS="1"), sharded.shards.fence()
    whole.tick("fleet_autoscaler")
    assert (sharded.shards.fence(), sharded.shards.autoscaler_fence()) == (fence, None)
    whole.tick("fleet_reconciler")
    assert sharded.shards.fence() is None
    planes.tick("shard_placement")
    with pytest.raises(Fenced):
        sharded.store.transact("late", lambda tx: tx.leases.check(fence))
    planes.live.remove(whole)
    whole.stop()
    planes.tick("shard_placement")
    assert share(sharded) == set(NAMES)


def test_a_plane_with_an_older_registry_leaves_the_holds_of_other_shards_alone(planes):
    planes.declare(SCALING)
    a, b = two(planes)
    name = min(share(b))
    planes.signals.set(name, "queue", 20)
    planes.tick("fleet_autoscaler", "fleet_autoscaler", "fleet_reconciler")
    planes.execute()
    planes.declare()
    planes.tick("configuration", "configuration", "fleet_reconciler", planes=[b])
    planes.tick("fleet_reconciler", "fleet_reconciler")
    planes.execute()
    assert a.configuration.current().fleet.services[name].scaling is not None
    assert b.configuration.current().fleet.services[name].scaling is None
    assert len(planes.fake.instances(name)) == 2


def test_a_grant_survives_a_plane_that_has_not_yet_read_the_placement_of_its_service(planes):
    (planes.folder / "fleet.yml").write_text("version: 1\nservices: [{name: s0, process: {command: [sleep, '9']}}]")
    (planes.folder / "policy.yml").write_text("version: 1")
    planes.fake.substrates, planes.fake.substrate = frozenset({"process"}), "process"
    a, b = (planes.add(host, FLEET_SHARDS="1") for host in "ab")
    planes.fake.crash("s0", 0)
    a.tick("fleet_reconciler")
    a.tick("host_observer")
    [approval] = a.store.read(lambda tx: tx.approvals.in_state(ApprovalState.PENDING))
    assert b.approval_service.grant(approval.seq, by="operator", reason="")[0] == "granted"


def test_an_alert_reaches_the_owner_of_its_shard_by_name(planes):
    a, b = two(planes)
    a.wakes.connect(b.wakes.heard, {}, ())
    b.tick("push")
    a.push.ended(max(share(b)))
    a.push.alerted(min(share(b)))
    assert b.push.waiting() == {min(share(b))}
    assert (a.tick("push"), b.tick("push")) == (0, 1)


@pytest.mark.parametrize(
    ("settings", "message"), [({"FLEET_STORE_URL": "fleet.db"}, "SQLite"), ({"FLEET_RECONCILER": "0"}, "is off")]
)
def test_shards_that_could_have_no_effect_are_refused(planes, settings, message):
    with pytest.raises(Misconfigured, match=message):
        planes.add("a", **settings)


@pytest.mark.parametrize(("interval_s", "observed"), [("10", False), ("60", True)])
def test_the_host_observer_leaves_the_fleet_to_a_reconciler_that_runs_as_often(planes, interval_s, observed):
    plane = planes.add("a", FLEET_SHARDS="1", FLEET_RECONCILER_INTERVAL=interval_s)
    planes.tick("fleet_reconciler")
    before = plane.observations.last_of("s0").observed_at
    planes.clock.advance(10)
    planes.tick("host_observer")
    assert (plane.observations.last_of("s0").observed_at > before) is observed
    assert plane.store.read(lambda tx: tx.hosts.all())[0].looked_at > before
