"""Move into the store what 0.6.0 and earlier releases kept only in their Docker state files."""

from functools import partial
from pathlib import Path

from msgspec.structs import replace

from fleetwarden.controllers.state.snapshots import mark_unrestored
from fleetwarden.ports.stores import Store, Tx
lazy from fleetwarden.adapters.substrates.docker.workloads.earlier_state import EarlierState, taken_from


def import_docker_state(store: Store, data_dir: Path) -> None:
    """Move what the Docker state files of earlier releases contain into the store.

    Call this before anything else opens those files. The import can be interrupted and repeated.
    """
    for file in sorted(data_dir.glob("docker/*.json")):
        with taken_from(file) as earlier:
            if not earlier.is_empty:
                store.transact("import_docker_state", partial(_import, earlier))


def _import(earlier: EarlierState, tx: Tx) -> None:
    mark_unrestored(tx, earlier.unrestored)
    for record in tx.outbox.rollouts():
        if record.rollout is not None and (rollout := earlier.added_to(record, record.rollout)) != record.rollout:
            tx.outbox.roll(replace(record, rollout=rollout))
