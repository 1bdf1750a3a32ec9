"""Strict parser for policy files and stored overrides.

A file is accepted or rejected as a whole, so an invalid limit is never silently dropped. Values are checked for type
and range, unknown keys are rejected with a suggestion, and invalid values never fall back to defaults. The only I/O is
loading time zone data.
"""

import itertools
import re
from collections.abc import Iterator, Mapping

import msgspec

from fleetwarden.domain.actions import Kind, Source, Tier
from fleetwarden.domain.errors import Misconfigured, Problem
from fleetwarden.domain.globs import Glob
from fleetwarden.domain.identifiers import JsonValue, name_problem
from fleetwarden.domain.parsing.nodes import Findings, Node, located
from fleetwarden.domain.parsing.values import is_version_1, quoted, text, whole, word
from fleetwarden.domain.policy import lint
from fleetwarden.domain.policy.approvers import read_approvers
from fleetwarden.domain.policy.budgets import MAX_USES, MAX_WINDOW_S, BlastRadius, RateLimit
from fleetwarden.domain.policy.document import Options, Policy
from fleetwarden.domain.policy.rules import SELECTORS, Defaults, Rule, VerifiedOn
from fleetwarden.domain.specs.windows import MaintenanceWindow, read_window

MAX_RULES = 100_000
MAX_PATTERN = 256  # characters of a kind or target pattern
MAX_EXPIRY_S = 31_536_000
_FILE_KEYS = ("version", "defaults", "rules", "options")
_BLOCKS = ("rate_limit", "blast_radius", "maintenance_window")
_SELECTORS = ("kind", "target", *SELECTORS)
_RULE_KEYS = (*_SELECTORS, "tier", *_BLOCKS, "approvers", "verified_on", "max_pending", "final")
_OVERRIDE_KEYS = ("scope", "active", "rule_json")
_SCOPE = "action_policy"
_TIERS = tuple(tier.value for tier in Tier)
_SOURCES = tuple(source.value for source in Source)
_Blocks = tuple[RateLimit | None, BlastRadius | None, MaintenanceWindow | None]


def read_policy(tree: Node, *, text_digest: str) -> Policy:
    """The policy that a file holds, with its warnings.

    `text_digest` is the digest of the file's bytes.  Raises Misconfigured with every problem; then nothing of the file
    may be used.
    """
    findings = Findings()
    policy = _parse_policy(tree, text_digest, findings)
    findings.raise_if_any(f"{tree.file} is not a valid policy")
    assert policy is not None
    return policy


def check(tree: Node) -> Findings:
    """Return the problems and warnings that can be found without a fleet. Never raises."""
    findings = Findings()
    policy = _parse_policy(tree, "", findings)
    findings.warnings.extend(policy.warnings if policy is not None else ())
    return findings


def read_override(id: str, rule: Mapping[str, JsonValue], *, active: bool) -> Rule | None:  # noqa: A002 - field name
    """Parse a stored `governance_rule` record, flat or under `rule_json`. Returns None if it is inactive.

    Raises Misconfigured if it is invalid. The caller must then deny, since skipping the rule could loosen policy.
    """
    if not active:
        return None
    findings, name = Findings(), f"override:{id}"
    parsed = None
    try:
        tree = _override_rule_node(located(dict(rule), name), findings)
        parsed = None if tree is None else _parse_rule(tree, findings, where=name)
    except (RecursionError, TypeError, ValueError) as error:
        findings.problem(Node(None, name, 0), f"not readable as a rule ({type(error).__name__})")
    if findings.problems:
        raise Misconfigured(f"the stored override {id!r} cannot be read", findings.problems)
    return parsed


def _override_rule_node(tree: Node, findings: Findings) -> Node | None:
    """Extract the rule mapping from a stored override, or return None if the override is inactive."""
    envelope = {key.value: value for key, value in tree.pairs() if key.value in _OVERRIDE_KEYS}
    flat = tuple((key, value) for key, value in tree.pairs() if key.value not in _OVERRIDE_KEYS)
    scope, active, payload = (envelope.get(name) for name in _OVERRIDE_KEYS)
    if scope is not None and scope.value != _SCOPE:
        findings.problem(scope, f"scope: {quoted(scope)} is not {_SCOPE}")
    if active is not None and _flag(findings, "active", active) is False:
        return None
    if payload is None:
        return Node(flat, tree.file, tree.line, mapping=True)
    if flat:
        findings.problem(
            tree,
            f"rule_json cannot be combined with {', '.join((str(key.value) for key, _ in flat))}: give one or the "
            "other",
        )
    if payload.mapping:
        return payload
    if not isinstance(payload.value, str):
        findings.problem(payload, f"rule_json: {quoted(payload)} is not a JSON object")
        return payload
    try:
        return located(msgspec.json.decode(payload.value), tree.file)
    except msgspec.DecodeError as error:
        findings.problem(payload, f"rule_json is not valid JSON: {error}")
        return payload


