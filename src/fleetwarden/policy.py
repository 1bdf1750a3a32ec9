"""Public API for evaluating an action policy without a plane, a store or a clock.

`evaluate` takes and returns plain values, for use in a notebook, a test or a pipeline. `ActionPolicy` makes the same
decision on typed records. Both wrap `fleetwarden.domain.policy.engine`, which the live plane also uses. Invalid input
results in a denial.
"""

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any

import msgspec

from fleetwarden.adapters.files import yaml_tree
from fleetwarden.domain.actions import (
    ActionApproval,
    ActionDecision,
    ActionRequest,
    Tier,
    Verdict,
)
from fleetwarden.domain.errors import FleetError, Misconfigured
from fleetwarden.domain.identifiers import JsonValue, Micros, digest
from fleetwarden.domain.parsing.nodes import Node, located
from fleetwarden.domain.policy.budgets import BudgetLedger
from fleetwarden.domain.policy.document import SHIPPED, Policy
from fleetwarden.domain.policy.engine import Ruling, Situation, decide, refuse
from fleetwarden.domain.policy.inputs import Rows, micros_of, override_of, request_of, request_problem
from fleetwarden.domain.policy.parser import read_policy
from fleetwarden.domain.policy.rules import Rule

__all__ = [
    "SHIPPED",
    "ActionApproval",
    "ActionDecision",
    "ActionPolicy",
    "ActionRequest",
    "Policy",
    "Ruling",
    "Tier",
    "Verdict",
    "evaluate",
]

FILE = "policy"  # the file name in findings about a policy that was passed as a value


def evaluate(
    policy: str | Mapping[str, JsonValue],
    request: Mapping[str, JsonValue],
    *,
    ledger: Sequence[Mapping[str, Any]] = (),
    fleet: Mapping[str, Mapping[str, JsonValue]] = {},
    now: datetime,
    overrides: Sequence[Mapping[str, JsonValue]] = (),
    freezes: Sequence[str] = (),
) -> dict[str, JsonValue]:
    """Evaluate `request` against `policy` (YAML text or the equivalent mapping) at `now`.

    `request` has kind and target, and optionally params, source (default `api`), direction and dry_run. Its group and
    substrate come from `fleet` (name → group, owner, status, substrate, replicas) if the target is listed there.
    `ledger` lists earlier decisions as {kind, target, verdict, at, dry_run?}; the allowed ones count against budgets.
    `overrides` lists stored overrides as {id, active?, and the rule's keys}. `freezes` lists freeze descriptions; any
    entry freezes everything. Times are aware datetimes or RFC 3339 text; one without a zone is taken as UTC.

    Returns {verdict, code, reason, rule, source, policy_digest, numbers, queued_by, notify}. If the policy is invalid,
    `error` gives the cause and the built-in policy decides. Any other invalid input results in a denial.
    """
    error = ""
    in_force = SHIPPED
    try:
        in_force = _policy(policy)
    except Misconfigured as invalid:
        error = str(invalid)
    answer = _ruling_as_json(_evaluate_request(in_force, request, ledger, fleet, now, overrides, freezes))
    return answer | {"error": error} if error else answer


class ActionPolicy:
    """A parsed policy, with the stored overrides that take precedence over it."""

    def __init__(self, policy: Policy = SHIPPED, overrides: Sequence[Rule] = ()) -> None:
        self.policy = policy
        self.overrides = tuple(overrides)

    @classmethod
    def from_text(cls, text: str, file: str = FILE) -> ActionPolicy:
        """Read YAML text.  Raises Misconfigured naming every problem with `file` and line."""
        return cls(_read_text(text, file))

    def decide(
        self, request: ActionRequest, ledger: BudgetLedger, now: Micros, situation: Situation | None = None
    ) -> Ruling:
        """Decide a request against the ledger's budgets. Never raises: an internal error results in a denial."""
        return decide(self.policy, self.overrides, request, ledger, situation or Situation(), now)

    def option(self, name: str, default: JsonValue = None) -> JsonValue:
        """Return one of the file's `options:`, or `default` for an unknown option."""
        try:
            return self.policy.option(name)
        except KeyError:
            return default


def _policy(policy: str | Mapping[str, JsonValue]) -> Policy:
    if isinstance(policy, str):
        return _read_text(policy, FILE)
    try:
        tree, text_digest = located(dict(policy), FILE), digest(policy)
    except (TypeError, ValueError, RecursionError, OverflowError, msgspec.MsgspecError) as error:
        raise Misconfigured(f"the policy is not a plain mapping ({type(error).__name__}: {error})") from error
    return read_policy(tree, text_digest=text_digest)


def _read_text(text: str, file: str) -> Policy:
    tree: Node = yaml_tree.parse(text, file)
    return read_policy(tree, text_digest=digest(text.encode("utf-8", "surrogatepass")))


def _evaluate_request(
    policy: Policy,
    request: Mapping[str, JsonValue],
    ledger: Sequence[Mapping[str, Any]],
    fleet: Mapping[str, Mapping[str, JsonValue]],
    now: datetime,
    overrides: Sequence[Mapping[str, JsonValue]],
    freezes: Sequence[str],
) -> Ruling:
    if (problem := request_problem(request)) is not None:
        return refuse(policy, "structure", f"denied, the request is malformed: {problem}")
    try:
        rows, at = Rows(ledger), micros_of(now)
        rules = [rule for override in overrides if (rule := override_of(override)) is not None]
        parsed = request_of(request, fleet)
        situation = Situation(freezes=tuple(freezes))
    except (KeyError, TypeError, ValueError, AttributeError, OverflowError, FleetError) as error:
        cause = f"{type(error).__name__}: {error}"
        return refuse(policy, "error", f"denied, the request's context cannot be read ({cause})")
    return decide(policy, rules, parsed, rows, situation, at)


def _ruling_as_json(ruling: Ruling) -> dict[str, JsonValue]:
    return {
        "verdict": ruling.verdict.value,
        "code": ruling.code,
        "reason": ruling.reason,
        "rule": ruling.rule,
        "source": ruling.rule_source,
        "policy_digest": ruling.policy_digest,
        "numbers": dict(ruling.numbers),
        "queued_by": list(ruling.queued_by),
        "notify": ruling.notify,
    }
