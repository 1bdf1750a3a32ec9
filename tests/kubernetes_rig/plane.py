"""A real plane in a subprocess that manages one namespace."""

import json
import time
from contextlib import contextmanager
from datetime import UTC, datetime

import httpx2

from tests.acceptance.cli.world import Workspace
from tests.kubernetes_rig.cluster import until

SETTINGS = """\
FLEET_ACTUATOR=k8s
FLEET_RECONCILER=1
FLEET_RECONCILER_INTERVAL=0.5
FLEET_AUTOSCALER=1
FLEET_AUTOSCALER_INTERVAL=1
FLEET_CONFIG_POLL_S=0.3
FLEET_FENCE_GAP_MAX_S=5
FLEET_DATA_DIR=data
FLEET_HTTP_PORT=0
DEPLOY_WATCH_WINDOW=300
DEPLOY_WATCH_POLL=1
"""
SIGNALS = "signals: {jobs: {source: pushed, kind: queue, aggregation: fleet_total, unit: items}}\n"
SCALING = {"min": 1, "max": 5, "signal": "jobs", "target": 100, "cooldown_s": 0}


class Plane(Workspace):
    load = None  # pushed for `web` while waiting

    def declare(self, *services):
        self.write("fleet.yml", json.dumps({"version": 1, "services": services}))

    def post(self, path, **body):
        headers = {"Authorization": f"Bearer {(self.data / 'admin.token').read_text().strip()}"}
        return self.http.post(f"{self.planes[-1].url}/api/fleet{path}", json=body, headers=headers)

    def push(self, value, service="web"):
        sample = {"source": "test", "service": service, "kind": "queue", "unit": "items", "aggregation": "fleet_total"}
        sample |= {"value": value, "sampled_at": datetime.now(UTC).isoformat(), "sequence": time.time_ns() // 1000}
        self.post("/signals", samples=[sample]).raise_for_status()

    def items(self, path):
        return self.ask(path)["items"][::-1]

    def web(self):
        return self.ask("/services/web")

    def until(self, condition):
        def check():
            if not (value := condition()) and self.load is not None:
                self.push(self.load)
                time.sleep(0.2)
            return value

        return until(check, lambda: self.run("explain", "web").out + self.run("history", "web").out)

    def act(self, kind, **params):
        """Request an action on `web`, and wait for its success."""
        before = len(self.items("/executions"))
        response = self.post("/actions", kind=f"{kind}_service", target="web", params=params, reason="test")
        assert response.is_success, response.text
        [execution] = self.until(lambda: self.items("/executions")[before:])
        assert execution["ok"], execution


@contextmanager
def plane_for(namespace, folder):
    plane = Plane(folder)
    plane.write(".env", f"{SETTINGS}KUBECONFIG={namespace.kubeconfig}\n")
    plane.write("signals.yml", SIGNALS)
    plane.env |= namespace.environment
    with httpx2.Client(timeout=60, trust_env=False, headers={"Connection": "close"}) as plane.http:
        try:
            yield plane
        finally:
            plane.close()
