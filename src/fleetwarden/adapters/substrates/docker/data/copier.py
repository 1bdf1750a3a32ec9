"""The containers that check, copy and restore data: how they are created, and what they report.

A copier runs `copier.sh`, and outlives the plane. It has no network, and only the data and the copies mounted.
The locator shows the kernel's view of the mounts of all running containers, without access to their files.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from functools import cache
from importlib.resources import files
from pathlib import PurePosixPath

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError, Json
from fleetwarden.adapters.substrates.docker.client.own_container import own_container_id
from fleetwarden.adapters.substrates.docker.data.places import Mount, location, mount_at, mounts_of, within
from fleetwarden.adapters.substrates.docker.observation.evidence import unframe
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.folder_reader import DISPOSABLE
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.records import Record
from fleetwarden.domain.redaction import redact
from fleetwarden.domain.rollout_state import Failed, Task
from fleetwarden.domain.rollouts.jobs import JobState
from fleetwarden.domain.rollouts.snapshots import Run

__all__ = [
    "BASIC",
    "Folder",
    "Report",
    "copier_request",
    "data_mounts",
    "folders_of",
    "locator_request",
    "output_of",
    "own_image",
    "report_of",
    "run_of",
    "script",
    "with_service_paths",
]

ROOT = "/fleetwarden"
BASIC = "basic"
NO_TOOLS = "its image lacks a shell with find and the core utilities: name one that has them in rollout.snapshot.image"
_FAILURES = {44: Failed.NO_SOURCE, 45: Failed.UNTOUCHED, 46: Failed.DIFFERS}  # by the script's exit code
_KILLED = (137, 143, 255)  # the last one after a power cut
_NOT_EXECUTABLE = (126, 127)
_FACT = re.compile(r"(tools|copied|folder|link|cut)\0([^\0]*)\0([^\0]*)\0")
_DATA_PATH = re.compile(rf"(?:{ROOT}/)?\bdata/(\d+)(?:/\.(?=/|\s|'|$))?")
_MASKED = (ROOT, "/proc/keys", "/proc/timer_list", "/proc/sched_debug", "/sys/firmware")  # these replace the engine's


@cache
def script() -> str:
    return files(__package__).joinpath("copier.sh").read_text(encoding="utf-8")


def own_image(engine: Engine) -> str:
    """The id of the image that the plane runs in, if this engine has it. Else ""."""
    container = own_container_id() and engine.find(f"/containers/{own_container_id()}/json")
    return str(container["Image"]) if container and engine.find(f"/images/{container['Image']}/json") else ""


class Folder(Record):
    """A folder of a snapshot: its path in the service, the mount that has it, and that mount's number in a copier."""

    path: str
    mount: Mount
    number: int

    @property
    def argument(self) -> str:
        return self.in_copier(posixpath.relpath(self.path, self.mount.destination))

    def in_copier(self, below_mount: str) -> str:
        return str(PurePosixPath("data", str(self.number), below_mount))


def folders_of(container: Container, paths: Sequence[str]) -> list[Folder]:
    """Raises Refused if one is not mounted."""
    folders = []
    for number, path in enumerate(paths):
        if (mount := mount_at(container, path)) is None:
            raise Refused(f"{path} is no longer mounted")
        folders.append(Folder(path=path, mount=mount, number=number))
    return folders


def data_mounts(helper: Container) -> list[Mount]:
    """The service's data in a copier, in the order of the numbers."""
    mounts = (each for each in mounts_of(helper) if each.destination.startswith(f"{ROOT}/data/"))
    return sorted(mounts, key=lambda each: int(posixpath.basename(each.destination)))


def with_service_paths(text: str, mounts: Sequence[Mount]) -> str:
    """Replace the copier's paths in a text. `mounts` are the service's, in the order of their numbers."""

    def destination(found: re.Match[str]) -> str:
        number = int(found[1])
        return mounts[number].destination if number < len(mounts) else found[0]

    return _DATA_PATH.sub(destination, text)


