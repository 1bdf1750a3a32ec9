"""Which snapshots a rollback still needs, and whether one of them is gone."""

from fleetwarden.controllers.state.application_reports import parts_of
from fleetwarden.domain.actions import ActionRequest
from fleetwarden.domain.lifecycles import DataState
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.releases.history import History, Release
from fleetwarden.ports.stores import Tx


def needed_snapshots(tx: Tx, request: ActionRequest) -> tuple[str, ...]:
    """Return the service's snapshots that a member still needs to return to its last good release.

    The snapshot before a failed release that a fix has replaced stays too, as does that of a rollout which has ended
    without its restore. Nothing has restored those, so each may be the only copy of what its release has damaged.
    """
    application = application_of(request)
    histories = tx.releases.these([request.target] if application is None else list(application.names))
    marks = set()  # a snapshot is named by its application's release, or else by its own id
    for history in histories.values():
        last = history.rolling or history.current
        copied = None if last is None else history.copied_before(last)
        if copied is not None and not copied.is_good:
            marks.add(copied.application or copied.snapshot)
        overtaken = (each for each in history.releases if each.has_failed and history.was_overtaken(each))
        unrestored = (each for each in history.releases if each.data is DataState.CHANGED and each.snapshot)
        marks.update(each.application or each.snapshot for each in (*overtaken, *unrestored))
    own = histories[request.target].releases if request.target in histories else ()
    return tuple(each.snapshot for each in own if each.snapshot and (each.application or each.snapshot) in marks)


def removed_snapshot(tx: Tx, history: History, release: Release) -> str:
    """Return why the snapshot for the release's rollback is gone, with the next step, or "" if none is gone."""
    copied = history.copied_before(release)
    parts = parts_of(tx, copied) if copied.stopped_at else {}
    removed = next((each.snapshot for each in (copied, *parts.values()) if each.snapshot_removed), "")
    if not removed:
        return ""
    return (
        f"the snapshot {removed} was removed, so release a fix, or restore a backup and name a version to roll back to"
    )
