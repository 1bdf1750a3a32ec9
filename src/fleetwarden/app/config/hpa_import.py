"""Read autoscaler manifests, and render them as blocks for fleet.yml and signals.yml.  No file is written."""

import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from msgspec.structs import replace

from fleetwarden.adapters.files import yaml_tree
from fleetwarden.adapters.files.documents import read_document
from fleetwarden.adapters.files.registry import load_fleet
from fleetwarden.app.config.yaml_text import block_lines
from fleetwarden.app.plugins.substrates import autoscaler_manifest, providers
from fleetwarden.domain.autoscaling.hpa_import import VERSIONS, ImportedHpa, autoscalers, import_hpa
from fleetwarden.domain.errors import Misconfigured, Problem
from fleetwarden.domain.events.workloads import HasWorkload
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.parsing.nodes import Node, located
from fleetwarden.domain.records import Record
from fleetwarden.domain.signals.builtin import USAGE
from fleetwarden.domain.signals.model import Aggregation
from fleetwarden.domain.signals.parser import LOCAL, PUSHED, read_signals_file

_OBJECT = re.compile(r"([a-z0-9][a-z0-9-]*)/([a-z0-9][a-z0-9.-]*)")
_SEPARATOR = re.compile(r"^---(?=\s|$)|^%YAML .*", re.MULTILINE)
_TEMPLATE = re.compile(r"\{\{-?\s*(?:[.$](?:Values|Release)|if |include |template |range )")


class Imported(Record):
    """The converted objects, and the problems of all others."""

    items: tuple[ImportedHpa, ...]
    problems: tuple[Problem, ...] = ()

    def as_json(self) -> dict[str, JsonValue]:
        """Serialise the import: a single object, or `items` and `problems` if there are several or problems."""
        file, rendered = _signals_file(self.items), list[dict[str, JsonValue]]()
        for item in self.items:
            defined = [signal for signal in item.signals if signal.source != LOCAL]
            signals = {signal.name: {**file["signals"][signal.name], "about": signal.about} for signal in defined}
            fields = {"scaling": dict(item.scaling), "signals": signals, "sources": file["sources"]}
            rendered.append({"service": item.service, **fields, "notes": list(item.notes)})
        if len(rendered) == 1 and not self.problems:
            return rendered[0]
        return {"items": rendered, "problems": [str(problem) for problem in self.problems]}

    def text(self) -> str:
        """Render one YAML document per object, with notes as comments.

        The last document also contains the signals of all objects.
        """
        lines: list[str] = []
        for item in self.items:
            lines += ["---"] if lines else []
            lines += [f"# fleet.yml, under the service {item.service}:"]
            lines += [*(f"# - {_commented(note)}" for note in item.notes), *block_lines("scaling", item.scaling)]
        file = _signals_file(self.items)
        if file["signals"]:
            lines += ["", "# signals.yml:"]
            lines += [
                f"# - {signal.name}: {_commented(signal.about)}; push it, or set a Prometheus source and query"
                for item in self.items
                for signal in item.signals
                if signal.source == PUSHED
            ]
            lines += [line for key, entries in file.items() if entries for line in block_lines(key, entries)]
        return "\n".join(lines)


def read_source(source: str, environment: Mapping[str, str], context: str) -> bytes:
    """The content of a file, or else of the cluster's object NAMESPACE/NAME.  A context always selects the cluster."""
    document = read_document(Path(source), source)
    if document.data is not None and not context:
        return document.data
    if (named := _OBJECT.fullmatch(source)) and not source.endswith((".yml", ".yaml", ".json")):
        return autoscaler_manifest(environment, context, named[1], named[2])
    problem = "is not of the form NAMESPACE/NAME, which --context needs" if context else document.problem
    hint = "give a manifest file, or NAMESPACE/NAME as listed by kubectl get hpa -A"
    raise Misconfigured(f"{source} {problem or 'does not exist'}", hint=hint)


def imported_hpa(name: str, content: bytes, folder: Path | None = None) -> Imported:
    """Convert every autoscaler in the manifests. Raises Misconfigured if none can be converted.

    A workload that the registry in `folder` declares is called by the name of its service.
    """
    items: list[ImportedHpa] = []
    problems: list[Problem] = []
    taken = set(USAGE)
    fleet = Fleet() if folder is None else load_fleet(folder, providers())
    for node in _parse_autoscalers(name, yaml_tree.decode(content, name), problems):
        try:
            item = _as_declared(import_hpa(node, taken), fleet)
            read_signals_file(located(_signals_file([item]), name, node.line))
        except Misconfigured as error:
            problems += error.problems
        else:
            items.append(item)
            taken |= {signal.name for signal in item.signals}
    if not items:
        reason = "cannot be imported" if problems else f"contains no {' or '.join(VERSIONS)}"
        raise Misconfigured(f"{name} {reason}", problems)
    return Imported(items=tuple(items), problems=tuple(problems))


def _as_declared(item: ImportedHpa, fleet: Fleet) -> ImportedHpa:
    """Name the service that has the autoscaler's workload, if there is exactly one."""
    names = [name for name, service in fleet.services.items() if _is_target(service.spec, item)]
    return replace(item, service=names[0]) if len(names) == 1 else item


def _is_target(spec: object, item: ImportedHpa) -> bool:
    if not isinstance(spec, HasWorkload):
        return False
    return spec.workload.name == item.service and item.namespace in ("", spec.workload.scope)


def _parse_autoscalers(name: str, text: str, problems: list[Problem]) -> Iterator[Node]:
    """Yield the autoscalers in a YAML stream. Other documents are not parsed, so they may be invalid."""
    line = 0
    for document in _SEPARATOR.split(text):
        if any(kind in document for kind in VERSIONS):
            try:
                yield from autoscalers(yaml_tree.parse("\n" * line + document, name))
            except Misconfigured as error:
                helm = Problem(name, line + 1, "this is a template; use helm template CHART | fleetwarden import hpa -")
                problems += [helm] if _TEMPLATE.search(document) else error.problems
        line += document.count("\n")


def _signals_file(items: Sequence[ImportedHpa]) -> dict[str, JsonValue]:
    sources: dict[str, JsonValue] = {}  # named after their first signal, so that separate imports do not clash
    signals = {}
    for item in items:
        for signal in item.signals:
            entry: dict[str, JsonValue] = {
                "source": PUSHED,
                "kind": signal.kind.value,
                "aggregation": signal.aggregation.value,
            }
            if signal.aggregation is Aggregation.PER_REPLICA:
                entry["aggregated"] = True  # one value for the workload, as an HPA's metrics adapter gives
            if signal.age_of or signal.lookup:
                source = {"url": signal.source, **signal.source_keys}
                entry["source"] = next((name for name, known in sources.items() if known == source), signal.name)
                sources[entry["source"]] = source
                entry |= signal.lookup or {"query": signal.query, "age_of": signal.age_of}
            if signal.age_of or signal.source != LOCAL:
                signals[signal.name] = {**entry, "unit": signal.unit, "services": [item.service]}
    return {"sources": sources, "signals": signals}


def _commented(text: str) -> str:
    return "".join(char if char.isprintable() else " " for char in text)