def _parse_policy(tree: Node, text_digest: str, findings: Findings) -> Policy | None:
    if not tree.mapping or not tree.pairs():  # an empty file is one that is being written, or was lost
        shape = "nothing" if tree.mapping else tree.shape
        findings.problem(
            tree, f"the file contains {shape}: a policy must be a mapping with the keys {', '.join(_FILE_KEYS)}"
        )
        return None
    parts = findings.keys(tree, _FILE_KEYS)
    version = parts.get("version")
    if version is not None and not is_version_1(version):
        findings.problem(version, f"version: {quoted(version)} is not 1, the only version that this release reads")
    defaults = _parse_defaults(parts.get("defaults"), tree.file, findings)
    rules = _parse_rules(parts.get("rules"), findings)
    options = _parse_options(parts.get("options"), findings)
    if findings.problems:
        return None
    advice = Findings()
    lint.warn(rules, advice)
    return Policy(
        rules=tuple(rule for _, rule in rules),
        defaults=defaults,
        options=options,
        digest=text_digest,
        source=tree.file,
        warnings=tuple(advice.warnings),
    )


def _parse_defaults(node: Node | None, file: str, findings: Findings) -> Defaults:
    built_in = Defaults()
    if node is None or not _is_mapping(findings, "defaults", node):
        return built_in
    parts = findings.keys(node, ("tier", *_BLOCKS))
    tier = word(findings, "defaults.tier", parts["tier"], _TIERS) if "tier" in parts else None
    rate, blast, window = _parse_limits_and_window(parts, findings)
    return Defaults(
        tier=built_in.tier if tier is None else Tier(tier),
        rate_limit=rate or built_in.rate_limit,
        blast_radius=blast or built_in.blast_radius,
        window=window,
        where=f"defaults of {file}",
        shipped=built_in.shipped - parts.keys(),
    )


def _parse_rules(node: Node | None, findings: Findings) -> list[tuple[Node, Rule]]:
    if node is None:
        return []
    if not node.is_list:
        findings.problem(node, f"rules: {quoted(node)} is not a list of rules (write [] for none)")
        return []
    if len(node.items()) > MAX_RULES:
        findings.problem(node, f"rules: {len(node.items()):,} rules, the limit is {MAX_RULES:,}")
        return []
    read: list[tuple[Node, Rule]] = []
    for place, item in enumerate(node.items(), 1):
        for single in _expand_list_selectors(item):
            if (rule := _rule_of_list(single, place, findings)) is None:
                break
            if len(read) == MAX_RULES:
                findings.problem(item, f"rules: the lists expand to more than {MAX_RULES:,} rules; use patterns")
                return []
            read.append((item, rule))
    return read


def _expand_list_selectors(rule: Node) -> Iterator[Node]:
    """Yield one rule for each combination of the selectors that are lists."""
    if not rule.mapping:
        yield rule
        return
    choices = [
        [(key, item) for item in (value.items() if key.value in _SELECTORS and value.is_list else ()) or (value,)]
        for key, value in rule.pairs()
    ]
    for pairs in itertools.product(*choices):
        yield msgspec.structs.replace(rule, value=pairs)


def _rule_of_list(node: Node, place: int, findings: Findings) -> Rule | None:
    """Parse a rule, locating it by line, or by index if the policy was not read from a file."""
    if node.line:
        return _parse_rule(node, findings, where=node.where)
    own = Findings()
    rule = _parse_rule(node, own, where=f"{node.file} rule {place}")
    findings.problems += [
        Problem(problem.file, problem.line, f"rule {place}: {problem.reason}") for problem in own.problems
    ]
    return rule


def _parse_rule(node: Node, findings: Findings, *, where: str) -> Rule | None:
    """Parse one rule, or add its problems to `findings` and return None."""
    before = len(findings.problems)
    if not _is_mapping(findings, "a rule", node):
        return None
    parts = findings.keys(node, _RULE_KEYS)
    selectors = {name: _selector(findings, name, parts[name]) for name in _SELECTORS if name in parts}
    tier = word(findings, "tier", parts["tier"], _TIERS) if "tier" in parts else None
    if len(findings.problems) == before:  # a misspelt key already says what is missing
        if not selectors:
            findings.problem(node, 'the rule selects nothing: add a selector (kind: "*" matches every kind)')
        if tier is None:
            findings.problem(node, f"the rule has no tier: one of {', '.join(_TIERS)}")
    rate, blast, window = _parse_limits_and_window(parts, findings)
    approvers = read_approvers(findings, parts["approvers"]) if "approvers" in parts else None
    verified_on = _parse_verified_on(findings, parts["verified_on"], selectors) if "verified_on" in parts else None
    max_pending = _max_pending(findings, parts["max_pending"], selectors) if "max_pending" in parts else None
    final = _flag(findings, "final", parts["final"]) if "final" in parts else False
    if len(findings.problems) > before or tier is None:
        return None
    return Rule(
        **selectors,
        tier=Tier(tier),
        rate_limit=rate,
        blast_radius=blast,
        window=window,
        approvers=approvers,
        verified_on=verified_on,
        max_pending=max_pending,
        final=bool(final),
        where=where,
    )


