"""Parser for `signals.yml`: signal sources and definitions.

Each signal's query, unit, aggregation and services are defined once, and callers refer to it only by name. Any error
rejects the whole file, since partial definitions would leave some services without signals.
"""

import re
from collections.abc import Collection, Mapping

from msgspec.structs import replace

from fleetwarden.domain.identifiers import name_problem
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import described, is_version_1, number, quoted, text, word
from fleetwarden.domain.records import Record
from fleetwarden.domain.signals.lookups import LOOKUP_KEYS, QUERY_BYTES_MAX, read_lookup
from fleetwarden.domain.signals.model import AGE_MAX_S, Aggregation, Definition, SignalKind, SignalScope
from fleetwarden.domain.signals.query import GLOBAL_CAPS, SignalCaps, credential_problem, read_caps
from fleetwarden.domain.signals.scrapes import REPLICAS, SCRAPE_KEYS, read_scrape, scraped
from fleetwarden.domain.signals.sources import SourceSpec, SourceType, read_source

LOCAL = "local"  # the plane's own gauges; not usable in a file
PUSHED = "pushed"  # pseudo-source for pushed samples
SOURCES_MAX = 16
SIGNALS_MAX = 4096
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.:-]{0,127}")
_LABEL = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,127}")
_SELECTOR = re.compile(r"[A-Za-z_:][A-Za-z0-9_:]*(?:\s*\{[^{}]*\})?\s*")
_SCRAPED = re.compile(r"[A-Za-z_][A-Za-z0-9_]*(?:\s*\{[^{}]*\})?\s*")  # recorded series carry the rule's time
_SIGNAL = (
    "source",
    "kind",
    "query",
    "by",
    "age_of",
    "aggregation",
    "unit",
    "max_age_s",
    "scope",
    "services",
    "series_vary",
    "aggregated",
    *LOOKUP_KEYS,
    *(key for key in SCRAPE_KEYS if key not in LOOKUP_KEYS),
)
_DIRECT_DEFAULTS = {"kind": "queue", "aggregation": "fleet_total", "unit": "items"}


class AttestationKey(Record):
    """One key that a pushing source may sign with.  Exactly one of `hmac_file` and `ed25519` (base64) is given."""

    id: str
    hmac_file: str = ""
    ed25519: str = ""


class SignalsDocument(Record):
    """A parsed `signals.yml`. `keys` lists each pushing source's keys; if there are any, all sources must sign."""

    sources: Mapping[str, SourceSpec] = {}
    definitions: Mapping[str, Definition] = {}
    keys: Mapping[str, tuple[AttestationKey, ...]] = {}
    caps: SignalCaps = GLOBAL_CAPS
    digest: str = ""

    @property
    def prometheus(self) -> Mapping[str, SourceSpec]:
        """The sources that are Prometheus servers."""
        return {name: spec for name, spec in self.sources.items() if spec.type is SourceType.PROMETHEUS}

    def definition(self, service: str, signal: str) -> Definition | None:
        """Return the signal's definition for this service, or None."""
        found = self.definitions.get(signal)
        if found is None or (found.services and service not in found.services):
            return None
        return found


def without_a_file(default_url: str) -> SignalsDocument:
    """Return the default document, with only the Prometheus from the settings, if any."""
    return SignalsDocument(
        sources={"prometheus": SourceSpec(name="prometheus", url=default_url)} if default_url else {}
    )


def read_signals_file(node: Node, *, digest: str = "", default_url: str = "") -> SignalsDocument:
    """Parse the file. Raises Misconfigured listing every problem with its line.

    `default_url` is the Prometheus from the settings, used by definitions with a query and no source.
    """
    found = Findings()
    if not node.mapping:
        found.problem(node, f"the file is {quoted(node)}, expected a mapping with signals:")
        found.raise_if_any(f"{node.file} cannot be used")
    keys = found.keys(node, ("version", "sources", "signals", "attestation", "caps"))
    version = keys.get("version")
    if version is not None and not is_version_1(version):
        found.problem(version, f"version: {quoted(version)} is unknown, this release reads version: 1")
    sources = _read_sources(found, keys.get("sources"))
    for name, source in without_a_file(default_url).sources.items():
        sources.setdefault(name, source)
    definitions = _read_definitions(found, keys.get("signals"), sources)
    attestation = _read_attestation_keys(found, keys.get("attestation"))
    caps = read_caps(found, keys.get("caps"))
    found.raise_if_any(f"{node.file} cannot be used")
    return SignalsDocument(sources=sources, definitions=definitions, keys=attestation, caps=caps, digest=digest)


