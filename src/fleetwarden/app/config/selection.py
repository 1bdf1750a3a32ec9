"""A configuration source that adds the workloads which the registry's label selectors match."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from threading import Lock, Thread
from typing import NamedTuple

import msgspec

from fleetwarden.adapters.files import yaml_tree
from fleetwarden.app.config.discover import Discovered, discover
from fleetwarden.app.plugins.substrates import providers
from fleetwarden.controllers.cluster.catalog import StoredCatalog
from fleetwarden.domain.errors import FleetError, Problem
from fleetwarden.domain.fleet import ObservedService, Selector
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros, digest
from fleetwarden.domain.registry.catalog import Catalog, Listing, key_of, selected_by, updated
from fleetwarden.domain.registry.selectors import LABELS, REQUESTS, with_selected
from fleetwarden.ports.configuration import Configuration, ConfigurationSource
from fleetwarden.ports.stores import Store
from fleetwarden.ports.system import Clock

__all__ = ["SelectedConfiguration"]

_GENERATED_NAME = re.compile(r"[a-z]+_[a-z]+\d?")
VANISHED_KEPT = 86_400 * SECOND
POLL_S = 5.0
SETTLED_S = 70.0  # after a change; until then a result also depends on how recent that is
REUSED_S = 300.0  # at most, in case a change went unheard
WAIT_S = 1.0  # a slower query finishes in the background, so that it cannot delay a policy reload


class _Results(NamedTuple):
    """The catalog, and by selector this plane's origin and latest error."""

    catalog: Catalog
    origins: Mapping[str, str]
    errors: Mapping[str, str]


