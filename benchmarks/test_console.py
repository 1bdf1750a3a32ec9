"""Console pages and `policy replay`, on a small fleet and on one 100 times as large. Pages are timed in CPU time."""

import os
import re
import subprocess
import sys
from statistics import median
from time import process_time
from timeit import repeat
from types import SimpleNamespace

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.domain.actions import ActionRequest, Verdict
from fleetwarden.ports.stores import DecisionDraft
from fleetwarden.web.application import create_app
from tests.acceptance.http.world import Browser
from tests.app.site import Site

DECISIONS_EACH = 10
PAGES = {
    "Fleet": "",
    "Fleet, searched": "?q=s7",
    "Service": "services/s7",
    "Approvals": "approvals",
    "Decisions": "activity?topic=decisions",
    "Decisions of one service": "activity?topic=decisions&target=s7",
}
PEAK = "import atexit; atexit.register(lambda: print(open('/proc/self/status').read()))"


def draft(name, key):
    request = ActionRequest(kind="restart_service", target=name, source="operator", requested_by="a", key=key)
    return DecisionDraft(
        request=request, verdict=Verdict.DENY, code="tier", reason="a", rule="a", rule_source="a", policy_digest="a"
    )


def filled(folder, size):
    """A site with that many services and their decisions, and a signed-in browser."""
    site, names = Site(folder), [f"s{number}" for number in range(size)]
    site.declare(names=names, replicas=1)
    for name in names:
        site.substrate.boot(name)
    site.restart()
    for turn in range(DECISIONS_EACH):
        drafts = [draft(name, f"{name}-{turn}") for name in names]
        site.plane.store.transact("fill", lambda tx, drafts=drafts: tx.decisions.append_many(drafts))
    token = site.plane.administration.create_token(local_admin(), name="a", roles=("admin",), person="", for_s=None)
    browser = Browser(SimpleNamespace(app=create_app(site.plane, on_shutdown=lambda: None)))
    browser.sign_in(token["secret"])
    return site, browser


def page_ms(browser, path):
    assert 'id="live"' in browser.page(path)
    return 1000 * median(repeat(lambda: browser.page(path), timer=process_time, number=1, repeat=15))


def first_load_kb(browser, path):
    """A page with all its scripts and styles, uncompressed and uncached."""
    page = browser.page(path)
    assets = re.findall(r'"(/static/[^"]+)"', page)
    return (len(page.encode()) + sum(len(browser.http.get(asset).content) for asset in assets)) / 1000


def replay_peak_mib(site):
    site.declare()  # the memory of a large registry is not the replay's
    site.write("new.yml", "defaults: {tier: forbidden}")
    program = f"{PEAK}; from fleetwarden.cli import main; main()"
    command = [sys.executable, "-c", program, "--config", site.folder, "policy", "replay", site.folder / "new.yml"]
    output = subprocess.check_output(command, env=os.environ | site.environment, text=True)
    assert output.startswith("0 loosened, 0 tightened")
    return int(output.split("VmHWM:")[1].split()[0]) / 1024


def measure(folder, size):
    site, browser = filled(folder, size)
    try:
        results = {f"{name}, CPU ms": page_ms(browser, path) for name, path in PAGES.items()}
        results |= {f"{name}, first load, kB": first_load_kb(browser, PAGES[name]) for name in ("Fleet", "Service")}
    finally:
        site.stop()
    return results | {"`policy replay`, peak MiB": replay_peak_mib(site)}


def test_a_large_fleet_beside_a_small_one(figures, tmp_path_factory):
    small, large = (measure(tmp_path_factory.mktemp("console"), size) for size in (100, 10_000))
    for name in small:
        row = {"Measure": name, "100 services": small[name], "10,000 services": large[name]}
        figures("Console and policy replay", row | {"Ratio": large[name] / small[name]})
