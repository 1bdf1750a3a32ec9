"""A real plane scales on a rate that a real Prometheus computes for each pod."""

import json
import time
from collections import Counter

import pytest

from tests.acceptance.cli.conftest import world  # noqa: F401 (a fixture)
from tests.acceptance.cli.world import AUTO, eventually
from tests.prometheus import exporter, prometheus  # noqa: F401 (a fixture)

pytestmark = [pytest.mark.needs("prometheus"), pytest.mark.deep]
REQUESTS_PER_S, TARGET, NEEDED = 30, 8, 4


class Requests:
    """Counts a steady load, which the pods share or which stays on the first pod's connections."""

    def __init__(self, *, shared):
        self.pods, self.scrapes, self._shared = 1, 0, shared
        self._served, self._at = Counter(), time.monotonic()

    def lines(self):
        now, pods = time.monotonic(), self.pods
        busy = pods if self._shared else 1
        for pod in range(busy):
            self._served[pod] += REQUESTS_PER_S * (now - self._at) / busy
        self._at, self.scrapes = now, self.scrapes + 1
        return [f'requests_total{{service="web",pod="web-{pod}"}} {self._served[pod]}' for pod in range(pods)]


@pytest.mark.parametrize("shared", [True, False])
def test_a_step_from_one_replica_reaches_the_needed_count_without_passing_it(world, exporter, tmp_path, shared):  # noqa: F811
    requests, counts = Requests(shared=shared), [1]
    exporter.more = requests.lines
    scaling = {"min": 1, "max": 20, "signal": "rps", "target": TARGET, "scale_up_step": 20, "cooldown_up_s": 0}
    service = {"name": "web", "process": {"command": ["sleep", "1000"]}, "scaling": scaling}
    signal = {"kind": "request", "aggregation": "per_replica", "unit": "items", "by": "service"}
    signal |= {"query": "rate(requests_total[10s])", "age_of": "requests_total"}

    def count():
        requests.pods = max(1, world.ask("/services/web")["ready"])
        counts.append(requests.pods)
        return requests.pods

    with prometheus(tmp_path, exporter.port) as url:
        world.write("fleet.yml", json.dumps({"version": 1, "services": [service]}))
        world.write(
            "signals.yml", json.dumps({"version": 1, "sources": {"main": {"url": url}}, "signals": {"rps": signal}})
        )
        world.write("policy.yml", AUTO)
        world.up(FLEET_AUTOSCALER="1", FLEET_AUTOSCALER_INTERVAL="1")
        eventually(lambda: count() >= NEEDED)
        two_windows_later = requests.scrapes + 20
        eventually(lambda: count() and requests.scrapes >= two_windows_later)
    assert (max(counts), counts[-1]) == (NEEDED, NEEDED)
