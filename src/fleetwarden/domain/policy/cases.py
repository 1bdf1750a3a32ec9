"""Policy test cases: requests, their context and the expected verdicts.

Parsing is strict, so a misspelt expectation cannot pass unchecked. Cases are evaluated by the same function as on a
live plane.
"""

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from fleetwarden.domain.actions import ACTUATED_KINDS, ActionRequest, Source, Verdict
from fleetwarden.domain.errors import FleetError, Problem
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros, moment
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import is_version_1, number, quoted, text, whole, word
from fleetwarden.domain.policy import engine as policies
from fleetwarden.domain.policy.budgets import MAX_USES
from fleetwarden.domain.policy.command_cases import CommandCase, declared_irreversible, judge_command, read_command
from fleetwarden.domain.policy.document import Policy
from fleetwarden.domain.policy.engine import Ruling, Situation
from fleetwarden.domain.policy.inputs import Rows, micros_of, override_of, request_of, request_problem
from fleetwarden.domain.policy.rules import Rule
from fleetwarden.domain.records import Record

CASES_MAX = 10_000
AGO_MAX_S = 366 * 86_400
TEXT_MAX = 512
_KEYS = ("version", "policy", "now", "fleet", "cases")
_CASE_KEYS = ("name", "request", "ledger", "now", "freeze", "storm", "min_healthy", "pending", "overrides", "expect")
_ROW_KEYS = ("kind", "target", "verdict", "at", "ago_s", "dry_run", "caller")
_EXPECT_KEYS = ("verdict", "code", "rule", "source")
_CODES = (
    "structure",
    "freeze",
    "tier",
    "rate",
    "storm",
    "min_healthy",
    "blast",
    "window",
    "pending",
    "mode",
    "ok",
    "error",
)
_CALLER_KEYS = ("caller", "requested_by", "token", "teams")
_FLEET_KEYS = ("group", "substrate", "replicas", "desired", "fixed_count", "mode", "reversible")
Fleet = Mapping[str, Mapping[str, JsonValue]]


class Case(Record):
    """A request with its context, expected result and source location."""

    name: str
    file: str
    line: int
    request: ActionRequest
    ledger: Rows
    overrides: tuple[Rule, ...]
    situation: Situation
    now: Micros
    expect: dict[str, str]
    command: CommandCase | None = None  # `request` is then that of its first effect


class CasesFile(Record):
    """A parsed file of policy test cases.

    `policy` is the path of the policy under test, as written (relative to the cases file), or empty.
    """

    policy: str
    cases: tuple[Case, ...]


def read_cases(tree: Node, fleet: Fleet) -> CasesFile:
    """Parse a cases file. `fleet` is used unless the file defines its own.

    Raises Misconfigured listing every problem with file and line.
    """
    findings = Findings()
    read = _read_cases_file(tree, fleet, findings)
    findings.raise_if_any(f"{tree.file} is not a valid cases file")
    assert read is not None
    return read


def judge(policy: Policy, case: Case) -> tuple[Ruling, Problem | None]:
    """Evaluate a case. Return the ruling, and the mismatch if it is not as expected."""
    if case.command is None:
        ruling = policies.decide(policy, case.overrides, case.request, case.ledger, case.situation, case.now)
    else:
        _, ruling = judge_command(policy, case.overrides, case.command, case.ledger, case.situation, case.now)
    got = {"verdict": ruling.verdict.value, "code": ruling.code, "rule": ruling.rule, "source": ruling.rule_source}
    mismatches = [name for name, wanted in case.expect.items() if not _meets_expectation(name, wanted, got[name])]
    if not mismatches:
        return ruling, None
    wanted = ", ".join(f"{name} {case.expect[name]}" for name in mismatches)
    found = ", ".join(f"{name} {got[name]}" for name in mismatches)
    reason = f"{case.name}: expected {wanted}; got {found} ({ruling.rule_source}: {ruling.rule}): {ruling.reason}"
    return ruling, Problem(case.file, case.line, reason)


def warning_about(policy: Policy, case: Case, ruling: Ruling) -> Problem | None:
    """Return a warning if a case's verdict is due to a malformed request or an unrealistic source."""
    if ruling.code == "structure":
        reason = f"{case.name}: no rule was tested: {ruling.reason}; correct the request, or expect code: structure"
        return Problem(case.file, case.line, reason) if case.expect == {"verdict": Verdict.DENY.value} else None
    if case.request.source == Source.API and case.request.kind in ACTUATED_KINDS:
        real, _ = judge(policy, replace(case, request=replace(case.request, source=Source.OPERATOR)))
        if real.verdict is not ruling.verdict:
            reason = f"a real caller would get {real.verdict.value} ({real.rule_source}); set the request's source"
            return Problem(case.file, case.line, f"{case.name}: {reason} to operator or a controller")
    return None


