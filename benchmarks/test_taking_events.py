"""Alerts durably accepted over HTTP: 16 connections, bodies of 10, each answered after its commit.

The plane serves in this process, the senders are one other process with as little work as possible.  The store alone,
given the same events ready made and by one caller, is measured beside it.
"""

from __future__ import annotations

import json
import multiprocessing
import socket
import threading
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.settings import load_settings
from fleetwarden.events import normalise
from fleetwarden.web.server import serve
from tests.domain.events.bodies import alert, group
from tests.postgresql import cluster

CONNECTIONS, BODIES, ALERTS = 16, 40, 10


def a_body(name: str) -> bytes:
    alerts = [
        alert(
            "ServiceDown",
            labels={"service": f"s{number}", "instance": f"10.0.0.{number}:9100", "job": "shop", "zone": "a"},
            annotations={"summary": f"s{number} is down", "description": "no answer for more than 5 minutes"},
            fingerprint=f"{name}-{number}",
        )
        for number in range(ALERTS)
    ]
    return json.dumps(group(*alerts)).encode()


def send(host: str, port: int, token: str, run: int, told: Any) -> None:
    """All connections, each sending its next body when the one before is answered; puts (seconds, latencies)."""
    took: list[float] = []
    lock = threading.Lock()

    def connection(number: int) -> None:
        mine: list[float] = []
        bodies = [a_body(f"r{run}c{number}b{one}") for one in range(BODIES)]
        head = f"POST /api/fleet/events HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {token}\r\nContent-Length: "
        begins.wait()
        with socket.create_connection((host, port)) as one:
            one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for body in bodies:
                began = time.perf_counter()
                one.sendall(f"{head}{len(body)}\r\n\r\n".encode() + body)
                answer = b""
                while b"\r\n\r\n" not in answer:
                    answer += one.recv(65536)
                headers, _, rest = answer.partition(b"\r\n\r\n")
                assert headers.startswith(b"HTTP/1.1 202"), answer
                length = int(headers.lower().split(b"content-length: ")[1].split(b"\r\n")[0])
                while len(rest) < length:
                    rest += one.recv(65536)
                mine.append(time.perf_counter() - began)
        with lock:
            took.extend(mine)

    begins = threading.Barrier(CONNECTIONS + 1)
    threads = [threading.Thread(target=connection, args=(number,)) for number in range(CONNECTIONS)]
    for thread in threads:
        thread.start()
    begins.wait()
    began = time.perf_counter()
    for thread in threads:
        thread.join()
    told.put((time.perf_counter() - began, took))


@pytest.mark.benchmark(group="alerts accepted over HTTP, 16 connections, bodies of 10")
@pytest.mark.parametrize("database", ["SQLite", "PostgreSQL"])
def test_alerts_a_second(benchmark: BenchmarkFixture, tmp_path: Path, database: str) -> None:
    with ExitStack() as running:
        environ = {"FLEET_DATA_DIR": str(tmp_path)}
        if database == "PostgreSQL":
            server = running.enter_context(cluster())
            environ["FLEET_STORE_URL"] = server.url(server.empty_database())
        measure(benchmark, tmp_path, environ)


def measure(benchmark: BenchmarkFixture, tmp_path: Path, environ: dict[str, str]) -> None:
    services = "\n".join(f"  - {{name: s{number}}}" for number in range(ALERTS))
    (tmp_path / "fleet.yml").write_text(f"version: 1\nservices:\n{services}\n")
    plane = Plane(load_settings(tmp_path, environ))
    token = plane.administration.create_token(local_admin(), name="a", roles=("ingest",), person="a", for_s=None)
    ready, ends, found = threading.Event(), threading.Event(), list[str]()

    def on_ready(url: str) -> None:
        found.append(url)
        ready.set()

    thread = threading.Thread(
        target=lambda: serve(plane, host="127.0.0.1", port=0, on_ready=on_ready, ends=ends), daemon=True
    )
    thread.start()
    assert ready.wait(30)
    address = urlsplit(found[0])
    spawn = multiprocessing.get_context("spawn")
    runs: list[tuple[float, list[float]]] = []
    cpu: list[float] = []

    def run() -> None:
        told, worked = spawn.Queue(), time.process_time()
        arguments = (address.hostname, address.port, str(token["secret"]), len(runs), told)
        sender = spawn.Process(target=send, args=arguments)
        sender.start()
        runs.append(told.get(timeout=120))
        sender.join()
        cpu.append(time.process_time() - worked)

    benchmark.pedantic(run, rounds=2, warmup_rounds=1)
    best, took = min(runs[1:])
    took.sort()
    benchmark.extra_info["alerts a second"] = round(CONNECTIONS * BODIES * ALERTS / best)
    benchmark.extra_info["alerts by the plane's CPU second"] = round(CONNECTIONS * BODIES * ALERTS / min(cpu[1:]))
    benchmark.extra_info["p50 ms"] = round(took[len(took) // 2] * 1000, 1)
    benchmark.extra_info["p99 ms"] = round(took[int(len(took) * 0.99)] * 1000, 1)
    ready_made = [normalise(a_body(f"alone{one}")) for one in range(200)]
    began = time.perf_counter()
    for start in range(0, 200, 16):
        together = [event for body in ready_made[start : start + 16] for event in body]
        plane.store.transact("events", lambda tx, together=together: tx.events.put(together))  # type: ignore[misc]
    benchmark.extra_info["store alone, alerts a second"] = round(200 * ALERTS / (time.perf_counter() - began))
    began = time.perf_counter()
    for one in range(100):
        normalise(a_body(f"read{one}"))
    benchmark.extra_info["reading one body of 10, ms"] = round((time.perf_counter() - began) * 10, 2)
    ends.set()
    thread.join(30)
    plane.stop()
