"""A private Docker engine, driven and inspected through the docker CLI and never through the product."""

import json
import os
import re
import subprocess
import sys
import tempfile
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

import pytest
lazy from docker import APIClient

from fleetwarden.adapters.substrates.docker.client.engine import Engine
from fleetwarden.adapters.substrates.docker.client.helper_containers import helper_image
from tests.acceptance.cli.world import eventually

ROOT = Path(__file__).resolve().parents[1]
TOOLS = os.environ.get("RIG_TOOLS", f"{sys.prefix}/rig-tools")


class Configuration(NamedTuple):
    """`engine` is podman, or like the other two a setting of scripts/rigs/docker.sh."""

    engine: str
    store: str = ""
    compose: str = ""


CONFIGURATIONS = {
    "containerd": Configuration("forky", "containerd"),
    "overlay2": Configuration("system", "overlay2"),
    "compose2": Configuration("trixie", "overlay2", "2"),
    "podman": Configuration("podman"),
}
DEFAULT = "containerd"


def configuration_named(text):
    if text not in CONFIGURATIONS and text.count(",") != 2:
        expected = f"{', '.join(CONFIGURATIONS)} or ENGINE,STORE,COMPOSE"
        raise ValueError(f"invalid FLEETWARDEN_TEST_DOCKER: {text}; expected {expected}")
    chosen = CONFIGURATIONS.get(text) or Configuration(*text.split(","))
    if chosen.engine == "podman" and chosen.store:
        raise ValueError(f"invalid FLEETWARDEN_TEST_DOCKER: {text}; Podman has one store, so leave that empty")
    return chosen


CONFIGURATION = configuration_named(os.environ.get("FLEETWARDEN_TEST_DOCKER") or DEFAULT)
PODMAN = CONFIGURATION.engine == "podman"
SCRIPT = ROOT / "scripts" / "rigs" / ("podman.sh" if PODMAN else "docker.sh")
IMAGE, NEXT_IMAGE = "localhost/busybox:1", "localhost/busybox:2"
# The image writes index.html when it starts: deleting the file breaks the service until the next restart.
# /tmp/broken survives a restart.
PROBE = "test ! -e /tmp/broken && timeout 20 wget -qO- http://127.0.0.1:8080/"
# Each check costs the engine an exec. Docker 25 and later wait 5 s for the first, unless `start_interval` is given.
HEALTH_TIMINGS = {"interval": "1s", "retries": 2, "start_period": "3s"}
if CONFIGURATION.engine not in ("system", "podman"):
    HEALTH_TIMINGS["start_interval"] = "500ms"

_NOT_IN_PODMAN = {"Swarm": r"docker (service|stack|swarm|node|secret|config) ", "daemon to stop": "^stop-engine"}


def not_on_podman(reason):
    return pytest.mark.skipif(PODMAN, reason=f"Podman {reason}")


def _skip_what_podman_lacks(*words):
    for feature, pattern in _NOT_IN_PODMAN.items():
        if PODMAN and re.search(pattern, " ".join(map(str, words))):
            pytest.skip(f"Podman has no {feature}")


