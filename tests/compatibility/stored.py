"""Record or check the data that a release stored.  Run as `python -m tests.compatibility.stored`:

    record FOLDER    run the installed release on FOLDER/config, and keep its files and responses
    check FOLDER     open a copy; exit 1 with a line for each loss or change

Only commands and routes are used.  Responses may gain fields and rows, but lose none.  All secrets here are fake.
"""

import argparse
import contextlib
import gzip
import io
import json
import os
import re
import shutil
import signal
import sqlite3
import sys
import tempfile
import time
import uuid
from datetime import UTC, datetime
from pathlib import Path

from tests.compatibility.running import environment, plane, until

LISTS = [
    "decisions",
    "executions",
    "actions",
    "intents",
    "events",
    "watches",
    "work",
    "reports",
    "messages",
    "journal",
    "override",
]
SETTLED = ("decisions", "executions", "events", "journal", "override", "token")  # a restore leaves these as they are
TOKENS = {"approver-a": "approver", "approver-b": "approver:back", "meter": "ingest", "revoked": "viewer"}
SECRETS = {name: "fw_" + f"fake-not-a-secret-{name}-".ljust(43, "0") for name in TOKENS}
ASSISTANT = "fw_" + "fake-not-a-secret-assistant-".ljust(43, "0")
OWN_RESTART = {"kind": "restart_service", "target": "cache", "reason": "on a caller's own budget"}
RESTART = {"kind": "restart_service", "target": "shop", "reason": "grüße, 再起動", "idempotency_key": "restart-1"}
NEUTRAL = f"""
import pathlib, secrets  # a recording holds no real secret, and nothing of the machine
secrets.token_urlsafe = lambda _, fakes=iter({[*SECRETS.values(), ASSISTANT]}): next(fakes)[3:]
read = pathlib.Path.read_text
pathlib.Path.read_text = lambda file, *a, **k: "{uuid.UUID(int=0)}" if file.name == "boot_id" else read(file, *a, **k)
"""
CLOCK = "import time; time.time_ns = lambda real=time.time_ns: real() + {}; time.time = lambda: time.time_ns() / 1e9"


def run(entry, *words):
    """One command in this process, which spares the imports of some thirty; what it printed."""
    sys.argv, said = ["fleetwarden", *words], io.StringIO()
    with contextlib.redirect_stdout(said), contextlib.redirect_stderr(io.StringIO()) as complaint:
        try:
            code = entry()
        except SystemExit as end:
            code = end.code
    if code:
        sys.exit(
            f"{' '.join(words)}: exit {code}: " + " ".join((complaint.getvalue() or said.getvalue()).split())[:300]
        )
    return said.getvalue()


def cli(line):
    from fleetwarden.cli import main

    return run(main, *line.split(), "--config", "config")


def vote(http, target, who, decision="approved"):
    [waiting] = until(
        f"a pending approval for {target}", lambda: http.items(f"approvals?state=pending&target={target}"), 20
    )
    http.must(
        "POST", "approvals/grant", {"job_id": waiting["job_id"], "decision": decision, "reason": "seen"}, SECRETS[who]
    )


def alerts(http, over):
    """One alert of each kind of sender begins, or ends."""
    status = "resolved" if over else "firing"
    down = {"status": status, "labels": {"alertname": "InstanceDown", "job": "storefront", "severity": "critical"}}
    slow = {"status": status, "labels": {"alertname": "SlowAnswers", "service": "cache"}, "valueString": "3"}
    http.must("POST", "events", {"version": "4", "alerts": [down]})
    http.must("POST", "events", {"version": "1", "orgId": 1, "alerts": [slow]})
    http.must(
        "POST",
        "events",
        {"heartbeat": {"status": int(over)}, "monitor": {"id": 7, "name": "site", "url": "https://example.org"}},
    )
    http.must("POST", "events/backups", {"job": {"host": "archive", "result": status, "text": "nightly copy"}})


def declare(version):
    registry = Path("config/fleet.yml")
    registry.write_text(re.sub(r'version: ".*"', f'version: "{version}"', registry.read_text()))


