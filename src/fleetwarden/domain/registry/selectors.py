"""The `discover:` list of fleet.yml: label selectors that add workloads to the registry as they appear."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

import msgspec

from fleetwarden.domain.errors import Problem
from fleetwarden.domain.fleet import Fleet, Selector, Service
from fleetwarden.domain.parsing.nodes import Findings, Node, located
from fleetwarden.domain.parsing.values import text, word
from fleetwarden.domain.registry.service import Entry, Group, build_service, read_entry
from fleetwarden.domain.registry.substrates import SubstrateParser

__all__ = ["Entries", "read_selectors", "with_selected"]

Entries = Sequence[Mapping[str, object]]
_OPTIONS = ("selector", "endpoint", "context", "namespace")
_INHERITED = ("group", "mode", "owner")
_EXPECTED = "discover: expected a list such as [{from: docker, selector: autoheal=true}]"


def read_selectors(
    found: Findings, node: Node | None, groups: Mapping[str, Group], parsers: Mapping[str, SubstrateParser]
) -> tuple[Selector, ...]:
    """An invalid selector is rejected alone."""
    if node is None:
        return ()
    if not node.is_list:
        found.problem(node, _EXPECTED)
        return ()
    sources = [source for parser in parsers.values() for source in getattr(parser, "discovers", ())]
    selectors = []
    for item in node.items():
        own = Findings()
        keys = own.keys(item, ("from", "prefix", *_OPTIONS, *_INHERITED)) if item.mapping else {}
        if not own.problems and not {"from", "selector"} <= keys.keys():
            own.problem(item, _EXPECTED)
        source = word(own, "from", keys["from"], sources) if "from" in keys else None
        options = {key: text(own, key, keys[key]) or "" for key in ("prefix", *_OPTIONS) if key in keys}
        entry = Entry(options.pop("prefix", ""), item, {key: keys[key] for key in _INHERITED if key in keys}, own)
        template, _ = build_service(entry, None, groups, parsers, folder="", held=None)
        if source is not None and template is not None:
            query = (source, tuple(options.items()))
            selectors.append(Selector(query=query, template=template, file=item.file, line=item.line))
        found.problems += own.problems
    return tuple(selectors)


def with_selected(
    fleet: Fleet, results: Sequence[Entries], parsers: Mapping[str, SubstrateParser], known: Collection[str]
) -> Fleet:
    """Add the workloads that each selector found.  A declared service wins, then the first selector.

    A rejected entry may have been meant to restrict a workload, so while there is one only `known` names are added.
    """
    services, warnings = dict(fleet.services), list(fleet.warnings)
    for selector, entries in zip(fleet.selectors, results, strict=True):
        for entry in entries:
            name = f"{selector.template.name}{entry['name']}"
            service, reason = _build(selector, {**entry, "name": name}, parsers)
            if fleet.problems and name not in known:
                reason = "fix the errors in the registry first"
            elif service is not None and name not in fleet.rejected:
                first = services.setdefault(name, service)
                reason = "" if first.spec == service.spec else f"its name is taken ({first.source}); set a prefix"
            if reason:
                warnings.append(Problem(selector.file, selector.line, f"discover: skipped {name}: {reason}"))
    for substrate, parser in parsers.items():
        # A selected workload names no host, and must still yield to a declaration that does.
        specs = [(service, service.spec) for service in services.values() if service.substrate == substrate]
        for duplicate in parser.validate([service.with_spec(spec.with_host("")) for service, spec in specs if spec]):
            if duplicate.service not in fleet.services:
                services.pop(duplicate.service, None)
    return msgspec.structs.replace(fleet, services=services, warnings=tuple(warnings))


def _build(
    selector: Selector, values: Mapping[str, object], parsers: Mapping[str, SubstrateParser]
) -> tuple[Service | None, str]:
    """Only the name and the substrate block are used, so count and version stay as found."""
    kept = {key: value for key, value in values.items() if key == "name" or key in parsers}
    entry = read_entry(located(kept, selector.file, selector.line), parsers, override=False)
    service, _ = build_service(entry, None, {}, parsers, folder="", held=None)
    if service is None:
        return None, entry.findings.problems[0].reason
    return msgspec.structs.replace(service, **{key: getattr(selector.template, key) for key in _INHERITED}), ""
