"""Snapshots of a service's data, as a substrate shows them to a rollout. `snapshot_steps` decides on these views."""

from collections.abc import Mapping, Sequence
from enum import StrEnum, auto

from fleetwarden.domain.identifiers import Micros, digest
from fleetwarden.domain.protection.record import Cause, place
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollout_state import Failed, StoppedContainer, Task
from fleetwarden.domain.rollouts.jobs import JobState

# In a rollout's evidence:
REPEATS = "restore_repeats"  # how often a writer has spoilt its restore
SOURCE = "restore_source"  # the snapshot that a restore takes
PUT_BACK = "put_back"  # the server that did not start on the restored data, so that the restore is taken back

_OF_EARLIER_COPIES = {  # reasons that stored copies have, and that are no `Cause`
    "shared": "another container can write to it, so only its databases are copied",
    "foreign": "another container's data",
}


class Occasion(StrEnum):
    """Why a copy was made."""

    DEPLOY = auto()
    RESTORE = auto()  # a restore has set this data aside
    ROLLBACK = auto()  # a rollback was about to start another version on this data
    REQUEST = auto()  # a person has taken it
    CRASH = auto()  # the container had crashed and stayed down, so a prune could have deleted its volumes
    FILES = auto()  # it has the files that a replaced container had added outside its mounts


class Snapshot(Record):
    """A stored copy of a service's data, with the revision that ran on that data."""

    id: str
    at: Micros
    version: str
    definition: str
    paths: tuple[str, ...]
    occasion: Occasion
    volume: str
    size_kb: int | None = None
    complete: bool = True
    unique_writes: bool = False  # it may hold writes that exist nowhere else, so only a person removes it
    left_out: Mapping[str, str] = {}  # what has no copy, each with the value of a `Cause` or a reason in words
    failure: str = ""  # why a copy that a person has requested will not be completed

    @property
    def replaced(self) -> bool:
        return self.occasion is Occasion.RESTORE

    @property
    def without_copy(self) -> dict[str, str]:
        """Say, by place, why the copy lacks it."""
        return {
            name: place(name, Cause(why)).cause if why in Cause else _OF_EARLIER_COPIES.get(why, why)
            for name, why in self.left_out.items()
        }


class StoredFile(Record, forbid_unknown_fields=False):
    """An entry of a copy, with the path that it has in the service."""

    path: str
    kind: str  # file, folder, link or other
    size: int = 0
    modified_at: Micros


class Listing(Record):
    """The first entries of a folder of a copy, by name, and the number of all its entries."""

    files: tuple[StoredFile, ...]
    total: int


class Run(Record):
    """The latest run of a task, which is a helper container that checks, copies or restores the data."""

    state: JobState = JobState.ABSENT
    failure: str = ""
    how: Failed | None = None
    spoilt_by: str = ""  # a writer that has run during this restore, or since the restore failed


class Data(Record):
    """What the substrate shows of a service's data, and of the replicas and tasks that work on it."""

    key: str  # of the action
    runs: Mapping[Task, Run] = {}  # empty for a member of an application that has no data, and only has to stop
    paths: tuple[str, ...] = ()
    task: Task = Task.COPY  # what is done to the data after the stop: a copy, or the restore of a snapshot
    timeout_s: float = 0.0
    refusal: str = ""  # why the stop of the replicas has failed
    obstacle: str = ""  # why the replicas should not be stopped at all
    active: bool = False  # a replica runs, or would after a reboot
    stopping: bool = False  # also while its databases stop
    containers: Mapping[str, StoppedContainer] = {}  # by id: the old replicas and the companions, as they are now
    companion_active: bool = False  # a companion runs, or would after a reboot
    companion_start: JobState = JobState.ABSENT  # this plane's wait for the companions since their last stop
    started: str = ""  # an old replica that has run since the last stop
    writer: str = ""  # a running container that can write to the data
    to_lock: tuple[str, ...] = ()  # the ids of its project's stopped containers that could write during a restore
    stored: Mapping[str, Sequence[Snapshot]] = {}  # the engine's copies by selector, when the next step may remove some
    owner: str = ""  # the selector of its own among those
    tidy: bool = True  # no task has left a container or a volume behind
    set_aside: int | None = None  # how many entries a restore has found to differ from the snapshot, if that is known
    changed: tuple[str, ...] = ()  # the listed places that a restore has not found unchanged
    spared: tuple[str, ...] = ()  # the copied places that differ, and that a restore has left to their other writers
    rejected_by: str = ""  # a server with another image than the snapshot's, which has exited on the restored data
    caveats: tuple[str, ...] = ()  # what else a person should know about a restore


def snapshot_id(key: str, task: Task) -> str:
    """Return the id of the snapshot that a task makes for the action with this key.

    A restore makes a snapshot too, of the data that it replaces.
    """
    return digest([key, task])[-10:]