def history(http):
    """A short life of a small fleet."""

    def ready(name, count):
        return http.must("GET", f"services/{name}")["ready"] == count

    def propose(kind, target):
        return http.must("POST", "actions", {"kind": kind, "target": target, "reason": "planned"})

    def load():
        sample = {"source": "meter", "service": "worker", "kind": "queue", "value": 150, "unit": "jobs"}
        sample |= {"aggregation": "fleet_total", "sampled_at": datetime.now(UTC).isoformat()}
        http.must("POST", "signals", {"samples": [sample]}, SECRETS["meter"])
        return http.items("intents?state=verified")

    for name, role in TOKENS.items():
        http.must("POST", "tokens", {"name": name, "roles": [role], "teams": ["finance"], "person": name})
    http.must("DELETE", "tokens/revoked")
    until("the fleet runs", lambda: ready("shop", 2) and ready("worker", 1) and ready("cache", 2))
    until("worker is autoscaled", load)
    http.must("PUT", "services/cache/override", {"replicas": 3, "reason": "a busy week"})
    http.must("POST", "actions", RESTART)
    until("the restart is watched", lambda: http.items("watches?kind=restart_service&state=success"))
    declare("1.1")
    vote(http, "shop", "approver-a")
    until(
        "the deploy is watched", lambda: http.items("watches?kind=deploy_service&state=success") and ready("cache", 3)
    )
    releases(http)
    http.must(
        "PUT", "policy/overrides/keep-cache", {"rule": {"kind": "stop_service", "target": "cache", "tier": "forbidden"}}
    )
    propose("stop_service", "cache")
    for target, decision in (("docs", "denied"), ("site", "approved")):
        own = propose("merge_promotion", target)["action_id"]
        vote(http, target, "approver-a", decision)
    http.must("POST", f"actions/{own}/claim", {})
    http.must("POST", f"actions/{own}/result", {"ok": False, "detail": "the merge conflicts"})
    alerts(http, over=False)
    for status in (0, 1):
        http.must("POST", "events", {"heartbeat": {"status": status}, "monitor": {"name": "www.example.org"}})
    vote(http, "archive", "approver-a")
    http.must("POST", "freeze", {"on": True, "service": "billing", "reason": "closing the books"})
    vote(http, "billing", "approver-a")
    time.sleep(8)  # triage, messages and the last seal


def declare_second(version):
    """For the services of `releases`, whose versions are in single quotes."""
    registry = Path("config/fleet.yml")
    registry.write_text(re.sub(r"version: '.*'", f"version: '{version}'", registry.read_text()))


def releases(http):
    """Since 0.3.0: a paused rollout, a quarantine, a resolved and an open incident, and a caller's spent budget."""
    http.must("POST", "tokens", {"name": "assistant", "roles": ["operator"], "teams": ["bots"], "person": "assistant"})
    http.must("POST", "actions", OWN_RESTART, ASSISTANT)
    declare_second("2")
    for target in ("canary", "flawed"):
        vote(http, target, "approver-a")
    until("the canary pauses", lambda: http.must("GET", "services/canary/rollout")["state"] == "paused")
    http.must("POST", "services/canary/rollout/pause", {"reason": "until morning"})
    until("flawed is rolled back", lambda: http.items("watches?kind=rollback_service&state=success"))
    until("its incident ends", lambda: {item["state"] for item in http.items("incidents")} == {"resolved"})
    os.kill(http.must("GET", "services/outage")["instances"][0]["pid"], signal.SIGKILL)
    until("the outage is announced", lambda: any(item["notified_at"] for item in http.items("incidents?target=outage")))


def releases_go_on(http):
    if http.call("POST", "actions", OWN_RESTART, ASSISTANT)[1].get("decision") != "deny":
        yield "a caller's spent budget no longer denies"
    if http.must("GET", "services/canary/rollout")["state"] == "none":
        yield "the stored rollout is not known"
    http.must("POST", "actions", {"kind": "start_service", "target": "flawed", "reason": "after a reboot"})
    until("flawed starts from its stable revision", lambda: http.must("GET", "services/flawed")["ready"], 30)
    if (started := {item["version"] for item in http.must("GET", "services/flawed")["instances"]}) != {"1"}:
        yield f"flawed runs {started} instead of its stable version"


def history_goes_on(http):
    """Since 0.4.0: the stored release history names the version to return to."""
    rollback = {"kind": "rollback_service", "target": "shop", "reason": "to the one before"}
    _, answer = http.call("POST", "actions", rollback)
    decision = http.must("GET", f"decisions/{answer['decision_id']}") if "decision_id" in answer else {"params": {}}
    if decision["params"].get("version") != "1.0":
        yield "a rollback without a version no longer finds the release before the running one"


def stored_only(answer, store):
    """An answer without ages and without the sentences that are made when it is shown: those may be reworded."""

    def made(value):
        return isinstance(value, str) and " " in value and value not in store

    if isinstance(answer, dict):
        passing = ("age_s", "last_used_at", "next")
        return {k: stored_only(v, store) for k, v in answer.items() if k not in passing and not made(v)}
    return [stored_only(item, store) for item in answer if not made(item)] if isinstance(answer, list) else answer


