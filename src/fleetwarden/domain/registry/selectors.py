"""The `discover:` list of fleet.yml: label selectors that add workloads to the registry as they appear."""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from difflib import get_close_matches

import msgspec

from fleetwarden.domain.errors import Problem
from fleetwarden.domain.fleet import Fleet, Mode, ScalingError, Selector, Service
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.parsing.nodes import Findings, Node, located
from fleetwarden.domain.parsing.values import text, word
from fleetwarden.domain.records import Record
from fleetwarden.domain.registry.caution import cautious_follow, cautious_watch, overruled
from fleetwarden.domain.registry.contract import contract_of
from fleetwarden.domain.registry.label_values import ParseYaml
from fleetwarden.domain.registry.labels import (
    HEAL,
    OF_SERVICE,
    SCALING,
    UPDATE,
    LabelRequests,
    name_patterns,
    settings_from,
    with_plain_labels,
)
from fleetwarden.domain.registry.service import Entry, Group, build_service, read_entry
from fleetwarden.domain.registry.substrates import SubstrateParser
from fleetwarden.domain.specs.follow import Track, is_off, read_follow
from fleetwarden.domain.specs.watch import read_watch

LABELS = "labels"  # in the entry of a workload: the settings among its labels, as text
REQUESTS = "requests"  # in the same: its `LabelRequests`
OPT_IN = "opt_in"
NAMED_MAX = 10  # services in one warning
_NAMES = ("update_only", "update_except")
NARROWING = ("heal_label", "update_scope", *_NAMES)  # of what `opt_in` chooses
_OPTIONS = ("selector", "endpoint", "context", "namespace", *NARROWING)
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
    """Parse the `discover:` list. An invalid selector is rejected without affecting the others."""
    if node is None:
        return ()
    if not node.is_list:
        found.problem(node, _EXPECTED)
        return ()
    sources = [source for parser in parsers.values() for source in getattr(parser, "discovers", ())]
    flags = {  # the keys of a substrate block that a selector may set, with the source that has each
        flag: source
        for parser in parsers.values()
        for source, own_flags in getattr(parser, "selector_flags", {}).items()
        for flag in own_flags
    }
    selectors = []
    for item in node.items():
        own = Findings()
        known = ("from", "prefix", OPT_IN, *_OPTIONS, *_INHERITED, *_BLOCKS, *flags)
        keys = own.keys(item, known) if item.mapping else {}
        if not own.problems and not ("from" in keys and keys.keys() & {"selector", OPT_IN}):
            own.problem(item, _EXPECTED)
        source = word(own, "from", keys["from"], sources) if "from" in keys else None
        options = {key: text(own, key, keys[key]) or "" for key in ("prefix", *_OPTIONS) if key in keys}
        entry = Entry(options.pop("prefix", ""), item, {key: keys[key] for key in _INHERITED if key in keys}, own)
        settings = _read_settings(own, keys, source, flags)
        _check_narrowing(own, keys, options)
        if OPT_IN in keys:
            options[OPT_IN] = _read_opt_in(own, keys[OPT_IN], source, parsers)
            settings = {"follow": Track.DIGEST.value, **settings}
        template, _ = build_service(entry, None, groups, parsers, folder="", held=None)
        if source is not None and template is not None:
            query = (source, tuple(options.items()))
            selectors.append(
                Selector(query=query, template=template, file=item.file, line=item.line, settings=settings)
            )
        found.problems += own.problems
    return tuple(selectors)


def _check_narrowing(findings: Findings, keys: Mapping[str, Node], options: Mapping[str, str]) -> None:
    for key in filter(keys.__contains__, NARROWING):
        if OPT_IN not in keys:
            findings.problem(keys[key], f"{key} applies only with {OPT_IN}; add {OPT_IN}: [{HEAL}, {UPDATE}] or []")
        try:
            name_patterns(options[key] * (key in _NAMES))
        except re.error as error:
            findings.problem(keys[key], f"invalid {key}: {error}; expected names or regular expressions, with commas")


