"""A configuration source that adds the workloads which the registry's label selectors match."""

import os
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from threading import Lock, Thread
from typing import NamedTuple

import msgspec

from fleetwarden.adapters.files import yaml_tree
from fleetwarden.app.config.discover import Discovered, discover
from fleetwarden.app.plugins.substrates import providers
from fleetwarden.controllers.cluster.catalog import StoredCatalog
from fleetwarden.domain.errors import FleetError, Problem
from fleetwarden.domain.fleet import ObservedService, Selector, ServiceStatus
from fleetwarden.domain.identifiers import SECOND, digest
from fleetwarden.domain.registry.catalog import Catalog, Listing, key_of, selected_by, updated
from fleetwarden.domain.registry.selectors import LABELS, REQUESTS, with_selected
from fleetwarden.domain.specs.watch import WINDOW_S
from fleetwarden.ports.configuration import Configuration, ConfigurationSource
from fleetwarden.ports.stores import Store
from fleetwarden.ports.system import Clock

_GENERATED_NAME = re.compile(r"[a-z]+_[a-z]+\d?")
VANISHED_KEPT = 86_400 * SECOND
UNOBSERVED_KEPT_S = 600.0  # for the first observation after a start or an outage; a standby never makes one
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
        watch_window_s: float = WINDOW_S,
    ) -> None:
        self._watch_window_s = watch_window_s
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
        self._noted: set[str] | None = None  # `_selected`, as the store has it
        self._changed = False
        self.observed: Callable[[], Mapping[str, ObservedService]] = dict
        self.unchanged_s: Callable[[str, Mapping[str, str]], float] = lambda *_: 0.0  # see `ChangeWatcher`
        self._discovered: dict[str, tuple[float, Discovered]] = {}  # by selector, with the time of its query
        self._unobserved_since: dict[str, float] = {}  # of the ephemeral workloads that are no longer listed
        if self._stored is not None and (selectors := self._merged.fleet.selectors):
            with suppress(FleetError):
                self._results = self._results._replace(catalog=self._stored.update(selectors, ()))
                self._noted = self._stored.managed()
                names = {each.name for each in self._results.catalog.names.values()}
                self._selected = names if self._noted is None else self._noted
        self._query()

    def current(self) -> Configuration:
        declared = self._source.current()
        if not declared.fleet.selectors:
            return declared
        with self._lock:
            if self._inputs != (inputs := (declared, self._results)):
                self._inputs, self._merged = inputs, self._merge_selected(declared)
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
                fresh.append(self._build_listing(selector))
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
        self._note_selected()

    def _note_selected(self) -> None:
        """Store which services are managed. While fleet.yml has an error, only those are, also after a restart."""
        self.current()
        if self._stored is not None and (selected := self._selected) != self._noted:
            with suppress(FleetError):  # the next query tries again
                self._stored.note_managed(selected)
                self._noted = selected

    def _discover(self, selector: Selector) -> Discovered:
        """Discover the selector's workloads, reusing the last result while nothing has changed.

        Listing an engine's containers is most of an idle plane's work.
        """
        source, options = selector.query
        key, now = key_of(selector), self._clock.monotonic()
        at, discovered = self._discovered.pop(key, (now, None))
        changed = now - self.unchanged_s(source, dict(options))
        if discovered is None or at <= changed or at < changed + SETTLED_S <= now or now - at > REUSED_S:
            at, discovered = now, discover(source, self._environment, **dict(options))
        self._discovered[key] = at, discovered
        return discovered

    def _build_listing(self, selector: Selector) -> Listing:
        discovered = self._discover(selector)
        found, substrate, entries = discovered.found, discovered.substrate, {}
        key = key_of(selector)
        origin = found.origin if self._stored is None else self._stored.origin(found.origin, found.machine)
        known = {
            workload for each in self._results.catalog.listings if each.selector == key for workload in each.entries
        }
        for entry in found.services:
            name, block = str(entry["name"]), msgspec.json.decode(msgspec.json.encode(entry.get(substrate)))
            workload = digest((substrate, origin, found.ids.get(name, block)))[-24:]
            if name in found.dormant and workload not in known:
                continue
            needs = {"depends_on": entry["depends_on"]} if "depends_on" in entry else {}
            entries[workload] = {"name": name, substrate: block, **needs}
            entries[workload] |= {LABELS: dict(found.labels[name])} if found.labels.get(name) else {}
            if requests := msgspec.json.decode(msgspec.json.encode(found.requests.get(name))):
                entries[workload][REQUESTS] = requests
        return self._with_vanished(Listing(selector=key, origin=origin, host=self._host, entries=entries))

    def _with_vanished(self, fresh: Listing) -> Listing:
        """Keep the workloads that their own end may have removed, and with them their incidents.

        One without a name of its own comes back as another, so a newcomer is taken for its successor.
        """
        catalog, observed = self._results.catalog, self.observed()
        own = (each for each in catalog.listings if (each.selector, each.origin) == (fresh.selector, fresh.origin))
        before, entries, ephemeral = next(own, fresh), dict(fresh.entries), {}
        newcomers = fresh.entries.keys() - before.entries.keys()
        for workload in before.entries.keys() & catalog.names.keys():
            seen, uid = observed.get(catalog.names[workload].name), before.ephemeral.get(workload)
            if seen is not None and seen.status is ServiceStatus.UNKNOWN and not (seen.missing or seen.instances):
                seen = None  # its engine did not answer
            succeeded = newcomers and _GENERATED_NAME.fullmatch(before.entries[workload]["name"])
            if workload in fresh.entries:
                self._unobserved_since.pop(workload, None)
                if seen.ephemeral if seen else uid is not None:
                    ephemeral[workload] = seen.uid if seen else uid or ""
            elif not succeeded and self._may_have_vanished(workload, seen, uid):
                entries[workload], ephemeral[workload] = before.entries[workload], uid or ""
        return msgspec.structs.replace(fresh, entries=entries, ephemeral=ephemeral)

    def _may_have_vanished(self, workload: str, seen: ObservedService | None, listed_uid: str | None) -> bool:
        """Whether a workload that is no longer listed may have vanished recently, and should be kept.

        A workload of the same name that the selector does not match is another workload.
        """
        if seen is None:
            now = self._clock.monotonic()
            return listed_uid is not None and now - self._unobserved_since.setdefault(workload, now) < UNOBSERVED_KEPT_S
        self._unobserved_since.pop(workload, None)
        recent = (seen.since or seen.observed_at) > self._clock.now() - VANISHED_KEPT
        return seen.ephemeral and recent and not (seen.uid and listed_uid and seen.uid != listed_uid)

    def _merge_selected(self, declared: Configuration) -> Configuration:
        selectors = tuple(
            msgspec.structs.replace(each, default_window_s=self._watch_window_s) for each in declared.fleet.selectors
        )
        catalog, origins, errors = self._results
        results = [selected_by(each, selectors, catalog, origins.get(key_of(each))) for each in selectors]
        fleet = msgspec.structs.replace(declared.fleet, selectors=selectors)
        fleet = with_selected(fleet, results, providers(), self._selected, yaml_tree.parse)
        self._selected = fleet.services.keys() - declared.fleet.services.keys()
        failures = [
            Problem(selector.file, selector.line, f"discover: {error}" if selector.line else error)
            for selector in selectors
            if (error := errors.get(key_of(selector)))
        ]
        fleet = msgspec.structs.replace(fleet, warnings=(*fleet.warnings, *failures))
        return msgspec.structs.replace(declared, fleet=fleet, last_good_fleet=fleet)
