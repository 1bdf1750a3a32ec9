"""Record in a release what its action has done to the data: what it has copied, restored, and left. Pure."""

from collections.abc import Collection, Iterable

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionRequest
from fleetwarden.domain.lifecycles import DataState
from fleetwarden.domain.protection.record import Place, Protection, names_of
from fleetwarden.domain.releases.history import History, Release
from fleetwarden.domain.releases.versions import COMPARED, DATA_STAYS, SNAPSHOT
from fleetwarden.domain.rollout_state import Rollout, Task

_SETTLED = (DataState.RESTORED, DataState.ACCEPTED)  # by a restore, or by a person who has ended it


def of_deploy(release: Release, rollout: Rollout | None, *, has_halted: bool) -> Release:
    """Return a release with its snapshot. If its rollout `has_halted`, also with what that has left of the data."""
    if rollout is None:
        return release
    release = replace(_with_copy(release, rollout), stopped_at=rollout.stopped_at, migrated=bool(rollout.jobs))
    if not has_halted:
        return release
    if release.unrestored:  # a person has ended its restore, which may be half done
        return replace(release, data=DataState.CHANGED, left=_left(rollout))
    lacks_restore = _lacks_restore(rollout)
    if rollout.leaves_migrated_data or (rollout.has_run_release and not rollout.keeps_writes):
        release = replace(release, unrestored=_unrestored(release, rollout, lacks_restore=lacks_restore))
    if rollout.keeps_writes:
        return release
    is_restored = bool(rollout.stopped_at) and not lacks_restore
    return replace(release, data=DataState.RESTORED if is_restored else DataState.CHANGED, left=_left(rollout))


def of_cancelled(release: Release, rollout: Rollout | None) -> Release:
    """Return a release that has replaced no replica. It may still have run, as until a `docker compose down`."""
    if rollout is None:
        return release
    release = _with_copy(release, rollout)
    if not (release.snapshot and _lacks_restore(rollout)):
        return release
    return replace(release, data=DataState.CHANGED, unrestored=_not_restored(release))


def of_rollback(history: History, release: Release, request: ActionRequest, rollout: Rollout | None) -> Release:
    """Return a rollback with the places that it has not brought back. `history` is from before its end."""
    leaving = history.released
    taken_back = () if leaving is None else (history.copied_before(leaving), leaving)
    records = [each.protection for each in taken_back if each.protection is not None]
    own = release.protection if rollout is None else rollout.protection
    record = records[0].with_places(each for taken in records for each in taken.gaps) if records else own
    if rollout is not None:
        keeps_data = Task.COPY in rollout.tasks
        release = replace(_with_copy(release, rollout), stopped_at=0 if keeps_data else rollout.stopped_at)
    if record is None:
        return release
    if rollout is not None and rollout.data is DataState.RESTORED:
        left = _names(record.unprovable, rollout.left)
    elif COMPARED in request.evidence.facts:
        left = _names(record.unprovable, request.evidence.facts[COMPARED])
    else:
        left = _names(record.places)
    follows_failure = leaving is not None and leaving.failure is not None
    parts = release.unrestored, _stay(record.gaps) if follows_failure else ""
    return replace(release, protection=record, left=left, unrestored="; ".join(filter(None, parts)))


def _with_copy(release: Release, rollout: Rollout) -> Release:
    return replace(release, snapshot=str(rollout.evidence.get(SNAPSHOT, "")), protection=rollout.protection)


def _lacks_restore(rollout: Rollout) -> bool:
    """Whether the release has run on data that its own snapshot has, and the rollout has ended without a restore."""
    if rollout.data in (DataState.NOT_RESTORED, DataState.OVERRULED):
        return True
    return bool(rollout.paths) and rollout.has_run_release and rollout.data not in _SETTLED


def _unrestored(release: Release, rollout: Rollout, *, lacks_restore: bool) -> str:
    """Say what the old replicas now run on, if a person has to look at that, or return ""."""
    if lacks_restore and release.snapshot and rollout.data is not DataState.NOT_RESTORED:
        return _not_restored(release)
    if rollout.gaps and not lacks_restore:
        return _stay(rollout.gaps)
    return DATA_STAYS if lacks_restore or rollout.leaves_migrated_data else ""


def _left(rollout: Rollout) -> tuple[str, ...] | None:
    """Return the places that a deploy which has reverted itself may have left changed."""
    record: Protection | None = rollout.protection
    if record is None:
        return None
    if rollout.data is DataState.RESTORED:
        return rollout.left
    if not rollout.has_run_release:
        return ()
    is_restored_by_other = bool(rollout.stopped_at) and not rollout.paths
    return _names(record.unprovable if is_restored_by_other else record.places)


def _names(places: Iterable[Place], more: Iterable[str] = ()) -> tuple[str, ...]:
    return tuple(dict.fromkeys((*(each.name for each in places), *more)))


def _stay(gaps: Collection[Place]) -> str:
    return f"{names_of(gaps)} had no copy, and stays as the release left it" if gaps else ""


def _not_restored(release: Release) -> str:
    return f"{DATA_STAYS}, and the snapshot {release.snapshot} has the data from before"
