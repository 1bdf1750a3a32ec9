"""Retire a host, so that the other planes forget its discovered services at once."""

from fleetwarden.controllers.cluster.catalog import StoredCatalog
from fleetwarden.domain.errors import NotFound, Refused
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.ports.stores import Store, Tx

SILENT_FOR: Micros = 30 * SECOND  # three missed heartbeats


def retire(store: Store, host: str, *, by: str, idle_folder: str = "") -> list[str]:
    """Forget a host, and return the names of its discovered services. Raises NotFound, or Refused if its plane runs.

    `idle_folder` is the id of a data folder that is known to have no running plane. Declared services keep their
    placement, since another host would start their processes a second time.
    """

    def run(tx: Tx) -> list[str]:
        tx.lock_admission(exclusive=True)
        hosts = {row.host: row for row in tx.hosts.all()}
        if (known := hosts.get(host)) is None:
            raise NotFound(f"the store has no host {host!r}", hint=f"its hosts: {', '.join(hosts) or 'none'}")
        if known.folder != idle_folder and tx.now() - (known.looked_at or 0) < SILENT_FOR:
            hint = f"stop that plane, and try again after {SILENT_FOR // SECOND} s"
            raise Refused(f"the plane of host {host} has just sent a heartbeat", code="host_alive", hint=hint)
        services = StoredCatalog(store, "").forget(tx, host)
        for name in services:
            tx.placements.release(name, host)
        tx.hosts.remove(host)
        tx.journal.write(topic="host", actor=by, subject="", summary=f"retired the host {host}", detail={"host": host})
        return services

    return store.transact("retire_host", run)