def _checked_output(command, env, stdin):
    done = subprocess.run(command, env=env, input=stdin, capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == 0, (command, done.stdout, done.stderr)
    return done.stdout.strip()


def code_blocks(page):
    """The indented blocks of a Markdown page, as lists of lines."""
    blocks = [block for block in page.read_text().split("\n\n") if block.startswith("    ")]
    return [[line.strip() for line in block.splitlines()] for block in blocks]


class Rig:
    def __init__(self, folder):
        self.folder = folder
        self.address = f"unix://{folder}/state/docker.sock"
        self.client = {"DOCKER_CONFIG": f"{folder}/state/client"}  # where the docker CLI finds Compose

    def script(self, verb, *words, stdin="", script=SCRIPT):
        _skip_what_podman_lacks(verb, *words)
        settings = {f"RIG_{name.upper()}": value for name, value in CONFIGURATION._asdict().items()}
        env = {**os.environ, "RIG_TOOLS": TOOLS, **settings}
        return _checked_output([script, verb, self.folder, *words], env, stdin)

    def shell(self, lines, folder, **env):
        """Run documented commands in the rig's network."""
        env = {"PATH": f"{Path(sys.executable).parent}:{self.folder}/state/bin:{os.environ['PATH']}", **env}
        settings = [f"{name}={value}" for name, value in env.items()]
        return self.script("run", "env", "-C", folder, *settings, "bash", "-ec", "\n".join(lines))

    def docker(self, *words, stdin=""):
        """Run what the script's `run` would, without the dozen processes that the script itself starts."""
        _skip_what_podman_lacks("docker", *words)
        in_rig = '. "$0/env"; exec nsenter -t "$(<"$0/state/pid")" -n docker "$@"'
        return _checked_output(["bash", "-ec", in_rig, self.folder, *words], os.environ, stdin)

    @contextmanager
    def compose_version(self, version):
        """Within this block, the rig has another Compose."""
        plugin = Path(self.client["DOCKER_CONFIG"], "cli-plugins/docker-compose")
        before, other = plugin.readlink(), self.script("compose", version, script=SCRIPT.with_name("docker.sh"))
        plugin.unlink()
        plugin.symlink_to(other)
        try:
            yield
        finally:
            plugin.unlink()
            plugin.symlink_to(before)

    @contextmanager
    def recording_starts_and_exits(self, path):
        """Write these events to a file as they happen, in JSON lines. The engine itself keeps only its last 256."""
        filters = ["--filter=type=container", "--filter=event=start", "--filter=event=die", f"--since={time.time()}"]
        command = [SCRIPT, "run", self.folder, "docker", "events", *filters, "--format={{json .}}"]
        with path.open("w") as file, subprocess.Popen(command, stdout=file) as process:
            try:
                yield
            finally:
                process.kill()

    @contextmanager
    def small_disk(self, size_mb):
        """Within this block, new volumes share a disk of this size. Yields a function that resizes it."""
        volumes, pid = self.docker("info", "--format={{.DockerRootDir}}/volumes"), Path(self.folder, "state/pid")

        def inside(*words):
            subprocess.run(["nsenter", "-m", "-p", "-t", pid.read_text().strip(), *words, volumes], check=True)

        inside("mount", "-t", "tmpfs", "-o", f"size={size_mb}m", "tmpfs")
        try:
            yield lambda new_mb: inside("mount", "-o", f"remount,size={new_mb}m", "tmpfs")
        finally:
            self.clear()
            inside("umount", "-l")

    def compose(self, project=None, *, replicas=3, probe=True, **fields):
        """Bring up the service `web` of a project; returns the project's name and its containers' names."""
        project = project or f"p{uuid.uuid4().hex[:8]}"
        web = {"image": IMAGE, "network_mode": "none", "scale": replicas, **fields}
        if probe:
            web["healthcheck"] = {"test": PROBE, **HEALTH_TIMINGS}
        self.docker("compose", "-p", project, "-f", "-", "up", "--detach", stdin=json.dumps({"services": {"web": web}}))
        names = [f"{project}-web-{number + 1}" for number in range(replicas)]
        if probe:
            eventually(lambda: set(self.inspect(".State.Health.Status", *names)) == {"healthy"})
        return project, names

    def swarm(self, name, *options, replicas=2, image=IMAGE):
        """Create a Swarm service and wait for its tasks.  `replicas=None` makes it global."""
        mode = "--mode=global" if replicas is None else f"--replicas={replicas}"
        quick = ["--restart-delay=200ms", "--stop-grace-period=2s", "--no-resolve-image"]
        self.docker("service", "create", "--detach", f"--name={name}", mode, *quick, *options, image)
        eventually(lambda: len(self.tasks(name)) == (1 if replicas is None else replicas))

    def tasks(self, service):
        """The ids of a Swarm service's running containers."""
        return set(self.docker("ps", "--quiet", f"--filter=label=com.docker.swarm.service.name={service}").split())

    def build(self, tag, instructions):
        self.docker("build", "--quiet", f"--tag={tag}", "-", stdin=f"FROM {IMAGE}\n{instructions}\n")
        return tag

    def publish(self, tag, instructions):
        """Build and push. Podman keeps the digest of a build, which no registry has, so it pulls the image again."""
        self.docker("push", self.build(tag, instructions))
        if PODMAN:
            self.docker("rmi", tag)
            self.docker("pull", tag)
        return tag

    @contextmanager
    def registry(self):
        """Run a registry on the engine's loopback, and yield its address."""
        host, folder = "127.0.0.1:5056", Path(self.folder) / "registry"
        storage = {"filesystem": {"rootdirectory": str(folder)}}
        folder.mkdir(exist_ok=True)
        (folder / "config.yml").write_text(json.dumps({"version": "0.1", "storage": storage, "http": {"addr": host}}))
        log, command = folder / "log", [SCRIPT, "run", self.folder, "docker-registry", "serve", folder / "config.yml"]
        with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
            try:
                eventually(lambda: "listening on" in log.read_text())
                yield host
            finally:
                process.kill()

    def helper_image(self):
        """The image in which a plane of this interpreter runs its helpers."""
        with closing(Engine({"DOCKER_HOST": self.address})) as engine:
            return helper_image(engine)

    def broken_image(self):
        return self.build("localhost/broken:1", 'CMD ["sh", "-c", "echo bad release; exit 3"]')

    def names(self):
        """Without the helpers that come and go beside a rollout."""
        names = self.docker("ps", "--all", "--format={{.Names}}").split()
        helpers = ("fleetwarden-probe-", "fleetwarden-remove-", "fleetwarden-compare-")
        return sorted(name for name in names if not name.startswith(helpers))

    def await_no_helpers(self):
        """Some outlast the action that starts them, such as the one that removes the files of a copy."""
        eventually(lambda: not self.docker("ps", "--all", "--quiet", "--filter=name=fleetwarden-"), "a helper is left")

    def volumes(self, *, snapshots=False):
        """Without the one that has the files of all snapshots."""
        names = set(self.docker("volume", "ls", "--quiet").split()) - {"fleetwarden-snapshots"}
        return sorted(each for each in names if snapshots or not each.startswith("fleetwarden-snapshot-"))

    def version(self, name):
        return self._output_of(name, "echo $VERSION")

    def inspect(self, field, *names):
        return self.docker("inspect", "--format", "{{" + field + "}}", *names).split()

    def started(self, *names):
        return self.inspect(".State.StartedAt", *names)

    def make_unhealthy(self, name):
        self.docker("exec", name, "rm", "/tmp/index.html")

    def crash(self, name):
        self.docker("exec", "--detach", name, "killall", "-9", "httpd")

    def flush_execs(self):
        """Call this before an unpause: Docker hangs in one if a health check was starting at the pause."""
        if not PODMAN:
            self.script("flush-execs")

    def answers(self, name, version="1"):
        return self._output_of(name, PROBE) == version

    def _output_of(self, name, command):
        """Empty while the container is being restarted or replaced, so that a test can wait for it."""
        return self.script("run", "sh", "-c", 'docker exec "$0" sh -c "$1" || true', name, command)

    def clear(self):
        """Remove all but the images. Through the API, since this follows every test and each command costs CPU."""
        with APIClient(self.address, timeout=30) as api:
            eventually(lambda: self._try_to_clear(api), "the engine keeps a container or a volume")

    def _try_to_clear(self, api):
        """Return whether all is gone. A container that Swarm or the engine is still removing keeps its volumes."""
        try:
            for service in [] if PODMAN else api.services():
                api.remove_service(service)
            if paused := api.containers(filters={"status": "paused"}):
                self.flush_execs()
                for container in paused:
                    api.unpause(container)
            with ThreadPoolExecutor() as pool:
                list(pool.map(partial(api.remove_container, force=True), api.containers(all=True)))
            for volume in api.volumes()["Volumes"] or []:
                api.remove_volume(volume["Name"])
            for label in ("com.docker.compose.project", "com.docker.stack.namespace"):
                api.prune_networks({"label": label})
            return not api.containers(all=True)
        except OSError:  # every error of the client is one
            return False


@contextmanager
def private_engine():
    with tempfile.TemporaryDirectory(prefix="fw-docker-", dir="/tmp") as folder:  # socket paths must be short
        rig = Rig(folder)
        try:
            rig.script("up")
            yield rig
        finally:
            rig.script("down")
