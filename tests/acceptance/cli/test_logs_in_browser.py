"""Chromium follows the logs of busy replicas."""

import json
import sys
from collections import defaultdict

import pytest

from tests.acceptance.cli.browser import check_layout, chromium_page, sign_in
from tests.acceptance.cli.world import AUTO

pytestmark = [pytest.mark.needs("chromium"), pytest.mark.deep]
REPLICAS, LINES = 10, 6000
WRITER = f"""
import datetime, os, sys, time
while not os.path.exists(sys.argv[1]):
    time.sleep(0.1)
began = time.monotonic()
for number in range({LINES}):
    time.sleep(max(0, began + number / 100 - time.monotonic()))
    print(datetime.datetime.now(datetime.UTC).isoformat(), "request", number, flush=True)
time.sleep(900)
"""
RECORD = """() => {
    window.added = [];
    new MutationObserver((changes) => {
        for (const row of changes.flatMap((change) => [...change.addedNodes]))
            if (!("provisional" in row.dataset)) added.push([row.dataset.replica, row.textContent.split(" ").at(-1)]);
    }).observe(document.getElementById("log"), { childList: true });
}"""


def test_ten_replicas_with_100_lines_a_second_are_followed_for_a_minute(world):
    start = world.config / "start"
    service = {"name": "web", "replicas": REPLICAS, "process": {"command": [sys.executable, "-c", WRITER, str(start)]}}
    world.write("fleet.yml", json.dumps({"version": 1, "services": [service]}))
    world.write("policy.yml", AUTO)
    plane = world.up()
    world.wait_until_up("web")
    with chromium_page(plane.url) as page:
        sign_in(page, plane.token, "/services/web/logs")
        page.wait_for_load_state()
        page.evaluate(RECORD)
        start.touch()
        last_lines = f"() => added.filter(([, number]) => number === '{LINES - 1}').length >= {REPLICAS}"
        page.wait_for_function(last_lines, polling=1000, timeout=180_000)
        numbers = defaultdict(list)
        for replica, number in json.loads(page.evaluate("JSON.stringify(added)")):
            numbers[replica].append(number)
        assert numbers == {str(replica): [str(each) for each in range(LINES)] for replica in range(REPLICAS)}
        times = page.locator("#log samp").evaluate_all("rows => rows.map((row) => row.textContent.slice(0, 26))")
        assert times == sorted(times)
        page.evaluate("document.querySelectorAll('#log > :nth-child(n + 40)').forEach((row) => row.remove())")
        check_layout(page, "logs", audit=False)
