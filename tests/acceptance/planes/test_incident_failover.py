"""A hung database with ten dependants is one incident, one page and one resolve, although the leader is killed."""

import json
import os
import signal
import socket
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.acceptance.planes.world import TOKEN, eventually

pytestmark = pytest.mark.needs("postgresql")
APPS = [f"app{number}" for number in range(10)]


def registry():
    with socket.create_server(("127.0.0.1", 0)) as spare:
        port = spare.getsockname()[1]
    health = {"http": f"http://127.0.0.1:{port}/", "timeout_s": 2, "failures": 2}
    server = [sys.executable, "-m", "http.server", "--bind", "127.0.0.1", str(port)]
    db = {"name": "db", "process": {"command": server, "health": health, "stop_grace_s": 8}}
    app = {"depends_on": ["db"], "process": {"command": ["sleep", "1000"], "health": health}}
    return json.dumps({"version": 1, "services": [db, *({"name": name, **app} for name in APPS)]})


def policy(restart):
    limits = {"rate_limit": {"max": 50, "window_s": 3600}, "blast_radius": {"max_targets": 50, "window_s": 3600}}
    rules = [{"kind": "restart_service", "tier": restart}]
    return json.dumps({"version": 1, "defaults": {"tier": "auto", **limits}, "rules": rules})


@pytest.fixture
def pager():
    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self):
            server.messages.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(204)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Receiver) as server:
        server.messages = []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.mark.deep
@pytest.mark.parametrize("restart", ["approval_required", "auto"])
def test_a_hung_database_is_one_incident_across_a_failover(make_hosts, pager, restart):
    hosts = make_hosts(registry=registry(), interval_s=1)
    host, target = hosts.h1, {"url": f"json://127.0.0.1:{pager.server_port}/"}
    hosts.write("policy.yml", policy(restart))
    routes = [{"severity": ["critical", "error"], "to": ["pager"]}]
    hosts.write("notify.yml", json.dumps({"version": 1, "targets": {"pager": target}, "routes": routes}))
    leader = host.up(until="Console ")
    eventually(lambda: hosts.as_declared(host), hosts.told)
    client = {"FLEET_URL": host.up(until="Console ").url, "FLEET_TOKEN": TOKEN}

    def records():
        return str(hosts.rows("SELECT document FROM incidents UNION ALL SELECT document FROM service_faults"))

    os.kill(host.pids("db")[0], signal.SIGSTOP)
    eventually(lambda: hosts.rows("SELECT 1 FROM deliveries WHERE state = 'delivered'"), hosts.told)
    leader.process.kill()
    eventually(lambda: host.ask("/status")["controllers"]["incidents"]["leads"], hosts.told)
    if restart == "approval_required":
        [incident] = host.ask("/incidents?state=open")["items"]
        assert (incident["service"], incident["failing"]) == ("db", 11)
        assert host.world.run("approvals", "grant", incident["next_steps"][0]["ref"], **client).code == 0
    eventually(lambda: len(pager.messages) > 1 and not host.ask("/incidents?state=open")["items"], records)

    assert len(pager.messages) == 2, "\n".join(message["message"] for message in pager.messages)
    page, resolve = (message["title"] for message in pager.messages)
    assert ("db is down" in page, "[resolved] db and its 10 dependants" in resolve) == (True, True), pager.messages
    assert [each["service"] for each in host.ask("/incidents")["items"] if not each["merged_into"]] == ["db"]
    assert hosts.as_declared(host)
    assert {target for kind, target, _ in hosts.done() if kind == "restart_service"} == {"db"}
