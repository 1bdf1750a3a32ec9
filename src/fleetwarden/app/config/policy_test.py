"""Offline policy evaluation: explain one request, or run a file of test cases.

It uses the same parser and decision function as a live plane. No store is opened, so the caller supplies budget usage.
"""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from fleetwarden.adapters.files.documents import Document, find_yaml, read_document, read_tree
from fleetwarden.adapters.files.registry import REGISTRY, load_fleet
from fleetwarden.app.plugins.substrates import providers
from fleetwarden.app.responses.rulings import ExplainedRuling
from fleetwarden.domain.errors import Misconfigured, Problem
from fleetwarden.domain.identifiers import JsonValue, Micros, plain
from fleetwarden.domain.policy import cases, lint
from fleetwarden.domain.policy import explain as explaining
from fleetwarden.domain.policy.cases import Case
from fleetwarden.domain.policy.command_cases import WHOLE_FLEET, declared_irreversible, read_command
from fleetwarden.domain.policy.document import SHIPPED, Policy
from fleetwarden.domain.policy.engine import Situation
from fleetwarden.domain.policy.explain import Explained
from fleetwarden.domain.policy.inputs import STAND_INS, Rows, micros_of, override_of, request_of, request_problem
from fleetwarden.domain.policy.parser import read_policy
from fleetwarden.domain.records import Record

Fleet = Mapping[str, Mapping[str, JsonValue]]


class Tried(Record):
    """Results of a cases file. `failed` lists each mismatch with file and line."""

    file: str
    policy: str
    passed: tuple[str, ...]
    failed: tuple[Problem, ...]
    warnings: tuple[Problem, ...] = ()


def policy_of(path: Path | None) -> Policy:
    """Load the policy at `path`, or the built-in one for None. Raises Misconfigured with every problem."""
    if path is None:
        return SHIPPED
    document = read_document(path, str(path))
    return read_policy(document.tree(), text_digest=document.fingerprint)


def policy_in(text: str, name: str) -> Policy:
    """Load a policy from its stored text. Raises Misconfigured."""
    return read_policy(Document(Path(name), name, data=text.encode()).tree(), text_digest="")


def known_services(folder: Path) -> dict[str, dict[str, JsonValue]]:
    """Return the service fields that rules and commands depend on, by service name.

    The result is empty if no service can be read from the folder.
    """
    fleet = load_fleet(folder, providers())
    return {
        service.name: {
            "group": service.group,
            "substrate": service.substrate,
            "replicas": service.replicas,
            "desired": service.desired.value,
            "fixed_count": service.scaling is None and not service.count_as_found,
            "mode": service.mode.value,
            "reversible": service.rollout.reversible,
        }
        for service in fleet.services.values()
    }


def explain(
    policy: Policy,
    fields: Mapping[str, JsonValue],
    *,
    fleet: Fleet,
    overrides: Sequence[Mapping[str, Any]] = (),
    at: str = "",
    as_action: bool = False,
) -> tuple[Explained, dict[str, JsonValue]]:
    """Explain the verdict on `fields` with unused budgets, and also return the completed request.

    `at` is an RFC 3339 time, or empty for now. Group and substrate default to those in `fleet`, and required params get
    placeholders. With `as_action`, a kind that commands have is taken for a custom kind of action.
    Raises Misconfigured for an invalid request, time or override.
    """
    known = fleet.get(str(fields["target"]), {})
    request = {name: value for name, value in fields.items() if value}
    for name in ("group", "substrate"):
        if name not in request and known.get(name):
            request[name] = known[name]
    rules = [rule for override in overrides if (rule := override_of(override)) is not None]
    try:
        command = None if as_action else read_command(request, _with_selectors(fleet, request))
    except ValueError as error:
        raise Misconfigured(f"the command cannot be read: {error}") from error
    if command is not None:
        explained = explaining.explain_command(policy, rules, command, Rows(()), _moment(at))
        return explained, {"kind": command.effects[0][1].kind, "params": {}, **request}
    request.pop("admin", None)  # policy treats an administrator's actions like anyone's
    stand_in = STAND_INS.get(str(fields["kind"]), {})
    params = fields.get("params")
    request["params"] = {**stand_in, **params} if isinstance(params, dict) else dict(stand_in)
    if (problem := request_problem(request)) is not None:
        raise Misconfigured(f"the request cannot be read: {problem}")
    action = request_of(request, {})
    situation = Situation(irreversible=declared_irreversible(action, fleet))
    explained = explaining.explain(policy, rules, action, Rows(()), situation, _moment(at))
    return explained, request


def described(explained: Explained, request: Mapping[str, JsonValue]) -> ExplainedRuling:
    """Serialise an explained ruling as a response, without implied kinds or a deferral."""
    ruling = explained.ruling
    return {
        "request": dict(request),
        "verdict": ruling.verdict.value,
        "code": ruling.code,
        "reason": ruling.reason,
        "rule": ruling.rule,
        "source": ruling.rule_source,
        "policy_digest": ruling.policy_digest,
        "numbers": dict(ruling.numbers),
        "approvers": "" if ruling.approvers is None else explained.approvers,
        "considered": [plain(candidate) for candidate in explained.considered],
        "implied": [],
        "deferred": "",
    }


def _with_selectors(fleet: Fleet, request: Mapping[str, JsonValue]) -> Fleet:
    """The fleet, where the request's group and substrate replace those of its target."""
    target = str(request["target"])
    given = {name: request[name] for name in ("group", "substrate") if name in request}
    return {**fleet, target: {**fleet[target], **given}} if target in fleet else fleet


def warnings_about(kind: str, target: str, fleet: Fleet) -> list[str]:
    """Warn about a mistyped kind or unknown target."""
    unknown = fleet and target not in (*fleet, WHOLE_FLEET)
    message = f"{target!r} is not in {REGISTRY}: its group and substrate come only from --group and --substrate"
    return [warning for warning in (lint.mistyped_kind(kind), message if unknown else "") if warning]


def _moment(at: str) -> Micros:
    try:
        return micros_of(at or datetime.now(UTC))
    except (ValueError, OverflowError) as error:
        raise Misconfigured(f"{at!r} is not a valid time", hint="such as 2026-12-24T23:30:00Z") from error


def try_cases(path: Path, *, policy: Path | None, folder: Path) -> Tried:
    """Test a policy against the cases in `path`.

    Uses `policy` if given, else the one that the cases file names, else the folder's `policy.yml`. Raises Misconfigured
    if the cases or the policy are invalid.
    """
    read = cases.read_cases(read_tree(path, str(path)), known_services(folder))
    if policy is None and read.policy:
        policy = path.parent / read.policy
        if not policy.exists():
            raise Misconfigured(f"{path} names the policy {read.policy}, and there is no {policy}")
    if policy is None and find_yaml(folder / "policy.yml").exists():
        policy = find_yaml(folder / "policy.yml")
    used = policy_of(policy)
    results = [(case, *cases.judge(used, case)) for case in read.cases]
    return Tried(
        file=str(path),
        policy=used.source,
        passed=tuple(_name(case) for case, _, problem in results if problem is None),
        failed=tuple(problem for _, _, problem in results if problem is not None),
        warnings=tuple(warning for case, ruling, _ in results if (warning := cases.warning_about(used, case, ruling))),
    )


def _name(case: Case) -> str:
    return case.name
