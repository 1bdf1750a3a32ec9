"""Two planes on one PostgreSQL: one leads, each observes and acts on its own host, and a dead leader is replaced."""

import os
import re
import signal
from collections.abc import Callable

import pytest

from fleetwarden.domain.identifiers import SECOND
from tests.acceptance.cli.world import Running
from tests.acceptance.planes.world import LEASE_S, STUBBORN, Hosts, eventually, holds_for

pytestmark = pytest.mark.needs("postgresql")
MakeHosts = Callable[..., Hosts]


def leads(hosts: Hosts, plane: Running) -> bool:
    """Whether a plane of the first host says that it leads the reconciler's passes."""
    return bool(hosts.h1.ask("/status", plane)["controllers"]["fleet_reconciler"]["leads"])


@pytest.mark.deep
def test_the_leader_proposes_and_the_plane_of_the_host_executes(make_hosts: MakeHosts) -> None:
    hosts = make_hosts()
    first = hosts.h1.up(until="Console ")
    eventually(lambda: len(hosts.h1.pids("web")) == 2, hosts.told)
    eventually(lambda: hosts.h1.services()["web"]["status"] == "up", hosts.told)
    far = hosts.h1.services()["far"]
    assert (far["observed"], far["reason_code"]) == (None, "host_silent")
    assert "no plane of host h2 has ever registered: its services are unobserved" in hosts.h1.ask("/status")["warnings"]
    assert [finding["level"] for finding in hosts.h1.ask("/doctor")["findings"] if "host h2" in finding["told"]] == [
        "error"
    ]

    second = hosts.h2.up()
    assert re.search(r"✓ web +2 of 2 ready", second.text), second.text
    eventually(lambda: hosts.as_declared(hosts.h1) and hosts.as_declared(hosts.h2), hosts.told)
    assert (len(hosts.h1.pids("web")), len(hosts.h2.pids("web"))) == (2, 0)
    assert (len(hosts.h1.pids("far")), len(hosts.h2.pids("far"))) == (0, 1)
    assert hosts.done() == [("start_service", "web", "succeeded"), ("start_service", "far", "succeeded")]
    fences = dict(hosts.rows("SELECT target, fence::json->>'shard' FROM outbox"))
    assert fences == {"web": "h1", "far": "h2"}
    placed = [("far", "h2"), ("web", "h1")]
    eventually(lambda: hosts.rows("SELECT service, host FROM placements ORDER BY service") == placed, hosts.told)
    leads = [host.ask("/status")["controllers"]["fleet_reconciler"]["leads"] for host in hosts.all]
    assert leads == [True, False]

    for host, service in ((hosts.h1, "web"), (hosts.h2, "far")):
        os.kill(host.pids(service)[0], signal.SIGKILL)
    eventually(lambda: len(hosts.done()) == 4 and hosts.as_declared(hosts.h2), hosts.told)
    eventually(lambda: hosts.as_declared(hosts.h1), hosts.told)
    assert (len(hosts.h1.pids("web")), len(hosts.h2.pids("far"))) == (2, 1)
    assert sorted(hosts.done()[2:]) == [
        ("restart_service", "far", "succeeded"),
        ("restart_service", "web", "succeeded"),
    ]
    assert [plane.ends(signal.SIGTERM) for plane in (second, first)] == [0, 0]


@pytest.mark.deep
def test_a_killed_leader_is_replaced_and_its_processes_are_adopted_on_restart(make_hosts: MakeHosts) -> None:
    hosts = make_hosts(interval_s=60.0)  # leases must not live as long as two intervals
    hosts.both_up()
    assert hosts.leader() is hosts.h1
    web = hosts.h1.pids("web")
    hosts.h1.plane().process.kill()
    hosts.h1.plane().process.wait()
    _, token, _, expires_at = hosts.lease()
    eventually(lambda: hosts.leader() is hosts.h2, hosts.told)
    _, next_token, acquired_at, _ = hosts.lease()
    assert next_token == token + 1
    assert 0 <= acquired_at - expires_at < 10 * LEASE_S * SECOND  # far from an interval, on however busy a machine
    os.kill(hosts.h2.pids("far")[0], signal.SIGKILL)
    eventually(lambda: ("restart_service", "far", "succeeded") in hosts.done(), hosts.told)

    assert hosts.h1.pids("web") == web  # an unresponsive host is not dead: they were not started elsewhere
    hosts.h1.up()
    eventually(lambda: hosts.as_declared(hosts.h2) and hosts.as_declared(hosts.h1), hosts.told)
    assert hosts.h1.pids("web") == web
    assert [action for action in hosts.done() if action[1] == "web"] == [("start_service", "web", "succeeded")]
    assert hosts.leader() is hosts.h2


