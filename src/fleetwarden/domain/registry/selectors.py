"""The `discover:` list of fleet.yml: label selectors that add workloads to the registry as they appear."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

import msgspec

from fleetwarden.domain.errors import Problem
from fleetwarden.domain.fleet import Fleet, Selector, Service
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.parsing.nodes import Findings, Node, located
from fleetwarden.domain.parsing.values import text, word
from fleetwarden.domain.records import Record
from fleetwarden.domain.registry.contract import contract_of
from fleetwarden.domain.registry.labels import OF_SERVICE, ParseYaml, settings_from
from fleetwarden.domain.registry.service import Entry, Group, build_service, read_entry
from fleetwarden.domain.registry.substrates import SubstrateParser
from fleetwarden.domain.specs.follow import read_follow
from fleetwarden.domain.specs.watch import read_watch

__all__ = ["LABELS", "Selected", "read_selectors", "with_selected"]

LABELS = "labels"  # in the entry of a workload: the settings among its labels, as text
_OPTIONS = ("selector", "endpoint", "context", "namespace")
_INHERITED = ("group", "mode", "owner")
_BLOCKS = {"follow": read_follow, "watch": read_watch}
_EXPECTED = "discover: expected a list such as [{from: docker, selector: autoheal=true}]"


class Selected(Record):
    """A workload that a selector matches.  `name` is None if another selector's workload has the name that it needs."""

    name: str | None
    entry: Mapping[str, object]
    host: str = ""  # set if only that host reaches it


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
    flags = {  # the keys of a substrate block that a selector may switch on, with the source that has each
        flag: source
        for parser in parsers.values()
        for source, own_flags in getattr(parser, "selector_flags", {}).items()
        for flag in own_flags
    }
    selectors = []
    for item in node.items():
        own = Findings()
        keys = own.keys(item, ("from", "prefix", *_OPTIONS, *_INHERITED, *_BLOCKS, *flags)) if item.mapping else {}
        if not own.problems and not {"from", "selector"} <= keys.keys():
            own.problem(item, _EXPECTED)
        source = word(own, "from", keys["from"], sources) if "from" in keys else None
        options = {key: text(own, key, keys[key]) or "" for key in ("prefix", *_OPTIONS) if key in keys}
        entry = Entry(options.pop("prefix", ""), item, {key: keys[key] for key in _INHERITED if key in keys}, own)
        settings = _settings(own, keys, source, flags)
        template, _ = build_service(entry, None, groups, parsers, folder="", held=None)
        if source is not None and template is not None:
            query = (source, tuple(options.items()))
            selectors.append(
                Selector(query=query, template=template, file=item.file, line=item.line, settings=settings)
            )
        found.problems += own.problems
    return tuple(selectors)


def _settings(
    findings: Findings, keys: Mapping[str, Node], source: str | None, flags: Mapping[str, str]
) -> dict[str, JsonValue]:
    for name in _BLOCKS.keys() & keys.keys():
        _BLOCKS[name](findings, keys[name])
    for flag in flags.keys() & keys.keys():
        if source != flags[flag] or not isinstance(keys[flag].value, bool):
            findings.problem(keys[flag], f"invalid {flag}; expected true or false, with from: {flags[flag]}")
    return {name: keys[name].plain() for name in (*_BLOCKS, *flags) if name in keys}


def with_selected(
    fleet: Fleet,
    results: Sequence[Sequence[Selected]],
    parsers: Mapping[str, SubstrateParser],
    known: Collection[str],
    parse: ParseYaml,
) -> Fleet:
    """Add the workloads that each selector found.  A declared service wins, then the first selector.

    A rejected entry may have been meant to restrict a workload, so while there is one only `known` names are added.
    """
    services, warnings = dict(fleet.services), list(fleet.warnings)
    needs: dict[str, list[Service]] = {}
    for selector, workloads in zip(fleet.selectors, results, strict=True):
        built: list[tuple[Selected, Service | None]] = []
        for workload in workloads:
            name = workload.name or f"{selector.template.name}{workload.entry['name']}"
            service, reason = _build(selector, {**workload.entry, "name": name}, selector.settings, parsers)
            ignored: list[str] = []
            if service is not None and isinstance(labels := workload.entry.get(LABELS), Mapping):
                service, ignored = _labelled(selector, {**workload.entry, "name": name}, labels, parsers, parse)
            if service is not None and service.spec is not None and workload.host:
                service = service.with_spec(service.spec.with_host(workload.host))
            built.append((workload, service))
            if fleet.problems and name not in known:
                reason = "fix the errors in the registry first"
            elif workload.name is None:
                reason = "its name is taken (by another selector); set a prefix"
            elif service is not None and name not in fleet.rejected:
                first = services.setdefault(name, service)
                if first is not service and not _duplicates([first, service], parsers) and first.spec != service.spec:
                    reason = f"its name is taken ({first.source}); set a prefix"
            if reason:
                warnings.append(Problem(selector.file, selector.line, f"discover: skipped {name}: {reason}"))
            elif service is not None and LABELS in workload.entry:
                owner = fleet.services.get(_name_of(service, fleet.services, parsers))
                notes = ignored if owner is None else [f"its labels are not used, since {owner.source} declares it"]
                warnings += [Problem(selector.file, selector.line, f"discover: {name}: {note}") for note in notes]
        needs |= {own.name: needed for own, needed in _dependencies(built) if services.get(own.name) is own}
    for name in _duplicates(list(services.values()), parsers) - fleet.services.keys():
        del services[name]
    services |= {
        name: msgspec.structs.replace(
            services[name], depends_on=tuple(filter(None, (_name_of(each, services, parsers) for each in needs[name])))
        )
        for name in needs.keys() & services.keys()
    }
    return _with_services(fleet, services, warnings)


