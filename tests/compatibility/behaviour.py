"""Run one script of faults, samples and requests on whichever release is importable, and record what it does.

    python -m tests.compatibility.behaviour FOLDER    reads its configurations.json, writes facts.json and doctor.json

The plane is whole, with its store, API and CLI. Its clock and its substrates are those of `fleetwarden.testing`.
A fact is named CONFIGURATION/STEP/SERVICE/WHAT, or CONFIGURATION/json/COMMAND/KEY.
"""

import contextlib
import json
import os
import re
import socket
import sys
import threading
from datetime import UTC, datetime
from pathlib import Path

import uvicorn
import yaml

from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.settings import load_settings
from fleetwarden.testing import FakeClock, FakeIds, FakeSubstrate
from fleetwarden.web.application import create_app
from tests.compatibility.running import ADMIN, Client
from tests.compatibility.stored import cli

try:
    from fleetwarden.app.auth.initial_token import first_admin_token
except ImportError:  # 0.1.0
    from fleetwarden.app.first_token import first_admin_token

ROUND_S = 30
SETTINGS = {
    "FLEET_ADMIN_TOKEN": ADMIN,
    "FLEET_RECONCILER": "1",
    "FLEET_RECONCILER_INTERVAL": str(ROUND_S),
    "FLEET_AUTOSCALER": "1",
    "FLEET_AUTOSCALER_INTERVAL": str(ROUND_S),
}
LISTS = ("decisions", "executions", "actions", "intents", "watches", "override", "token", "approvals")
COMMANDS = ("status", "plan", "freeze status", *(f"{name} list" for name in LISTS))


def script(run):
    """Each step starts from the state that the last one left, so those that spend budgets come last."""
    for name in run.services:
        run.substrate(name).boot(name, run.services[name].replicas, version=run.services[name].version)
    run.step("adopt", 1)
    if run.scaled:
        run.step("high-load", 14, load={"collector": 3})
        run.step("low-load", 24, load={"collector": 0.1})
    run.facts.update(run.json_keys("idle", ["status"]))
    for name in run.services:
        run.substrate(name).crash(name, 0)
        run.step(f"crash-{name}", 3)
    run.approve()
    run.step("approve", 3)
    run.request("restart_service")
    run.step("restart", 3)
    run.command("fleet", "freeze on --reason test")
    run.request("stop_service")
    run.step("frozen", 1)
    run.command("fleet", "freeze off --all")
    for name in run.services:
        run.command(name, f"override set {name} --replicas 3 --reason test")
    run.step("override", 3)
    run.facts.update(run.json_keys("busy", [*COMMANDS, f"explain {next(iter(run.services))}"]))
    for name in run.services:
        run.command(name, f"override clear {name}")
    run.step("clear", 3)
    for step, version in (("deploy", "next"), ("bad-deploy", "broken")):
        run.declare(version)
        run.rounds(1)
        run.approve()
        run.step(step, 12)
    first = next(iter(run.services))
    run.step("crash-loop", 12, fault=lambda: run.substrate(first).crash(first, 0))
    if run.scaled:
        run.substrate(first).revive(first, 0)
        run.step("two-senders", 4, load={"collector": 3, "other": 3})
        run.step("sender-lost", 14, load={"collector": 0.1})


