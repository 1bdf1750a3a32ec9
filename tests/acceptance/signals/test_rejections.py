"""A running plane rejects each kind of invalid Prometheus sample with its own reason, and scales on none of them."""

import json
import re
import sys
import time
import urllib.parse
import urllib.request
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.acceptance.cli.world import PATIENCE_S, eventually, world_in
from tests.acceptance.signals.test_quickstart_scales import answering
from tests.prometheus import Exporter, prometheus

pytestmark = pytest.mark.needs("prometheus")

HIGH = 900  # would scale any of the services
# By service: changes to its signal's definition, and the expected fault, reason and metric code.
CASES = {
    "nan": ({}, "not_finite", "its value is nan", "not_finite"),
    "negative": ({}, "negative", "below 0", "negative"),
    "huge": ({}, "too_large", "above 1e+15", "too_large"),
    "old": ({"max_age_s": 30}, "stale", "30 s are allowed", "stale"),
    "undated": ({"age_of": "absent"}, "stale", "scrape time of its source metric is unknown", "missing_timestamp"),
    "unscoped": ({"query": 'sum(jobs{service="good"})'}, "missing", "has the label service", "scope"),
    "ahead": ({"source": "fast"}, "future", "s ahead", "future"),
    "cached": ({"source": "cache"}, "source_failed", "responded to a different query", "query_digest"),
}


def forward(address: str, form: bytes) -> bytes:
    with urllib.request.urlopen(f"{address}/api/v1/query", form, PATIENCE_S) as response:
        return response.read()


def configuration(sources: dict[str, str]) -> tuple[str, str]:
    base = {"kind": "queue", "aggregation": "fleet_total", "unit": "items", "source": "main"}
    base |= {"query": "jobs", "by": "service", "age_of": "jobs"}
    changes = {"good": {}, **{name: case[0] for name, case in CASES.items()}}
    signals = {
        "sources": {name: {"url": url} for name, url in sources.items()},
        "signals": {f"{name}_jobs": base | change for name, change in changes.items()},
    }
    services = [
        {
            "name": name,
            "process": {"command": [sys.executable, "-S", "-c", "import time; time.sleep(600)"]},
            "scaling": {"min": 1, "max": 2, "signal": f"{name}_jobs", "target": 100, "cooldown_s": 1},
        }
        for name in changes
    ]
    return json.dumps(signals), json.dumps({"version": 1, "services": services})


@pytest.mark.deep
def test_each_rejection_has_its_own_reason_and_scales_nothing(tmp_path: Path) -> None:
    with ExitStack() as stack:
        current, late, early = (stack.enter_context(closing(Exporter())) for _ in range(3))
        values = {"good": 1, "nan": float("nan"), "negative": -HIGH, "huge": 1e18, "undated": HIGH, "cached": HIGH}
        current.values = {("jobs", name): value for name, value in values.items()}
        late.values, late.measured_s_ago = {("jobs", "old"): HIGH}, 60
        early.values, early.measured_s_ago = {("jobs", "ahead"): HIGH}, -100
        main = stack.enter_context(prometheus(tmp_path, current.port, late.port, early.port))

        def fast_clock(form: bytes) -> bytes:
            return forward(main, form + f"&time={time.time() + 110}".encode())

        def faulty_cache(form: bytes) -> bytes:
            """Returns the response to the same query from another tick."""
            query = urllib.parse.parse_qs(form.decode())["query"][0]
            earlier = re.sub(r'"[0-9a-f]{12}"', '"000000000000"', query)
            return forward(main, urllib.parse.urlencode({"query": earlier}).encode())

        fast, cache = (f"http://127.0.0.1:{stack.enter_context(answering(f))}" for f in (fast_clock, faulty_cache))
        world = stack.enter_context(world_in(tmp_path))
        signals, registry = configuration({"main": main, "fast": fast, "cache": cache})
        world.write("signals.yml", signals)
        world.write("fleet.yml", registry)
        plane = world.up(FLEET_AUTOSCALER="1", FLEET_AUTOSCALER_INTERVAL="1")
        world.wait_until_up("good", *CASES)

        def all_rejected(items: list[dict]) -> bool:
            found = {item["service"]: (item["fault"], item["reason"]) for item in items}
            return all(found[name][0] == fault and why in found[name][1] for name, (_, fault, why, _) in CASES.items())

        eventually(lambda: all_rejected(json.loads(world.run("signals", "check", "--json").out)["items"]))
        for name, (_, _, reason, _) in CASES.items():
            eventually(lambda: reason in json.dumps(world.ask(f"/services/{name}/explain")), name)  # noqa: B023 -- called at once
        current.values = {**current.values, ("jobs", "good"): HIGH}
        eventually(lambda: len(world.pids("good")) == 2, "the valid sample did not scale its service")
        assert {intent["service"] for intent in world.ask("/intents")["items"]} == {"good"}

        token = (world.data / "admin.token").read_text().strip()
        request = urllib.request.Request(f"{plane.url}/metrics", headers={"Authorization": f"Bearer {token}"})
        with urllib.request.urlopen(request, timeout=PATIENCE_S) as response:
            counted = re.findall(r'samples_rejected_total\{code="(\w+)",source="(\w+)"\}', response.read().decode())
        assert {(code, change.get("source", "main")) for change, *_, code in CASES.values()} <= set(counted)
