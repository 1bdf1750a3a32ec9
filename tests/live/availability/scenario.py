"""A real plane, a service under steady requests, and the figures by which the outcome is judged."""

import json
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from typing import NamedTuple

PATIENCE_S = 180
# The defaults, apart from shorter durations.
SETTINGS = """\
FLEET_RECONCILER=true
FLEET_AUTOSCALER=true
FLEET_RECONCILER_INTERVAL=1
FLEET_AUTOSCALER_INTERVAL=1
FLEET_CONFIG_POLL_S=0.3
DEPLOY_WATCH_WINDOW=5
DEPLOY_WATCH_POLL=1
BLOCKED_PAGE_S=3
FLEET_DATA_DIR=data
FLEET_HTTP_PORT=0
"""
POLICY = 'version: 1\nrules: [{kind: "*_service", target: "*", tier: auto}]\n'
SIGNALS = """\
version: 1
signals:
  jobs: {source: pushed, kind: queue, aggregation: fleet_total, unit: items, max_age_s: 5}
  errors: {source: pushed, kind: request, aggregation: fleet_total, unit: items}
"""


class Outcome(NamedTuple):
    lowest: int  # the fewest replicas of `web` that answered
    actions: list[str]  # such as "restart web", oldest first
    pages: list[str]  # critical notifications


class Scenario:
    def __init__(self, world, stage):
        self.world, self.stage, self.entries = world, stage, {}
        self.load = {}  # by signal kind: pushed for as long as the scenario waits
        self._stop, self._pool = threading.Event(), ThreadPoolExecutor(1)
        world.write(".env", f"{SETTINGS}FLEET_ACTUATOR={stage.actuator}\n")
        world.write("policy.yml", POLICY)
        world.write("signals.yml", SIGNALS)

    def add(self, service, replicas, **fields):
        self.entries[service] = {
            "name": service,
            "replicas": replicas,
            **self.stage.create(service, replicas),
            **fields,
        }
        self.release("1", service)

    def release(self, release, service="web"):
        self.entries[service]["version"] = self.stage.version(release)
        self.world.write("fleet.yml", json.dumps({"version": 1, "services": list(self.entries.values())}))

    def start(self, **fields):
        """Bring up three replicas of `web` and the plane, and begin to count."""
        self.add("web", 3, **fields)
        self.world.up(**self.stage.environment)
        self.serves("1")
        self._setup = len(self.items("/executions"))
        self._lowest = self._pool.submit(self._request_steadily)

    def restart_plane(self):
        assert self.world.planes[-1].ends(15) == 0
        self.world.up(**self.stage.environment)

    def _request_steadily(self):
        lowest = 3
        while not self._stop.wait(0.1):
            if (count := len(self.stage.answers("web"))) < lowest:  # a round is not atomic, so a low count is confirmed
                lowest = min(lowest, max(count, len(self.stage.answers("web"))))
        return lowest

    def stop_requests(self):
        self._stop.set()
        self._pool.shutdown()

    def items(self, path):
        return self.world.ask(f"{path}?limit=500")["items"][::-1]

    def post(self, path, body):
        token = (self.world.data / "admin.token").read_text().strip()
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        url = f"{self.world.planes[-1].url}/api/fleet{path}"
        with urllib.request.urlopen(
            urllib.request.Request(url, json.dumps(body).encode(), headers), timeout=60
        ) as response:
            return json.load(response)

    def until(self, condition):
        deadline = time.monotonic() + PATIENCE_S
        while not condition():
            assert time.monotonic() < deadline, "\n".join(
                [self.world.run("status").out, *(entry["summary"] for entry in self.items("/journal"))]
            )
            sample = {"source": "meter", "service": "web", "unit": "items", "aggregation": "fleet_total"}
            sample["sampled_at"] = datetime.now(UTC).isoformat()
            if samples := [{**sample, "kind": kind, "value": value} for kind, value in self.load.items()]:
                self.post("/signals", {"samples": samples})
            time.sleep(0.25)

    def lasts(self, seconds):
        """Let a fault or a load go on."""
        end = time.monotonic() + seconds
        self.until(lambda: time.monotonic() >= end)

    def serves(self, release, replicas=3):
        """Wait until that many replicas answer with the release, and the plane has caught up."""
        self.until(lambda: self.stage.answers("web") == [release] * replicas)
        self.until(lambda: self.world.ask("/services/web")["status"] == "up")
        self.until(lambda: not {"prepared", "running"} & {record["state"] for record in self.items("/actions")})

    def watches_end(self):
        self.until(lambda: all(watch["status"] != "running" for watch in self.items("/watches")))

    def actions(self):
        executions = self.items("/executions")[self._setup :]
        return [f"{execution['kind'].removesuffix('_service')} {execution['target']}" for execution in executions]

    def repairs(self, *services):
        """The restarts that crashes of these services need on this substrate."""
        return [] if self.stage.self_healing else [f"restart {service}" for service in services]

    def outcome(self):
        self.watches_end()
        self.stop_requests()
        notices = [
            entry for entry in self.items("/journal") if (entry["kind"], entry["severity"]) == ("notice", "critical")
        ]
        return Outcome(self._lowest.result(), self.actions(), [entry["summary"] for entry in notices])
