"""The Docker substrate beside plain SDK code on one private engine, at 20 and 200 containers."""

import json
import statistics
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import docker
import pytest

from tests.acceptance.cli.world import SETTINGS, eventually, world_in
from tests.docker_rig import IMAGE, private_engine

pytestmark = pytest.mark.needs("docker")
ROUNDS, POLL_S = 5, 5
PASSES = {
    "sdk": """
import docker
client = docker.APIClient(address, version="auto")
read = lambda: client.containers(all=True)
""",
    "fleetwarden": """
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.observation import DockerFleetObserver, Service
observer = DockerFleetObserver({"DOCKER_HOST": address})
services = [Service(name=f"c{n}").with_spec(DockerSpec(container=f"c{n}")) for n in range(size)]
read = lambda: [seen for seen in observer.observe(services, 0).values() if seen.existing]
""",
}
MEASURE = """
import psutil, statistics, time
def cpu_ms():
    start = time.process_time()
    assert len(read()) == size
    return 1000 * (time.process_time() - start)
print(statistics.median(cpu_ms() for _ in range(30)), psutil.Process().memory_info().rss / 1e6)
"""


@pytest.fixture(scope="module")
def rig():
    with private_engine() as running:
        yield running


@pytest.fixture(scope="module", params=[20, 200])
def engine(request, rig):
    """Adds containers up to the size.  The first ones have health checks: half for the plane, half for the SDK loop."""
    with closing(docker.DockerClient(rig.address)) as client:

        def run(number):
            probe = {"test": "test -e /tmp/index.html", "interval": 2 * 10**9, "retries": 1}
            options = {"healthcheck": probe} if number < 2 * ROUNDS else {}
            client.containers.run(IMAGE, name=f"c{number}", network_mode="none", detach=True, **options)

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(run, range(len(client.api.containers(all=True)), request.param)))
        eventually(lambda: len(client.api.containers(filters={"health": "healthy"})) == 2 * ROUNDS)
        yield client.api, request.param


def report(figures, measure, size, ours, baseline):
    row = {"Measure": measure, "Containers": size, "fleetwarden": ours, "SDK": baseline, "Ratio": ours / baseline}
    figures("Docker", row)


def test_cost_of_a_pass(figures, rig, engine):
    _, size = engine

    def measure(name):
        script = f"address, size = {rig.address!r}, {size}\n{PASSES[name]}{MEASURE}"
        return map(float, subprocess.check_output([sys.executable, "-c", script]).split())

    for name, *values in zip(("CPU per pass, ms", "Memory, MB"), measure("fleetwarden"), measure("sdk"), strict=True):
        report(figures, name, size, *values)


def test_unhealthy_to_restart_begun(figures, rig, engine, tmp_path):
    """Both times are the engine's own: its unhealthy event, and the kill event of the restart."""
    client, size = engine
    times, names = {}, [f"c{number}" for number in range(size)]
    ours, polled = names[:ROUNDS], names[ROUNDS : 2 * ROUNDS]
    events = client.events(decode=True, filters={"event": ["health_status", "kill"]})

    def record():
        for event in events:
            times[event["Actor"]["Attributes"]["name"], event["Action"]] = event["timeNano"] / 1e6

    def fail_over_one_period():
        for name in polled:
            rig.make_unhealthy(name)
            time.sleep(POLL_S / ROUNDS)

    def median_delay(some):
        return statistics.median(times[name, "kill"] - times[name, "health_status: unhealthy"] for name in some)

    entries = [{"name": n, "mode": "observe" if n in polled else "live", "docker": {"container": n}} for n in names]
    with closing(events), ThreadPoolExecutor(ROUNDS + 1) as pool:
        threading.Thread(target=record, daemon=True).start()
        with world_in(tmp_path) as world:
            settings = SETTINGS.replace("=process", "=docker").replace("=0.3", "=10")
            world.write(".env", f"{settings}FLEET_STORM_MIN=1000\n")
            world.write("fleet.yml", json.dumps({"version": 1, "services": entries}))
            world.up(DOCKER_HOST=rig.address)
            for name in ours:
                rig.make_unhealthy(name)
                eventually(lambda name=name: (name, "kill") in times)
            jobs, waiting = [pool.submit(fail_over_one_period)], set(polled)
            for _ in range(12):
                time.sleep(POLL_S)
                unhealthy = {item["Names"][0][1:] for item in client.containers(filters={"health": "unhealthy"})}
                jobs += [pool.submit(client.restart, name) for name in unhealthy & waiting]
                if not (waiting := waiting - unhealthy):
                    break
            for job in jobs:
                job.result()
            eventually(lambda: all((name, "kill") in times for name in polled))
    report(figures, "Unhealthy to restart begun, ms", size, median_delay(ours), median_delay(polled))
