"""One poll of followed images beside the bare requests. The registry requires tokens, and has its own process."""

import json
import multiprocessing
import statistics
import time

import httpx2
import pytest

from tests.app.test_updates import ADMIN, Fleet
from tests.registries import PASSWORD, USER, FakeRegistry, login_file

ROUNDS = 9


def cpu_ms(work):
    start = time.process_time()
    work()
    return 1000 * (time.process_time() - start)


@pytest.mark.parametrize(("services", "images"), [(100, 10), (500, 50)])
def test_polling(tmp_path, figures, services, images):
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