def _named_mappings(found: Findings, node: Node | None, what: str, limit: int) -> tuple[tuple[Node, Node], ...]:
    if node is None or node.value is None:
        return ()
    if not node.mapping:
        found.problem(node, f"{what}: {described(node)}, expected a mapping of names")
        return ()
    pairs, seen = [], set[str]()
    for key, value in node.pairs():
        name = str(key.value)
        if name in seen:
            found.problem(key, f"{what}.{name} appears twice")
        elif not isinstance(key.value, str) or not _NAME.fullmatch(key.value):
            found.problem(
                key, f"{what}: {quoted(key)} is not a valid name: letters, digits, '_', '.', ':', '-', at most 128"
            )
        elif not value.mapping:
            found.problem(value, f"{what}.{name}: {described(value)}, expected a mapping")
        else:
            pairs.append((key, value))
        seen.add(name)
    if len(pairs) > limit:
        found.problem(node, f"{what}: {len(pairs)} entries, at most {limit} are allowed")
    return tuple(pairs)


def _read_sources(found: Findings, node: Node | None) -> dict[str, SourceSpec]:
    sources = {}
    for key, value in _named_mappings(found, node, "sources", SOURCES_MAX):
        name, path = str(key.value), f"sources.{key.value}"
        if name == PUSHED:
            found.problem(key, f"{path}: that name is for samples that services push; it needs no entry")
        elif name == LOCAL:
            found.problem(key, f"{path}: that name is for the plane's own gauges; choose another one")
        else:
            sources[name] = read_source(found, name, value)
    return sources


def _read_definitions(found: Findings, node: Node | None, sources: Mapping[str, SourceSpec]) -> dict[str, Definition]:
    definitions = {}
    for key, value in _named_mappings(found, node, "signals", SIGNALS_MAX):
        own = Findings()
        definition = _read_definition(own, str(key.value), value, sources)
        found.problems += own.problems
        if definition is not None:
            definitions[definition.name] = definition
    return definitions


def _read_definition(own: Findings, name: str, node: Node, sources: Mapping[str, SourceSpec]) -> Definition | None:
    path = f"signals.{name}"
    keys = own.keys(node, _SIGNAL)
    if _is_scraped(keys, sources):
        return _read_scraped_definition(own, name, node, keys)
    _refuse(own, path, keys, set(SCRAPE_KEYS) - {"path"}, f"it needs source: {REPLICAS}")
    source = _source_of(own, path, node, keys.get("source"), sources)
    direct = source is not None and source in sources and sources[source].type is not SourceType.PROMETHEUS
    choices: dict[str, str | None] = dict(_DIRECT_DEFAULTS) if direct else {}
    for needed in ("kind", "aggregation", "unit"):
        if needed not in keys and not direct:
            own.problem(node, f"{path}: {needed} is missing")
    for field, known in (("kind", list(SignalKind)), ("aggregation", list(Aggregation)), ("scope", list(SignalScope))):
        if field in keys:
            choices[field] = word(own, f"{path}.{field}", keys[field], [choice.value for choice in known])
    unit = text(own, f"{path}.unit", keys["unit"], longest=64) if "unit" in keys else choices.get("unit")
    age = AGE_MAX_S
    if "max_age_s" in keys:
        age = number(own, f"{path}.max_age_s", keys["max_age_s"], 1, AGE_MAX_S) or AGE_MAX_S
    services = _services(own, path, keys.get("services"))
    lookup = read_lookup(own, path, node, keys, sources[source].type) if direct and source else None
    query, by, age_of = (
        (lookup.text if lookup else "", "", "") if direct else _query_fields(own, path, node, keys, source)
    )
    vary, aggregated = (_switch(own, f"{path}.{key}", keys.get(key)) for key in ("series_vary", "aggregated"))
    if source == PUSHED and "series_vary" in keys:
        own.problem(keys["series_vary"], f"{path}.series_vary: pushed samples have no series")
    if aggregated and choices.get("aggregation") == Aggregation.FLEET_TOTAL:
        own.problem(keys["aggregated"], f"{path}.aggregated: it applies to aggregation: per_replica only; remove it")
    scope = choices.get("scope") or SignalScope.SERVICE.value
    unlabelled = not (by or direct or source == PUSHED)
    if not own.problems and unlabelled and len(services) != 1:
        own.problem(node, f"{path}: without by it applies to exactly one service: services: [{{name}}]")
    if own.problems or unit is None:
        return None
    return Definition(
        name=name,
        kind=SignalKind(str(choices["kind"])),
        unit=unit,
        scope=SignalScope(scope),
        aggregation=Aggregation(str(choices["aggregation"])),
        source=source or "",
        lookup=lookup,
        query=query,
        by=by,
        age_of=age_of,
        max_age_s=age,
        services=services,
        series_vary=vary,
        aggregated=aggregated,
        unaggregated="aggregated" in keys and not aggregated,
        file=node.file,
        line=node.line,
    )


