"""Two executors on PostgreSQL: ordinary fences overlap, and those that affect another's checks are serialised."""

from concurrent.futures import ThreadPoolExecutor
from threading import Barrier, Event, Lock
from time import monotonic

import psycopg
import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.controllers.execution.preflight import PreflightResult
from fleetwarden.domain.actions import Kind, Tier
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.policy.parser import read_policy
from fleetwarden.testing import FakeSubstrate, a_policy
from tests.controllers.admission import test_capacity as capacity
from tests.controllers.execution.test_batching import PATIENCE_S, admit, executor_on, lease, states
from tests.histories.protocol.planted import Through

pytestmark = [pytest.mark.needs("postgresql"), pytest.mark.parametrize("database", ["postgresql"], indirect=True)]
BLOCKED = """
    SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event IN ('advisory', 'transactionid')
"""
ONE_STOP = """
version: 1
defaults: {tier: auto}
rules: [{kind: stop_service, target: "*", tier: auto, blast_radius: {max_targets: 1, window_s: 3600}}]
"""


class Race:
    """A store that keeps the first fence uncommitted until a second one has arrived too, or is blocked by a lock."""

    def __init__(self, store, url):
        self._store, self._url = store, url
        self.read = store.read
        self._first, self._second = Lock(), Event()
        self._both_shared = Barrier(2, timeout=PATIENCE_S)
        self.overlapped = None
        self.retries = []  # the store repeats a transaction after a deadlock
        self.view = lambda tx: tx

    def meet(self):
        if not self._first.acquire(blocking=False):
            self._second.set()
            return
        deadline = monotonic() + PATIENCE_S
        with psycopg.connect(self._url, autocommit=True) as connection:
            while not self._second.wait(0.01) and not connection.execute(BLOCKED).fetchall():
                assert monotonic() < deadline
        self.overlapped = self._second.is_set()

    def transact(self, name, fn):
        runs = []

        def run(tx):
            runs.append(name)
            if name != "commit_1":
                return fn(tx)
            [result] = fn(self.view(tx))
            if result.result is PreflightResult.EXCLUSIVE:
                self._both_shared.wait()  # upgrading the lock now would deadlock
            elif result.result is PreflightResult.RUNNING:
                self.meet()
            return [result]

        results = self._store.transact(name, run)
        self.retries += runs[1:]
        return results

    def run(self, bench, fences=None):
        fences = fences or [lease(bench, "0"), lease(bench, "1")]
        with ThreadPoolExecutor(2) as pool:
            pairs = zip(bench.records(), fences, strict=True)
            for future in [pool.submit(executor_on(bench, self).execute, *pair) for pair in pairs]:
                future.result()
        assert self.retries == []
        return sorted(states(bench).values())


@pytest.fixture
def race(bench, database):
    return Race(bench.store, database.url)


def test_ordinary_fences_overlap(bench, race):
    admit(bench, ["a", "b"])
    assert (race.run(bench), race.overlapped) == ([OutboxState.SUCCEEDED] * 2, True)


def test_grants_are_serialised(bench, race):
    for admission in admit(bench, ["a", "b"], a_policy(Tier.APPROVAL_REQUIRED)):
        bench.approval_service.grant(admission.approval.seq, by="ada", reason="go")
    bench.look()
    bench.worker.run()
    assert (race.run(bench), race.overlapped) == ([OutboxState.SUCCEEDED] * 2, False)


def test_pins_are_serialised(bench, race):
    admit(bench, ["a", "b"], kind=Kind.STOP, holds=True)
    assert (race.run(bench), race.overlapped) == ([OutboxState.SUCCEEDED] * 2, False)


def test_only_one_takes_the_last_slot_of_an_implied_kind(bench, race):
    policy = read_policy(parse(ONE_STOP, "policy.yml"), text_digest="sha256:0")
    admit(bench, ["a", "b"], policy, kind=Kind.SCALE, params={"replicas": 0})
    assert (race.run(bench), race.overlapped) == ([OutboxState.ABANDONED, OutboxState.SUCCEEDED], False)


def test_only_one_takes_the_last_capacity_of_a_pool(bench, race):
    bench.files.declare(fleet=capacity.fleet())
    bench.substrate.boot("api", 5)
    capacity.ask(bench, "web", 4, total=2)
    capacity.ask(bench, "api", 6, total=5)
    assert (race.run(bench), race.overlapped) == ([OutboxState.ABANDONED, OutboxState.SUCCEEDED], False)


def test_two_fences_that_extend_one_lease_do_not_deadlock(bench, race):
    def view(tx):
        def check(fence):
            expires_at = tx.leases.check(fence)
            race.meet()
            return expires_at

        return Through(tx, leases=Through(tx.leases, check=check))

    bench.substrate = FakeSubstrate(bench.clock, deadline_s=7200)
    bench.build()
    admit(bench, ["a", "b"])
    race.view = view
    assert (race.run(bench, [lease(bench)] * 2), race.overlapped) == ([OutboxState.SUCCEEDED] * 2, False)
