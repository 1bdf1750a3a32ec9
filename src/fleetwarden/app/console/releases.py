"""The fleet's releases by any tool, for the Updates page: those in progress, and the past ones page by page."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.console.activity import TOPICS, merged
from fleetwarden.app.fleet.timeline import Milestone, steps_of
from fleetwarden.controllers.state.application_reports import record_of
from fleetwarden.controllers.state.outcomes import people_of
from fleetwarden.domain.actions import Kind, OutboxRecord
from fleetwarden.domain.identifiers import Micros, rfc3339, show_id
from fleetwarden.domain.images import abbreviated
from fleetwarden.domain.lifecycles import OPEN_RECORDS, OutboxState, Phase
from fleetwarden.domain.releases.history import History, Origin, Release
from fleetwarden.domain.releases.outcome import People
from fleetwarden.domain.updates.changes import Result, VersionChange, result_of, version_change
from fleetwarden.domain.watches.watch import DeployWatch, WatchStatus
from fleetwarden.ports.activity import Table
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.wording.outputs import in_full

IN_PROGRESS_MAX = 20
_UNFINISHED = (Result.ROLLING_OUT, Result.WATCHING)


class FleetRelease(NamedTuple):
    """One service's release. The members of an application's release share `key`.

    `record` is the id of its story.
    """

    service: str
    key: str
    at: str
    change: VersionChange
    result: Result
    is_rollback: bool
    people: People
    problem: str
    record: str
    steps: Sequence[Milestone] = ()


class PastReleases(NamedTuple):
    """One page of past releases. `next` is the cursor of the following page, or ""."""

    items: Sequence[FleetRelease]
    next: str


class FleetReleases:
    """Lists the fleet's releases. Each method may raise Forbidden or StoreUnavailable."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def in_progress(self, caller: Caller, service: str = "") -> list[FleetRelease]:
        """Return the releases that are being rolled out or watched, of one service or of all, newest first."""
        require(caller, Role.VIEWER)

        def read(tx: Tx) -> list[FleetRelease]:
            found = [
                (history, release)
                for history in tx.releases.open([service] if service else None).values()
                for release in history.releases[:1]
                if release.origin is not Origin.FOUND and result_of(history, release) in _UNFINISHED
            ]
            found.sort(key=lambda each: -each[1].at)
            return [_of_release(tx, history, release) for history, release in found[:IN_PROGRESS_MAX]]

        return self._store.read(read)

    def past(self, caller: Caller, *, cursor: str = "", limit: int = 30) -> PastReleases:
        """Return one page of finished releases.

        An automatic rollback is left out, since the result of the release that it undoes says so.
        """
        require(caller, Role.VIEWER)

        def read(tx: Tx) -> PastReleases:
            page = merged(tx, TOPICS["releases"], cursor=cursor, limit=limit)
            found = (_past_release_of_row(tx, table, seq, at) for table, seq, at in page.rows)
            return PastReleases([each for each in found if each and each.result not in _UNFINISHED], page.next)

        return self._store.read(read)


def _past_release_of_row(tx: Tx, table: Table, seq: int, at: Micros) -> FleetRelease | None:
    if table is Table.WATCHES:
        watch = tx.watches.get(seq)
        history = tx.releases.of(watch.service)
        if (release := history.of_watch(seq)) is not None:
            return _of_release(tx, history, release)
        is_on_record = any(each.at <= at for each in history.releases)  # then a later watch has judged it
        return None if is_on_record else _of_records(watch.service, at, None, watch)
    action = tx.outbox.get(seq)
    request = action.request
    if request.dry_run or action.state in OPEN_RECORDS or (request.kind == Kind.ROLLBACK and not request.is_manual):
        return None
    history = tx.releases.of(request.target)
    if (release := next((each for each in history.releases if each.action_seq == seq), None)) is not None:
        return _of_release(tx, history, release)
    return _of_records(request.target, at, action, tx.watches.of_action(seq))


def _of_release(tx: Tx, history: History, release: Release) -> FleetRelease:
    action = record_of(tx, release)
    record = "" if release.watch_seq is None else show_id("V", release.watch_seq)
    is_open = release.phase in (Phase.ROLLING, Phase.WATCHING)
    return FleetRelease(
        service=history.service,
        key=f"{release.application or f'{history.service}-{release.number}'}-{release.is_rollback}",
        at=rfc3339(release.at),
        change=version_change(history, release, tx.updates.get(history.service)),
        result=result_of(history, release),
        is_rollback=release.is_rollback,
        people=people_of(tx, history, release),
        problem=in_full(release.failure.reason) if release.failure else release.unrestored,
        record=record if action is None else action.id,
        steps=steps_of(release, None if action is None else action.rollout) if is_open else (),
    )


def _of_records(service: str, at: Micros, action: OutboxRecord | None, watch: DeployWatch | None) -> FleetRelease:
    """Describe a release that its service's bounded history no longer has, or that never began."""
    params: Mapping[str, object] = {} if action is None else action.request.params
    before, after = ("", str(params.get("version", ""))) if watch is None else (watch.from_version, watch.version)
    result, problem, by, record = Result.UPDATED, "", "another tool", ""
    if watch is not None:
        record = watch.id
        if watch.status is WatchStatus.FAILED:
            result, problem = Result.FAILED, watch.reason
    if action is not None:
        by, record = action.request.requested_by if action.request.is_manual else "", action.id
        if action.state is not OutboxState.SUCCEEDED:
            result = Result.FAILED if action.started_at else Result.NOT_APPLIED
            problem = action.note if action.outcome is None else action.outcome.detail
    return FleetRelease(
        service=service,
        key=record,
        at=rfc3339(at),
        change=VersionChange(before=_tag(before), after=_tag(after), notes=""),
        result=result,
        is_rollback=action is not None and action.request.kind == Kind.ROLLBACK,
        people=People(deployed_by=by),
        problem=problem,
        record=record,
    )


def _tag(version: str) -> str:
    return abbreviated(version).partition("@")[0].rpartition("/")[2]
