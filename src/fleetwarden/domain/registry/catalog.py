"""The catalog of discovered workloads: what each selector last found on each source, and the name of each workload.

A substrate proposes names from what it sees at the moment, so they change when a namesake appears.  Policy, budgets and
history follow the name.  The catalog therefore keeps the first one, and proposals only name newcomers.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any

import msgspec

from fleetwarden.domain.fleet import Selector
from fleetwarden.domain.identifiers import SECOND, Micros, digest, name_problem
from fleetwarden.domain.records import Record
from fleetwarden.domain.registry.selectors import Selected

NAME_KEPT: Micros = 30 * 86_400 * SECOND  # after its workload was last listed
NAME_MAX = 63


class Listing(Record):
    """The result of one selector on one source.  `origin` is empty if all hosts reach the same source."""

    selector: str  # see `key_of`
    origin: str
    host: str  # whose plane last changed it; "" on a store with one plane
    entries: Mapping[str, Mapping[str, Any]]  # registry entries by workload id
    ephemeral: Mapping[str, str] = {}  # by workload id: the uid of each that its platform removes when it ends


class Name(Record):
    """A workload's service name, and the selector prefix that it was made with."""

    name: str
    prefix: str
    missing_since: Micros | None = None


class Catalog(Record):
    listings: tuple[Listing, ...] = ()
    names: Mapping[str, Name] = {}  # by workload id


def key_of(selector: Selector) -> str:
    return digest((selector.query, selector.template.name))[-16:]


def updated(
    catalog: Catalog,
    selectors: Sequence[Selector],
    fresh: Sequence[Listing],
    *,
    host: str,
    now: Micros,
    retired: Collection[str] = (),
    placed_here: Collection[str] = (),
) -> Catalog:
    """Apply the listings that `host` has just made, and name their newcomers.  A selector without one keeps its last.

    Listings of `retired` hosts are dropped.  `placed_here` are the service names that are placed on `host`.
    """
    configured, refreshed = set(map(key_of, selectors)), {listing.selector for listing in fresh}
    listings = {
        (listing.selector, listing.origin): listing
        for listing in catalog.listings
        if listing.host not in retired and (_elsewhere(listing, host) or listing.selector in configured - refreshed)
    }
    names = dict(catalog.names)
    for listing in fresh:
        key = (listing.selector, listing.origin)
        if key not in listings or msgspec.structs.replace(listings[key], host=listing.host) != listing:
            listings[key] = listing
        if listing.origin and all(known.origin != listing.origin for known in catalog.listings):
            _free_names_of_namesakes(names, listing, placed_here)
    ordered = sorted(listings.values(), key=lambda listing: (listing.host != host, listing.origin))
    names = _expire_missing_names(names, {workload for listing in ordered for workload in listing.entries}, now)
    _assign(names, selectors, ordered)
    return Catalog(listings=tuple(listing for _, listing in sorted(listings.items())), names=names)


def _elsewhere(listing: Listing, host: str) -> bool:
    return bool(host) and listing.host not in (host, "")


def _free_names_of_namesakes(names: dict[str, Name], first: Listing, placed_here: Collection[str]) -> None:
    """Free the names of services on this host that a namesake on another host has taken.

    A stored catalog may give namesakes on two hosts one service. The name stays with the service's host.
    """
    proposed = {entry["name"] for workload, entry in first.entries.items() if workload not in names}
    for workload, name in list(names.items()):
        namesake = workload not in first.entries and name.name.removeprefix(name.prefix) in proposed
        if namesake and name.name in placed_here:
            del names[workload]


def _expire_missing_names(names: Mapping[str, Name], present: Collection[str], now: Micros) -> dict[str, Name]:
    kept = {}
    for workload, name in names.items():
        since = None if workload in present else name.missing_since or now
        if since is None or now - since < NAME_KEPT:
            kept[workload] = name if since == name.missing_since else msgspec.structs.replace(name, missing_since=since)
    return kept


def _assign(names: dict[str, Name], selectors: Sequence[Selector], listings: Sequence[Listing]) -> None:
    """Name each workload that has no name with the prefix of a selector that matches it."""
    found = [(selector.template.name, _of(selector, listings)) for selector in selectors]
    matched = {(workload, prefix) for prefix, own in found for listing in own for workload in listing.entries}
    for workload, _ in matched:
        if workload in names and (workload, names[workload].prefix) not in matched:
            del names[workload]
    holders = {name.name: workload for workload, name in names.items()}
    for prefix, own in found:
        for listing in own:
            for workload in sorted(listing.entries.keys() - names.keys()):
                name = f"{prefix}{listing.entries[workload]['name']}"
                holder = holders.get(name)
                if holder is not None and names[holder].missing_since is not None:
                    del names[holder]
                elif holder is not None:
                    if not any(holder in other.entries for other in own):
                        continue  # taken through another selector, which a prefix resolves
                    host = "" if holder in listing.entries else listing.host
                    name = next(free for free in _variants(name, host, workload) if free not in holders)
                names[workload], holders[name] = Name(name=name, prefix=prefix), workload


def _variants(name: str, host: str, workload: str) -> Iterator[str]:
    if host and not name_problem(f"{name}.{host}"):
        yield f"{name}.{host}"
    for length in range(8, 33):
        yield f"{name[: NAME_MAX - length - 1]}-{digest(workload)[-length:]}"


def _of(selector: Selector, listings: Sequence[Listing]) -> list[Listing]:
    key = key_of(selector)
    return [listing for listing in listings if listing.selector == key]


def _of_differing_hosts(selector: Selector, selectors: Sequence[Selector], catalog: Catalog) -> list[Listing]:
    """Return what other hosts have listed with their own version of a selector, as while hosts are edited in turn.

    Their services must stay in the fleet, or their incidents would end and their releases would hold back no other.
    Nothing is returned if the listings could belong to another of the `selectors`.
    """
    local = [each for each in selectors if any(listing.origin for listing in _of(each, catalog.listings))]
    keys, found = set(map(key_of, selectors)), []
    for listing in catalog.listings:
        if listing.origin and listing.selector not in keys:
            listed = {each.selector for each in catalog.listings if each.origin == listing.origin}
            if [each for each in local if key_of(each) not in listed] == [selector]:
                found.append(listing)
    return found


def selected_by(
    selector: Selector, selectors: Sequence[Selector], catalog: Catalog, own_origin: str | None
) -> list[Selected]:
    """Return a selector's workloads.

    Unless this plane's source is the only source, each workload is bound to the host that found it.
    """
    listings = _of(selector, catalog.listings) + _of_differing_hosts(selector, selectors, catalog)
    return [
        Selected(
            name=None if (name := catalog.names.get(workload)) is None else name.name,
            entry=entry,
            host=listing.host if listing.origin and (len(listings) > 1 or listing.origin != own_origin) else "",
        )
        for listing in listings
        for workload, entry in sorted(listing.entries.items(), key=lambda item: str(item[1]["name"]))
    ]