def _is_scraped(keys: Mapping[str, Node], sources: Mapping[str, SourceSpec]) -> bool:
    """Whether the signal is scraped from replicas. A declared source named `replicas` takes precedence."""
    return keys["source"].value == REPLICAS and REPLICAS not in sources if "source" in keys else "metric" in keys


def _refuse(own: Findings, path: str, keys: Mapping[str, Node], unfit: Collection[str], why: str) -> None:
    for key in filter(unfit.__contains__, keys):
        own.problem(keys[key], f"{path}.{key}: {why}")


def _read_scraped_definition(own: Findings, name: str, node: Node, keys: Mapping[str, Node]) -> Definition | None:
    path, general = f"signals.{name}", ("source", "kind", "aggregation", "unit", "max_age_s", "services")
    _refuse(own, path, keys, keys.keys() - {*general, *SCRAPE_KEYS}, f"not for the source {REPLICAS}; remove it")
    choices: dict[str, str | None] = dict(_DIRECT_DEFAULTS)
    for field, known in (("kind", list(SignalKind)), ("aggregation", list(Aggregation))):
        if field in keys:
            choices[field] = word(own, f"{path}.{field}", keys[field], [choice.value for choice in known])
    unit = text(own, f"{path}.unit", keys["unit"], longest=64) if "unit" in keys else choices["unit"]
    age = number(own, f"{path}.max_age_s", keys["max_age_s"], 1, AGE_MAX_S) if "max_age_s" in keys else None
    services = _services(own, path, keys.get("services"))
    scrape = read_scrape(own, path, node, keys, mean=choices["aggregation"] == Aggregation.PER_REPLICA)
    if own.problems or scrape is None:
        return None
    made = scraped(name, scrape, SignalKind(str(choices["kind"])), str(unit), Aggregation(str(choices["aggregation"])))
    return replace(made, max_age_s=age or AGE_MAX_S, services=services, file=node.file, line=node.line)


def _switch(own: Findings, path: str, node: Node | None) -> bool:
    if node is not None and not isinstance(node.value, bool):
        own.problem(node, f"{path}: {described(node)}, expected true or false")
    return node is not None and node.value is True


def _services(own: Findings, about: str, node: Node | None) -> tuple[str, ...]:
    if node is None:
        return ()
    if not node.is_list or not node.items():
        own.problem(node, f"{about}.services: {quoted(node)}: expected a list of services; omit it to select all")
        return ()
    names = []
    for item in node.items():
        if problem := name_problem(item.value):
            own.problem(item, f"{about}.services: {problem}")
        else:
            names.append(str(item.value))
    return tuple(dict.fromkeys(names))


def _source_of(
    own: Findings, about: str, node: Node, named: Node | None, sources: Mapping[str, SourceSpec]
) -> str | None:
    """Return the signal's source: the named one, else the first Prometheus, else the first declared.

    Return None if the named source is unknown.
    """
    source = None if named is None else text(own, f"{about}.source", named)
    if named is not None and source is not None and source != PUSHED and source not in sources:
        own.problem(named, f"{about}.source: {source!r} is not one of {', '.join([*sources, PUSHED, REPLICAS])}")
        return None
    if not (source or sources):
        own.problem(node, f"{about}: no source: declare one under sources:, or write source: {PUSHED}")
    return source or min(sources, key=lambda name: sources[name].type is not SourceType.PROMETHEUS, default="")


