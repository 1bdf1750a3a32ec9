"""Three active planes while planes are killed, stalled and cut off, and PostgreSQL is restarted.

Services keep crashing and gaining load throughout. Each incident must get exactly one call, and each decision must come
from the plane that owned its shard. With `-s`, the run prints its failover times.
"""

import random
import signal
import threading
import time
from collections import Counter, defaultdict
from contextlib import closing

import pytest

from tests.acceptance.planes.active import ActivePlanes
from tests.acceptance.planes.network import network
from tests.acceptance.planes.world import eventually
from tests.postgresql import cluster

pytestmark = pytest.mark.needs("postgresql", "namespaces")
FAULTS = ("kill", "stall", "cut", "database")
INCIDENTS_PER_S = 4
FULL = {"FLEET_LEASE_TTL_S": 15, "FLEET_RECONCILER_INTERVAL": 10, "FLEET_AUTOSCALER_INTERVAL": 15}


class Chaos:
    def __init__(self, planes, wires, server):
        self.planes, self.wires, self.server = planes, wires, server
        self.random = random.Random(1)
        self.failovers = defaultdict(list)

    def inject(self, fault):
        planes = self.planes
        eventually(lambda: len(planes.owners()) == 3, planes.told)
        time.sleep(self.random.uniform(0, 3))
        if fault == "database":
            self.server.stop(self.random.choice([signal.SIGINT, signal.SIGQUIT]))  # a clean stop, or a crash
            time.sleep(self.random.uniform(0, 6))
            self.server.start_again()
            self.failovers[fault].append(0.0)
            return
        host = self.random.choice(planes.all)
        process, began = host.plane().process, time.monotonic()
        if fault == "cut":
            self.wires.cut(host.name)
        else:
            process.send_signal(signal.SIGKILL if fault == "kill" else signal.SIGSTOP)
        eventually(
            lambda: host.name not in (owners := planes.owners()) and owners.total() == planes.shards, planes.told
        )
        self.failovers[fault].append(time.monotonic() - began)
        time.sleep(self.random.uniform(0, 3))
        if fault == "cut":
            self.wires.mend(host.name)
        elif fault == "stall":
            process.send_signal(signal.SIGCONT)
        else:
            process.wait()
            planes.start(host)


def cause_incidents(planes, affected, stop):
    for name in random.Random(2).sample(planes.names, len(planes.names)):
        if stop.wait(1 / INCIDENTS_PER_S):
            return
        planes.incident(name)
        affected.append(name)


@pytest.mark.parametrize(
    ("size", "seconds", "settings"),
    [pytest.param(500, 0, {}, id="short"), pytest.param(10_000, 600, FULL, id="full")],
)
@pytest.mark.deep
def test_no_action_is_lost_or_doubled_and_no_shard_has_two_owners(tmp_path, size, seconds, settings):
    with network(["h1", "h2", "h3"]) as wires, cluster(wires.address, wires.subnet) as server:
        url = server.url(server.database()).replace("127.0.0.1", wires.address)
        with closing(ActivePlanes(tmp_path, url, size=size, shards=12, within=wires.within, **settings)) as planes:
            for host in planes.all:
                planes.start(host)
            eventually(lambda: planes.balanced(planes.all), planes.told)
            planes.begin_audit()
            chaos, affected, stop = Chaos(planes, wires, server), [], threading.Event()
            incidents = threading.Thread(target=cause_incidents, args=(planes, affected, stop))
            incidents.start()
            until = time.monotonic() + seconds
            try:
                while not chaos.failovers or time.monotonic() < until:
                    for fault in chaos.random.sample(FAULTS, len(FAULTS)):
                        chaos.inject(fault)
            finally:
                stop.set()
                incidents.join()

            eventually(lambda: planes.called().keys() >= set(affected), planes.told)
            eventually(lambda: planes.settled() and planes.balanced(planes.all), planes.told)
            assert planes.called() == Counter(affected)
            succeeded = planes.rows("SELECT key FROM outbox WHERE state = 'succeeded'")
            assert sorted(key for (key,) in succeeded) == sorted(key for *_, key, _ in planes.calls())
            assert planes.foreign_writes() == []
            assert [host.plane().process.poll() for host in planes.all] == [None] * 3
            [(recovered,)] = planes.rows("SELECT count(*) FROM outbox WHERE settled_by <> ''")
            print(f"\n{len(affected)} incidents, {recovered} unknown outcomes settled from evidence")
            for fault, times in chaos.failovers.items():
                print(fault, len(times), "times; failover, s:", *(f"{took:.1f}" for took in sorted(times) if took))
