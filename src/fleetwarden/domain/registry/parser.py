"""Parse fleet.yml and its override layer into one `Fleet`, and validate across services.

An invalid entry is rejected alone, with its line. Its service keeps its last valid entry, and without one is not acted
on. An invalid top level or override layer fails the whole reading, so that a broken file never looks like a smaller
fleet. Entries with the same name are all rejected. A service that violates the scaling contract is kept, but its
replica count is pinned.
"""

from collections.abc import Iterable, Mapping, Sequence

from fleetwarden.domain.contract.parser import read_declared
from fleetwarden.domain.errors import Problem
from fleetwarden.domain.fleet import Fleet, Mode, Service
from fleetwarden.domain.identifiers import name_problem
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import close, described, is_version_1, quoted, whole, word
from fleetwarden.domain.reconciliation.dependencies import refuse_cycles, refuse_unknown
from fleetwarden.domain.registry.contract import contract_of
from fleetwarden.domain.registry.foreign_keys import without_foreign_keys
from fleetwarden.domain.registry.last_valid import DISCOVER, last_valid_services, selectors_or_last_valid
from fleetwarden.domain.registry.service import Entry, Group, build_service, invalid_entry, read_entry
from fleetwarden.domain.registry.substrates import SubstrateParser

MIN_HEALTHY_MAX = 1_000_000
CONTRACT = ("pools", "workloads", "failure_domains")


def read_fleet(
    registry: Node,
    override: Node | None,
    folder: str,
    digest: str,
    previous: Fleet | None = None,
    *,
    parsers: Mapping[str, SubstrateParser],
) -> Fleet:
    """Parse the registry and its override layer. Never raises; errors are reported in the result.

    `folder` is the absolute base for relative process paths, and `digest` covers both files. `previous` is the last
    valid fleet, which stands in for the entries, selectors and scaling blocks that have become invalid. `parsers` maps
    substrate names to parsers.
    """
    top = Findings()
    keys = _read_top_level_keys(top, registry, ("version", "groups", "services", "discover", "defaults", *CONTRACT))
    services = without_foreign_keys(top, keys.get("defaults"), _entries(top, registry, keys))
    layers: Sequence[Entry] = ()
    if override is not None:
        layer_keys = _read_top_level_keys(top, override, ("version", "services"))
        layers = [read_entry(node, parsers, override=True) for node in _entries(top, override, layer_keys)]
    groups_node = keys.get("groups")
    if groups_node is not None and groups_node.value is not None and not groups_node.mapping:
        top.problem(groups_node, f"groups: {described(groups_node)}, expected a mapping of names")
    if top.problems:
        return failed_fleet(top.problems, digest)
    found = Findings()
    found.warnings += top.warnings
    groups = _read_groups(found, groups_node)
    selectors, kept_selectors = selectors_or_last_valid(found, keys.get("discover"), groups, parsers, previous)
    entries = [read_entry(node, parsers, override=False) for node in services]
    _refuse_doubles(entries)
    _refuse_doubles(layers)
    by_name = _layers_by_name(found, entries, layers)
    previous_blocks = (
        {name: service.scaling for name, service in previous.services.items()} if previous is not None else {}
    )
    services_by_name: dict[str, Service] = {}
    for entry in entries:
        layer = by_name.get(entry.name)
        if layer is not None:
            entry.findings.problems += layer.findings.problems
        service, warnings = build_service(
            entry, layer, groups, parsers, folder=folder, held=previous_blocks.get(entry.name)
        )
        if service is not None:
            services_by_name[entry.name] = service
            found.warnings += entry.said_by(warnings)
    for name in _refuse_conflicts(entries, services_by_name, parsers):
        del services_by_name[name]
    for name in _refuse_dependencies(entries, services_by_name):
        del services_by_name[name]
    for entry in entries:
        found.problems += entry.said_by(entry.findings.problems)
    rejected = {e.name: e for e in entries if e.findings.problems and name_problem(e.name) is None}
    invalid = {name: invalid_entry(entry, by_name.get(name), groups) for name, entry in rejected.items()}
    kept = last_valid_services(previous, entries, invalid, services_by_name, parsers)
    services_by_name |= kept
    contract = read_declared(found, keys)
    catalogue, unit_problems = contract_of(found, keys, services_by_name, contract)
    return Fleet(
        services=services_by_name,
        selectors=selectors,
        groups={name: group.mode for name, group in groups.items()},
        min_healthy={name: group.min_healthy for name, group in groups.items() if group.min_healthy is not None},
        problems=tuple(sorted(found.problems)),
        warnings=tuple(sorted(found.warnings)),
        rejected=tuple(name for name in rejected if name not in kept),
        kept=(*kept, *[DISCOVER] * kept_selectors),
        digest=digest,
        catalogue=catalogue,
        unit_problems=unit_problems,
        contract=contract,
        invalid={name: entry for name, entry in invalid.items() if entry is not None and name not in kept},
    )


def failed_fleet(problems: Iterable[Problem], digest: str = "") -> Fleet:
    """Return an unusable fleet with these problems, of which there must be at least one."""
    found = tuple(sorted(problems))
    more = f" (and {len(found) - 1} more)" if len(found) > 1 else ""
    return Fleet(problems=found, digest=digest, error=f"the registry cannot be used: {found[0]}{more}")


def _read_top_level_keys(top: Findings, node: Node, known: Sequence[str]) -> dict[str, Node]:
    if not node.mapping:
        top.problem(node, f"the file is {quoted(node)}, expected a mapping with services:")
        return {}
    keys = top.keys(node, known)
    version = keys.get("version")
    if version is None:
        if "services" in keys:
            top.warn(node, "version: is missing, read as version: 1")
    elif not is_version_1(version):
        top.problem(version, f"version: {quoted(version)} is unknown, this release reads version: 1")
    return keys


