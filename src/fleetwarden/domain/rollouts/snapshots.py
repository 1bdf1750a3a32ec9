"""Snapshots of a service's data, as a substrate shows them to a rollout. `snapshot_steps` decides on these views."""

from __future__ import annotations

from collections.abc import Mapping

from fleetwarden.domain.identifiers import Micros, digest
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollout_state import Failed, Task
from fleetwarden.domain.rollouts.jobs import JobState

__all__ = ["REPEATS", "SOURCE", "Data", "Run", "Snapshot", "snapshot_id"]

# In a rollout's evidence:
REPEATS = "restore_repeats"  # how often a writer has spoilt its restore
SOURCE = "restore_source"  # the snapshot that a restore takes


class Snapshot(Record):
    """A stored copy of a service's data, with the revision that ran on that data."""

    id: str
    at: Micros
    version: str
    definition: str
    paths: tuple[str, ...]
    replaced: bool  # a restore has set this data aside
    volume: str
    size_kb: int | None = None
    complete: bool = True
    unique_writes: bool = False  # it may hold writes that exist nowhere else, so only a person removes it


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
    uncovered: bool = False  # the service may also keep data outside its application, as in a database server
    timeout_s: float = 0.0
    refusal: str = ""  # why the stop of the replicas has failed
    obstacle: str = ""  # why the replicas should not be stopped at all
    active: bool = False  # a replica runs, or would after a reboot
    stopping: bool = False
    started: str = ""  # an old replica that has run since the last stop
    writer: str = ""  # a running container that can write to the data
    tidy: bool = True  # no task has left anything behind
    unique_writes: bool = False  # of the copy that a restore sets aside; see `Snapshot`
    caveats: tuple[str, ...] = ()  # what a restore cannot bring back


def snapshot_id(key: str, task: Task) -> str:
    """Return the id of the snapshot that a task makes for the action with this key.

    A restore makes a snapshot too, of the data that it replaces.
    """
    return digest([key, task])[-10:]
