"""The dashboard and alert rules on a real Prometheus, and what the plane sends to other servers."""

import json
import re
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx2
import pytest
import yaml
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

from fleetwarden.app.diagnostics.metrics import NAMES
from tests.acceptance.cli.world import AUTO, REGISTRY, eventually
from tests.prometheus import prometheus

SHIPPED = Path(__file__).parents[3] / "deploy/monitoring"
SCALED = REGISTRY + "    scaling: {max: 3, signal: jobs, target: 5}"


@pytest.fixture
def receiver():
    """The address of a server that answers 200 to everything, and its requests by path."""
    received = {}

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            received.setdefault(self.path, []).append((self.headers, body))
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b'{"ok": true}')

        do_GET = do_POST  # noqa: N815

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}", received
        server.shutdown()


@pytest.mark.needs("prometheus")
@pytest.mark.deep
def test_the_shipped_queries(world):
    world.write("fleet.yml", SCALED)
    world.write("policy.yml", AUTO + "  - {kind: start_service, target: web, tier: approval_required}")
    plane = world.up(FLEET_METRICS_OPEN="1", FLEET_AUTOSCALER="1", FLEET_AUTOSCALER_INTERVAL="1")
    with prometheus(world.folder, int(plane.url.rpartition(":")[2])) as url, httpx2.Client(timeout=60) as client:

        def query(expression):
            assert set(re.findall(r"(fleetwarden_\w+?)(?:_total)?\b", expression)) <= set(NAMES)
            params = {"query": expression.replace('job="fleetwarden"', 'job="tests"')}
            return client.get(f"{url}/api/v1/query", params=params).json()["data"]["result"]

        panels = json.loads((SHIPPED / "grafana-dashboard.json").read_text())["panels"]
        rules = yaml.safe_load((SHIPPED / "alerts.yml").read_text())["groups"][0]["rules"]
        eventually(lambda: all(query(panel["targets"][0]["expr"]) for panel in panels))
        eventually(lambda: [rule["alert"] for rule in rules if query(rule["expr"])] == ["FleetwardenApprovalsPending"])


@pytest.mark.deep
def test_heartbeat_traces_links_and_headers(world, receiver):
    url, received = receiver
    tenant = f'url: "{url}", headers: {{X-Scope-OrgID: 7}}'
    jobs = "jobs: {query: jobs, by: service, kind: queue, aggregation: fleet_total, unit: jobs}"
    world.write("fleet.yml", SCALED)
    world.write("policy.yml", AUTO.replace("auto", "auto_notify"))
    world.write("signals.yml", f"sources: {{mimir: {{{tenant}}}}}\nsignals: {{{jobs}}}")
    world.write("events.yml", f"sources: {{mimir: {{kind: alertmanager, poll: {{{tenant}}}}}}}")
    world.write("notify.yml", f'targets: {{a: {{url: "json{url[4:]}/notify"}}}}\nroutes: [{{to: [a]}}]')
    world.env |= {"FLEET_HEARTBEAT_URL": f"{url}/s3cret", "FLEET_HEARTBEAT_INTERVAL": "1", "FLEET_OTEL_ENDPOINT": url}
    world.up(until="Try:", FLEET_PUBLIC_URL=url, FLEET_AUTOSCALER="1", FLEET_AUTOSCALER_INTERVAL="1")
    world.wait_until_up("web")
    assert world.run("restart", "web", "--wait").code == 0
    eventually(lambda: received.keys() >= {"/s3cret", "/v1/traces", "/notify", "/api/v1/query", "/api/v2/alerts"})
    assert {received[path][0][0]["X-Scope-OrgID"] for path in ("/api/v1/query", "/api/v2/alerts")} == {"7"}
    eventually(lambda: f"{url}/services/web" in str(received["/notify"]))

    def exported():
        batches = [ExportTraceServiceRequest.FromString(body) for _, body in received["/v1/traces"]]
        return [span for batch in batches for span in batch.resource_spans[0].scope_spans[0].spans]

    eventually(lambda: any(span.name == "restart_service" for span in exported()))
    spans = exported()
    [root] = [span.span_id for span in spans if span.name == "restart_service"]
    assert [span.name for span in spans if span.parent_span_id == root] == ["decide", "fence", "actuate", "settle"]
    assert "s3cret" not in (world.data / "plane.log").read_text()


def test_another_server_is_not_taken_for_a_plane(world, receiver):
    ran = world.run("freeze", "on", "--reason", "a", "--url", receiver[0], "--token", "abc")
    assert (ran.code, ran.out) == (1, "")
    assert "is not a fleetwarden plane" in ran.err
