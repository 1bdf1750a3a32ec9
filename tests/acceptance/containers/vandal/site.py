"""One host with several layouts, and what really happens on it. Nothing here asks the plane."""

import json
import os
import shutil
import subprocess
import threading
import uuid
from collections import defaultdict
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.acceptance.containers.vandal.layouts import PLAIN_FILE, Host
from tests.acceptance.containers.vandal.projects import PART, REMOVABLE, Projects, tool
from tests.docker_rig import IMAGE

DISK_MB, FREE_MB = 400, {Host.TIGHT: 100, Host.FULL: 30}  # the plane's reserve is a tenth of that disk
OWN_FILES, OWN_FILE = "its own files", "/app/uploads/list.json"
SQLITE_HEADER = "SQLite format 3\0\n"
COMPOSE = "com.docker.compose."


class Write(NamedTuple):
    """An acknowledged write. Its author is the `application`, the failing `release` or a `neighbour`."""

    author: str
    place: str
    file: str
    marker: str
    follows_release: bool = False


class Site:
    def __init__(self, rig, registry, folder, layouts):
        self.rig, self.registry, self.folder, self.host = rig, registry, folder, layouts[0].host
        self.projects = {layout.seed: Projects(layout, folder, registry.host) for layout in layouts}
        self.writes, self.damaged, self.released = defaultdict(list), defaultdict(set), set()  # by seed
        self._places = defaultdict(dict)  # by seed and name: where the test finds each
        self._pid = Path(rig.folder, "state/pid").read_text().strip()

    def _seen(self, path):
        """The path by which the test reaches a path of the engine's host."""
        return Path(f"/proc/{self._pid}/root{path}")

    def _inside(self, *words):
        subprocess.run(["nsenter", "-m", "-p", "-t", self._pid, *words], check=True)

    # Setting up

    @contextmanager
    def running(self):
        with ExitStack() as stack:
            stack.enter_context(self._witness())
            stack.enter_context(self._removable_disk())
            if self.host in FREE_MB:
                stack.enter_context(self.rig.small_disk(DISK_MB))
            stack.callback(self.rig.clear)
            self._start()
            stack.enter_context(self.rig.recording_starts_and_exits(self.folder / "events"))
            yield self

    @contextmanager
    def _witness(self):
        programs = shutil.copytree(Path(__file__).with_name("programs"), self.folder / "programs")
        os.mkfifo(programs / "witness")
        descriptor = os.open(programs / "witness", os.O_RDWR)
        with os.fdopen(descriptor) as lines:
            listener = threading.Thread(target=self._listen, args=[lines])
            listener.start()
            try:
                yield
            finally:
                os.write(descriptor, b"\n")
                listener.join()

    def _listen(self, lines):
        for line in iter(lines.readline, "\n"):
            seed, verb, place, file, marker = line.removesuffix("\n").split("|")
            if verb == "release":
                self.released.add(int(seed))
            elif verb == "damage":
                self.damaged[int(seed)].add(place)
            else:
                self.writes[int(seed)].append(Write(verb, place, file, marker, int(seed) in self.released))

    @contextmanager
    def _removable_disk(self):
        (self.folder / "disk").mkdir()
        self._inside("mount", "--mkdir", "--bind", self.folder / "disk", REMOVABLE)
        try:
            yield
        finally:
            self._inside("umount", "--lazy", REMOVABLE)

    def _start(self):
        self._volumes = self.rig.docker("info", "--format={{.DockerRootDir}}/volumes")
        self.publish("1")
        for projects in self.projects.values():
            self._prepare(projects)
            for file in projects.write():
                self.rig.docker("compose", "-f", str(file), "up", "--detach")
        if self.host is Host.AGENT:
            agent = json.dumps({"services": {"agent": tool(f"{self._volumes}:{self._volumes}")}})
            self.rig.docker("compose", "-p", "agent", "-f", "-", "up", "--detach", stdin=agent)
        self.first_containers = self.containers()
        for projects in self.projects.values():
            self._plant(projects)
        if self.host in FREE_MB:
            free = shutil.disk_usage(self._seen(self._volumes)).free
            with self._seen(f"{self._volumes}/ballast").open("w") as ballast:
                os.posix_fallocate(ballast.fileno(), 0, free - FREE_MB[self.host] * 2**20)

    def publish(self, version):
        for projects in self.projects.values():
            servers = [projects.image_of(each) for each in projects.layout.servers if each.updated]
            for image in (projects.image, *servers):
                self.registry.push(image.partition("/")[2], "latest", version, f"echo {image}")

    def _prepare(self, projects):
        """Make what Compose expects to exist."""
        for server in projects.layout.servers:
            if not server.updated:
                self.rig.docker("tag", IMAGE, projects.image_of(server))
        for mount in projects.layout.mounts:
            source = self._seen(projects.host_path(mount))
            source.parent.mkdir(parents=True, exist_ok=True)
            if mount.kind == "file":
                source.touch()
            elif mount.kind == "subpath":
                volume = self.rig.docker("volume", "create", projects.subpath_volume(mount))
                self._seen(f"{self._volumes}/{volume}/_data/inner").mkdir()
            else:
                (source / PART).mkdir(parents=True)

    def _plant(self, projects):
        """Give each place the data of earlier days."""
        layout = projects.layout

        def write(place, file, header=""):
            marker = str(uuid.uuid4())
            file.parent.mkdir(exist_ok=True)
            file.write_text(f"{header}{marker}\n")
            return Write("application", place, file.name, marker)

        writes, web = self.writes[layout.seed], f"{projects.own}-web-1"
        for mount in layout.mounts:
            root = self._locate(layout, mount.path, web, mount.path, "inner" * (mount.kind == "subpath"))
            if mount.kind == "anonymous" and layout.second:  # that service has a volume of its own
                self._locate(layout, mount.path, f"{projects.own}-{layout.second}-1", mount.path)
            header = "" if mount.file == PLAIN_FILE else SQLITE_HEADER
            if mount.kind == "file":
                writes.append(write(mount.path, root, header)._replace(file=mount.file))
                continue
            writes += [write(mount.path, root / mount.file, header), write(mount.path, root / "settings.ini")]
            if mount.bulk:
                writes.append(write(mount.path, root / "library/film"))
                (root / "library/ballast").write_bytes(b"x" * 2**21)
        for server in layout.servers:
            root = self._locate(layout, server.name, projects.container_of(server), server.product.folder)
            (root / server.product.signature).write_text("16\n")
            if server.product.name == "postgres":
                (root / "base").mkdir()
            writes.append(write(server.name, root / "table"))
        if layout.own_files:
            marker = str(uuid.uuid4())
            self.rig.docker("exec", web, "sh", "-c", f"mkdir -p {Path(OWN_FILE).parent}; echo {marker} >{OWN_FILE}")
            writes.append(Write("application", OWN_FILES, OWN_FILE, marker))

    def _locate(self, layout, place, container, path, subpath=""):
        [source] = (
            each["Source"] for each in self.first_containers[container]["Mounts"] if each["Destination"] == path
        )
        self._places[layout.seed].setdefault(place, []).append(root := self._seen(source) / subpath)
        return root

    # Observing

    def containers(self):
        """By name, those of the Compose projects."""
        ids = self.rig.docker("ps", "--all", "--quiet", f"--filter=label={COMPOSE}project").split()
        return {each["Name"][1:]: each for each in json.loads(self.rig.docker("inspect", *ids))}

    def events(self):
        """Each start and end of a container since the layouts were ready: the action, the id, and its service."""
        events = map(json.loads, (self.folder / "events").read_text().splitlines())
        return [(each["Action"], each["Actor"]["ID"], service_of(each["Actor"]["Attributes"])) for each in events]

    def content(self, seed, place):
        """All that a place contains now."""
        if place == OWN_FILES:
            return self.rig.script("run", "sh", "-c", f"docker exec v{seed}-web-1 cat {OWN_FILE} || true")
        return "\n".join(map(_content_of, self._places[seed][place]))

    def content_of_copy(self, copy_id):
        return _content_of(self._seen(f"{self._volumes}/fleetwarden-snapshots/_data/{copy_id}"))


def service_of(labels):
    return f"{labels.get(f'{COMPOSE}project')}-{labels.get(f'{COMPOSE}service')}"


def _content_of(root):
    files = (each for each in (root, *root.rglob("*")) if each.is_file() and each.name != "ballast")
    return "\n".join(each.read_text(errors="replace") for each in files)
