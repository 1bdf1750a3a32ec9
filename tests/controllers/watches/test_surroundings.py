"""A release is also judged by a request through the front door, and by its dependants."""

import math
import threading
from base64 import b64encode
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from fleetwarden.adapters import front_door
from fleetwarden.adapters.substrates.health.history import ProbeResult
from fleetwarden.ports.pages import Page
from tests.histories.protocol.stepped_substrate import Behaviour

WATCH = {"window_s": 60, "poll_s": 10, "grace_s": 5}
SECRET = "hunter2"


class Door(BaseHTTPRequestHandler):
    def do_GET(self):
        known = self.headers["Authorization"] == f"Basic {b64encode(f'ops:{SECRET}@'.encode()).decode()}"
        self.send_response(self.server.status() if known else 401)
        self.end_headers()

    def log_message(self, *_):
        pass


@pytest.fixture
def door(site):
    with HTTPServer(("127.0.0.1", 0), Door) as server:
        server.status = lambda: 200
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        url = f"http://ops:{SECRET}%40@127.0.0.1:{server.server_port}/{SECRET}?token={SECRET}"
        site.running(replicas=1, watch=WATCH | {"http": url})
        yield server
        server.shutdown()


def release(site, name="web"):
    """The watch of version 2, once it has ended."""

    def watches():
        found = site.store.read(lambda tx: tx.watches.list(Page(target=name)))
        return [each for each in found if each.version == "2" and each.ended_at]

    site.declare(name, version="2")
    site.until(watches, step=5)
    return watches()[-1]


def test_a_release_that_breaks_the_front_door_is_rolled_back_and_shows_no_credentials(site, door):
    door.status = lambda: 502 if "2" in site.substrate.serving("web") else 200
    site.run(20)
    assert "watch.http failed 3 times in a row, and worked before: HTTP 502" in release(site).reason
    site.until(lambda: site.substrate.serving("web") == ["1"], step=5)
    assert site.quarantined() == ["2"]
    client = site.client("admin")
    for path in ("services", "services/web", "services/web/explain", "watches", "journal", "incidents"):
        assert SECRET not in client.get(f"/api/fleet/{path}").raise_for_status().text


def test_a_url_that_failed_before_the_release_is_no_evidence(site, door):
    door.status = lambda: 503
    site.run(20)
    watch = release(site)
    assert (watch.status, "watch.http never worked" in watch.reason) == ("success", True)


def test_two_failed_requests_are_tolerated(site, door):
    def status():
        watch = site.store.read(lambda tx: tx.watches.running("web"))
        streak = watch and watch.findings.http
        failures.append(streak.failures if streak else 0)
        return 502 if streak and watch.made in (2, 3) else 200

    failures, door.status = [], status
    site.run(20)
    assert (release(site).status, max(failures)) == ("success", 2)


@pytest.mark.parametrize("lost", [ProbeResult(False, "no route to host"), ProbeResult(None, "network is unreachable")])
def test_a_lost_route_is_no_evidence(site, door, monkeypatch, lost):
    site.run(20)
    monkeypatch.setattr(front_door, "http_probe", lambda *_: lost)
    assert release(site).status == "success"


@pytest.fixture
def shop(site):
    """`web` needs `db`. `shop(seconds)` releases `db`, after which `web` fails its health check for so long."""
    site.running("db", replicas=1, watch=WATCH)
    site.running(replicas=1, depends_on=["db"], watch=WATCH)
    site.run(90, step=10)
    is_ready = site.substrate.is_ready

    def break_web(for_s):
        until = site.clock.monotonic() + for_s

        def ready(copy):
            broken = site.substrate.reached("db", "2") and site.clock.monotonic() < until
            of_web = any(copy in slot.copies for slot in site.substrate.slots["web"].values())
            return is_ready(copy) and not (broken and of_web)

        site.substrate.is_ready = ready

    return break_web


def test_a_dependant_that_keeps_failing_fails_the_release_until_it_recovers(site, shop):
    shop(math.inf)
    assert "its dependant web was healthy before the release" in release(site, "db").reason
    site.run(600, step=15)
    [approval] = [each for each in site.pending() if each.request.target == "db"]
    assert (approval.request.params, site.quarantined()) == ({"version": "1"}, ["2"])
    assert site.substrate.serving("db") == ["2"]
    del site.substrate.is_ready
    site.until(lambda: not site.quarantined(), step=15)


def test_a_dependant_that_reconnects_does_not_count(site, shop):
    shop(120)
    assert release(site, "db").status == "success"


def test_a_dependant_that_failed_before_does_not_count(site, shop):
    site.substrate.behaviours["1"] = Behaviour(crash_s=0)
    site.substrate.crash(site.substrate.slots["web"][0].main)
    site.run(40)
    assert release(site, "db").status == "success"


@pytest.mark.parametrize("change", [{"desired": "stopped"}, {"version": "3"}])
def test_a_dependant_that_is_stopped_or_released_does_not_count(site, shop, change):
    site.declare("db", version="2")
    site.reaches("watching", name="db")
    site.run(10)
    site.declare("web", **change)
    site.run(10)
    shop(math.inf)
    assert release(site, "db").status == "success"