def _max_pending(findings: Findings, node: Node, selectors: Mapping[str, str]) -> int | None:
    if not selectors.keys() & {"caller", "team"}:
        findings.problem(node, 'max_pending needs a caller or team selector (caller: "*" matches every caller)')
    return whole(findings, "max_pending", node, 1, MAX_USES)


def _parse_verified_on(findings: Findings, node: Node, selectors: Mapping[str, str]) -> VerifiedOn | None:
    if not Glob(selectors.get("kind") or "*").matches(Kind.DEPLOY):
        findings.problem(node, f"verified_on applies only to {Kind.DEPLOY}: give that kind a rule of its own")
    if not (node.mapping and node.pairs()):
        findings.problem(node, f"invalid verified_on: {quoted(node)}; expected {{group: NAME}} or {{target: GLOB}}")
        return None
    parts = findings.keys(node, ("target", "group"))
    return VerifiedOn(**{name: _selector(findings, name, part) for name, part in parts.items()})


def _selector(findings: Findings, name: str, node: Node) -> str:
    """Parse a selector: a glob for kind, target, caller and team, otherwise a keyword or name."""
    if name == "source":
        return word(findings, name, node, _SOURCES) or ""
    if name == "direction":
        return word(findings, name, node, ("up", "down")) or ""
    if node.value == "":
        findings.problem(node, f'{name}: an empty selection selects nothing: write "*" for all, or leave it out')
        return ""
    value = text(findings, name, node, longest=MAX_PATTERN)
    if value is None:
        return ""
    if name in ("group", "substrate"):
        problem = name_problem(value)
    elif value != value.strip() or not value.isprintable():
        problem = f"{quoted(node)} has blanks around it or characters that cannot be printed"
    elif Glob(value, sets=name != "caller").unclosed:
        problem = "a [ is never closed (write [[] for the character itself)"
    elif name == "team" and name_problem(re.sub(r"[*?]|\[.+?\]", "x", value)):
        problem = (
            f"{quoted(node)} can match no team, whose names have only letters, digits, '.', '_' and '-'; "
            "map a provider's group to a team in sso.yml"
        )
    else:
        problem = None
    if problem:
        findings.problem(node, f"{name}: {problem}")
    return value


def _parse_limits_and_window(parts: Mapping[str, Node], findings: Findings) -> _Blocks:
    rate = blast = window = None
    if "rate_limit" in parts and (figures := _parse_limit(findings, "rate_limit", parts["rate_limit"], "max")):
        rate = RateLimit(max=figures[0], window_s=figures[1])
    if "blast_radius" in parts and (
        figures := _parse_limit(findings, "blast_radius", parts["blast_radius"], "max_targets")
    ):
        blast = BlastRadius(max_targets=figures[0], window_s=figures[1])
    if "maintenance_window" in parts:
        window = read_window(parts["maintenance_window"], findings)
    return rate, blast, window


def _parse_limit(findings: Findings, name: str, node: Node, max_key: str) -> tuple[int, int] | None:
    """Return a limit block's `max_key` and `window_s` values, or None if the block is invalid."""
    example = f"{{{max_key}: 3, window_s: 3600}}"
    if not node.mapping:
        if node.value is None or node.value is False:
            findings.problem(node, f"{name}: a limit cannot be switched off, write a larger one, such as {example}")
        else:
            findings.problem(node, f"{name}: {quoted(node)} is not a valid limit, write one such as {example}")
        return None
    parts = findings.keys(node, (max_key, "window_s"))
    written = {key.value for key, _ in node.pairs() if isinstance(key.value, str)}
    for key in (max_key, "window_s"):
        if key not in written:
            findings.problem(node, f"{name} has no {key}; both are needed, such as {example}")
    figures = [
        whole(findings, f"{name}.{key}", parts[key], low, high)
        for key, low, high in ((max_key, 0, MAX_USES), ("window_s", 1, MAX_WINDOW_S))
        if key in parts
    ]
    count, window_s = figures if len(figures) == 2 else (None, None)
    return None if count is None or window_s is None else (count, window_s)


def _parse_options(node: Node | None, findings: Findings) -> Options:
    if node is None or not _is_mapping(findings, "options", node):
        return Options()
    values: dict[str, JsonValue] = {}
    for name, part in findings.keys(node, Options.__struct_fields__).items():
        if name in ("approval_expires_s", "event_max_age_s"):
            values[name] = whole(findings, f"options.{name}", part, 1, MAX_EXPIRY_S)
        elif name == "approval_warns_s":
            values[name] = whole(findings, f"options.{name}", part, 0, MAX_EXPIRY_S)
        else:
            values[name] = _flag(findings, f"options.{name}", part)
    return Options(**values)


def _is_mapping(findings: Findings, name: str, node: Node) -> bool:
    if not node.mapping:
        findings.problem(node, f"{name}: {quoted(node)} is not a mapping of keys to values")
    return node.mapping


def _flag(findings: Findings, name: str, node: Node) -> bool | None:
    if isinstance(node.value, bool):
        return node.value
    findings.problem(node, f"{name}: {quoted(node)} is neither true nor false")
    return None
