"""The plane of one case: adopted with `init --from`, set to live and `auto`, and otherwise as `init` leaves it."""

import json
import shutil
import subprocess
from pathlib import Path

import yaml

from tests.acceptance.cli.world import Workspace
from tests.live.recovery.waiting import PATIENCE_S, wait_for

# About a tenth of each default.
SHORTENED = {
    "FLEET_RECONCILER_INTERVAL": "1",
    "DEPLOY_WATCH_WINDOW": "30",
    "DEPLOY_WATCH_POLL": "2",
    "BLOCKED_PAGE_S": "6",
}
# Of 120 and 300 s.  A platform must still have time to replace a replica on a busy machine.
SWARM_HEALING_S, KUBERNETES_HEALING_S = 40, 30
# With the blast radius that the manual recommends for repairs.
AUTO = {"kind": "*_service", "target": "*", "tier": "auto", "blast_radius": {"max_targets": 20, "window_s": 3600}}
# Many planes share the machine.
SHARING = {"FLEET_HTTP_PORT": "0", "FLEET_DATA_DIR": "fleet/data", "FLEET_FENCE_GAP_MAX_S": "10"}


def within_cpu_share(rig_folder):
    """A command prefix that joins the rig's CPU cgroup, or else a busy rig would starve its planes."""
    if not (listed := Path(rig_folder, "state/cgroups")).exists():  # Podman's rig has no CPU controller
        return []
    groups = listed.read_text().split()
    [cpu] = [group for group in groups if group.startswith("/sys/fs/cgroup/cpu/")]
    return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', f"{cpu}/cgroup.procs"]


class Plane(Workspace):
    def __init__(self, folder, checkout, arm):
        super().__init__(folder)
        shutil.rmtree(self.config)
        self.arm, self.programs = arm, checkout / ".venv/bin"
        environment, self.source, self.options = arm.adoption()
        self.env |= {"PATH": f"{self.programs}:{self.env['PATH']}", **environment}
        self.env.pop("PYTHONPATH", None)  # it could put another checkout's source first
        self.prefix = within_cpu_share(arm.site.folder) if arm.site.folder else []
        self.registry = self.policy = None

    def command(self, *words):
        command = [*self.prefix, self.programs / "fleetwarden", *words]
        options = {"cwd": self.folder, "env": self.env | SHARING, "timeout": PATIENCE_S}
        ran = subprocess.run(command, capture_output=True, text=True, check=False, **options)
        assert ran.returncode == 0, ran
        return ran.stdout

    def initialize(self, *flags):
        self.command("init", *flags)
        self.registry, self.policy = (
            yaml.safe_load((self.config / name).read_text()) for name in ("fleet.yml", "policy.yml")
        )
        self.registry["groups"]["default"]["mode"] = "live"
        others = [rule for rule in self.policy["rules"] if rule["kind"] != "*_service"]
        self.policy["rules"] = [*others, AUTO]

    def declare(self, entry):
        """For a service that the plane starts itself."""
        self.initialize()
        self.registry["services"] = [entry | {"group": "default"}]

    def adopt(self):
        options = [f"--{name}={value}" for name, value in self.options.items()]
        self.initialize("--from", self.source, *options)
        if self.registry.pop("discover", None):  # the trial changes each service's entry, so it needs them listed
            self.registry["services"] = yaml.safe_load(self.command("discover", self.source, *options))["services"]
        if self.arm.shape.selector:
            self.registry |= {"services": [], "discover": [{"from": self.source, "group": "default", **self.options}]}
        for entry in self.registry["services"]:
            for key, value in self.arm.service_of(entry).declared.items():
                entry[key] = entry.get(key, {}) | value if isinstance(value, dict) else value
            if self.source == "swarm":
                entry["docker"]["self_healing_s"] = SWARM_HEALING_S

    def save(self):
        self.write("fleet.yml", json.dumps(self.registry))
        self.write("policy.yml", json.dumps(self.policy))

    def launch(self, *, shorten_healing=True, **settings):
        """Start it, and wait until it has seen every service up."""
        self.save()
        program = [self.programs / "fleetwarden"]
        if shorten_healing and self.source == "kubernetes":
            launcher = Path(__file__).with_name("launcher.py")
            program = [self.programs / "python", "-P", launcher, str(KUBERNETES_HEALING_S)]
        running = self.start([*self.prefix, *program, "up"], until="", **SHORTENED, **SHARING, **settings)

        def started():
            assert running.process.poll() is None, running.text
            return "Console " in running.text

        wait_for(started, lambda: f"the plane did not start: {running.text}")
        expected = {service.name for service in self.arm.shape.services if not service.job}

        def all_up():
            up = [entry for entry in self.ask("/services")["items"] if entry["status"] == "up"]
            return expected <= {self.arm.service_of(entry).name for entry in up}

        wait_for(all_up, lambda: self.run("status").out)

    def actions(self):
        """The number of actions that it executed.  This is shown and never judged; it fails if the plane has died."""
        return len(self.ask("/executions?limit=200")["items"])

    def notices(self):
        """Oldest first."""
        return self.ask("/journal?kind=notice&limit=500")["items"][::-1]

    def save_histories(self):
        """Keep the plane's own account, for whoever investigates a verdict."""
        names = [entry["name"] for entry in self.ask("/services")["items"]]
        histories = {name: self.ask(f"/services/{name}/history?limit=200")["items"] for name in names}
        (self.folder / "plane.json").write_text(json.dumps([self.ask("/services"), histories], indent=1))
