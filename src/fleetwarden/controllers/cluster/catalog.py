"""Keeps the catalog of discovered workloads in the store, for restarts and for the other planes.

A fact holds at most 256 KiB, so the catalog is compressed and split.  One more fact has its digest and number of parts.
"""

import base64
import zlib
from collections.abc import Collection, Sequence

import msgspec

from fleetwarden.controllers.state.hosts import claim_origin
from fleetwarden.domain.errors import StoreUnavailable
from fleetwarden.domain.fleet import Selector
from fleetwarden.domain.hosts import Engine
from fleetwarden.domain.identifiers import SECOND, Micros, digest
from fleetwarden.domain.registry.catalog import Catalog, Listing, updated
from fleetwarden.ports.stores import Store, Tx

FACT = "discovery_catalog"
MANAGED = "discovery_managed"
PART_CHARACTERS = 200_000
HOST_KEPT: Micros = 7 * 86_400 * SECOND  # after its last heartbeat


class StoredCatalog:
    """The catalog of discovered workloads, kept in the store.

    `host` is this plane's host, or "" if no other plane can use the store.
    """

    def __init__(self, store: Store, host: str) -> None:
        self._store = store
        self._host = host
        self._origins: dict[Engine, str] = {}
        self._cached: tuple[object, Catalog] = (None, Catalog())

    def origin(self, reported: str, machine: str) -> str:
        """Return the origin of a local source that is unique among the hosts. Raises StoreUnavailable."""
        if not (self._host and reported and machine):
            return reported
        engine = Engine(reported=reported, mark=machine)
        if engine not in self._origins:
            self._origins[engine] = self._store.transact("discovery", lambda tx: claim_origin(tx, self._host, engine))
        return self._origins[engine]

    def update(self, selectors: Sequence[Selector], fresh: Sequence[Listing]) -> Catalog:
        """Apply this plane's listings and return the catalog.  Writes only a change.  Raises StoreUnavailable."""

        def compare(tx: Tx) -> tuple[Catalog, bool]:
            stored, now = self._read(tx), tx.now()
            silent = {row.host for row in tx.hosts.all() if now - (row.looked_at or now) > HOST_KEPT} - {self._host}
            placed = {name for name, host in tx.placements.all().items() if host == self._host}
            catalog = updated(stored, selectors, fresh, host=self._host, now=now, retired=silent, placed_here=placed)
            return (stored, False) if catalog == stored else (catalog, True)

        def write(tx: Tx) -> Catalog:
            tx.lock_admission(exclusive=True)  # two planes must not give one workload two names
            catalog, changed = compare(tx)
            if changed:
                _write_catalog(tx, catalog)
            return catalog

        catalog, changed = self._store.read(compare)
        return self._store.transact("discovery", write) if changed else catalog

    def managed(self) -> set[str] | None:
        """Return the discovered services that this host last managed, or None if unknown. Raises StoreUnavailable."""
        names = self._store.read(lambda tx: tx.facts.get(f"{MANAGED}:{self._host}"))
        return None if names is None else set(zlib.decompress(base64.b64decode(names)).decode().split())

    def note_managed(self, names: Collection[str]) -> None:
        """Store the names of the services that this host manages.

        Raises StoreUnavailable, or Refused if there are too many names.
        """
        text = base64.b64encode(zlib.compress(" ".join(sorted(names)).encode())).decode()
        self._store.transact("discovery", lambda tx: tx.facts.put(f"{MANAGED}:{self._host}", text))

    def forget(self, tx: Tx, host: str) -> list[str]:
        """Drop a host's listings, and return the names of their workloads. The caller holds the admission lock."""
        stored = self._read(tx)
        workloads = {workload for each in stored.listings if each.host == host for workload in each.entries}
        others = tuple(each for each in stored.listings if each.host != host)
        _write_catalog(tx, msgspec.structs.replace(stored, listings=others))
        return sorted(stored.names[each].name for each in workloads & stored.names.keys())

    def _read(self, tx: Tx) -> Catalog:
        head = tx.facts.get(FACT)
        if isinstance(head, dict) and head != self._cached[0]:
            text = "".join(str(tx.facts.get(f"{FACT}:{number}")) for number in range(head["parts"]))
            if digest(text) != head["digest"]:
                raise StoreUnavailable("the catalog of discovered workloads changed while it was read")
            self._cached = head, msgspec.json.decode(zlib.decompress(base64.b64decode(text)), type=Catalog)
        return self._cached[1]


def _write_catalog(tx: Tx, catalog: Catalog) -> None:
    text = base64.b64encode(zlib.compress(msgspec.json.encode(catalog))).decode()
    starts = range(0, len(text), PART_CHARACTERS)
    for number, start in enumerate(starts):
        tx.facts.put(f"{FACT}:{number}", text[start : start + PART_CHARACTERS])
    tx.facts.put(FACT, {"digest": digest(text), "parts": len(starts)})