def _query_fields(
    own: Findings, about: str, node: Node, keys: Mapping[str, Node], source: str | None
) -> tuple[str, str, str]:
    """Parse the query, label and age selector of a Prometheus signal. A pushed one has none."""
    if source is None:
        return "", "", ""
    for field in (field for field in LOOKUP_KEYS if field in keys):
        own.problem(keys[field], f"{about}.{field}: it needs a source of type redis, rabbitmq or json")
    if source == PUSHED:
        for field in ("query", "by", "age_of"):
            if field in keys:
                own.problem(keys[field], f"{about}.{field}: pushed samples are not queried")
        return "", "", ""
    query = text(own, f"{about}.query", keys["query"], longest=QUERY_BYTES_MAX, lines=True) if "query" in keys else None
    if "query" not in keys:
        own.problem(node, f"{about}: query is missing")
    if query is not None and len(query.encode()) > QUERY_BYTES_MAX:
        own.problem(keys["query"], f"{about}.query: {len(query.encode())} bytes, the limit is {QUERY_BYTES_MAX}")
    by = text(own, f"{about}.by", keys["by"], longest=128) if "by" in keys else ""
    if by and not _LABEL.fullmatch(by):
        own.problem(keys["by"], f"{about}.by: {quoted(keys['by'])} is not a valid label")
    age_of = text(own, f"{about}.age_of", keys["age_of"], longest=QUERY_BYTES_MAX) if "age_of" in keys else ""
    if age_of and not _SELECTOR.fullmatch(age_of):
        own.problem(keys["age_of"], f'{about}.age_of: expected a bare selector such as jobs_waiting or up{{job="x"}}')
    if query and not age_of and not _SCRAPED.fullmatch(query):
        reason = (
            "age_of is missing: the query is not a bare selector of a scraped metric (a ':' is for recording rules), "
            "so its result does not show the scrape time"
        )
        own.problem(keys["query"], f"{about}: {reason}")
    _no_credentials(own, about, keys)
    return query or "", by or "", age_of or ""


def _no_credentials(own: Findings, about: str, keys: Mapping[str, Node]) -> None:
    for field in ("query", "age_of"):
        value = keys[field].value if field in keys else None
        if isinstance(value, str) and (problem := credential_problem(value)) is not None:
            own.problem(keys[field], f"{about}.{field}: {problem}")


def _read_attestation_keys(found: Findings, node: Node | None) -> dict[str, tuple[AttestationKey, ...]]:
    keys_by_source = {}
    for key, value in _named_mappings(found, node, "attestation", 1024):
        path = f"attestation.{key.value}"
        keys = found.keys(value, ("keys",))
        if "keys" not in keys or not keys["keys"].is_list or not 1 <= len(keys["keys"].items()) <= 8:
            found.problem(value, f"{path}: keys is a list of 1 to 8 keys, such as [{{id: k1, hmac_file: secret.txt}}]")
            continue
        kept = [_read_attestation_key(found, f"{path}.keys[{n}]", item) for n, item in enumerate(keys["keys"].items())]
        good = [candidate for candidate in kept if candidate is not None]
        if len({candidate.id for candidate in good}) != len(good):
            found.problem(value, f"{path}: two keys have the same id")
        keys_by_source[str(key.value)] = tuple(good)
    return keys_by_source


def _read_attestation_key(found: Findings, about: str, node: Node) -> AttestationKey | None:
    if not node.mapping:
        found.problem(node, f"{about}: {described(node)}, expected a mapping")
        return None
    keys = found.keys(node, ("id", "hmac_file", "ed25519"))
    if "id" not in keys or ("hmac_file" in keys) == ("ed25519" in keys):
        found.problem(node, f"{about}: an id and exactly one of hmac_file and ed25519 are needed")
        return None
    values = {name: text(found, f"{about}.{name}", value, longest=4096) or "" for name, value in keys.items()}
    return AttestationKey(id=values["id"], hmac_file=values.get("hmac_file", ""), ed25519=values.get("ed25519", ""))