class SelectedConfiguration:
    """See `ConfigurationSource`.  If a query or the store fails, the last result stays, with a warning.

    Without a `store`, names last only as long as this object.  `host` is this plane's.
    """

    def __init__(
        self,
        source: ConfigurationSource,
        clock: Clock,
        client_variables: Mapping[str, str],
        store: Store | None = None,
        host: str = "",
    ) -> None:
        self._host = host if store is not None and store.health().dialect == "postgresql" else ""
        self._stored = None if store is None else StoredCatalog(store, self._host)
        self._source = source
        self._clock = clock
        self._environment = {**os.environ, **client_variables}
        self._lock = Lock()
        self._thread: Thread | None = None
        self._due = clock.monotonic() + POLL_S
        self._results = _Results(Catalog(), {}, {})
        self._inputs: object = None
        self._merged = source.current()
        self._selected: set[str] = set()
        self._changed = False
        self.observed: Callable[[], Mapping[str, ObservedService]] = dict
        self.unchanged_s: Callable[[str, Mapping[str, str]], float] = lambda *_: 0.0  # see `ChangeWatcher`
        self._discovered: dict[str, tuple[float, Discovered]] = {}  # by selector, with the time of its query
        self._failed: Mapping[str, Micros] = {}  # since when, of the services that were failing at the start
        if store is not None and self._stored is not None and (selectors := self._merged.fleet.selectors):
            with suppress(FleetError):
                self._results = self._results._replace(catalog=self._stored.update(selectors, ()))
                self._failed = {name: each.since for name, each in store.read(lambda tx: tx.faults.all()).items()}
        self._query()

    def current(self) -> Configuration:
        declared = self._source.current()
        if not declared.fleet.selectors:
            return declared
        with self._lock:
            if self._inputs != (inputs := (declared, self._results)):
                self._inputs, self._merged = inputs, self._merge(declared)
            return self._merged

    def refresh(self) -> bool:
        edited = self._source.refresh()
        busy = self._thread is not None and self._thread.is_alive()
        if self._source.current().fleet.selectors and not busy and (edited or self._clock.monotonic() >= self._due):
            self._due = self._clock.monotonic() + POLL_S
            self._thread = Thread(target=self._query, name="discover", daemon=True)
            self._thread.start()
            self._thread.join(WAIT_S)
        with self._lock:
            changed, self._changed = self._changed, False
        return edited or changed

    def freeze_file(self) -> str:
        return self._source.freeze_file()

    def _query(self) -> None:
        selectors = self._source.current().fleet.selectors
        if not selectors:
            return
        catalog, origins, errors = self._results.catalog, dict(self._results.origins), {}
        fresh = []
        for selector in selectors:
            try:
                fresh.append(self._list(selector))
            except FleetError as error:
                errors[key_of(selector)] = str(error)
        try:
            if self._stored is None:
                catalog = updated(catalog, selectors, fresh, host=self._host, now=self._clock.now())
            else:
                catalog = self._stored.update(selectors, fresh)
            origins |= {listing.selector: listing.origin for listing in fresh}
        except FleetError as error:  # a workload is added only once its name is stored
            errors |= {listing.selector: str(error) for listing in fresh}
        results = _Results(catalog, origins, errors)
        with self._lock:
            if results != self._results:
                self._results, self._changed = results, True

    def _discover(self, selector: Selector) -> Discovered:
        """Listing an engine's containers is most of an idle plane's work, so it is not repeated without a change."""
        source, options = selector.query
        key, now = key_of(selector), self._clock.monotonic()
        at, discovered = self._discovered.pop(key, (now, None))
        changed = now - self.unchanged_s(source, dict(options))
        if discovered is None or at <= changed or at < changed + SETTLED_S <= now or now - at > REUSED_S:
            at, discovered = now, discover(source, self._environment, **dict(options))
        self._discovered[key] = at, discovered
        return discovered

    def _list(self, selector: Selector) -> Listing:
        discovered = self._discover(selector)
        found, substrate, entries = discovered.found, discovered.substrate, {}
        key = key_of(selector)
        known = {
            workload for each in self._results.catalog.listings if each.selector == key for workload in each.entries
        }
        for entry in found.services:
            name, block = str(entry["name"]), msgspec.json.decode(msgspec.json.encode(entry.get(substrate)))
            workload = digest((substrate, found.origin, found.ids.get(name, block)))[-24:]
            if name in found.dormant and workload not in known:
                continue
            needs = {"depends_on": entry["depends_on"]} if "depends_on" in entry else {}
            entries[workload] = {"name": name, substrate: block, **needs}
            entries[workload] |= {LABELS: dict(found.labels[name])} if found.labels.get(name) else {}
            if requests := msgspec.json.decode(msgspec.json.encode(found.requests.get(name))):
                entries[workload][REQUESTS] = requests
        entries = self._vanished(key, found.origin, entries) | entries
        return Listing(selector=key, origin=found.origin, host=self._host, entries=entries)

    def _vanished(self, selector: str, origin: str, found: Collection[str]) -> dict[str, dict[str, JsonValue]]:
        """The entries of workloads that their own crash may have removed. They stay, and with them their incidents.

        One without a name of its own comes back as another, so a newcomer is taken for its successor.
        """
        catalog, since, observed = self._results.catalog, self._clock.now() - VANISHED_KEPT, self.observed()
        names = {seen.name for seen in observed.values() if seen.ephemeral and (seen.since or seen.observed_at) > since}
        names |= {name for name, at in self._failed.items() if name not in observed and at > since}
        return {
            workload: dict(entry)
            for listing in catalog.listings
            if (listing.selector, listing.origin) == (selector, origin)
            for workload, entry in listing.entries.items()
            if workload in catalog.names and catalog.names[workload].name in names
            if listing.entries.keys() >= set(found) or not _GENERATED_NAME.fullmatch(entry["name"])
        }

    def _merge(self, declared: Configuration) -> Configuration:
        selectors = declared.fleet.selectors
        catalog, origins, errors = self._results
        results = [selected_by(selector, catalog, origins.get(key_of(selector))) for selector in selectors]
        fleet = with_selected(declared.fleet, results, providers(), self._selected, yaml_tree.parse)
        self._selected = fleet.services.keys() - declared.fleet.services.keys()
        failures = [
            Problem(selector.file, selector.line, f"discover: {error}" if selector.line else error)
            for selector in selectors
            if (error := errors.get(key_of(selector)))
        ]
        fleet = msgspec.structs.replace(fleet, warnings=(*fleet.warnings, *failures))
        return msgspec.structs.replace(declared, fleet=fleet, last_good_fleet=fleet)
