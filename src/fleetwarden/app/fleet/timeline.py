"""A service's versions for the console: the steps and verdict of each one's last release, and the way back."""

from collections.abc import Iterator, Mapping
from itertools import zip_longest
from typing import NamedTuple

from fleetwarden.app.fleet.release_history import as_started
from fleetwarden.controllers.state.application_reports import record_of
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import JsonValue, rfc3339, show_id
from fleetwarden.domain.images import with_image_id
from fleetwarden.domain.lifecycles import DataState, Phase
from fleetwarden.domain.releases.history import History, Origin, Release
from fleetwarden.domain.releases.restoring import cannot_restore
from fleetwarden.domain.releases.revisions import rollback_params
from fleetwarden.domain.releases.versions import DATA, DataChoice
from fleetwarden.domain.rollout_state import JobProgress, Rollout, Stage, Task
from fleetwarden.domain.rollouts.backup import EXECS
from fleetwarden.domain.rollouts.report import failure_report
from fleetwarden.domain.updates.changes import Result, result_of
from fleetwarden.domain.watches.watch import WatchStatus
from fleetwarden.ports.stores import Tx
from fleetwarden.wording.outputs import in_full

RELEASES_SHOWN = 10
VERSIONS_READ = 100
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
    """One step in the timeline of a release. `state` is running, succeeded, failed or ""."""

    label: str
    state: str


class TimelineEntry(NamedTuple):
    """One version in a service's timeline, with its last release.

    `problem` is why the release failed or changed nothing, and `action` the id of its action, if any. `way_back` has
    the parameters of a rollback to this version, with its data if that is kept, or is None if no rollback can work.
    """

    version: str
    definition: str
    name: str
    how: str
    at: str
    runs: bool
    milestones: tuple[Milestone, ...]
    problem: str
    action: str
    has_failed: bool
    way_back: Mapping[str, JsonValue] | None


def timeline(tx: Tx, history: History, service: Service, seen: ObservedService | None) -> list[TimelineEntry]:
    """Return one entry for each revision, newest first. An attempt that changed nothing has an entry of its own."""
    releases = list(history.releases)
    if releases and releases[-1].origin is Origin.FOUND:
        releases[-1] = as_started(releases[-1], tx.versions.of_service(service.name, VERSIONS_READ))
    newest: list[Release] = []
    for release in releases:
        repeated = (each for each in newest if each.revision.matches(release.revision))
        if all(each.phase is Phase.CANCELLED is not release.phase for each in repeated):
            newest.append(release)
    return [
        _timeline_entry(tx, history, each, _rollback_params_for(history, each, service, seen))
        for each in newest[:RELEASES_SHOWN]
    ]


def _rollback_params_for(
    history: History, release: Release, service: Service, seen: ObservedService | None
) -> Mapping[str, JsonValue] | None:
    current, revision = history.current, release.revision
    if seen is None or not release.is_good or (current is not None and current.revision.matches(revision)):
        return None
    if cannot_restore(revision, service, seen):
        return None
    later = history.migration_since(revision)
    if later is not None and later.snapshot and not later.snapshot_removed:
        return {**rollback_params(revision), DATA: DataChoice.RESTORE}
    if later is not None and later == history.released and later.stopped_at and not later.snapshot:
        return {DATA: DataChoice.RESTORE}  # another member has the copy, which only the default rollback restores
    return rollback_params(revision)


def _timeline_entry(
    tx: Tx, history: History, release: Release, way_back: Mapping[str, JsonValue] | None
) -> TimelineEntry:
    record = record_of(tx, release)
    rollout, outcome = (None, None) if record is None else (record.rollout, record.outcome)
    cancelled = (
        in_full(failure_report(rollout, outcome)) if outcome is not None and release.phase is Phase.CANCELLED else ""
    )
    untouched = release.phase is Phase.CANCELLED or (
        rollout is not None and not (rollout.replacing or rollout.replaced)
    )
    how = _HOW[Origin.ROLLBACK if release.is_rollback else release.origin]
    if untouched and not release.runs:
        how = "tried"
    elif release.is_rollback and release.partial:
        how = "tried in a rollback"
    rolling = release.phase is Phase.ROLLING
    return TimelineEntry(
        version=release.revision.version,
        definition=release.revision.definition,
        name=with_image_id(release.revision.version, release.revision.definition),
        how="is being rolled out, started" if rolling else how,
        at=rfc3339(release.at),
        runs=release.runs and not rolling,
        milestones=(
            *(() if rollout is None else _rollout_milestones(rollout, release)),
            *_verdict_milestones(
                tx, release, untouched=untouched, taken_back=result_of(history, release) is Result.ROLLED_BACK
            ),
        ),
        problem=(in_full(release.failure.reason) if release.failure else cancelled) or release.unrestored,
        action="" if release.action_seq is None else show_id("X", release.action_seq),
        has_failed=release.has_failed,
        way_back=way_back,
    )


def steps_of(release: Release, rollout: Rollout | None) -> list[Milestone]:
    """Return the steps of a release in progress. Those that have not begun have the state ""."""
    steps = []  # each with the stage that follows it
    if rollout is not None:
        steps.append(("Prepare", Stage.CHECK))
        if rollout.paths or rollout.tasks or Stage.CHECK <= rollout.stage <= Stage.COPY:
            steps.append(("Restore data" if release.is_rollback else "Copy data", Stage.JOBS))
        if rollout.jobs:
            steps.append(("Run jobs", Stage.REPLACE))
    stage = Stage.REPLACE if rollout is None else rollout.stage
    labels = [*(label for label, _ in steps), "Switch", "Watch"]
    done = sum(stage >= following for _, following in steps) if release.phase is Phase.ROLLING else len(labels) - 1
    states = ["succeeded"] * done + ["running"]
    return [Milestone(label, state) for label, state in zip_longest(labels, states, fillvalue="")]


def _rollout_milestones(rollout: Rollout, release: Release) -> Iterator[Milestone]:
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


def _verdict_milestones(tx: Tx, release: Release, *, untouched: bool, taken_back: bool) -> Iterator[Milestone]:
    if release.failure is not None:
        yield Milestone("halted" if release.halted else "failed", "failed")
    match release.phase:
        case Phase.WATCHING if release.runs:
            yield Milestone("being watched", "running")
        case Phase.PASSED:
            yield Milestone(_passed(tx, release), "succeeded")
        case Phase.KEPT:
            yield Milestone("recovered and kept", "succeeded")
        case Phase.ROLLED_BACK if release.is_failed_rollback:
            pass
        case Phase.ROLLED_BACK | Phase.CANCELLED:
            yield Milestone("no replica was changed" if untouched else "rolled back", "")
        case Phase.UNVERIFIED | Phase.SUPERSEDED if release.origin is not Origin.FOUND and release.failure is None:
            if not taken_back:
                yield Milestone("not verified", "")
    if taken_back and not release.runs and release.phase is not Phase.ROLLED_BACK:
        yield Milestone("rolled back", "")
