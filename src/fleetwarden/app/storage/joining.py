"""Prepare a host that has had a store of its own for its first start on a shared store."""

import shutil
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

from msgspec.structs import replace

from fleetwarden.adapters.files.checkpoints import CheckpointFile
from fleetwarden.app.settings import STORE_FILE, Settings
from fleetwarden.app.storage.data_dir import database_file
from fleetwarden.controllers.state import update_holds
from fleetwarden.controllers.state.image_verdicts import quarantined_digests
from fleetwarden.domain.errors import FleetError, Misconfigured
from fleetwarden.domain.updates.holds import Hold
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.system import Clock
from fleetwarden.store.backup.restore import moved_away
from fleetwarden.store.factory import open_store


def join_store(settings: Settings, store: Store, clock: Clock) -> None:
    """Copy the update holds of this host's earlier store, at the host's first start on a shared store.

    The earlier store in the data folder stays as it is. Its checkpoints are set aside, since they sign seals that the
    shared ledger has never had. Call this before the host publishes its services, since any plane may then update them.
    Raises Misconfigured.
    """
    host, earlier = settings.fleet_host, settings.fleet_data_dir / STORE_FILE
    if database_file(settings) is not None or not earlier.is_file() or moved_away(earlier):
        return
    if any(each.host == host for each in store.read(lambda tx: tx.hosts.all())):
        return
    try:
        holds = _read(earlier, clock)
    except (FleetError, OSError) as error:
        message = f"the holds on updates cannot be read from this host's earlier store {earlier}: {error}"
        raise Misconfigured(message, hint="to join without those holds, move that file away") from error

    def write(tx: Tx) -> None:
        for hold in holds:
            update_holds.place(tx, replace(hold, service=f"{hold.service}.{host}", host=host))

    checkpoints = CheckpointFile(settings.fleet_data_dir)
    checkpoints.set_aside(checkpoints.file.with_stem(f"{checkpoints.file.stem}-before-{clock.now()}"))
    store.transact("update_holds", write)


def _read(database: Path, clock: Clock) -> list[Hold]:
    """Return the holds and quarantines of a SQLite store. It is read from a copy, since it may need a migration."""

    def holds(tx: Tx) -> list[Hold]:
        update_holds.settle(tx, {})
        return [*tx.updates.holds(), *map(update_holds.hold_of_quarantine, quarantined_digests(tx).values())]

    with TemporaryDirectory(dir=database.parent) as folder:
        for file in filter(Path.exists, (database, database.with_name(f"{database.name}-wal"))):
            shutil.copy(file, folder)
        with closing(open_store(str(Path(folder, database.name)), clock)) as copy:
            return copy.transact("update_holds", holds)
