"""Active planes as processes: with real services on two hosts, and behind a connection pooler."""

import os
import signal
from collections import Counter
from contextlib import closing

import pytest

from fleetwarden.domain.sharding import shard_of
from tests.acceptance.planes.active import ActivePlanes
from tests.acceptance.planes.world import SLEEPS, eventually
from tests.postgresql import pgbouncer

pytestmark = pytest.mark.needs("postgresql")


@pytest.mark.deep
def test_a_process_is_repaired_on_its_host_whichever_plane_owns_its_shard(make_hosts):
    homes = {"web": "h1", "db": "h1", "api": "h2", "far": "h2"}
    assert {shard_of(name, 2) for name in ("web", "db")} == {shard_of(name, 2) for name in ("api", "far")} == {0, 1}
    entries = [f"  - {{name: {name}, process: {{host: {host}, {SLEEPS[1:]}}}\n" for name, host in homes.items()]
    hosts = make_hosts(registry="version: 1\nservices:\n" + "".join(entries))
    for host in hosts.all:
        host.world.env |= {"FLEET_SHARDS": "2", "FLEET_STORM_MIN": "9", "FLEET_LEASE_TTL_S": "15"}
        host.up(until="Console ")
    eventually(lambda: "2 shards: h1 1, h2 1" in hosts.h1.world.run("status").out, hosts.told)
    eventually(lambda: [state for *_, state in hosts.done()].count("succeeded") == 4, hosts.told)
    placed = [(host, name) for host in hosts.all for name in homes if homes[name] == host.name]
    for host, name in placed:
        os.kill(host.pids(name)[0], signal.SIGKILL)
    eventually(lambda: all(("restart_service", name, "succeeded") in hosts.done() for name in homes), hosts.told)
    assert [(host, name) for host in hosts.all for name in homes for _ in host.pids(name)] == placed

    for host in hosts.all:
        assert host.plane().ends(signal.SIGTERM) == 0
    assert hosts.h1.world.run("down", "--services").code == 0
    assert (hosts.h1.pids("web"), len(hosts.h2.pids("api"))) == ([], 1)


@pytest.mark.needs("pgbouncer")
@pytest.mark.deep
def test_shards_are_placed_and_fail_over_behind_a_transaction_pooler(tmp_path, postgresql):
    with pgbouncer(postgresql, "transaction") as port:
        url = postgresql.url(postgresql.database()).replace(f":{postgresql.port}/", f":{port}/")
        with closing(ActivePlanes(tmp_path, url, size=20, shards=4, within={"h1": (), "h2": ()})) as planes:
            for host in planes.all:
                planes.start(host)
            eventually(lambda: planes.balanced(planes.all), planes.told)
            planes.incident(*planes.names[:10])
            eventually(lambda: len(planes.calls()) >= 10 and planes.settled(), planes.told)
            planes.h1.plane().process.kill()
            planes.incident(*planes.names[10:])
            eventually(lambda: len(planes.calls()) >= 20 and planes.settled(), planes.told)
            assert planes.called() == Counter(planes.names)