def _meets_expectation(name: str, wanted: str, got: str) -> bool:
    """Whether a field of the ruling has the value that the case expects.

    A rule may be named by its beginning: `restart_service web-*` for `restart_service web-*, auto, rate …`. A source
    may have more or fewer folders in front: they depend on where the command is run.
    """
    if name == "source" and (got.endswith(f"/{wanted}") or wanted.endswith(f"/{got}")):
        return True
    return got == wanted or (name == "rule" and got.startswith(f"{wanted}, "))


def _read_cases_file(tree: Node, fleet: Fleet, findings: Findings) -> CasesFile | None:
    if not tree.mapping:
        findings.problem(tree, f"the file contains {tree.shape}: expected a mapping with the keys {', '.join(_KEYS)}")
        return None
    parts = findings.keys(tree, _KEYS)
    version = parts.get("version")
    if version is not None and not is_version_1(version):
        findings.problem(version, f"version: {quoted(version)} is not 1, the only version that this release reads")
    policy = text(findings, "policy", parts["policy"], longest=TEXT_MAX) if "policy" in parts else ""
    usual = _read_time(findings, parts["now"]) if "now" in parts else None
    known = _read_fleet(parts["fleet"], findings) if "fleet" in parts else fleet
    listed = parts.get("cases")
    if listed is None or not listed.is_list or not listed.items():
        findings.problem(listed or tree, "cases: at least one case is needed, as a list")
        return None
    if len(listed.items()) > CASES_MAX:
        findings.problem(listed, f"cases: {len(listed.items()):,} cases, the limit is {CASES_MAX:,}")
        return None
    read = [_read_case(item, place, usual, known, findings) for place, item in enumerate(listed.items(), 1)]
    return CasesFile(policy=policy or "", cases=tuple(case for case in read if case is not None))


def _read_fleet(node: Node, findings: Findings) -> dict[str, dict[str, JsonValue]]:
    if not node.mapping:
        findings.problem(node, "fleet: expected a mapping of service names to {group, substrate, replicas}")
        return {}
    found: dict[str, dict[str, JsonValue]] = {}
    for key, value in node.pairs():
        if value.mapping:
            fields = findings.keys(value, _FLEET_KEYS)
            if "reversible" in fields and not isinstance(fields["reversible"].value, bool):
                findings.problem(fields["reversible"], "reversible: true or false")
            found[str(key.value)] = {name: field.value for name, field in fields.items()}
        else:
            findings.problem(value, f"fleet: {quoted(key)} is {value.shape}, expected a mapping")
    return found


def _read_case(node: Node, place: int, usual: Micros | None, fleet: Fleet, findings: Findings) -> Case | None:
    before = len(findings.problems)
    if not node.mapping:
        findings.problem(node, f"a case must be a mapping, not {node.shape}")
        return None
    parts = findings.keys(node, _CASE_KEYS)
    name = text(findings, "name", parts["name"], longest=TEXT_MAX) if "name" in parts else f"case {place}"
    now = _read_time(findings, parts["now"]) if "now" in parts else usual
    if now is None and len(findings.problems) == before:
        findings.problem(node, "now: no time, neither in the case nor in the file (such as 2026-12-02T12:00:00Z)")
    expect = _read_expectation(parts.get("expect"), node, findings)
    subject = _read_request(parts.get("request"), node, fleet, findings)
    command, request = (subject, subject.effects[0][1]) if isinstance(subject, CommandCase) else (None, subject)
    overrides = _read_overrides(parts.get("overrides"), findings)
    fields = {
        key: text(findings, key, parts[key], longest=TEXT_MAX) or ""
        for key in ("freeze", "storm", "min_healthy")
        if key in parts
    }
    pending = whole(findings, "pending", parts["pending"], 0, MAX_USES) if "pending" in parts else 0
    if request is None or now is None:
        return None
    ledger = _read_ledger_rows(parts.get("ledger"), request, now, findings)
    if len(findings.problems) > before:
        return None
    freeze = fields.pop("freeze", "")
    situation = Situation(freezes=(freeze,) if freeze else (), pending=pending or 0, **fields)
    return Case(
        name=name or "",
        file=node.file,
        line=node.line,
        request=request,
        ledger=ledger,
        overrides=overrides,
        situation=replace(situation, irreversible=declared_irreversible(request, fleet)),
        now=now,
        expect=expect,
        command=command,
    )