def record(folder, port):
    declare("1.0")
    declare_second("1")
    Path("data").mkdir()
    Path("data/ledger.key").write_text("fake-ledger-key-not-a-secret".ljust(64, "0") + "\n")
    with plane(Path.cwd(), port, NEUTRAL) as http:
        history(http)
        paths = ["policy/overrides/keep-cache", "freezes", "service_overrides", "tokens", "quarantines"]
        paths += [f"incidents/{item['id']}" for item in http.items("incidents") if item["state"] == "resolved"]
        paths += [f"{name}/{item['id']}" for name in ("decisions", "executions") for item in http.items(name)]
        paths += {f"ledger/texts/{item['policy_digest']}" for item in http.items("decisions")}
        routes = {path: http.must("GET", path) for path in paths}
        routes["services/shop/versions"] = {"history": http.must("GET", "services/shop/versions")["history"]}
        for path in ("services/flawed/versions", "services/canary/versions"):
            versions = http.must("GET", path)
            routes[path] = {key: versions[key] for key in ("known", "history")}
        routes["services"] = {"items": [{k: item[k] for k in ("name", "desired")} for item in http.items("services")]}
    lines = [
        *(f"{name} list --limit 500" for name in LISTS),
        "approvals list --state any",
        "token list",
        "freeze status",
        "incidents list",
        "quarantine list",
    ]
    answers = {line: json.loads(cli(f"{line} --json")) for line in lines}
    cli("db backup fleet.backup")
    cli("ledger export ledger.jsonl")
    with contextlib.closing(sqlite3.connect("data/fleetwarden.db")) as store:
        text = "\n".join(store.iterdump()).replace("''", "'")
    expected = stored_only({"at_ns": time.time_ns(), "commands": answers, "routes": routes}, text)
    Path("expected.json").write_text(json.dumps(expected, indent=1) + "\n")
    for name in ("expected.json", "ledger.jsonl", "fleet.backup", "data/ledger*", "data/*.db", "data/**/*.json"):
        for file in Path().glob(name):
            (folder / file).parent.mkdir(parents=True, exist_ok=True)
            if file.suffix in (".db", ".backup"):
                (folder / f"{file}.gz").write_bytes(gzip.compress(file.read_bytes(), mtime=0))
            else:
                shutil.copyfile(file, folder / file)


def in_todays_form(recorded, where):
    """Apply the changelog's upgrade step: a next step has a `verb` in place of its `action`."""
    if not (where.endswith("next_steps") and "action" in recorded):
        return recorded
    step = dict(recorded)
    verb = {"approve": "grant"}[step.pop("action")]
    return {"verb": verb} | step


def losses(was, now, where):
    if isinstance(was, dict) and isinstance(now, dict):
        for key, value in in_todays_form(was, where).items():
            yield from losses(value, now[key], f"{where} {key}") if key in now else [f"{where} {key}: gone"]
    elif isinstance(was, list) and isinstance(now, list):
        for item in was:
            if isinstance(item, dict) and (key := next((k for k in ("id", "name") if k in item), None)):
                now_of = [other for other in now if other.get(key) == item[key]]
                tries = [list(losses(item, other, f"{where} {item[key]}")) for other in now_of]
                yield from min(tries, key=len, default=[f"{where} {item[key]}: gone"])
            elif all(any(losses(item, other, where)) for other in now):
                yield f"{where}: {str(item)[:80]} is gone"
    elif was != now:
        yield f"{where}: was {str(was)[:60]}, is {str(now)[:60]}"


def goes_on(http):
    """Check that the stored state still takes effect."""
    for name, secret in SECRETS.items():
        if (http.call("GET", "health", token=secret)[0] == 401) != (name == "revoked"):
            yield f"token {name}: its validity has changed"
    before = {item["id"] for item in http.items("decisions?limit=500")}
    if http.call("POST", "actions", RESTART)[1].get("decision_id") not in before:
        yield "an idempotency key is not known again"
    spent, forbidden = (
        RESTART | {"idempotency_key": "restart-2"},
        {"kind": "stop_service", "target": "cache", "reason": "no"},
    )
    for what, request in (("a spent budget", spent), ("a policy override", forbidden)):
        if http.call("POST", "actions", request)[1].get("decision") != "deny":
            yield f"{what} no longer denies"
    alerts(http, over=True)
    for item in http.items("events"):
        if item["state"] == "firing" and not item["ended_by"]:
            yield f"the stored alert {item['id']} of {item['source']} is not closed by its resolution"
    vote(http, "archive", "approver-b")
    until("a second vote starts archive", lambda: http.items("executions?target=archive&state=executed"), 30)
    if http.items("executions?target=billing"):
        yield "the freeze of billing did not hold"
    http.must("POST", "freeze", {"on": False, "service": "billing"})
    until("the stored grant starts billing", lambda: http.items("executions?target=billing&state=executed"), 30)
    until("both run", lambda: all(http.must("GET", f"services/{name}")["ready"] for name in ("archive", "billing")), 30)


