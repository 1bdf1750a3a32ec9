"""Fall back to the last valid fleet for the entries and selectors of fleet.yml that an edit has made invalid."""

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from fleetwarden.domain.fleet import Fleet, InvalidEntry, Selector, Service
from fleetwarden.domain.identifiers import name_problem
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.reconciliation.dependencies import refuse_cycles
from fleetwarden.domain.registry.selectors import read_selectors
from fleetwarden.domain.registry.service import Entry, Group
from fleetwarden.domain.registry.substrates import SubstrateParser

DISCOVER = "discover:"  # stands for the selectors in `Fleet.kept`; no service can have this name


def selectors_or_last_valid(
    found: Findings,
    node: Node | None,
    groups: Mapping[str, Group],
    parsers: Mapping[str, SubstrateParser],
    previous: Fleet | None,
) -> tuple[tuple[Selector, ...], bool]:
    """Return the selectors, and whether they are the earlier ones. They have no names, so they fall back together."""
    problems_before = len(found.problems)
    selectors = read_selectors(found, node, groups, parsers)
    if len(found.problems) > problems_before and previous is not None and previous.selectors:
        return previous.selectors, True
    return selectors, False


def last_valid_services(
    previous: Fleet | None,
    entries: Sequence[Entry],
    rejected: Mapping[str, InvalidEntry | None],
    valid: Mapping[str, Service],
    parsers: Mapping[str, SubstrateParser],
) -> dict[str, Service]:
    """Return the earlier services that stand in for `rejected` entries.

    An entry maps to None if its readable part stops the service or takes it out of live mode. The earlier entry would
    undo that, so it does not stand in. Nor does one that conflicts with the `valid` services.
    """
    earlier = {} if previous is None else previous.services
    names = {name for name, entry in rejected.items() if entry is not None}
    if any(name_problem(entry.name) for entry in entries):  # an entry without a name may be any service that is missing
        names |= earlier.keys() - valid.keys() - rejected.keys()
    kept = {name: service for name, service in earlier.items() if name in names}
    if not kept:
        return {}
    declared = {*valid, *rejected, *kept}
    for name, service in kept.items():
        kept[name] = replace(service, depends_on=tuple(each for each in service.depends_on if each in declared))
    together = {**valid, **kept}
    conflicting = set(refuse_cycles({name: service.depends_on for name, service in together.items()}))
    for substrate, parser in parsers.items():
        on_substrate = [service for service in together.values() if service.substrate == substrate]
        conflicting |= {conflict.service for conflict in parser.validate(on_substrate)}
    return {name: service for name, service in kept.items() if name not in conflicting}