def _read_opt_in(findings: Findings, node: Node, source: str | None, parsers: Mapping[str, SubstrateParser]) -> str:
    sources = [each for parser in parsers.values() for each in getattr(parser, "opt_in_sources", ())]
    if source not in sources or not node.is_list:
        expected = f"expected a list such as [{HEAL}, {UPDATE}], with from: {' or '.join(sources)}"
        findings.problem(node, f"invalid {OPT_IN}; {expected}")
        return ""
    return ",".join(sorted({word(findings, OPT_IN, item, (HEAL, UPDATE)) or "" for item in node.items()}))


def _read_settings(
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
    firsts: dict[str, Selector] = {}  # by service: the selector that has added it
    for selector, workloads in zip(fleet.selectors, results, strict=True):
        built: list[tuple[Selected, Service | None]] = []
        noted: dict[str, list[str]] = {}
        for workload in workloads:
            name = workload.name or f"{selector.template.name}{workload.entry['name']}"
            service, reason, ignored = _service_for_workload(selector, workload, name, parsers, parse)
            built.append((workload, service))
            if fleet.problems and name not in known:
                reason = "fix the errors in the registry first"
            elif workload.name is None:
                reason = "its name is taken (by another selector); set a prefix"
            elif service is not None and name not in fleet.rejected:
                first = services.setdefault(name, service)
                if (
                    first is not service
                    and not _duplicate_service_names([first, service], parsers)
                    and first.spec != service.spec
                ):
                    reason = f"its name is taken ({first.source}); set a prefix"
            if reason:
                warnings.append(_warning(selector, [f"skipped {name}"], reason))
            elif service is not None:
                applied = firsts.setdefault(name, selector)
                notes = ignored if applied is selector else _overlap_warnings(applied, selector)
                if LABELS in workload.entry or ignored:
                    owner = fleet.services.get(_owning_service_name(service, fleet.services, parsers))
                    notes = notes if owner is None else [f"its labels are not used, since {owner.source} declares it"]
                noted |= {note: [*noted.get(note, ()), name] for note in notes}
        warnings += [_warning(selector, names, note) for note, names in noted.items()]
        needs |= {own.name: needed for own, needed in _resolve_dependencies(built) if services.get(own.name) is own}
    for name in _duplicate_service_names(list(services.values()), parsers) - fleet.services.keys():
        del services[name]
    services |= {
        name: msgspec.structs.replace(
            services[name],
            depends_on=tuple(filter(None, (_owning_service_name(each, services, parsers) for each in needs[name]))),
        )
        for name in needs.keys() & services.keys()
    }
    return _with_services(fleet, services, warnings)


def _service_for_workload(
    selector: Selector, workload: Selected, name: str, parsers: Mapping[str, SubstrateParser], parse: ParseYaml
) -> tuple[Service | None, str, list[str]]:
    """Return the workload's service or None, the reason for None, and the notes on its labels."""
    values = {**workload.entry, "name": name}
    service, reason = _build_discovered_service(selector, values, selector.settings, parsers)
    notes: list[str] = []
    if service is not None and values.keys() & {LABELS, REQUESTS}:
        service, notes = _build_with_labels(selector, values, parsers, parse)
    if service is not None and service.spec is not None and workload.host:
        service = service.with_spec(service.spec.with_host(workload.host))
    return service, reason, notes


def _overlap_warnings(first: Selector, later: Selector) -> list[str]:
    """Warn of the later selector's settings that have no effect on a workload that both selectors match."""
    lost = [key for key, value in later.settings.items() if first.settings.get(key) != value]
    lost += [key for key in _INHERITED if getattr(first.template, key) != getattr(later.template, key)]
    return [f"the selector in line {first.line} applies first, and this one's {', '.join(lost)} does not"] * bool(lost)


def _warning(selector: Selector, names: Sequence[str], note: str) -> Problem:
    more = f" and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else ""
    key = "discover: " if selector.line else ""  # a generated selector is in none of the user's files
    return Problem(selector.file, selector.line, f"{key}{', '.join(names[:NAMED_MAX])}{more}: {note}")


def _with_services(fleet: Fleet, services: Mapping[str, Service], warnings: list[Problem]) -> Fleet:
    """Return the fleet with these services. Those that labels autoscale join the scaling contract."""
    if any(services[name].scaling for name in services.keys() - fleet.services.keys()):
        found = Findings()
        catalogue, pinned = contract_of(found, {}, services, fleet.contract)
        fleet = msgspec.structs.replace(fleet, catalogue=catalogue, unit_problems=pinned)
        warnings += [each for each in found.warnings if all(each.reason != other.reason for other in warnings)]
    return msgspec.structs.replace(fleet, services=services, warnings=tuple(warnings))


def _resolve_dependencies(built: Sequence[tuple[Selected, Service | None]]) -> Iterator[tuple[Service, list[Service]]]:
    """Yield each discovered service that has `depends_on`, with the services that it depends on.

    An entry's `depends_on` has the names that the substrate proposed on the same host.
    """
    proposed = {(workload.host, workload.entry["name"]): service for workload, service in built}
    for workload, service in built:
        if service is not None and isinstance(names := workload.entry.get("depends_on"), list | tuple):
            yield service, [needed for name in names if (needed := proposed.get((workload.host, name))) is not None]


def _owning_service_name(
    selected: Service, services: Mapping[str, Service], parsers: Mapping[str, SubstrateParser]
) -> str:
    """Return the name of the declared or discovered service that has the selected workload, or ""."""
    if services.get(selected.name) is selected:
        return selected.name
    return next(
        (name for name, service in services.items() if _duplicate_service_names([service, selected], parsers)), ""
    )


def _duplicate_service_names(services: Sequence[Service], parsers: Mapping[str, SubstrateParser]) -> set[str]:
    """Return the services whose workload an earlier service already has.

    A service that names no host may be on any host.
    """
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


def _build_discovered_service(
    selector: Selector,
    values: Mapping[str, JsonValue],
    settings: Mapping[str, JsonValue],
    parsers: Mapping[str, SubstrateParser],
) -> tuple[Service | None, str]:
    """Build a workload's service, or return None with the reason.

    Only the name and the substrate block of its entry are used, so count and version stay as found.
    """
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


def _build_with_labels(
    selector: Selector, values: Mapping[str, JsonValue], parsers: Mapping[str, SubstrateParser], parse: ParseYaml
) -> tuple[Service | None, list[str]]:
    """Return the service with its valid labels applied, and a note on each other label.

    An invalid label never takes a workload out of the registry. It may have been meant to make updates safe, though, so
    the service follows no registry until the label is corrected.
    """
    requests, hooks = msgspec.convert(values.get(REQUESTS, {}), LabelRequests), selector.settings.get("hooks") is True
    wanted, problems = settings_from(values.get(LABELS, {}), parse, hooks=hooks, track=_track(selector))
    accepted, own = dict(selector.settings), dict[str, Service]()
    partial = isinstance(wanted.get("follow"), dict) and "track" not in wanted["follow"]
    if partial and requests.no_update:  # a delay or a filter switches nothing on
        problems["follow"] = "it names no track, and no other label asks for updates; add fleetwarden.follow=digest"
        del wanted["follow"]
    elif partial and (track := _track(selector)):
        wanted["follow"] = {"track": track, **wanted["follow"]}
    if requests.no_update and "follow" not in wanted:
        accepted.pop("follow", None)
    for name, value in wanted.items():
        service, problems[name] = _build_discovered_service(selector, values, {**accepted, name: value}, parsers)
        if service is not None and name in selector.settings and not is_off(value):
            own[name] = service
        elif service is not None:
            accepted[name] = value
    invalid = tuple(
        f"label {name} is ignored: {reason.removeprefix(f'{name}: ')}" for name, reason in problems.items() if reason
    )
    meant = _build_discovered_service(selector, values, accepted, parsers)[0] if invalid else None
    unfollowed = meant.follow.track if meant and meant.follow else Track.DIGEST if problems.get("follow") else None
    notes = list(invalid)
    if notes and accepted.pop("follow", None):
        notes.append("it gets no updates until its labels are valid")
    if (service := _build_discovered_service(selector, values, accepted, parsers)[0]) is None:
        return None, notes
    for name, labelled in own.items():
        service, ignored = _combined(selector, service, labelled, name, wanted[name])
        notes += ignored
    if service.follow is not None:
        follow, warnings = with_plain_labels(service.follow, values.get(LABELS, {}))
        service, notes = msgspec.structs.replace(service, follow=follow), notes + warnings
    service = msgspec.structs.replace(
        _apply_requests_to_follow(service, requests), invalid_labels=invalid, unfollowed=unfollowed
    )
    service = _with_scaling_error(selector, service, problems)
    return service, [
        *notes,
        *_unhonoured_label_notes(service, requests, hooks=hooks, off="follow" in wanted or any(problems.values())),
    ]


def _with_scaling_error(selector: Selector, service: Service, problems: Mapping[str, str]) -> Service:
    """Set the service's scaling error if a scaling label is invalid or misspelt.

    Such a label ends autoscaling, so it is notified like an invalid block.
    """
    for name, reason in problems.items():
        if reason and (name in SCALING or (service.scaling is None and get_close_matches(name, SCALING, 1, 0.75))):
            why = reason.removeprefix(f"{name}: ")
            error = ScalingError(field=f"label {name}", reason=why, line=selector.line, file=selector.file)
            return msgspec.structs.replace(service, scaling_error=error)
    return service


def _track(selector: Selector) -> JsonValue:
    follow = selector.settings.get("follow")
    return None if is_off(follow) else follow.get("track") if isinstance(follow, dict) else follow


def _combined(
    selector: Selector, service: Service, labelled: Service, name: str, value: JsonValue
) -> tuple[Service, list[str]]:
    """Add a label's `follow` or `watch` to the selector's."""
    stated = list(value) if isinstance(value, dict) else ["track"]
    if name == "watch" and service.watch and labelled.watch:
        watch = cautious_watch(service.watch, labelled.watch, selector.default_window_s)
        service = msgspec.structs.replace(service, watch=watch)
        stated = overruled(watch, labelled.watch, stated)
    elif name == "follow" and service.follow and labelled.follow:
        follow = cautious_follow(service.follow, labelled.follow, stated, free=OPT_IN in dict(selector.query[1]))
        service, stated = msgspec.structs.replace(service, follow=follow), overruled(follow, labelled.follow, stated)
    elif not is_off(selector.settings[name]):
        return service, []  # another label is invalid
    return service, [f"label {name}.{key} is ignored, since the selector sets it" for key in stated]


def _apply_requests_to_follow(service: Service, requests: LabelRequests) -> Service:
    if (follow := service.follow) is None:
        return service
    held = "".join(f"its label {name} is not honoured ({requests.unhonoured[name]})" for name in requests.guards[:1])
    follow = msgspec.structs.replace(follow, notify_only=follow.notify_only or requests.notify_only, held=held)
    if not follow.set and follow.track is not Track.DIGEST:  # that track changes no tag
        follow = msgspec.structs.replace(follow, set=requests.version_set)
    return msgspec.structs.replace(service, follow=follow)


def _unhonoured_label_notes(service: Service, requests: LabelRequests, *, hooks: bool, off: bool) -> Iterator[str]:
    """Yield a note for each label of another tool that does not have its effect.

    `off` means that fleetwarden's own labels have switched off the service's updates.
    """
    for name, note in requests.unhonoured.items():
        holds = ", and holds its updates" * (name in requests.guards and service.follow is not None)
        yield f"label {name} is not honoured{holds}: {note}"
    if requests.heal and service.mode is Mode.OBSERVE:
        yield f"label {requests.heal} is not honoured, since its mode is observe; for updates only, use notify_only"
    if requests.update and service.follow is None and not (off or requests.no_update):
        yield f"label {requests.update} is not honoured, since the selector has no follow"
    if requests.hook and service.follow is not None and not hooks and service.rollout.before is None:
        yield f"label {requests.hook} runs only with hooks: true in the selector, so its updates require approval"
