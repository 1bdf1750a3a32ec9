"""Concurrent commits share a transaction, and each record still succeeds or fails by itself."""

from concurrent.futures import ThreadPoolExecutor
from threading import Event, Semaphore

import msgspec
import pytest

from fleetwarden.adapters.substrates.dry_run import DryRunActuator
from fleetwarden.controllers.admission.gate import AdmissionResult
from fleetwarden.controllers.execution.batching import Batcher
from fleetwarden.controllers.execution.executor import CADENCE, Executor, ExecutorLimits
from fleetwarden.controllers.execution.preflight import PreflightResult
from fleetwarden.domain.actions import LeaseFence, Source
from fleetwarden.domain.errors import OutcomeUnknown, Refused
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.testing import a_fleet, a_policy, a_request, a_service
from tests.histories.protocol.planted import Through

PATIENCE_S = 60
NAMES = ["a", "b", "c", "d"]


class Gathering:
    """A store that holds the first transaction of each name in `followers` until that many items are queued."""

    def __init__(self, store, **followers):
        self._store, self._followers, self._queued = store, followers, Semaphore(0)
        self.read = store.read
        self.sizes = []  # (name, items) of each committed transaction
        self.view = lambda name, tx: tx
        self.committed = lambda name: None

    def wait(self, event, _timeout_s):
        self._queued.release()
        return event.wait(PATIENCE_S)

    def transact(self, name, fn):
        for _ in range(self._followers.pop(name, 0)):
            assert self._queued.acquire(timeout=PATIENCE_S)
        results = self._store.transact(name, lambda tx: fn(self.view(name, tx)))
        self.sizes.append((name, len(results)))
        self.committed(name)
        return results


def executor_on(bench, store, actuator=None, **more):
    return Executor(
        bench.clock,
        store,
        bench.files,
        bench.observations,
        {"": actuator or bench.substrate},
        DryRunActuator(bench.clock),
        bench.wakes,
        lambda job: job(),
        unready=lambda _: None,
        holder=bench.holder,
        limits=ExecutorLimits(),
        **more,
    )


def lease(bench, shard="0", ttl_s=3600):
    return bench.store.transact("lease", lambda tx: tx.leases.acquire(CADENCE, shard, bench.holder, ttl_s * SECOND))


def admit(bench, names, policy=None, **fields):
    """Declare and start these services, and return the admissions of an operator's request for each."""
    bench.files.declare(fleet=a_fleet(*map(a_service, names)), policy=policy or a_policy())
    for name in names:
        bench.substrate.boot(name, 1)
    requests = [a_request(a_service(name), source=Source.OPERATOR, requested_by="eve", **fields) for name in names]
    return bench.gate.admit(requests, fence=None)


def execute_all(bench, store, actuator=None):
    """Execute every record on its own thread, and return each target's fate or error type."""
    executor, fence = executor_on(bench, store, actuator, wait=store.wait), lease(bench)
    with ThreadPoolExecutor(len(NAMES)) as pool:
        futures = {record.request.target: pool.submit(executor.execute, record, fence) for record in bench.records()}
    return {
        name: type(done.exception()) if done.exception() else done.result().result for name, done in futures.items()
    }


def states(bench):
    return {record.request.target: record.state for record in bench.records()}


def all_but(usual, **others):
    return {**dict.fromkeys(NAMES, usual), **others}


def test_concurrent_records_share_both_commits(bench):
    admit(bench, NAMES)
    store = Gathering(bench.store, commit_1=3, commit_2=3)
    assert execute_all(bench, store) == all_but(PreflightResult.RUNNING)
    assert store.sizes == [("commit_1", 4), ("commit_2", 4)]
    assert (states(bench), bench.calls(), len(bench.executions())) == (all_but(OutboxState.SUCCEEDED), 4, 4)


