"""Parses a `services:` entry and merges its override entry.

Layers are merged by key before validation, because for example an overridden replica count determines the ports needed.
Each value keeps its source line, so findings name the right layer. An invalid entry is rejected, never completed from
defaults or the other layer.
"""

from collections.abc import Collection, Iterable, Mapping

from fleetwarden.domain.autoscaling import line
from fleetwarden.domain.autoscaling.parser import NATIVE, controller_mode, read_block
from fleetwarden.domain.contract.parser import read_unit
from fleetwarden.domain.errors import Problem
from fleetwarden.domain.events.matching import read_match
from fleetwarden.domain.fleet import (
    INJECTED,
    Capabilities,
    DesiredState,
    InvalidEntry,
    Mode,
    ScalingError,
    Service,
    SubstrateSpec,
)
from fleetwarden.domain.identifiers import name_problem
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import close, quoted, text, whole, word
from fleetwarden.domain.reconciliation.dependencies import read_depends_on
from fleetwarden.domain.records import Record
from fleetwarden.domain.registry.substrates import ParseContext, SubstrateParser
from fleetwarden.domain.signals.busy_block import read_busy
from fleetwarden.domain.specs.follow import FollowBlock, is_off, read_follow
from fleetwarden.domain.specs.rollout import RolloutBlock, check_steps, read_rollout
from fleetwarden.domain.specs.scaling import ScalingBlock
from fleetwarden.domain.specs.watch import read_watch

OVERRIDABLE = ("replicas", "desired", "version", "scaling", "autoscale")
_BLOCKS = ("unit", "match", "watch", "rollout", "follow", "busy")
DECLARED = ("name", "group", "owner", "mode", "depends_on", *OVERRIDABLE, *_BLOCKS)
REGISTRY_ONLY = frozenset(DECLARED) - {"name", *OVERRIDABLE}
_SCALING = frozenset({"scaling", line.KEY})
VERSION_CHARACTERS_MAX = 512  # an image reference with its digest
_MEANT = {
    **dict.fromkeys(("on", "yes", "true", "up", "start", "started", "run", "enabled"), "running"),
    **dict.fromkeys(("off", "no", "false", "down", "stop", "disabled"), "stopped"),
}


class Group(Record):
    """A declared group.  `usable` false: its own entry has a finding, so nothing in it may be acted upon."""

    mode: Mode | None = None
    min_healthy: int | None = None
    usable: bool = True
    where: str = ""


class Entry:
    """A raw entry with its keys and the findings so far."""

    __slots__ = ("findings", "keys", "name", "node")

    def __init__(self, name: str, node: Node, keys: Mapping[str, Node], findings: Findings) -> None:
        self.name = name
        self.node = node
        self.keys = keys
        self.findings = findings

    def said_by(self, found: Iterable[Problem]) -> list[Problem]:
        """Prefix these findings with the service name."""
        prefix = f"{self.name}: " if self.name and name_problem(self.name) is None else ""
        return [Problem(problem.file, problem.line, prefix + problem.reason) for problem in found]


def read_entry(node: Node, substrates: Collection[str], *, override: bool) -> Entry:
    """Read a service entry's name and known keys, and record a finding for every other key.

    The name is "" if the entry has no usable name.
    """
    findings = Findings()
    if not node.mapping:
        findings.problem(node, f"a service must be a mapping such as {{name: web}}, not {node.shape}")
        return Entry("", node, {}, findings)
    if override:
        keys = findings.keys(_without_misplaced(findings, node, substrates), ("name", *OVERRIDABLE))
    else:
        keys = findings.keys(node, (*DECLARED, *substrates))
    named = keys.get("name")
    if named is None:
        findings.problem(node, "a service without a name")
        return Entry("", node, keys, findings)
    if not isinstance(named.value, str):
        text(findings, "name", named)
        return Entry("", node, keys, findings)
    if problem := name_problem(named.value):
        findings.problem(named, problem)
    return Entry(named.value, node, keys, findings)


def _without_misplaced(findings: Findings, node: Node, substrates: Collection[str]) -> Node:
    """Remove from an override entry the keys that only the registry may set, and report each key."""
    kept = []
    for key, value in node.pairs():
        if key.value in REGISTRY_ONLY or key.value in substrates:
            findings.problem(
                key,
                f"{key.value!r} cannot be overridden (only {', '.join(OVERRIDABLE)} can): declare it in the registry",
            )
        else:
            kept.append((key, value))
    return Node(tuple(kept), node.file, node.line, node.text, mapping=True)


def version_of(findings: Findings, node: Node) -> str | None:
    """Parse a version. It must be a string, since YAML reads 1.10 as 1.1."""
    if type(node.value) in (int, float):
        findings.problem(
            node,
            f'version: {node.text} is a number in YAML, but a version must be text: quote it: version: "{node.text}"',
        )
        return None
    return text(findings, "version", node, longest=VERSION_CHARACTERS_MAX)