@pytest.mark.deep
def test_a_suspended_leader_resumes_with_a_stale_token_and_is_fenced(make_hosts: MakeHosts) -> None:
    """Stopped in the middle of an action, with another plane of the same host to take over its executor."""
    registry = f"version: 1\nservices:\n  - {{name: stubborn, process: {STUBBORN}}}\n"
    hosts = make_hosts(registry=registry)
    first = hosts.h1.up()
    second = hosts.h1.up()
    [pid] = hosts.h1.pids("stubborn")
    assert hosts.lease()[1] == 1
    hosts.write("fleet.yml", registry.replace("{name: stubborn,", "{name: stubborn, desired: stopped,"))
    eventually(lambda: hosts.rows("SELECT 1 FROM outbox WHERE kind = 'stop_service' AND state = 'running'"), hosts.told)
    os.kill(first.process.pid, signal.SIGSTOP)
    assert hosts.h1.pids("stubborn") == [pid]  # it ignores SIGTERM, and the plane that would send SIGKILL is suspended

    [(begun, begun_under)] = hosts.rows("SELECT seq, fence::json->>'token' FROM outbox WHERE kind = 'stop_service'")
    eventually(lambda: hosts.lease("action_executor", "h1")[1] > int(begun_under), hosts.told)
    eventually(lambda: hosts.rows("SELECT 1 FROM outbox WHERE seq = %s AND state <> 'running'", [begun]), hosts.told)
    assert hosts.h1.pids("stubborn") == [pid]

    os.kill(first.process.pid, signal.SIGCONT)
    eventually(lambda: "lease lost" in hosts.h1.log() or "outcome arrived late" in hosts.h1.log(), hosts.told)
    eventually(lambda: hosts.h1.pids("stubborn") == [], hosts.told)
    eventually(lambda: hosts.rows("SELECT 1 FROM executions WHERE kind = 'stop_service' AND ok = 1"), hosts.told)
    # on a busy machine either plane may lead by now, but only one
    eventually(lambda: sum(leads(hosts, plane) for plane in (first, second)) == 1, hosts.told)
    holds_for(LEASE_S)
    assert hosts.rows("SELECT count(*) FROM executions WHERE kind = 'stop_service' AND ok = 1") == [(1,)]
    tokens = hosts.rows(
        "SELECT (fence::json->>'token')::int FROM outbox WHERE started_at IS NOT NULL AND seq > %s", [begun]
    )
    assert all(token > int(begun_under) for (token,) in tokens), tokens


@pytest.mark.deep
def test_down_stops_only_the_local_services_and_the_leader_does_not_restart_them(make_hosts: MakeHosts) -> None:
    hosts = make_hosts()
    hosts.both_up()
    web = hosts.h1.pids("web")
    down = hosts.h2.world.run("down", "--services")
    assert down.code == 0, down
    assert down.lines[-1] == "the plane has ended"
    holds_for(LEASE_S)  # the leader keeps observing
    assert hosts.h2.pids("far") == []
    assert hosts.h1.pids("web") == web
    assert hosts.done()[2:] == [("stop_service", "far", "succeeded")]


@pytest.mark.deep
def test_a_plane_of_the_same_host_with_another_folder_is_refused(make_hosts: MakeHosts) -> None:
    """It would not find the processes of the first, and start all of them a second time."""
    hosts = make_hosts()
    hosts.h1.up(until="Console ")
    refused = hosts.h2.world.run("up", FLEET_HOST="h1")
    assert refused.code == 2
    assert "host h1 is managed from a different data folder" in refused.err
    assert hosts.h2.pids("web") == []
