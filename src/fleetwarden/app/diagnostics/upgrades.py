"""Remembers which release a store was upgraded from, so that `doctor` lists only the corrections since then."""

from __future__ import annotations

import re

from fleetwarden.ports.stores import Page, Store, Tx
from fleetwarden.store.migrate import MIGRATED_FROM

__all__ = ["note_release", "release_number"]

FACT = "releases"  # {"current": …, "previous": …}
# Releases before 0.5.0 did not record themselves. Each had a schema of its own.
_BY_LAST_SCHEMA = (("0015", "0.1.0"), ("0020", "0.2.0"), ("0021", "0.3.0"))
_LAST_UNRECORDED = "0.4.0"


def release_number(version: str) -> tuple[int, ...]:
    """A version in comparable form. A development version counts as the release that it leads to."""
    return tuple(int(part) for part in re.findall(r"\d+", version)[:3])


def note_release(store: Store, version: str) -> str | None:
    """Record that this version runs, and return the release that ran before it. None if the store is new.

    Call it before the plane writes anything else, since a store without a record is judged by its content.
    """

    def run(tx: Tx) -> str | None:
        tx.lock_admission(exclusive=True)  # planes may start together
        known = tx.facts.get(FACT)
        previous: str | None
        if known is None:
            previous = _unrecorded_release(tx)
        elif release_number(known["current"]) == release_number(version):
            previous = known["previous"]
        else:
            previous = known["current"]
        if known != (releases := {"current": version, "previous": previous}):
            tx.facts.put(FACT, releases)
        return previous

    return store.transact("note_release", run)


def _unrecorded_release(tx: Tx) -> str | None:
    if (schema := tx.facts.get(MIGRATED_FROM)) is not None:
        return next((release for last, release in _BY_LAST_SCHEMA if schema <= last), _LAST_UNRECORDED)
    has_served = tx.facts.get("fleet_id") is not None or tx.decisions.list(Page(limit=1))
    return _LAST_UNRECORDED if has_served else None
