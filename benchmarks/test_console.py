"""Console pages after a year of history, timed in CPU time, and the memory of `policy replay`."""

import json
import os
import re
import sqlite3
import subprocess
import sys
from contextlib import closing
from statistics import median
from time import process_time
from timeit import repeat
from types import SimpleNamespace

from fleetwarden.adapters.substrates.process.capture import tail
from fleetwarden.app.auth.identity import local_admin
from fleetwarden.domain.actions import ActionRequest, Verdict
from fleetwarden.ports.evidence import LOG_BYTES_MAX, InstanceEvidence, RawLog
from fleetwarden.ports.stores import DecisionDraft
from fleetwarden.web.application import create_app
from tests.acceptance.http.world import Browser
from tests.app.site import Site

DECISIONS_EACH = 10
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
    return 1000 * median(repeat(lambda: browser.page(path), timer=process_time, number=1, repeat=7))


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
    site, _ = filled(folder, size)
    site.stop()
    return {"`policy replay`, peak MiB": replay_peak_mib(site)}


def test_a_large_fleet_beside_a_small_one(figures, tmp_path_factory):
    small, large = (measure(tmp_path_factory.mktemp("console"), size) for size in (100, 10_000))
    for name in small:
        row = {"Measure": name, "100 services": small[name], "10,000 services": large[name]}
        figures("Policy replay", row | {"Ratio": large[name] / small[name]})


ACTIONS_A_YEAR = 180_000
DAILY_PAGES = {
    "Fleet": "",
    "Inbox": "inbox",
    "Updates": "updates",
    "Activity": "activity",
    "Activity of a person": "activity?person=nobody",
    "Activity of a part of a name": "activity?target=s199",
    "Policy": "policy?target=s7",
    "Freezes": "freezes",
    "Service": "services/s7",
    "Its activity": "services/s7/activity",
    "Its logs": "services/s7/logs",
}


def repeat_for_a_year(site, size):
    """Copy one real restart's decision and action, spread over the services and over a year."""
    [path] = site.folder.glob("*.db")
    step = 365 * 86_400 * 10**6 // ACTIONS_A_YEAR
    name, seq = f"'s' || (n % {size})", "1000000 + n"
    at = f"{site.clock.now()} - ({ACTIONS_A_YEAR} - n) * {step}"
    changed = {"seq": seq, "decision_seq": seq, "action_seq": seq, "key": "'k' || n", "target": name}
    changed |= {"request": f"""replace(request, '"s7"', '"' || {name} || '"')""", "at": at, "prepared_at": at}
    numbers = f"WITH RECURSIVE numbers(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {ACTIONS_A_YEAR})"
    with closing(sqlite3.connect(path)) as store, store:
        for table in ("decisions", "outbox"):
            values = ", ".join(changed.get(row[1], row[1]) for row in store.execute(f"PRAGMA table_info({table})"))
            last = f"(SELECT * FROM {table} ORDER BY seq DESC LIMIT 1)"
            store.execute(f"{numbers} INSERT INTO {table} SELECT {values} FROM numbers, {last}")


def read_from_file(site, folder):
    """Give every service ten replicas with 5,000 lines of 390 bytes each, and one secret to mask."""
    lines = (
        {"level": "info" if number % 100 else "error", "n": number, "text": "word " * 69} for number in range(5000)
    )
    (path := folder / "replica.log").write_text("".join(f"{json.dumps(each)}\n" for each in lines))

    def read_logs(_, query):
        for replica in (InstanceEvidence(id=str(number), status="alive") for number in range(10)):
            found, _ = tail(path, query.lines_max + 1, LOG_BYTES_MAX)
            texts, positions = [each.text for each in found], [each.position for each in found]
            yield RawLog(replica=replica, lines=texts, positions=positions, env={"DB_PASSWORD": "u7Hq2LmX9pZk3jW8"})

    site.substrate.boot("s7", 10)
    site.run(2, passes=("fleet_reconciler",))
    site.plane.logs._reader_of = lambda _: SimpleNamespace(read_logs=read_logs)  # noqa: SLF001 - a fake has no files


def test_each_page_with_2000_services_and_a_year_of_history(figures, tmp_path):
    site, browser = filled(tmp_path, 2000)
    try:
        site.plane.proposing.propose(local_admin(), kind="restart_service", target="s7", params={}, reason="a")
        site.run(2)
        repeat_for_a_year(site, 2000)
        read_from_file(site, tmp_path)
        searches = {
            "Search, 1% of the lines match": "services/s7/logs?q=error",
            "Search, all match": "services/s7/logs?q=word",
        }
        for name, path in (DAILY_PAGES | searches).items():
            row = {"Page": name, "CPU ms": page_ms(browser, path), "First load, kB": first_load_kb(browser, path)}
            figures("Console after a year", row)
    finally:
        site.stop()
