"""The containers that check, copy and restore data: how they are created, and what they report.

A copier runs `programs.copier`, and outlives the plane. It has no network, and only the data and the copies mounted.
The locator shows the kernel's view of the mounts of all running containers, without access to their files.
"""

import posixpath
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress

import msgspec

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.client import helper_containers
from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError, Json
from fleetwarden.adapters.substrates.docker.data.places import Mount, location, mount_at, within
from fleetwarden.adapters.substrates.docker.programs import facts
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.folder_reader import DISPOSABLE
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.protection.names import is_log_or_cache
from fleetwarden.domain.protection.record import COMPANION_PREFIX, Cause, Protection
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollout_state import Failed
from fleetwarden.domain.rollouts.jobs import JobState
from fleetwarden.domain.rollouts.snapshots import Run
from fleetwarden.domain.secrets.redaction import redact

IsMember = Callable[[Container], bool]  # whether a container stops with the service
ROOT = "/fleetwarden"
NO_PYTHON = "the copier cannot run on this engine: name an image with Python 3.15 or newer in rollout.snapshot.image"
_FAILURES = {facts.NO_SOURCE: Failed.NO_SOURCE, facts.UNTOUCHED: Failed.UNTOUCHED, facts.DIFFERS: Failed.DIFFERS}
_KILLED = (137, 143, 255)  # the last one after a power cut
_NOT_EXECUTABLE = (126, 127)
_MASKED = (ROOT, "/proc/keys", "/proc/timer_list", "/proc/sched_debug", "/sys/firmware")  # these replace the engine's
_CAPABILITIES = ("CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "LEASE", "MKNOD", "SETFCAP")
_WRITING_TASKS = ("stage", "take", "check_restore", "restore")  # the first three write to prove that a restore can
_OF_RUNTIME = ("/run/", "/var/run/")  # there, a file system in memory has no data; /tmp may be one too, and have some
_LOCATE = "import sys; sys.stdout.buffer.write(open('/proc/self/mountinfo', 'rb').read())"


class Sharing(Record):
    """Which parts of a snapshot's folders other containers can write to. Declared folders may have none."""

    declared: bool = True
    shared: tuple[str, ...] = ()  # the folders of which a restore puts back only the databases
    excluded: tuple[str, ...] = ()  # the service's paths within its folders that a restore leaves alone

    @classmethod
    def of(cls, record: Protection, *, declared: bool) -> Sharing:
        return cls(
            declared=declared, shared=record.named(Cause.SHARED_FOLDER), excluded=record.named(Cause.SHARED_PART)
        )


class Folder(Record):
    """A folder of a snapshot: its path in the service, the mount that has it, and that mount's number in a copier."""

    path: str
    mount: Mount
    number: int

    def in_copier(self, below_mount: str) -> str:
        return posixpath.normpath(f"data/{self.number}/{below_mount}")

    def for_copier(self, sharing: Sharing) -> Json:
        below = posixpath.relpath(self.path, self.mount.destination)
        excluded = (each for each in sharing.excluded if each.startswith(f"{self.path}/"))
        return {
            "mount": f"data/{self.number}",
            "destination": self.mount.destination,
            "below": "" if below == "." else below,
            "shared": self.path in sharing.shared,
            "database": self.path.startswith(COMPANION_PREFIX),
            "disposable": not (sharing.declared or self.path.startswith(COMPANION_PREFIX))
            and is_log_or_cache(self.path),
            "volatile": bool(self.mount.volume) or self.mount.source.startswith(_OF_RUNTIME),
            "excluded": [posixpath.relpath(each, self.path) for each in excluded],
        }


class Job(Record):
    """The input of a copier's task, without its folders. A copy is named by its path in the copier."""

    target: str = ""  # the copy to make
    source: str = ""  # the copy to restore, compare or list
    earlier: str = ""  # the copy whose unchanged files a new one shares
    max_kb: int = 0
    holds_room: bool = False  # the copy is to take the disk space for its restore
    standby: bool = False  # it begins only at a signal
    verified: bool = False  # a check has just compared the source with its checksums
    repeats: int = 0  # how often a writer has disturbed this restore; each time, the data is set aside again
    mounted: tuple[str, ...] = ()  # the copier's paths that running containers have mounted on their own
    known: tuple[str, ...] = ()  # the ids of all copies that have a volume
    expendable: tuple[str, ...] = ()  # the ids of those that may be removed, the oldest first
    path: str = ""  # to list, such as 1/db
    limit: int = 0  # of the entries to list


def folders_of(container: Container, paths: Sequence[str]) -> list[Folder]:
    """Raises Refused if one is not mounted."""
    folders = []
    for number, path in enumerate(paths):
        if (mount := mount_at(container, path)) is None:
            raise Refused(f"{path} is no longer mounted")
        folders.append(Folder(path=path, mount=mount, number=number))
    return folders


class Report(Record):
    """The facts that a copier has printed so far. Its paths are the service's, but for those in `cut`."""

    woken: bool = False  # it has stood by, and has begun
    done: bool = False
    copied: int | None = None  # the size of the new copy in kB, once that is complete
    differing: int | None = None  # how many entries of the live data differ from the source
    left_out: Mapping[str, str] = {}  # by path: why it is not simply copied and restored, as the value of a `Cause`
    changed: tuple[str, ...] = ()  # the paths that were left out, and are not known to be unchanged
    spared: tuple[str, ...] = ()  # the copied paths that differ, and that no restore puts back
    holds_room: bool = False  # the new copy has taken the disk space for its restore
    evicted: tuple[str, ...] = ()  # the ids of the copies that were removed to make room
    folders: tuple[str, ...] = ()  # with their links resolved
    links: tuple[tuple[str, str], ...] = ()  # those that may lead out of the folders, each with its target
    cut: tuple[str, ...] = ()  # mounted on their own, and no longer what was mounted

    @classmethod
    def of(cls, printed: Json) -> Report:
        """A file's name need not be valid UTF-8."""
        text = msgspec.json.decode(helper_containers.printable(printed))
        return msgspec.convert({key: text[key] for key in cls.__struct_fields__ if key in text}, cls)

    def uncovered_link(self, service: Container) -> str:
        """Describe a link that leads to writable data outside the snapshot, or return ""."""
        for link, target in self.links:
            path = posixpath.normpath(posixpath.join(posixpath.dirname(link), target))
            if any(path.startswith(f"{folder}/") for folder in self.folders):
                continue
            mount = mount_at(service, path)
            if mount is None or not mount.holds_data or DISPOSABLE.search(mount.destination):
                continue
            if not any(within(location(service, path), location(service, folder)) for folder in self.folders):
                remedy = "add that to rollout.snapshot, or mount it read-only"
                return f"{link} is a link to {path}, which is outside the snapshot: {remedy}"
        return ""


def report_of(engine: Engine, container_id: str) -> Report:
    return Report.of(helper_containers.facts_of(engine, container_id))


def is_standing_by(helper: Container, report: Report) -> bool:
    """Whether a copier was started ahead of its task, and has not begun it. It may have ended since, as in a reboot."""
    return labels.STANDBY in helper.labels and not report.woken


def run_of(engine: Engine, helper: Container | None) -> Run:
    """The state of a copier or locator."""
    if helper is None or (helper.state == "created" and not helper.start_error):
        return Run()
    if helper.alive:
        return Run(state=JobState.RUNNING)
    if not (helper.exit_code or helper.start_error):
        return Run(state=JobState.ENDED)
    cause = ""
    with suppress(EngineError):
        cause = helper.start_error or redact(helper_containers.cause_of(engine, helper.id))
    if helper.exit_code in _NOT_EXECUTABLE or "exec format error" in cause:
        return Run(state=JobState.ENDED, failure=NO_PYTHON, how=Failed.OTHERWISE)
    killed = helper.exit_code in _KILLED and not helper.oom_killed
    how = Failed.INTERRUPTED if killed else _FAILURES.get(helper.exit_code, Failed.OTHERWISE)
    return Run(state=JobState.ENDED, failure=cause or helper.exit_description, how=how)


def copier_request(
    image: str,
    task: str,
    job: Job,
    volumes: Mapping[str, str],
    folders: Sequence[Folder] = (),
    sharing: Sharing = Sharing(),  # noqa: B008 - it is frozen
) -> Json:
    """`task` is one of `programs.copier.TASKS`. `volumes` has the names of those with copies, by their mount point."""
    mounts = [each.mount.request(f"{ROOT}/data/{each.number}", writable=task in _WRITING_TASKS) for each in folders]
    for point, name in volumes.items():
        mounts.append({"Type": "volume", "Source": name, "Target": f"{ROOT}/{point}", "ReadOnly": point == "from"})
    own = {"folder": ROOT, "declared": sharing.declared, "folders": [each.for_copier(sharing) for each in folders]}
    host = {"Mounts": mounts, "CapAdd": _CAPABILITIES, "UsernsMode": "host"}
    return helper_containers.request(image, "copier", task, msgspec.to_builtins(job) | own, host)


def locator_request(image: str, mounts: Collection[Mount]) -> Json:
    """The mounts are masked, and it has no privileges."""
    requests = [each.request(f"{ROOT}/{at}", writable=False) for at, each in enumerate(mounts)]
    body = helper_containers.request(image, "probe", "", {}, {"Mounts": requests, "MaskedPaths": _MASKED})
    body["Labels"][labels.HELPER] = "locator"
    return body | {"Entrypoint": ["python3", "-I", "-S", "-c", _LOCATE], "Env": [], "User": "65534:65534"}
