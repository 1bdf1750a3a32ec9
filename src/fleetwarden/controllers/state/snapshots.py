"""Which snapshots a rollback or a rollout still needs, and whether one of them is gone."""

from collections.abc import Iterable

from fleetwarden.controllers.state.application_reports import parts_of
from fleetwarden.domain.actions import OutboxRecord
from fleetwarden.domain.lifecycles import DataState
from fleetwarden.domain.releases.history import History, Release
from fleetwarden.domain.releases.versions import SNAPSHOT
from fleetwarden.domain.rollout_state import Task
from fleetwarden.domain.rollouts.retention import of_releases
from fleetwarden.domain.rollouts.snapshots import SOURCE, snapshot_id
from fleetwarden.ports.stores import Tx

UNRESTORED = "unrestored_snapshots"  # the name of a fact
UNRESTORED_MAX = 1_000


def needed_snapshots(tx: Tx) -> set[str]:
    """Return the ids of the snapshots that the plane must not remove, of all services."""
    in_use = (snapshot for record in tx.outbox.rollouts() for snapshot in _used_by(record))
    return {*of_releases(tx.releases.these(None).values()), *in_use, *unrestored_snapshots(tx)}


def _used_by(record: OutboxRecord) -> list[str]:
    """Return the ids of the snapshots that an action may make or restore."""
    return [str(record.request.params.get(SNAPSHOT, "")), *(snapshot_id(record.key, task) for task in Task)]


def unrestored_snapshots(tx: Tx) -> list[str]:
    """Return the ids of the snapshots whose restore has begun and not succeeded. The live data may lack their files."""
    return list(tx.facts.get(UNRESTORED) or ())


def mark_unrestored(tx: Tx, snapshots: Iterable[str]) -> None:
    tx.facts.put(UNRESTORED, list(dict.fromkeys([*unrestored_snapshots(tx), *snapshots]))[-UNRESTORED_MAX:])


def record_restore(tx: Tx, record: OutboxRecord) -> None:
    """Note the beginning or the success of a rollout's restore. Part of a step's fence, under the admission lock."""
    if record.rollout is None or record.rollout.data not in (DataState.RESTORING, DataState.RESTORED):
        return
    source, known = str(record.rollout.evidence.get(SOURCE, "")), unrestored_snapshots(tx)
    if record.rollout.data is DataState.RESTORING and source and source not in known:
        mark_unrestored(tx, [source])
    elif record.rollout.data is DataState.RESTORED and source in known:
        tx.facts.put(UNRESTORED, [each for each in known if each != source])


def removed_snapshot(tx: Tx, history: History, release: Release) -> str:
    """Return an error message if the snapshot that the release's rollback needs was removed, or else ""."""
    copied = history.copied_before(release)
    parts = parts_of(tx, copied) if copied.stopped_at else {}
    removed = next((each.snapshot for each in (copied, *parts.values()) if each.snapshot_removed), "")
    if not removed:
        return ""
    return (
        f"the snapshot {removed} was removed, so release a fix, or restore a backup and name a version to roll back to"
    )
