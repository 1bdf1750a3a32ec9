"""Upgrade from each release while replicas run, an outcome is unknown and an approval is pending."""

import signal
import sys
import urllib.request

import pytest

from tests.acceptance.cli.world import eventually, world_in
from tests.adapters.substrates.process.yard import free_ports
from tests.compatibility.releases import RELEASES, checkout

REGISTRY = """\
version: 1
services:
  - name: web
    replicas: 2
    process: {command: ["%s", -m, http.server, --bind, 127.0.0.1, "{port}"], port: %d}
  - {name: worker, process: {command: [sleep, "1000"]}}
"""
*EARLIER, LATEST = RELEASES
# The released plane loses the acknowledgement of a restart, and does not get to settle it.
RELEASED_PLANE = """
import ctypes, os, signal

def syscall(*arguments):
    if (result := ctypes.CDLL(None, use_errno=True).syscall(*arguments)) < 0:
        raise OSError(ctypes.get_errno(), "a pidfd call failed")
    return result

# Releases up to 0.3.0 need these, and some builds of Python lack them.
vars(os).setdefault("pidfd_open", lambda pid, flags=0: syscall(434, pid, flags))
vars(signal).setdefault("pidfd_send_signal", lambda pidfd, number, *_: syscall(424, pidfd, int(number), None, 0))

from fleetwarden import cli
from fleetwarden.adapters.substrates.process.actuator import ProcessActuator
try:
    from fleetwarden.controllers.execution.recovery import Recovery
except ImportError:  # 0.1.0
    from fleetwarden.controllers.recovery import Recovery

def actuate(self, call, real=ProcessActuator.actuate):
    outcome = real(self, call)
    if call.request.kind == "restart_service":
        raise TimeoutError
    return outcome

ProcessActuator.actuate = actuate
Recovery._settle = lambda *_: 0
cli.main()
"""


@pytest.fixture
def released_source(release, tmp_path_factory):
    return checkout(release, tmp_path_factory) / "src"


def answers(port):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=30) as response:
            return response.status == 200
    except OSError:
        return False


WITH_POSTGRESQL = pytest.mark.needs("postgresql")  # in CI, the oldest release passes through every migration


@pytest.mark.slow
@pytest.mark.parametrize(
    ("release", "database"),
    [
        *(pytest.param(each, "sqlite", marks=pytest.mark.deep) for each in EARLIER),  # CI opens their recorded stores
        (LATEST, "sqlite"),
        pytest.param(LATEST, "postgresql", marks=WITH_POSTGRESQL),
        *(pytest.param(each, "postgresql", marks=[WITH_POSTGRESQL, pytest.mark.deep]) for each in EARLIER),
    ],
)
def test_replicas_keep_running_the_outcome_is_settled_and_the_approval_holds(
    request, tmp_path, released_source, database
):
    with world_in(tmp_path) as world:
        if database == "postgresql":
            cluster = request.getfixturevalue("postgresql")
            world.env["FLEET_STORE_URL"] = cluster.url(cluster.empty_database())
        port = free_ports(2)
        world.write("fleet.yml", REGISTRY % (sys.executable, port))
        world.write("policy.yml", 'version: 1\nrules: [{kind: "*_service", target: web, tier: auto}]\n')

        def states(kind):
            return [action["state"] for action in world.ask(f"/actions?target=web&kind={kind}")["items"]]

        of_release = {"PYTHONPATH": str(released_source)}  # for its plane and its CLI
        released = world.start([sys.executable, "-c", RELEASED_PLANE, "up"], until="Console ", **of_release)
        eventually(lambda: states("start_service") == ["succeeded"])
        world.json("action", "propose", "restart", "web", "--param", "replica=1", "--reason", "test", **of_release)
        eventually(lambda: states("restart_service") == ["recovery_pending"] and answers(port) and answers(port + 1))
        pids, pending = world.pids("web"), world.ask("/services/worker")["approval"]["short_id"]
        assert released.ends(signal.SIGTERM) == 0

        world.up()
        eventually(lambda: states("restart_service") == ["succeeded"])
        assert world.run("approvals", "grant", pending).code == 0
        eventually(lambda: world.pids("worker"))
        assert [action["approval_id"] for action in world.ask("/actions?target=worker")["items"]] == [pending]
        assert (world.pids("web"), answers(port), answers(port + 1)) == (pids, True, True)
        assert (states("start_service"), states("restart_service")) == (["succeeded"], ["succeeded"])
        assert world.run("ledger", "verify").code == 0
