"""The port probe for real processes: a release is compared with its predecessor, and a hung server pages."""

import json
import os
import signal
import sys

import pytest

from fleetwarden.adapters.substrates.health import port_polls, port_requests
from fleetwarden.domain.watches.watch import WatchStatus
from fleetwarden.ports.stores import Page
from tests.acceptance.test_revisions import ANN
from tests.acceptance.test_revisions import host as host  # noqa: PLC0414 - a fixture
from tests.adapters.substrates.process.yard import free_ports

SHOP = """
import http.server, os, sys
port, release = int(sys.argv[1]), sys.argv[2]
print(os.getpid(), release, "shop", file=open("ran", "a"), flush=True)
class Shop(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        is_browser = self.headers["Host"] == f"localhost:{port}" and self.request_version == "HTTP/1.1"
        status = 400 if not is_browser else 500 if release == "3" else 200
        self.send_response(200 if self.path == "/healthz" else status)
        self.end_headers()
http.server.HTTPServer(("127.0.0.1", port), Shop).serve_forever()
"""


@pytest.fixture
def shop(host, monkeypatch):
    """Return a function that declares a release of the shop. The probe's times are shortened."""
    for name, seconds in {"INTERVAL_S": 0.5, "RETRY_S": 0.2, "FIRST_RETRY_S": 0.1, "CONFIRM_S": 0.3}.items():
        monkeypatch.setattr(port_polls, name, seconds)
    monkeypatch.setattr(port_requests, "HANG_S", 1.0)
    (host.folder / "shop.py").write_text(SHOP)
    port = free_ports(2)

    def declare(version, **health):
        process = {"command": [sys.executable, "shop.py", "{port}", "{version}"], "port": port, "stop_grace_s": 1}
        entry = {"name": "web", "version": version, "watch": {"window_s": 3, "poll_s": 1, "grace_s": 2}}
        (host.folder / "fleet.yml").write_text(json.dumps({"services": [entry | {"process": process | health}]}))

    return declare


def has_answered(host):
    return any(200 in each.ports.values() for each in host.plane.observations.last_of("web").listened)


def test_a_release_that_passes_its_health_check_and_answers_500_fails(host, shop):
    health = {"http": "http://127.0.0.1:{port}/healthz"}
    shop("2", health=health)
    host.until(
        lambda: has_answered(host) and not host.plane.store.read(lambda tx: tx.watches.count(WatchStatus.RUNNING))
    )
    shop("3", health=health)
    host.until(lambda: "3 shop" in host.running())
    host.settles_at("2 shop")
    watches = host.plane.store.read(lambda tx: tx.watches.list(Page()))
    assert ["answers with HTTP 500" in each.reason for each in watches if each.status is WatchStatus.FAILED] == [True]


@pytest.mark.deep
def test_a_database_that_no_longer_listens_on_its_port_fails(host, shop, monkeypatch):
    monkeypatch.setattr(port_requests, "may_speak_http", lambda *_: False)
    (host.folder / "shop.py").write_text(SHOP.replace("port), Shop", 'port if release == "2" else 0), Shop'))
    shop("2")
    host.until(lambda: host.plane.observations.last_of("web") and host.plane.observations.last_of("web").listened)
    host.until(lambda: not host.plane.store.read(lambda tx: tx.watches.count(WatchStatus.RUNNING)))
    shop("3")
    host.until(lambda: "3 shop" in host.running())
    host.settles_at("2 shop")


@pytest.mark.deep
def test_a_hung_server_without_a_health_check_pages_and_is_not_restarted(host, shop):
    def incidents():
        host.plane.tick("service_faults")
        host.plane.tick("incidents")
        return host.plane.store.read(lambda tx: tx.incidents.open())

    def pages():
        notices = host.plane.store.read(lambda tx: tx.journal.list(Page(kind="notice")))
        return [each for each in notices if each.severity == "critical"]

    shop("2")
    host.until(
        lambda: has_answered(host) and not host.plane.store.read(lambda tx: tx.watches.count(WatchStatus.RUNNING))
    )
    [pid] = host.pids()
    os.kill(pid, signal.SIGSTOP)
    try:
        host.until(lambda: incidents() and pages())
        [incident] = incidents()
        assert "no longer answers on port" in str(incident.cause)
        assert incident.steps[0].kind == "restart_service"
        assert host.plane.fleet.service(ANN, "web")["availability"] == "not_answering"
    finally:
        os.kill(pid, signal.SIGCONT)
    host.until(lambda: not any(each.failing for each in incidents()))
    assert host.pids() == [pid]