def build_service(
    entry: Entry,
    layer: Entry | None,
    groups: Mapping[str, Group],
    parsers: Mapping[str, SubstrateParser],
    *,
    folder: str,
    held: ScalingBlock | None,
) -> tuple[Service | None, tuple[Problem, ...]]:
    """Build the service from both layers and return it with warnings, or None if the entry is invalid.

    `held` is its scaling block in the last valid fleet, which pins the count if the new block is invalid.
    """
    findings = entry.findings
    keys = {**_merge_override_keys(entry, layer), "name": entry.node}
    group, mode = _group_and_mode(findings, keys, groups)
    owner = _owner(findings, keys["owner"]) if "owner" in keys else ""
    depends_on = read_depends_on(findings, keys["depends_on"]) if "depends_on" in keys else ()
    parser = _substrate_parser(findings, keys, parsers)
    capabilities = INJECTED if parser is None else parser.capabilities
    replicas = _overridable(findings, (entry, layer) if layer is not None else (entry,), capabilities.replicas_max)
    if findings.problems:
        replicas = 1  # placeholder, so that validation can continue
    desired = (
        DesiredState(keys["desired"].value) if "desired" in keys and not findings.problems else DesiredState.RUNNING
    )
    version = keys["version"].text if "version" in keys else ""
    spec, delegated_to = None, ""
    if parser is not None:
        block = keys[parser.name]
        spec = parser.parse(block, findings, ParseContext(folder=folder, replicas=replicas or 1, version=version))
        _check_version(findings, keys.get("version", block), spec, version)
        delegated_to = _delegated_to(findings, block, keys.get("scaling"))
    unit = read_unit(findings, keys["unit"]) if "unit" in keys else None
    match = read_match(findings, keys["match"]) if "match" in keys else ()
    watch = read_watch(findings, keys["watch"]) if "watch" in keys else None
    follow = _read_follow_setting(findings, keys, capabilities)
    rollout: RolloutBlock | None = RolloutBlock()
    own = capabilities if spec is None else spec.capabilities
    busy = read_busy(findings, keys["busy"], runs_commands=own.stepped) if "busy" in keys else None
    if "rollout" in keys and not findings.problems:
        rollout = read_rollout(findings, keys["rollout"], stepped=own.stepped, adopts=own.adopts)
    if findings.problems or replicas is None or rollout is None:
        return None, ()
    scaling, scaling_error, warnings = _effective_scaling(keys, held, capabilities)
    if scaling is not None and "replicas" not in keys:
        replicas = min(max(replicas, scaling.min), scaling.max)
    if rollout.steps:
        known = "replicas" in keys or not capabilities.adopts
        check_steps(findings, keys["rollout"], rollout, scaling.max if scaling else replicas if known else None)
    service = Service(
        name=entry.name,
        group=group,
        owner=owner,
        depends_on=depends_on,
        mode=mode,
        desired=desired,
        replicas=replicas,
        version=version,
        replicas_unmanaged=(capabilities.adopts and "replicas" not in keys) or _delegates(keys.get("scaling")),
        unit=unit,
        match=match,
        watch=watch,
        rollout=rollout,
        follow=follow,
        busy=busy,
        scaling=scaling,
        scaling_error=scaling_error,
        removed_scaling=None if keys.keys() & _SCALING else held,
        source=entry.node.where if layer is None else f"{entry.node.where}, {layer.node.where}",
    )
    service = service.with_controller_mode(delegated_to) if delegated_to else service
    return service if spec is None else service.with_spec(spec), (*warnings, *findings.warnings)


def _merge_override_keys(entry: Entry, layer: Entry | None) -> dict[str, Node]:
    """Return the entry's keys with the override's applied.

    An override's scaling block or autoscale line replaces both the block and the line of the entry.
    """
    if layer is None:
        return dict(entry.keys)
    replaced = _SCALING if layer.keys.keys() & _SCALING else frozenset()
    return {**{key: node for key, node in entry.keys.items() if key not in replaced}, **layer.keys}


def invalid_entry(entry: Entry, layer: Entry | None, groups: Mapping[str, Group]) -> InvalidEntry | None:
    """Describe a rejected entry, unless it says that its service is not live or should be stopped."""
    keys = {**entry.keys, **(layer.keys if layer is not None else {})}
    group, mode = _group_and_mode(Findings(), keys, groups)
    if mode is not Mode.LIVE or ("desired" in keys and keys["desired"].value == DesiredState.STOPPED):
        return None
    return InvalidEntry(group=group if group in groups else "", problem=str(min(entry.findings.problems)))


def _overridable(findings: Findings, layers: Iterable[Entry], replicas_max: int) -> int | None:
    """Check each layer, since an overridden value has to be valid too, and return the last count."""
    replicas: int | None = 1
    for layer in layers:
        if "replicas" in layer.keys:
            replicas = whole(findings, "replicas", layer.keys["replicas"], 0, replicas_max)
        if "desired" in layer.keys:
            desired_of(findings, layer.keys["desired"])
        if "version" in layer.keys:
            version_of(findings, layer.keys["version"])
    return replicas


