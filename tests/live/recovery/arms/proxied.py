"""A service behind a real proxy, set up from the recipes in the manual's own text."""

import json
import shutil
import subprocess
import textwrap
import uuid
from contextlib import ExitStack
from itertools import count

import yaml

from scripts.components import COMPONENTS
from tests.adapters.substrates.process.yard import free_ports
from tests.docker_rig import ROOT, SCRIPT
from tests.live.recovery.arms.arm import APP, image
from tests.live.recovery.plane import within_cpu_share
from tests.live.recovery.waiting import PATIENCE_S, wait_for

MANUAL = ROOT / "docs/how-to/release-without-downtime.md"
RIG_PORTS = count(18000)  # nothing else listens in a rig's network


def recipe(containing):
    """The manual's code block with this text."""
    blocks = [block for block in MANUAL.read_text().split("\n\n") if block.startswith("    ")]
    [block] = [block for block in blocks if containing in block]
    return textwrap.dedent(block)


def replaced(text, old, new):
    assert old in text, f"the manual no longer has {old!r}"
    return text.replace(old, str(new))


class ProxiedArm:
    port: int  # of the proxy

    def __init__(self, shape, site, folder):
        self.shape, self.site, self.folder = shape, site, folder
        self.cleanup = ExitStack()
        shutil.copytree(APP, folder)

    def close(self):
        self.cleanup.close()

    def start_proxy(self, *command):
        with (self.folder / "proxy.log").open("w") as log:
            proxy = subprocess.Popen(command, cwd=self.folder, stdout=log, stderr=subprocess.STDOUT)
        self.cleanup.callback(proxy.wait, PATIENCE_S)
        self.cleanup.callback(proxy.terminate)

    def request(self, method, path):
        return self.site.network.request("127.0.0.1", self.port, method, path, {"Host": "shop.example"})

    def wait_until_serving(self):
        replicas = self.shape.size

        def serving():
            responses = {self.request("GET", "/") for _ in range(2 * replicas)}
            return [status for status, _ in responses] == [200] * replicas

        wait_for(serving, lambda: f"not serving: {(self.folder / 'proxy.log').read_text()[-2000:]}")

    def service_of(self, entry):
        return self.shape.front


class NginxArm(ProxiedArm):
    """Processes have no platform, so this arm exists only with a plane."""

    def __init__(self, shape, site, folder):
        super().__init__(shape, site, folder)
        self.port = free_ports(shape.size + 2)
        self.upstream = folder / "shop.upstream"
        self.nginx = [str(COMPONENTS["nginx"].find()), "-p", str(folder), "-c", "nginx.conf", "-e", "stderr"]

    def adoption(self):
        return {}, None, {}

    def entry(self):
        [entry] = yaml.safe_load(recipe("- name: shop"))
        process, upstream = entry["process"], entry["process"]["upstream"]
        process |= {"port": self.port + 1, "cwd": str(self.folder)}
        upstream |= {"file": str(self.upstream), "reload": [*self.nginx, *upstream["reload"][1:]]}
        return entry | {"replicas": self.shape.size}

    def start_under(self, plane):
        plane.declare(self.entry())
        plane.launch()
        self.create()

    def create(self):
        """Start nginx, once the plane has written the file."""
        site = replaced(recipe("proxy_pass"), "/etc/nginx/shop.upstream", self.upstream)
        site = replaced(site, "listen 80", f"listen 127.0.0.1:{self.port}")
        paths = " ".join(f"{name}_temp_path temp;" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        main = "daemon off; pid nginx.pid; error_log stderr; events {}"
        (self.folder / "nginx.conf").write_text(f"{main}\nhttp {{ access_log off; {paths}\n{site}\n}}\n")
        wait_for(self.upstream.exists, lambda: "the plane wrote no upstream file")
        self.start_proxy(*self.nginx)


class TraefikArm(ProxiedArm):
    """A Compose project, and a Traefik of its own in the rig's network."""

    def __init__(self, shape, site, folder):
        super().__init__(shape, site, folder)
        self.name, self.port = f"t{uuid.uuid4().hex[:8]}", next(RIG_PORTS)

    def adoption(self):
        environment = {"DOCKER_HOST": self.site.rig.address, "DOCKER_CONFIG": f"{self.site.folder}/state/client"}
        return environment, "docker", {"selector": f"com.docker.compose.project={self.name}"}

    def compose(self, *words):
        self.site.rig.docker("compose", "-p", self.name, "-f", self.folder / "compose.json", *words)

    def up(self, *flags, version="1", replicas=None):
        project = yaml.safe_load(recipe("pre_stop"))
        web = project["services"]["web"]
        web |= {"image": image(version), "command": ["sh", "/trial/shop.sh"], "volumes": [f"{self.folder}:/trial:ro"]}
        web["deploy"]["replicas"] = replicas or self.shape.size
        (self.folder / "compose.json").write_text(json.dumps(project))
        self.compose("up", "--detach", *flags)

    def create(self):
        self.cleanup.callback(self.remove_project)
        self.up("--wait")  # Traefik can miss a change of health while it starts
        provider = {"endpoint": self.site.rig.address}
        provider["constraints"] = f"Label(`com.docker.compose.project`, `{self.name}`)"
        settings = {
            "global": {"checkNewVersion": False, "sendAnonymousUsage": False},
            "entryPoints": {"web": {"address": f"127.0.0.1:{self.port}"}},
            "providers": {"docker": provider},
        }
        (self.folder / "traefik.yml").write_text(yaml.safe_dump(settings))
        in_rig = [*within_cpu_share(self.site.folder), SCRIPT, "run", self.site.folder]
        self.start_proxy(*in_rig, COMPONENTS["traefik"].find(), "--configFile=traefik.yml")

    def start_under(self, plane):
        self.create()
        plane.adopt()
        plane.launch()

    def containers(self):
        filters = json.dumps({"label": [f"com.docker.compose.project={self.name}"]})
        return self.site.api.get("/containers/json", params={"filters": filters, "all": True}).json()

    def remove_project(self):
        """Without the wait for each container's hook."""
        for container in self.containers():
            self.site.api.delete(f"/containers/{container['Id']}", params={"force": True})
        self.compose("down")
