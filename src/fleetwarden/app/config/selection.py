"""A configuration source that adds the workloads which the registry's label selectors match."""

from __future__ import annotations

import os
from collections.abc import Mapping
from threading import Lock, Thread

import msgspec

from fleetwarden.app.config.discover import discover
from fleetwarden.app.plugins.substrates import providers
from fleetwarden.domain.errors import FleetError, Problem
from fleetwarden.domain.registry.selectors import Entries, with_selected
from fleetwarden.ports.configuration import Configuration, ConfigurationSource
from fleetwarden.ports.system import Clock

__all__ = ["SelectedConfiguration"]

POLL_S = 5.0
WAIT_S = 1.0  # a slower query finishes in the background, so that it cannot delay a policy reload


class SelectedConfiguration:
    """See `ConfigurationSource`.  If a query fails, its last result stays, with a warning."""

    def __init__(self, source: ConfigurationSource, clock: Clock, client_variables: Mapping[str, str]) -> None:
        self._source = source
        self._clock = clock
        self._environment = {**os.environ, **client_variables}
        self._lock = Lock()
        self._thread: Thread | None = None
        self._due = clock.monotonic() + POLL_S
        self._results: Mapping[object, tuple[Entries, str]] = {}  # by query, with its error
        self._inputs: object = None
        self._merged = source.current()
        self._selected: set[str] = set()
        self._changed = False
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
        results: dict[object, tuple[Entries, str]] = {}
        for query in {selector.query for selector in self._source.current().fleet.selectors}:
            source, options = query
            try:
                results[query] = discover(source, self._environment, **dict(options)).found.services, ""
            except FleetError as error:
                results[query] = self._results.get(query, ((), ""))[0], str(error)
        with self._lock:
            if results != self._results:
                self._results, self._changed = results, True

    def _merge(self, declared: Configuration) -> Configuration:
        selectors = declared.fleet.selectors
        results = [self._results.get(selector.query, ((), "")) for selector in selectors]
        fleet = with_selected(declared.fleet, [entries for entries, _ in results], providers(), self._selected)
        self._selected = fleet.services.keys() - declared.fleet.services.keys()
        failures = [
            Problem(selector.file, selector.line, f"discover: {error}")
            for selector, (_, error) in zip(selectors, results, strict=True)
            if error
        ]
        fleet = msgspec.structs.replace(fleet, warnings=(*fleet.warnings, *failures))
        return msgspec.structs.replace(declared, fleet=fleet, last_good_fleet=fleet)
