"""Alerts durably accepted over HTTP: 1 or 16 connections, 10 alerts a request, each answered after its commit.

The plane serves in this process, the senders are one other process with as little work as possible.  The store alone,
given the same events ready made and by one caller, is measured beside it.
"""

import json
import multiprocessing
import socket
import statistics
import threading
import time
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.settings import load_settings
from fleetwarden.events import normalise
from fleetwarden.web.server import serve
from tests.domain.events.bodies import alert, group

REQUESTS, ALERTS = 320, 10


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


def send(host: str, port: int, token: str, run: int, connections: int, told: Any) -> None:
    """All connections, each sending its next body when the one before is answered; puts (seconds, latencies)."""
    took: list[float] = []
    lock = threading.Lock()

    def connection(number: int) -> None:
        mine: list[float] = []
        bodies = [a_body(f"r{run}c{number}b{index}") for index in range(REQUESTS // connections)]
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

    begins = threading.Barrier(connections + 1)
    threads = [threading.Thread(target=connection, args=(number,)) for number in range(connections)]
    for thread in threads:
        thread.start()
    begins.wait()
    began = time.perf_counter()
    for thread in threads:
        thread.join()
    told.put((time.perf_counter() - began, took))


@pytest.mark.parametrize("database", ["SQLite", pytest.param("PostgreSQL", marks=pytest.mark.needs("postgresql"))])
def test_alerts_a_second(figures, request: pytest.FixtureRequest, tmp_path: Path, database: str) -> None:
    environ = {"FLEET_DATA_DIR": str(tmp_path)}
    if database == "PostgreSQL":
        server = request.getfixturevalue("postgresql")
        environ["FLEET_STORE_URL"] = server.url(server.empty_database())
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

    def over_http(run: int, connections: int) -> dict[str, float]:
        results = spawn.Queue()
        arguments = (address.hostname, address.port, str(token["secret"]), run, connections, results)
        sender = spawn.Process(target=send, args=arguments)
        sender.start()
        seconds, latencies = results.get(timeout=120)
        sender.join()
        cuts = statistics.quantiles(latencies, n=100)
        return {
            "Alerts per second": REQUESTS * ALERTS / seconds,
            "Median, ms": 1000 * cuts[49],
            "p99, ms": 1000 * cuts[98],
        }

    def store_alone(together: int) -> float:
        bodies = [normalise(a_body(f"alone{together}-{index}")) for index in range(REQUESTS)]
        began = time.perf_counter()
        for start in range(0, REQUESTS, together):
            events = [event for body in bodies[start : start + together] for event in body]
            plane.store.transact("events", lambda tx, events=events: tx.events.put(events))
        return REQUESTS * ALERTS / (time.perf_counter() - began)

    try:
        over_http(0, 16)  # warm-up
        for connections in (1, 16):
            row = {"Store": database, "Connections": connections} | over_http(connections, connections)
            figures("Alert ingestion", row | {"Store alone, per second": store_alone(connections)})
    finally:
        ends.set()
        thread.join(30)
        plane.stop()