def test_each_record_of_a_batch_gets_its_own_verdict(bench):
    admit(bench, NAMES)
    bench.substrate.hidden.add("b")
    bench.files.declare(fleet=a_fleet(*map(a_service, "abd")))
    store = Gathering(bench.store, commit_1=3)
    execute_all(bench, store)
    assert store.sizes[0] == ("commit_1", 4)
    assert states(bench) == all_but(OutboxState.SUCCEEDED, b=OutboxState.PREPARED, c=OutboxState.ABANDONED)


def test_a_record_abandoned_in_a_batch_frees_its_budget_slot_for_the_next(bench):
    admit(bench, NAMES)
    bench.policy(a_policy(blast=(3, 3600)))
    execute_all(bench, Gathering(bench.store, commit_1=3))
    assert sorted(states(bench).values()) == [OutboxState.ABANDONED, *[OutboxState.SUCCEEDED] * 3]


def test_an_error_in_one_fence_does_not_stop_the_others(bench):
    [_, broken, *_] = admit(bench, NAMES)
    store = Gathering(bench.store, commit_1=3)

    def view(_, tx):
        def start(seq, **values):
            started = tx.outbox.start(seq, **values)
            if seq == broken.record.seq:
                raise Refused("this row cannot be stored")
            return started

        return Through(tx, outbox=Through(tx.outbox, start=start))

    store.view = view
    assert execute_all(bench, store) == all_but(PreflightResult.RUNNING, b=Refused)
    assert (states(bench), bench.calls()) == (all_but(OutboxState.SUCCEEDED, b=OutboxState.PREPARED), 3)


def test_an_unstorable_outcome_does_not_lose_the_others(bench):
    def actuate(call):
        outcome = bench.substrate.actuate(call)
        return msgspec.structs.replace(outcome, code="\0") if call.request.target == "c" else outcome

    admit(bench, NAMES)
    fates = execute_all(
        bench, Gathering(bench.store, commit_1=3, commit_2=3), Through(bench.substrate, actuate=actuate)
    )
    assert fates == all_but(PreflightResult.RUNNING, c=Refused)
    assert states(bench) == all_but(OutboxState.SUCCEEDED, c=OutboxState.RUNNING)
    assert (bench.calls(), len(bench.executions())) == (4, 3)


@pytest.mark.parametrize(
    ("lost", "fate", "state", "calls"),
    [
        ("commit_1", OutcomeUnknown, OutboxState.RUNNING, 0),
        ("commit_2", PreflightResult.RUNNING, OutboxState.SUCCEEDED, 4),
    ],
)
def test_a_batch_whose_commit_is_unacknowledged_is_not_replayed(bench, lost, fate, state, calls):
    def committed(name):
        if name == lost:
            raise OutcomeUnknown("the connection was lost during COMMIT")

    admit(bench, NAMES)
    store = Gathering(bench.store, commit_1=3, commit_2=3)
    store.committed = committed
    assert execute_all(bench, store) == all_but(fate)
    assert (states(bench), bench.calls(), store.sizes.count((lost, 4))) == (all_but(state), calls, 1)
    assert {size for _, size in store.sizes} == {4}


def test_no_record_of_a_batch_is_called_after_its_start_window(bench):
    admit(bench, NAMES)
    store = Gathering(bench.store, commit_1=3)
    store.committed = lambda name: bench.clock.advance(2.5 if name == "commit_1" else 0)
    execute_all(bench, store)
    assert ({record.state for record in bench.records()}, bench.calls()) == ({"prepared"}, 0)


def test_a_slow_batch_defers_its_remaining_records_to_keep_the_start_window(bench):
    def view(_, tx):
        def start(seq, **values):
            bench.clock.advance(0.6)
            return tx.outbox.start(seq, **values)

        return Through(tx, outbox=Through(tx.outbox, start=start))

    admit(bench, NAMES)
    store = Gathering(bench.store, commit_1=3)
    store.view = view
    execute_all(bench, store)
    assert sorted(states(bench).values()) == [OutboxState.PREPARED] * 2 + [OutboxState.SUCCEEDED] * 2