class Report(Record):
    """The facts that a copier has printed so far. Its paths are the copier's."""

    tools: str = ""  # `BASIC` for those that lose attributes
    size_kb: int | None = None  # of the new copy, once that is complete
    folders: tuple[str, ...] = ()  # with their links resolved
    links: tuple[tuple[str, str], ...] = ()  # each with its target
    cut_off: tuple[str, ...] = ()  # mounted on their own, and no longer what was mounted

    @classmethod
    def parse(cls, output: str) -> Report:
        facts = _FACT.findall(output)
        latest = {name: value for name, value, _ in facts}
        size = latest.get("copied", "")
        return cls(
            tools=latest.get("tools", ""),
            size_kb=int(size) if size.isdecimal() else None,
            folders=tuple(path for name, path, _ in facts if name == "folder"),
            links=tuple((path, target) for name, path, target in facts if name == "link"),
            cut_off=tuple(path for name, path, _ in facts if name == "cut"),
        )

    def uncovered_link(self, service: Container, mounts: Sequence[Mount]) -> str:
        """Describe a link that leads to writable data outside the snapshot, or return ""."""

        def in_service(path: str) -> str:
            _, number, *below = path.split("/")
            return posixpath.join(mounts[int(number)].destination, *below)

        folders = [in_service(each) for each in self.folders]
        for name, target in self.links:
            link = in_service(name)
            path = posixpath.normpath(posixpath.join(posixpath.dirname(link), target))
            if any(path.startswith(f"{folder}/") for folder in folders):
                continue
            mount = mount_at(service, path)
            if mount is None or not mount.holds_data or DISPOSABLE.search(mount.destination):
                continue
            if not any(within(location(service, path), location(service, folder)) for folder in folders):
                remedy = "add that to rollout.snapshot, or mount it read-only"
                return f"{link} is a link to {path}, which is outside the snapshot: {remedy}"
        return ""


def output_of(engine: Engine, container_id: str, **streams: int) -> str:
    """Return "" if the engine refuses it."""
    try:
        return unframe(engine.read(f"/containers/{container_id}/logs", **streams)).decode(errors="replace")
    except EngineError as error:
        if error.status is None:
            raise
        return ""


def report_of(engine: Engine, container_id: str) -> Report:
    return Report.parse(output_of(engine, container_id, stdout=1))


def run_of(engine: Engine, helper: Container | None) -> Run:
    """The state of a copier or locator. The cause of a failure has the copier's paths."""
    if helper is None or (helper.state == "created" and not helper.start_error):
        return Run()
    if helper.alive:
        return Run(state=JobState.RUNNING)
    if not (helper.exit_code or helper.start_error):
        return Run(state=JobState.ENDED)
    errors = ""
    with suppress(EngineError):
        errors = " | ".join(output_of(engine, helper.id, stderr=1, tail=2).splitlines())
    cause = NO_TOOLS if helper.exit_code in _NOT_EXECUTABLE else helper.start_error or redact(errors)[-300:]
    killed = helper.exit_code in _KILLED and not helper.oom_killed
    how = Failed.INTERRUPTED if killed else _FAILURES.get(helper.exit_code, Failed.OTHERWISE)
    return Run(state=JobState.ENDED, failure=cause or helper.exit_description, how=how)


def copier_request(
    image: str,
    key: str,
    task: Task,
    folders: Sequence[Folder],
    volumes: Mapping[str, str],
    variables: Mapping[str, object],
) -> Json:
    """`volumes` has the names for `to` and perhaps `from`. A check writes too, to prove that a restore can."""
    mounts = [each.mount.request(f"{ROOT}/data/{each.number}", writable=task is not Task.COPY) for each in folders]
    for role, name in volumes.items():
        mounts.append({"Type": "volume", "Source": name, "Target": f"{ROOT}/{role}", "ReadOnly": role == "from"})
    return _helper(image, key, {"Mounts": mounts}) | {
        "Entrypoint": ["sh", "-c", script(), "copier", task.value, *(each.argument for each in folders)],
        "WorkingDir": ROOT,
        "User": "0:0",
        "Env": [f"{name}={value}" for name, value in variables.items()],
    }


def locator_request(image: str, key: str, mounts: Collection[Mount]) -> Json:
    """The mounts are masked and it has no privileges, since its image may be a service's."""
    requests = [each.request(f"{ROOT}/{at}", writable=False) for at, each in enumerate(mounts)]
    limits = {"CapDrop": ["ALL"], "SecurityOpt": ["no-new-privileges"], "MaskedPaths": _MASKED}
    return _helper(image, key, {"Mounts": requests, **limits}) | {
        "Entrypoint": ["cat", "/proc/self/mountinfo"],
        "WorkingDir": "/",
        "User": "65534:65534",
    }


def _helper(image: str, key: str, host: Json) -> Json:
    """Its logging driver is set, since the engine's default may not return the output."""
    return {
        "Image": image,
        "Healthcheck": {"Test": ["NONE"]},
        "Labels": {labels.ACTION: key, labels.PROTECTED: "true"},
        "HostConfig": {"NetworkMode": "none", "LogConfig": {"Type": "json-file"}, **host},
    }
