"""The Docker substrate beside plain SDK code on one private engine, at 20 and 200 containers.  See `extra_info`."""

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

from scripts.components import COMPONENTS
from tests.acceptance.cli.world import SETTINGS, eventually, world_in
from tests.docker_rig import IMAGE, private_engine

pytestmark = pytest.mark.skipif(COMPONENTS["docker"].find() is None, reason="needs the Docker rig")
ROUNDS, POLL_S = 7, 5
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
print(statistics.median(cpu_ms() for _ in range(100)), psutil.Process().memory_info().rss / 1e6)
"""


@pytest.fixture(scope="module", params=[20, 200])
def engine(request):
    """The first containers have health checks: even ones are the plane's to heal, odd ones the polling loop's."""
    with private_engine() as rig, closing(docker.DockerClient(rig.address)) as client:

        def run(number):
            probe = {"test": "test -e /tmp/index.html", "interval": 3 * 10**9, "retries": 1}
            options = {"healthcheck": probe, "labels": {"polled": str(number % 2)}} if number < 2 * ROUNDS else {}
            client.containers.run(IMAGE, name=f"c{number}", network_mode="none", detach=True, **options)

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(run, range(request.param)))
        eventually(lambda: len(client.api.containers(filters={"health": "healthy"})) == 2 * ROUNDS)
        yield rig, client.api, request.param


def test_cost_of_a_pass(benchmark, engine):
    rig, _, size = engine

    def measure():
        for name, setup in PASSES.items():
            script = f"address, size = {rig.address!r}, {size}\n{setup}{MEASURE}"
            cpu_ms, rss_mb = map(float, subprocess.check_output([sys.executable, "-c", script]).split())
            benchmark.extra_info[name] = {"cpu_ms": round(cpu_ms, 2), "rss_mb": round(rss_mb)}

    benchmark.pedantic(measure, rounds=1)


def test_unhealthy_to_restart_begun(benchmark, engine, tmp_path):
    """Both times are the engine's own: its unhealthy event, and the kill event of the restart."""
    rig, client, size = engine
    stop, times = threading.Event(), {}
    events = client.events(decode=True, filters={"event": ["health_status", "kill"]})

    def record():
        for event in events:
            times[event["Actor"]["Attributes"]["name"], event["Action"]] = event["timeNano"] / 1e6

    def poll():
        while not stop.wait(POLL_S):
            for container in client.containers(filters={"health": "unhealthy", "label": "polled=1"}):
                client.restart(container["Id"])

    def measure():
        for number in range(2 * ROUNDS):
            rig.make_unhealthy(f"c{number}")
            eventually(lambda number=number: (f"c{number}", "kill") in times)
            time.sleep(number * POLL_S / (2 * ROUNDS))  # spreads the failures over the polling period

    modes = ["observe" if number % 2 else "live" for number in range(size)]
    entries = [{"name": f"c{n}", "mode": mode, "docker": {"container": f"c{n}"}} for n, mode in enumerate(modes)]
    with world_in(tmp_path) as world, closing(events):
        world.write(".env", SETTINGS.replace("=process", "=docker").replace("=0.3", "=10"))
        world.write("fleet.yml", json.dumps({"version": 1, "services": entries}))
        world.up(DOCKER_HOST=rig.address)
        for job in (record, poll):
            threading.Thread(target=job, daemon=True).start()
        try:
            benchmark.pedantic(measure, rounds=1)
        finally:
            stop.set()
    delays = [times[f"c{n}", "kill"] - times[f"c{n}", "health_status: unhealthy"] for n in range(2 * ROUNDS)]
    for name, values in (("fleetwarden", delays[::2]), ("polling", delays[1::2])):
        benchmark.extra_info[name] = {"median_ms": round(statistics.median(values)), "max_ms": round(max(values))}