def test_a_slow_call_does_not_delay_the_commits_of_its_batch(bench):
    others_settled = Event()

    def actuate(call):
        if call.request.target == "a":
            assert others_settled.wait(PATIENCE_S)
        return bench.substrate.actuate(call)

    admit(bench, NAMES)
    store = Gathering(bench.store, commit_1=3, commit_2=2)
    store.committed = lambda name: name == "commit_2" and others_settled.set()
    execute_all(bench, store, Through(bench.substrate, actuate=actuate))
    assert store.sizes == [("commit_1", 4), ("commit_2", 3), ("commit_2", 1)]
    assert states(bench) == all_but(OutboxState.SUCCEEDED)


@pytest.mark.needs("postgresql")
@pytest.mark.parametrize("database", ["postgresql"], indirect=True)
def test_a_locked_row_does_not_block_the_rest_of_its_batch(bench):
    [_, locked, *_] = admit(bench, NAMES)
    holding, others_settled = Event(), Event()

    def hold(tx):
        tx.outbox.get(locked.record.seq)
        holding.set()
        assert others_settled.wait(PATIENCE_S)

    def committed(_):
        if sum(size for name, size in store.sizes if name == "commit_2") >= 3:
            others_settled.set()

    store = Gathering(bench.store, commit_1=3)
    store.committed = committed
    with ThreadPoolExecutor(1) as pool:
        holder = pool.submit(bench.store.transact, "hold", hold)
        assert holding.wait(PATIENCE_S)
        fates = execute_all(bench, store)
        holder.result()
    assert store.sizes.count(("commit_1", 1)) >= 3
    assert {name: fate for name, fate in fates.items() if name != "b"} == dict.fromkeys("acd", PreflightResult.RUNNING)


def fence(shard):
    return LeaseFence(cadence=CADENCE, shard=shard, holder="p1", token=1)


def test_items_of_different_leases_never_share_a_transaction(bench):
    store = Gathering(bench.store, work=3)
    batcher = Batcher(store, "work", lambda _, held, items: [(held.shard, item) for item in items], store.wait)
    with ThreadPoolExecutor(4) as pool:
        results = list(pool.map(lambda item: batcher.commit(fence(str(item % 2)), item), range(4)))
    assert results == [("0", 0), ("1", 1), ("0", 2), ("1", 3)]
    assert store.sizes == [("work", 2), ("work", 2)]


def test_an_item_does_not_wait_for_a_stalled_leader(bench):
    leading, resume = Event(), Event()

    def transact(name, fn):
        if not leading.is_set():
            leading.set()
            assert resume.wait(PATIENCE_S)
        return bench.store.transact(name, fn)

    batcher = Batcher(Through(bench.store, transact=transact), "work", lambda _, __, items: items, Event.wait)
    with ThreadPoolExecutor(1) as pool:
        leader = pool.submit(batcher.commit, fence("0"), "first")
        assert leading.wait(PATIENCE_S)
        assert batcher.commit(fence("0"), "second") == "second"
        resume.set()
        assert leader.result() == "first"


def test_a_list_that_repeats_a_target_or_key_sees_its_own_writes(bench):
    [done, _, _] = admit(bench, ["a", "b", "c"])
    bench.files.declare(fleet=a_fleet(*map(a_service, "abcdef")))

    def request(name, key):
        return a_request(a_service(name), source=Source.OPERATOR, requested_by="eve", key=key)

    requests = [request("d", "1"), request("d", "2"), request("e", "3"), request("e", "3"), request("b", "4")]
    admissions = bench.gate.admit([*requests, done.request, request("f", "5")], fence=None)
    prepared, busy = AdmissionResult.PREPARED, AdmissionResult.BUSY
    assert [each.answer for each in admissions] == [prepared, busy, prepared, prepared, busy, prepared, prepared]
    assert (admissions[2].record, admissions[5].record) == (admissions[3].record, done.record)