def check(expected, port):
    # A minute after the recording, on any day: nothing has expired or aged out.
    clock = CLOCK.format(expected["at_ns"] + 60 * 10**9 - time.time_ns())
    exec(clock, {})
    from fleetwarden import ledger_verifier

    for source in (["ledger.jsonl"], ["--sqlite", "fleet.backup"]):
        run(ledger_verifier.main, *source, "--key", "data/ledger.key")
    shutil.copytree("data", "migrated")
    for data, opening in (("migrated", "db migrate"), ("restored", "db restore fleet.backup")):
        os.environ["FLEET_DATA_DIR"] = data
        cli(opening)
        for line, was in expected["commands"].items():
            name = line.split()[0]
            kept = was
            if data == "restored" and name not in SETTLED:
                kept = {"items": [{"id": item["id"]} for item in was["items"]]} if "items" in was else {}
            elif data == "restored" and name == "token":  # a restore without the old store suspends every token
                kept = {"items": [{key: item[key] for key in item.keys() - {"suspended"}} for item in was["items"]]}
            yield from losses(kept, json.loads(cli(f"{line} --json")), f"{data}: {name}")
        cli("ledger verify")
    del os.environ["FLEET_DATA_DIR"]
    quiet = {"FLEET_RECONCILER": "0", "FLEET_AUTOSCALER": "0", "FLEET_ID": f"check-{os.getpid()}"}
    with plane(Path.cwd(), port, clock, **quiet) as http:
        for path, was in expected["routes"].items():
            yield from losses(was, http.must("GET", path), f"GET {path}")
        yield from goes_on(http)
        if "incidents list" in expected["commands"]:
            yield from releases_go_on(http)
        if "services/flawed/versions" in expected["routes"]:
            yield from history_goes_on(http)
    cli("ledger verify")
    cli("ledger export again.jsonl")
    was, now = (
        [json.loads(line) for line in Path(n).read_text().splitlines()] for n in ("ledger.jsonl", "again.jsonl")
    )
    yield from losses(
        [item for item in was if item["type"] in ("entry", "seal", "text", "checkpoint")], now, "ledger export"
    )


def check_postgresql(expected, url):
    exec(CLOCK.format(expected["at_ns"] + 60 * 10**9 - time.time_ns()), {})
    os.environ["FLEET_STORE_URL"] = url
    cli("db migrate")
    for line, was in expected["commands"].items():
        yield from losses(was, json.loads(cli(f"{line} --json")), f"postgresql: {line.split()[0]}")
    cli("ledger verify")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("what", choices=["record", "check"])
    parser.add_argument("folder", type=Path)
    parser.add_argument("--port", type=int, default=0, help="of the plane that is started; default: any free one")
    parser.add_argument("--postgresql", metavar="URL", help="check this copy of the store instead of the files")
    given = parser.parse_args()
    folder, kept, found = given.folder.resolve(), environment(), []
    if given.what == "record" and (folder / "data").exists():
        parser.error("this release is recorded already")
    os.umask(0o077)
    with tempfile.TemporaryDirectory() as work, contextlib.chdir(work):
        os.environ.clear()
        os.environ.update(kept)
        for file in filter(Path.is_file, folder.rglob("*")):
            copy = Path(str(file.relative_to(folder)).removesuffix(".gz"))
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(gzip.decompress(file.read_bytes()) if file.suffix == ".gz" else file.read_bytes())
        if given.what == "record":
            return record(folder, given.port)
        expected = json.loads(Path("expected.json").read_text())
        try:
            found.extend(
                check_postgresql(expected, given.postgresql) if given.postgresql else check(expected, given.port)
            )
        except SystemExit as end:
            found.append(str(end))
    rows = sum(len(item.get("items", ())) for item in expected["commands"].values())
    first = f"; first: {found[0]}" if found else ""
    print(*found, f"{len(found)} losses in {rows} records of {folder.name}{first}", sep="\n")
    return bool(found)


if __name__ == "__main__":
    sys.exit(main())
