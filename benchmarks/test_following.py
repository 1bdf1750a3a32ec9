"""The cost of following registries: one poll beside the bare requests, and the planning of many updates."""

import json
import multiprocessing
import statistics
import time
from contextlib import contextmanager
from functools import partial

import httpx2
import pytest

from tests.controllers.updates.test_updates import ADMIN, Fleet
from tests.registries import PASSWORD, USER, FakeRegistry, login_file

ROUNDS = 9
GROWTH_MAX = 12  # of the cost of planning, for ten times as many services


def cpu_ms(work):
    start = time.process_time()
    work()
    return 1000 * (time.process_time() - start)


@pytest.mark.parametrize(("services", "images"), [(100, 10), (500, 50)])
def test_polling(tmp_path, figures, services, images):
    """The registry requires tokens, and has its own process."""
    registry, requests = FakeRegistry("bearer"), multiprocessing.Value("i")
    digests = [registry.push(f"app{number}", "latest", str(number)) for number in range(images)]

    def counted(path):
        with requests.get_lock():
            requests.value += 1
        scope = httpx2.URL(path).params.get("scope")
        token = {"token": f"{scope}/0", "expires_in": 1e-6}  # none outlasts an interval
        return scope and (200, {}, json.dumps(token).encode())

    def bare():
        for number in range(images):
            token = http.get("/token", params={"scope": f"repository:app{number}:pull"}, auth=(USER, PASSWORD)).json()
            headers = {"Authorization": f"Bearer {token['token']}"}
            http.head(f"/v2/app{number}/manifests/latest", headers=headers).raise_for_status()

    def poll():
        fleet.clock.advance(2)
        fleet.plane.tick("fleet_reconciler")
        fleet.plane.components.updates.operations.check(ADMIN)
        before = requests.value
        return cpu_ms(lambda: fleet.plane.tick("updates")), requests.value - before

    registry.fault = counted
    server = multiprocessing.get_context("fork").Process(target=registry.serve_forever, daemon=True)
    server.start()
    fleet = Fleet(tmp_path, registry)
    login_file(tmp_path, registry.host)
    entries = [
        {"name": f"s{each}", "docker": {"container": f"s{each}"}, "follow": "digest"} for each in range(services)
    ]
    fleet.write("fleet.yml", json.dumps({"version": 1, "services": entries}))
    for number in range(services):
        fleet.substrate.boot(
            f"s{number}", version=f"{registry.host}/app{number % images}:latest@{digests[number % images]}"
        )
    try:
        fleet.restart()
        fleet.clock.advance(1)
        with httpx2.Client(base_url=f"http://{registry.host}", trust_env=False) as http:
            rounds = [(*poll(), cpu_ms(bare)) for _ in range(ROUNDS)]
        assert {each["state"] for each in fleet.updates().values()} == {"current"}
    finally:
        fleet.stop()
        server.kill()
        registry.server_close()
    ours, sent, peer = map(statistics.median, zip(*rounds, strict=True))
    row = {"Services": services, "Images": images, "Requests per image": sent / images, "CPU, ms": ours}
    figures("Following registries", row | {"Bare requests": peer, "Ratio": ours / peer})
    assert sent == 2 * images


@contextmanager
def offered_to_all(folder, services):
    """Yield a plane whose services form sets of two, and are all offered one image outside their window."""
    folder.mkdir()
    with FakeRegistry() as registry:
        fleet, old = Fleet(folder, registry), registry.push("shop", "latest", "1")
        fleet.policy({"tier": "auto", "maintenance_window": "03:00-03:01"})
        entries = [
            {
                "name": f"s{each}",
                "docker": {"container": f"s{each}"},
                "follow": {"track": "digest", "set": f"a{each // 2}"},
            }
            for each in range(services)
        ]
        fleet.write("fleet.yml", json.dumps({"version": 1, "services": entries}))
        for entry in entries:
            fleet.substrate.boot(entry["name"], version=f"{fleet.image}:latest@{old}")
        fleet.push("2")
        try:
            fleet.restart()
            fleet.run(4)
            assert {each["reason"] for each in fleet.updates().values()} == {"it is outside the maintenance window"}
            yield fleet
        finally:
            fleet.stop()


def test_planning(tmp_path, figures):
    """Each pass reads every history and asks policy for every service, which is the most that planning can cost."""
    with offered_to_all(tmp_path / "few", 200) as few, offered_to_all(tmp_path / "many", 2_000) as many:
        rounds = [[cpu_ms(partial(each.plane.tick, "updates")) for each in (few, many)] for _ in range(ROUNDS)]
    small, large = map(statistics.median, zip(*rounds, strict=True))
    figures("Planning updates", {"200 services, ms": small, "2,000 services, ms": large, "Ratio": large / small})
    assert large <= GROWTH_MAX * small