def _with_services(fleet: Fleet, services: Mapping[str, Service], warnings: list[Problem]) -> Fleet:
    """A workload that is autoscaled by its labels joins the scaling contract."""
    if any(services[name].scaling for name in services.keys() - fleet.services.keys()):
        found = Findings()
        catalogue, pinned = contract_of(found, {}, services, fleet.contract)
        fleet = msgspec.structs.replace(fleet, catalogue=catalogue, unit_problems=pinned)
        warnings += [each for each in found.warnings if all(each.reason != other.reason for other in warnings)]
    return msgspec.structs.replace(fleet, services=services, warnings=tuple(warnings))


def _dependencies(built: Sequence[tuple[Selected, Service | None]]) -> Iterator[tuple[Service, list[Service]]]:
    """An entry's `depends_on` has the names that the substrate proposed on the same host."""
    proposed = {(workload.host, workload.entry["name"]): service for workload, service in built}
    for workload, service in built:
        if service is not None and isinstance(names := workload.entry.get("depends_on"), list | tuple):
            yield service, [needed for name in names if (needed := proposed.get((workload.host, name))) is not None]


def _name_of(selected: Service, services: Mapping[str, Service], parsers: Mapping[str, SubstrateParser]) -> str:
    """The name of the service that has a selected workload, which may be a declared one, or ""."""
    if services.get(selected.name) is selected:
        return selected.name
    return next((name for name, service in services.items() if _duplicates([service, selected], parsers)), "")


def _duplicates(services: Sequence[Service], parsers: Mapping[str, SubstrateParser]) -> set[str]:
    """The services whose workload an earlier one has.  One that names no host may be on any."""
    found = set()
    for host in {service.host for service in services if service.host} or {""}:
        for substrate, parser in parsers.items():
            together = [
                service.with_spec(service.spec.with_host(""))
                for service in services
                if service.spec is not None and service.substrate == substrate and service.host in (None, "", host)
            ]
            found |= {duplicate.service for duplicate in parser.validate(together)}
    return found


def _build(
    selector: Selector,
    values: Mapping[str, JsonValue],
    settings: Mapping[str, JsonValue],
    parsers: Mapping[str, SubstrateParser],
) -> tuple[Service | None, str]:
    """Of a workload's entry only the name and the substrate block are used, so count and version stay as found."""
    inner = {key: value for key, value in settings.items() if key not in OF_SERVICE}
    kept = {key: {**value, **inner} if inner else value for key, value in values.items() if key in parsers}
    kept |= {"name": values["name"], **{key: value for key, value in settings.items() if key not in inner}}
    entry = read_entry(located(kept, selector.file, selector.line), parsers, override=False)
    service, _ = build_service(entry, None, {}, parsers, folder="", held=None)
    if service is None:
        return None, entry.findings.problems[0].reason
    if (error := service.scaling_error) is not None:
        return None, f"{error.field}: {error.reason}".removeprefix(": ")
    if settings and (invalid := parsers[service.substrate].validate([service])):
        return None, invalid[0].reason
    if service.follow is not None and "follow" in selector.settings and "follow" not in values.get(LABELS, ()):
        service = msgspec.structs.replace(service, follow=msgspec.structs.replace(service.follow, of_selector=True))
    return msgspec.structs.replace(service, **{key: getattr(selector.template, key) for key in _INHERITED}), ""


def _labelled(
    selector: Selector,
    values: Mapping[str, JsonValue],
    labels: Mapping[str, str],
    parsers: Mapping[str, SubstrateParser],
    parse: ParseYaml,
) -> tuple[Service | None, list[str]]:
    """The service with its valid labels, and a note on each other one.

    An invalid label never takes a workload out of the registry. It may have been meant to make updates safe, though,
    so the service follows no registry until it is corrected.
    """
    wanted, problems = settings_from(labels, parse, hooks=selector.settings.get("hooks") is True)
    accepted = dict(selector.settings)
    for name, value in wanted.items():
        if name not in accepted:
            service, problems[name] = _build(selector, values, {**accepted, name: value}, parsers)
            accepted |= {} if service is None else {name: value}
    notes = [f"label {name} is ignored: {reason}" for name, reason in problems.items() if reason]
    if notes and accepted.pop("follow", None):
        notes.append("it gets no updates until its labels are valid")
    overruled = (name for name, value in wanted.items() if selector.settings.get(name, value) != value)
    notes += [f"label {name} is ignored, since the selector sets it" for name in overruled]
    return _build(selector, values, accepted, parsers)[0], notes
