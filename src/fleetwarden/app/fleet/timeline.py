"""A service's releases as the console shows them: for each, its backup, snapshot, jobs, replicas and verdict."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from fleetwarden.controllers.state.applications import record_of
from fleetwarden.domain.identifiers import rfc3339, show_id
from fleetwarden.domain.images import with_image_id
from fleetwarden.domain.lifecycles import DataState, Phase
from fleetwarden.domain.rollout_state import JobProgress, Rollout, Stage, Task
from fleetwarden.domain.rollouts.backup import EXECS
from fleetwarden.domain.rollouts.releases import Origin, Release
from fleetwarden.domain.rollouts.report import failure_report
from fleetwarden.domain.rollouts.watch import WatchStatus
from fleetwarden.ports.stores import Tx

__all__ = ["Milestone", "TimelineEntry", "timeline"]

RELEASES_SHOWN = 5
_HOW = {
    Origin.FOUND: "found running",
    Origin.DEPLOY: "deployed",
    Origin.EDIT: "restarted with an edit",
    Origin.FOLLOW: "updated from its registry",
    Origin.EXTERNAL: "released by another tool",
    Origin.ROLLBACK: "restored by a rollback",
}
_JOBS = {JobProgress.STARTED: "running", JobProgress.DONE: "succeeded", JobProgress.FAILED: "failed"}


class Milestone(NamedTuple):
    """`state` is running, succeeded, failed, or "" for none of them."""

    label: str
    state: str


class TimelineEntry(NamedTuple):
    """`problem` is why it failed or changed nothing, and `action` the id of its action, if it has one."""

    version: str
    definition: str
    name: str
    how: str
    at: str
    runs: bool
    milestones: tuple[Milestone, ...]
    problem: str
    action: str


def timeline(tx: Tx, service: str) -> list[TimelineEntry]:
    """Newest first."""
    return [_entry(tx, each) for each in tx.releases.of(service).releases[:RELEASES_SHOWN]]


def _entry(tx: Tx, release: Release) -> TimelineEntry:
    record = record_of(tx, release)
    rollout, outcome = (None, None) if record is None else (record.rollout, record.outcome)
    cancelled = failure_report(rollout, outcome) if outcome is not None and release.phase is Phase.CANCELLED else ""
    untouched = release.phase is Phase.CANCELLED or (
        rollout is not None and not (rollout.replacing or rollout.replaced)
    )
    how = (
        "tried" if untouched and not release.runs else _HOW[Origin.ROLLBACK if release.is_rollback else release.origin]
    )
    rolling = release.phase is Phase.ROLLING
    return TimelineEntry(
        version=release.revision.version,
        definition=release.revision.definition,
        name=with_image_id(release.revision.version, release.revision.definition),
        how="is being rolled out, started" if rolling else how,
        at=rfc3339(release.at),
        runs=release.runs and not rolling,
        milestones=(
            *(() if rollout is None else _of_rollout(rollout, release)),
            *_verdict(tx, release, untouched=untouched),
        ),
        problem=(release.failure.text if release.failure else cancelled) or release.unrestored,
        action="" if release.action_seq is None else show_id("X", release.action_seq),
    )


def _of_rollout(rollout: Rollout, release: Release) -> Iterator[Milestone]:
    unfinished = "running" if release.phase is Phase.ROLLING else "failed"
    if rollout.evidence.get(EXECS):
        yield Milestone("backup", "succeeded" if rollout.stage > Stage.BACKUP else unfinished)
    if Task.COPY in rollout.tasks:
        yield Milestone("snapshot", "succeeded")
    for name, progress in rollout.jobs.items():
        yield Milestone(f"job {name}", unfinished if progress is JobProgress.STARTED else _JOBS[progress])
    if Task.RESTORE in rollout.tasks:
        compared = rollout.data is DataState.RESTORED
        yield Milestone("data restored", "succeeded") if compared else Milestone("restore", "failed")
    if rollout.replacing:
        done = release.phase not in (Phase.ROLLING, Phase.CANCELLED) and not release.partial
        count = rollout.total if done else sum(map(bool, rollout.replaced.values()))
        yield Milestone(f"replicas {count}/{rollout.total}", "succeeded" if done else unfinished)


def _passed(tx: Tx, release: Release) -> str:
    """Return the words for a release that has passed its watch. Only a health check makes it "verified"."""
    watch = tx.watches.these([release.watch_seq]).get(release.watch_seq) if release.watch_seq else None
    if watch is None or watch.status is not WatchStatus.SUCCESS:
        return "passed a watch"
    return watch.evidence if watch.findings.no_health_check else "verified"


def _verdict(tx: Tx, release: Release, *, untouched: bool) -> Iterator[Milestone]:
    if release.failure is not None:
        yield Milestone("halted" if release.halted else "failed", "failed")
    match release.phase:
        case Phase.WATCHING:
            yield Milestone("being watched", "running")
        case Phase.PASSED:
            yield Milestone(_passed(tx, release), "succeeded")
        case Phase.KEPT:
            yield Milestone("recovered and kept", "succeeded")
        case Phase.ROLLED_BACK | Phase.CANCELLED:
            yield Milestone("no replica was changed" if untouched else "rolled back", "")
        case Phase.UNVERIFIED | Phase.SUPERSEDED if release.origin is not Origin.FOUND and release.failure is None:
            yield Milestone("not verified", "")