def _entries(top: Findings, file: Node, keys: Mapping[str, Node]) -> tuple[Node, ...]:
    """Return the items of `services:`.

    A missing list is a problem. An empty list is only a warning, since it was written on purpose.
    """
    services = keys.get("services")
    if services is None:
        if file.mapping and not top.problems and "discover" not in keys:
            top.problem(file, "no services: the file needs a list, such as services: [{name: web}]")
    elif services.mapping and services.pairs() and not _is_single_entry(services):
        return tuple(_named(key, entry) for key, entry in services.pairs())
    elif not services.is_list:
        top.problem(services, f"services: {described(services)}, expected a list, such as [{{name: web}}]")
    else:
        if not services.items() and "discover" not in keys:
            top.warn(services, "services: an empty list, so nothing is declared here")
        return services.items()
    return ()


def _is_single_entry(services: Node) -> bool:
    """Whether this is a list entry whose dash is missing, and not a mapping of names to services."""
    return any(entry.value is not None and not entry.mapping for _, entry in services.pairs())


def _named(key: Node, entry: Node) -> Node:
    """Convert `web: {...}` to `{name: web, ...}`."""
    pairs = [pair for pair in entry.value or () if (pair[0].value, pair[1].value) != ("name", key.value)]
    return Node(((Node("name", key.file, key.line, "name"), key), *pairs), key.file, key.line, mapping=True)


def _read_groups(found: Findings, node: Node | None) -> dict[str, Group]:
    groups: dict[str, Group] = {}
    if node is None or node.value is None:
        return groups
    for key, value in node.pairs():
        own = Findings()
        name = key.value
        mode: str | None = None
        least: int | None = None
        if problem := name_problem(name):
            own.problem(key, f"groups: {problem}")
        elif name in groups:
            own.problem(key, f"group {name!r} appears twice, first at {groups[name].where}: neither is used")
        if value.value is not None and not value.mapping:
            own.problem(value, f"group {name}: {described(value)}, expected a mapping such as {{mode: live}}")
        elif value.mapping:
            keys = own.keys(value, ("mode", "min_healthy"))
            if "min_healthy" in keys:
                least = whole(own, "min_healthy", keys["min_healthy"], 0, MIN_HEALTHY_MAX)
            mode = word(own, "mode", keys["mode"], [choice.value for choice in Mode]) if "mode" in keys else None
        usable = not own.problems
        groups[str(name)] = Group(
            mode=Mode(mode) if mode is not None and usable else None,
            min_healthy=least,
            usable=usable,
            where=key.where,
        )
        found.problems += own.problems
    return groups


def _refuse_doubles(entries: Sequence[Entry]) -> None:
    """Reject all entries that share a name, reporting each with all their locations."""
    named: dict[str, list[Entry]] = {}
    for entry in entries:
        if entry.name:
            named.setdefault(entry.name, []).append(entry)
    for same in named.values():
        if len(same) > 1:
            places = ", ".join(entry.node.where for entry in same[:5])
            for entry in same:
                entry.findings.problem(entry.node, f"declared more than once ({places}): none of them is used")


def _layers_by_name(found: Findings, entries: Sequence[Entry], layers: Sequence[Entry]) -> dict[str, Entry]:
    """Map each service to its override entry, and report overrides that belong to no service."""
    known = {entry.name for entry in entries if entry.name}
    by_name: dict[str, Entry] = {}
    for layer in layers:
        if layer.name in known:
            first = by_name.setdefault(layer.name, layer)
            if first is not layer:
                first.findings.problems += layer.findings.problems
            continue
        if layer.name and not layer.findings.problems:
            layer.findings.problem(layer.node, f"no such service in the registry{close(layer.name, known)}")
        found.problems += layer.said_by(layer.findings.problems)
    return by_name


def _refuse_conflicts(
    entries: Sequence[Entry], services: Mapping[str, Service], parsers: Mapping[str, SubstrateParser]
) -> set[str]:
    """Names of services that their substrate rejects, for example for overlapping ports."""
    by_name = {entry.name: entry for entry in entries}
    refused = set()
    for name, parser in parsers.items():
        for invalid in parser.validate([service for service in services.values() if service.substrate == name]):
            entry = by_name[invalid.service]
            node = entry.keys[name].get(invalid.key) if invalid.key else None
            entry.findings.problem(node or entry.node, invalid.reason)
            refused.add(invalid.service)
    return refused


def _refuse_dependencies(entries: Sequence[Entry], services: Mapping[str, Service]) -> list[str]:
    """Return the services with an undeclared dependency or in a dependency cycle.

    A service whose dependency was rejected for another reason is kept, and waits.
    """
    declared = {entry.name for entry in entries if entry.name}
    nodes = {entry.name: entry for entry in entries if entry.name in services and "depends_on" in entry.keys}
    refused = [
        name for name, entry in nodes.items() if refuse_unknown(entry.findings, entry.keys["depends_on"], declared)
    ]
    needs = {name: services[name].depends_on for name in nodes}
    for name, (leads_on, cycle) in refuse_cycles(needs).items():
        items = nodes[name].keys["depends_on"].items()
        place = next(item for item in items if item.value == leads_on)
        nodes[name].findings.problem(place, f"depends_on: dependency cycle: {cycle}")
        refused.append(name)
    return list(dict.fromkeys(refused))