def _read_time(findings: Findings, node: Node) -> Micros | None:
    try:
        return micros_of(str(node.value))
    except ValueError, OverflowError:
        findings.problem(node, f"{quoted(node)} is not a valid time, write one such as 2026-12-02T12:00:00Z")
        return None


def _read_expectation(node: Node | None, case: Node, findings: Findings) -> dict[str, str]:
    if node is None or not node.mapping:
        findings.problem(node or case, "expect: is missing, such as {verdict: allow}")
        return {}
    parts = findings.keys(node, _EXPECT_KEYS)
    found: dict[str, str] = {}
    for name, value in parts.items():
        known = {"verdict": tuple(verdict.value for verdict in Verdict), "code": _CODES}.get(name)
        read = word(findings, name, value, known) if known else text(findings, name, value, longest=TEXT_MAX)
        found[name] = read or ""
    if not parts:
        findings.problem(node, f"expect: is empty: name any of {', '.join(_EXPECT_KEYS)}")
    return found


def _read_request(
    node: Node | None, case: Node, fleet: Fleet, findings: Findings
) -> ActionRequest | CommandCase | None:
    if node is None:
        findings.problem(case, "request: is missing, such as {kind: restart_service, target: web}")
        return None
    value = node.plain()
    try:
        if isinstance(value, Mapping) and (command := read_command(value, fleet)) is not None:
            return command
    except ValueError as error:
        findings.problem(node, f"request: {error}")
        return None
    if (problem := request_problem(value)) is not None:
        findings.problem(node, f"request: {problem}")
        return None
    try:
        of_caller = value.keys() & _CALLER_KEYS and str(value["kind"]) in ACTUATED_KINDS
        return request_of({"source": Source.OPERATOR.value, **value} if of_caller else value, fleet)
    except (TypeError, ValueError) as error:
        findings.problem(node, f"request: cannot be read ({error})")
        return None


def _read_overrides(node: Node | None, findings: Findings) -> tuple[Rule, ...]:
    if node is None:
        return ()
    if not node.is_list:
        findings.problem(node, "overrides: a list of rules, each with an id")
        return ()
    rules: list[Rule] = []
    for item in node.items():
        value: Any = item.plain()
        try:
            rule = override_of(value)
        except KeyError, TypeError, AttributeError:
            findings.problem(item, "overrides: expected a rule as in a policy file, with an id")
        except FleetError as error:
            findings.problem(item, f"overrides: {error}")
        else:
            rules += [rule] if rule is not None else []
    return tuple(rules)


def _read_ledger_rows(node: Node | None, request: ActionRequest, now: Micros, findings: Findings) -> Rows:
    """Parse a case's ledger rows, which default to the request's kind and target and to `allow`."""
    if node is not None and not node.is_list:
        findings.problem(node, "ledger: a list of rows, such as {ago_s: 600}")
        return Rows(())
    rows: list[dict[str, Any]] = []
    for item in node.items() if node is not None else ():
        if not item.mapping:
            findings.problem(item, f"ledger: a row must be a mapping, not {item.shape}")
            continue
        parts = findings.keys(item, _ROW_KEYS)
        row: dict[str, Any] = {"kind": request.kind, "target": request.target, "verdict": "allow"}
        for name in ("kind", "target", "caller"):
            if name in parts:
                row[name] = text(findings, name, parts[name], longest=TEXT_MAX) or ""
        if "verdict" in parts:
            row["verdict"] = word(findings, "verdict", parts["verdict"], tuple(Verdict)) or Verdict.DENY
        row["dry_run"] = request.dry_run if "dry_run" not in parts else parts["dry_run"].value
        if not isinstance(row["dry_run"], bool):
            findings.problem(parts["dry_run"], "dry_run: true or false")
        row["at"] = _row_time(item, parts, now, findings)
        rows.append(row)
    return Rows(rows)


def _row_time(item: Node, parts: Mapping[str, Node], now: Micros, findings: Findings) -> Any:
    if ("at" in parts) == ("ago_s" in parts):
        findings.problem(item, "ledger: a row needs a time: either at, or ago_s (seconds before now)")
        return moment(now)
    if "at" in parts:
        return moment(_read_time(findings, parts["at"]) or now)
    return moment(now - int((number(findings, "ago_s", parts["ago_s"], 0, AGO_MAX_S) or 0) * SECOND))