class Run:
    def __init__(self, folder, files):
        self.folder, self.files, self.facts = folder, files, {}
        self.answers, self.decided, self.corrected = {}, set(), set()
        (folder / "data").mkdir(mode=0o700, parents=True)
        self.write()
        self.clock = FakeClock()
        self.substrates = {name: FakeSubstrate(self.clock, name) for name in ("process", "docker", "kubernetes")}
        self.plane = Plane(
            load_settings(folder, SETTINGS | {"FLEET_DATA_DIR": str(folder / "data")}),
            actuators=self.substrates,
            observers=list(self.substrates.values()),
            clock=self.clock,
            ids=FakeIds(),
        )
        first_admin_token(self.plane.store, self.plane.settings, "")
        fleet = self.plane.configuration.current().fleet
        assert fleet.services, (folder.name, fleet.error, fleet.problems)
        self.services = dict(fleet.services)
        self.scaled = [each for each in files["fleet"]["services"] if "signal" in (each.get("scaling") or {})]

    @contextlib.contextmanager
    def serving(self):
        app = create_app(self.plane, on_shutdown=lambda: None)
        server = uvicorn.Server(uvicorn.Config(app, log_config=None))
        with socket.create_server(("127.0.0.1", 0)) as listener:
            self.http = Client(listener.getsockname()[1])
            thread = threading.Thread(target=server.run, args=([listener],), daemon=True)
            thread.start()
            teams = sorted({service.owner for service in self.services.values()} - {""})
            body = {"name": "approver", "person": "approver", "roles": ["approver"], "teams": teams}
            self.approver = self.http.must("POST", "tokens", body)["secret"]
            yield self
            server.should_exit = True
            thread.join()
        self.plane.stop()

    def substrate(self, name):
        return self.substrates[self.services[name].substrate]

    def write(self):
        for name, document in self.files.items():
            (self.folder / f"{name}.yml").write_text(yaml.safe_dump(document))

    def declare(self, version):
        for service in self.files["fleet"]["services"]:
            if "version" in service and "process" in service:
                service["version"] = version
                service["process"].get("versions", {})[version] = {}
        self.substrates["process"].broken.add("broken")
        self.write()
        for _ in range(2):  # an edit applies once the file has stopped changing
            self.plane.tick("configuration")
            self.clock.advance(2)

    def request(self, kind):
        for name in self.services:
            status, answer = self.http.call("POST", "actions", {"kind": kind, "target": name, "reason": "test"})
            self.answers.setdefault(name, []).append([status, answer.get("decision")])

    def command(self, name, line):
        try:
            cli(line)
        except SystemExit:
            self.answers.setdefault(name, []).append("refused")
        else:
            self.answers.setdefault(name, []).append("accepted")

    def approve(self):
        for item in self.http.items("approvals?state=pending"):
            vote = {"job_id": item["job_id"], "decision": "approved", "reason": "test"}
            if self.http.call("POST", "approvals/grant", vote, self.approver)[0] == 200:
                self.answers.setdefault(item["target"], []).append(f"granted {item['kind']}")

    def push(self, sender, share_of_target):
        for service in self.scaled:
            signal = self.files["signals"]["signals"][service["scaling"]["signal"]]
            sample = {key: signal[key] for key in ("kind", "unit", "aggregation")} | {
                "source": sender,
                "service": service["name"],
                "value": share_of_target * service["scaling"]["target"],
                "sampled_at": datetime.fromtimestamp(self.clock.now() / 1e6, UTC).isoformat(),
            }
            self.http.must("POST", "signals", {"samples": [sample]})

    def rounds(self, count, load=None, fault=lambda: None):
        for _ in range(count):
            self.clock.advance(ROUND_S)
            fault()
            for sender, share in (load or {}).items():
                self.push(sender, share)
            for name in (*self.plane.loop.states, "worker", "action_executor"):
                self.clock.advance(0.001)
                self.plane.tick(name)
                assert not self.plane.loop.states[name].error, (name, self.plane.loop.states[name].error)

    def step(self, step, count, **conditions):
        self.rounds(count, **conditions)
        decisions = [item for item in self.http.items("decisions?limit=500") if item["id"] not in self.decided]
        self.decided.update(item["id"] for item in decisions)
        for name in self.services:
            substrate = self.substrate(name)
            own = [item for item in decisions if item["target"] == name]
            facts = {
                "decisions": sorted({f"{item['kind']} {item['verdict']}" for item in own}),
                "calls": [each.kind for each in substrate.log if (each.what, each.target) == ("called", name)],
                "replicas": f"{sum(substrate.instances(name).values())} of {len(substrate.instances(name))}",
                "versions": sorted(set(substrate.versions(name).values())),
            }
            self.facts.update({f"{step}/{name}/{what}": value for what, value in facts.items()})
        for name in ("fleet", *self.services):
            self.facts[f"{step}/{name}/answers"] = self.answers.pop(name, [])
        for substrate in self.substrates.values():
            substrate.log.clear()
        for finding in self.http.must("GET", "doctor")["findings"]:
            if named := re.match(r"(\w+) affects (.*?): ", finding["told"]):
                self.corrected.update((named[1], name) for name in named[2].split(", "))

    def json_keys(self, moment, commands):
        for line in commands:
            for key in keys_of(json.loads(cli(f"{line} --json"))):
                yield f"json/{moment} {line}/{key}", "present"


def keys_of(value, path=""):
    if isinstance(value, list):
        for item in value:
            yield from keys_of(item, f"{path}[]")
    elif isinstance(value, dict):
        for key, item in value.items():
            yield f"{path}.{key}"
            yield from keys_of(item, f"{path}.{key}")


def main(folder):
    os.chdir(folder)
    os.environ.update(DOCKER_HOST=f"unix://{folder}/absent", KUBECONFIG=f"{folder}/absent", HOME=str(folder))
    facts, doctor = {}, {}
    for name, files in json.loads((folder / "configurations.json").read_text()).items():
        with Run(folder / name, files).serving() as run:
            os.environ.update(FLEET_URL=run.http.url, FLEET_TOKEN=ADMIN)
            script(run)
        facts |= {f"{name}/{key}": value for key, value in run.facts.items()}
        doctor[name] = sorted(run.corrected)
    (folder / "doctor.json").write_text(json.dumps(doctor))
    (folder / "facts.json").write_text(json.dumps(facts, indent=1))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