def _read_follow_setting(
    findings: Findings, keys: Mapping[str, Node], capabilities: Capabilities
) -> FollowBlock | None:
    if (node := keys.get("follow")) is None or is_off(node.value):
        return None
    if not capabilities.runs_images:
        findings.problem(node, "follow is for containers, Compose, Swarm and Kubernetes: remove it")
    elif "version" in keys:
        findings.problem(
            keys["version"], "version cannot be combined with follow, whose updates it would undo: keep one"
        )
    return read_follow(findings, node)


def _delegated_to(findings: Findings, block: Node, scaling: Node | None) -> str:
    """The external `controller_mode` of a substrate block, or "".  A scaling block may repeat it."""
    own, other = (
        node.get("controller_mode") if node is not None and node.mapping else None for node in (block, scaling)
    )
    if own is None or (mode := controller_mode(own.text)) is None:
        return ""
    if other is not None and controller_mode(other.text) not in (mode, None):
        findings.problem(own, f"controller_mode is {mode} here and {other.text} in the scaling block: keep one")
    return "" if mode == NATIVE else mode


def _substrate_parser(
    findings: Findings, keys: Mapping[str, Node], parsers: Mapping[str, SubstrateParser]
) -> SubstrateParser | None:
    """The parser of the entry's substrate block, if it has one."""
    blocks = [name for name in keys if name in parsers]
    if len(blocks) > 1:
        findings.problem(keys[blocks[1]], f"a service runs on one substrate: keep one of {' and '.join(blocks)}")
    return parsers[blocks[0]] if blocks else None


def _check_version(findings: Findings, node: Node, spec: SubstrateSpec | None, version: str) -> None:
    """Report a problem if the substrate block lists versions and the declared version is not among them."""
    if spec is None or not spec.versions or version in spec.versions:
        return
    listed = ", ".join(spec.versions)
    if version:
        reason = f'version: "{version}" is not one of the listed versions {listed}{close(version, spec.versions)}'
    else:
        reason = f"version is missing: the {spec.substrate} block lists versions ({listed}), and one has to run"
    findings.problem(node, reason)


def desired_of(findings: Findings, node: Node) -> DesiredState | None:
    """Parse `running` or `stopped`, rejecting synonyms and YAML booleans."""
    if node.value in ("running", "stopped"):
        return DesiredState(node.value)
    suggestion = _MEANT.get(node.text.strip().lower())
    hint = f" (here probably {suggestion})" if suggestion else ""
    findings.problem(node, f"desired: {quoted(node)} is not a valid state: write running or stopped{hint}")
    return None


def _group_and_mode(findings: Findings, keys: Mapping[str, Node], groups: Mapping[str, Group]) -> tuple[str, Mode]:
    group, mode = "", Mode.LIVE
    if "group" in keys:
        node = keys["group"]
        group = text(findings, "group", node) or ""
        if group and group not in groups:
            findings.problem(
                node, f"group {group!r} is not declared{close(group, groups) or f': add groups: {{{group}: {{}}}}'}"
            )
        elif group and not groups[group].usable:
            findings.problem(node, f"group {group!r} is itself invalid ({groups[group].where})")
        elif group:
            mode = groups[group].mode or mode
    if "mode" in keys:
        own = word(findings, "mode", keys["mode"], [choice.value for choice in Mode])
        mode = Mode(own) if own is not None else mode
    return group, mode


def _owner(findings: Findings, node: Node) -> str:
    """Parse a team name. Membership is defined by tokens and is not checked here."""
    owner = text(findings, "owner", node) or ""
    if owner and (problem := name_problem(owner)):
        findings.problem(node, f"owner: {problem}")
    return owner


def _delegates(block: Node | None) -> bool:
    """Whether a scaling block, valid or not, names another writer of the count."""
    mode = block.get("controller_mode") if block is not None and block.mapping else None
    return mode is not None and mode.value != "native"


def _block(keys: Mapping[str, Node], capabilities: Capabilities) -> ScalingBlock | ScalingError | None:
    node, short = (
        None if (each := keys.get(key)) is None or each.value is None else each for key in ("scaling", line.KEY)
    )
    if short is None or short.value is False:
        most = capabilities.replicas_max
        return None if node is None else read_block(node, external_scaling=capabilities.external_scaling, most=most)
    if node is not None:
        reason = "cannot be combined with scaling, which it stands for: keep one"
        return ScalingError(field=line.KEY, reason=reason, line=short.line, file=short.file)
    return line.read_line(short, most=capabilities.replicas_max)


def _effective_scaling(
    keys: Mapping[str, Node], held: ScalingBlock | None, capabilities: Capabilities
) -> tuple[ScalingBlock | None, ScalingError | None, tuple[Problem, ...]]:
    if (block := _block(keys, capabilities)) is None:
        return None, None, ()
    if isinstance(block, ScalingBlock):
        return block, None, ()
    field = block.field if line.KEY in keys and block.field == line.KEY else f"scaling.{block.field}".removesuffix(".")
    then = (
        "its replica count stays as declared, or as an autoscaler last set it"
        if held is None
        else "its replica count stays as under the last valid block"
    )
    return held, block, (Problem(block.file, block.line, f"{field}: {block.reason}; the block is not used: {then}"),)
