"""Loads the declared `scaling:` block and its alternatives for a backtest.

Read-only. It uses the plane's own parser, so a block means the same here as in production.
"""

from collections.abc import Mapping
from pathlib import Path

import msgspec

from fleetwarden.adapters.files import yaml_tree
from fleetwarden.adapters.files.documents import find_yaml, read_document, read_tree
from fleetwarden.adapters.files.registry import load_fleet
from fleetwarden.adapters.files.reloading import SIGNALS
from fleetwarden.app.plugins.substrates import providers
from fleetwarden.domain.autoscaling import line
from fleetwarden.domain.autoscaling.parser import read_block
from fleetwarden.domain.autoscaling.series_owners import SeriesOwners
from fleetwarden.domain.errors import Misconfigured, Problem
from fleetwarden.domain.fleet import Fleet, ScalingError
from fleetwarden.domain.parsing.nodes import Node, located
from fleetwarden.domain.parsing.values import close
from fleetwarden.domain.signals.builtin import MEASURED, with_shipped
from fleetwarden.domain.signals.parser import SignalsDocument, read_signals_file
from fleetwarden.domain.specs.scaling import ScalingBlock

DECLARED = "declared"


def declared_block(registry_file: Path, override_file: Path | None, folder: Path, service: str) -> ScalingBlock | None:
    """Return the service's block merged with the override file, or None if it declares none.

    Raises Misconfigured for an invalid file or block, or an unknown service.
    """
    fleet = load_fleet(folder, providers(), registry=registry_file, override=override_file)
    if fleet.error:
        raise Misconfigured(fleet.error, fleet.problems)
    found = fleet.services.get(service)
    if found is None:
        own = [problem for problem in fleet.problems if service in fleet.rejected]
        raise Misconfigured(f"{registry_file} declares no service {service!r}{_near(service, fleet)}", own)
    if found.scaling_error is not None:
        raise _invalid(found.scaling_error, f"the scaling block of {service} cannot be used")
    return found.scaling


def declared_owners(registry_file: Path, folder: Path) -> SeriesOwners:
    """Return the declared workloads, so that a backtest reads the same series as a plane."""
    return SeriesOwners(load_fleet(folder, providers(), registry=registry_file, override=None).services.values())


def _near(service: str, fleet: Fleet) -> str:
    scaled = sorted(name for name, entry in fleet.services.items() if entry.scaling is not None)
    return close(service, fleet.services) or (f": {', '.join(scaled[:5])} have a scaling block" if scaled else "")


def declared_signals(folder: Path, default_url: str) -> SignalsDocument:
    """Return the built-in signals and those of the folder's `signals.yml`. May raise Misconfigured."""
    path = find_yaml(folder / SIGNALS)
    document = read_document(path, path.name)
    declared = SignalsDocument()
    if document.exists:
        declared = read_signals_file(document.tree(), digest=document.fingerprint, default_url=default_url)
    return msgspec.structs.replace(declared, definitions={**MEASURED, **with_shipped(declared, "").definitions})


def alternative(text: str, service: str, declared: ScalingBlock | None) -> tuple[str, ScalingBlock]:
    """Parse a `--compare` argument into a name and a block. Raises Misconfigured.

    An inline mapping such as `{cooldown_s: 60}` is merged over the declared block, and `null` removes a key. Anything
    else names a file that holds a block, a `scaling:` key, or a registry that declares the service.
    """
    if text.lstrip().startswith("{"):
        node = yaml_tree.parse(text, "--compare")
        if not node.mapping:
            raise Misconfigured(f"--compare {text}: expected a mapping such as {{cooldown_s: 60}}")
        return _short(text), _read(_laid_over(node, declared), f"--compare {_short(text)}")
    path = Path(text)
    node = read_tree(path)
    inner = _find_block_in_file(node, service)
    return path.name, _read(inner, f"{text} cannot be used")


def _find_block_in_file(node: Node, service: str) -> Node:
    """Return the service's scaling block from a file that has a block, an entry or a list of services."""
    if not node.mapping:
        raise Misconfigured(f"{node.file} cannot be used", [Problem(node.file, node.line, "it is not a mapping")])
    if (only := _block_of(node)) is not None:
        return only
    services = node.get("services")
    if services is None:
        return node
    for entry in services.items() if services.is_list else ():
        name = entry.get("name") if entry.mapping else None
        block = _block_of(entry) if entry.mapping else None
        if name is not None and name.value == service:
            if block is None:
                raise Misconfigured(
                    f"{node.file} cannot be used",
                    [Problem(entry.file, entry.line, f"{service} has no scaling block there")],
                )
            return block
    raise Misconfigured(f"{node.file} declares no service {service!r}")


def _block_of(entry: Node) -> Node | None:
    """Return the entry's `scaling` block, or the block that its `autoscale` line stands for."""
    if (written := entry.get(line.KEY)) is None:
        return entry.get("scaling")
    if isinstance(block := line.read_line(written), ScalingError):
        raise _invalid(block, f"{entry.file} cannot be used")
    return located(dict(block.raw), written.file, written.line)


def _laid_over(node: Node, declared: ScalingBlock | None) -> Node:
    """Merge these keys over the declared block."""
    own: Mapping[str, object] = {} if declared is None else declared.raw
    fresh = {key.value: (key, value) for key, value in node.pairs()}
    kept = [(_text(key, node), _plain(value, node)) for key, value in own.items() if key not in fresh]
    pairs = (*kept, *(pair for pair in node.pairs() if pair[1].value is not None))
    return Node(tuple(pairs), node.file, node.line, mapping=True)


def _text(key: str, beside: Node) -> Node:
    return Node(key, beside.file, beside.line, text=key)


def _plain(value: object, beside: Node) -> Node:
    return located(value, beside.file, beside.line)


def _read(node: Node, what: str) -> ScalingBlock:
    block = read_block(node, external_scaling=True)
    if isinstance(block, ScalingError):
        raise _invalid(block, what)
    return block


def _invalid(error: ScalingError, what: str) -> Misconfigured:
    field = f"scaling.{error.field}: " if error.field else "scaling: "
    return Misconfigured(what, [Problem(error.file, error.line, f"{field}{error.reason}")])


def _short(text: str) -> str:
    compact = " ".join(text.split())
    return compact if len(compact) <= 60 else f"{compact[:57]}…"
