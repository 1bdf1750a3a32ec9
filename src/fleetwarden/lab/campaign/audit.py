"""Audits a campaign by comparing the substrate's own log and state with the ledger and the expected outcomes."""

import json
from collections import Counter, defaultdict
from collections.abc import Iterable
from typing import Any

import msgspec

from fleetwarden.lab.campaign.fleet import EXPECTED, SimulatedFleet
from fleetwarden.ledger_verifier import Verifier

EXAMPLES_MAX = 5


class Audit(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a campaign's audit.

    `violations` has a count for every check, and `examples` has the first few violations of each failed check.
    """

    calls: dict[str, int]
    violations: dict[str, int]
    examples: dict[str, list[str]]
    ledger_rows: int
    ledger_digest: str

    @property
    def passed(self) -> bool:
        return not any(self.violations.values())


def audit(fleet: SimulatedFleet, export: Iterable[Any]) -> Audit:
    """Check the substrate's calls and state against the ledger and the expected outcomes.

    `export` is the plane's sealed ledger, as export items.
    """
    verifier = Verifier()
    allowed: dict[int, tuple[str, str, str]] = {}
    executed: Counter[Any] = Counter()
    for item in export:
        verifier.take(item)
        row = item.get("row") if item["type"] == "entry" else None
        if row and item["kind"] == "decisions" and row["verdict"] in ("allow", "allow_notify"):
            allowed[row["seq"]] = (row["target"], row["kind"], json.loads(row["request"])["key"])
        elif row and item["kind"] == "executions":
            executed[allowed.get(row["decision_seq"])] += 1
    report = verifier.end()
    calls: Counter[Any] = Counter(
        (call.target, call.kind, call.key) for call in fleet.substrate.log if call.what == "called"
    )
    kinds: dict[str, list[str]] = defaultdict(list)
    for target, kind, _ in calls:
        kinds[target].append(kind)
    expected = ((name, EXPECTED[fleet.incidents.get(name)]) for name in fleet.names)
    wrong_calls, wrong_state = [], []
    for name, outcome in expected:
        if tuple(kinds.get(name, ())) != outcome.calls:
            wrong_calls.append(f"{name}: {kinds.get(name)} after {fleet.incidents.get(name)}")
        state = sum(fleet.substrate.instances(name).values()), set(fleet.substrate.versions(name).values())
        if state != (outcome.replicas, {outcome.version}):
            wrong_state.append(f"{name}: {state} after {fleet.incidents.get(name)}")
    found: dict[str, list[Any]] = {
        "every call was allowed by a sealed decision": list(calls.keys() - allowed.values()),
        "no action was called twice": [call for call, count in calls.items() if count > 1],
        "calls and recorded outcomes match": [*(calls - executed), *(executed - calls)],
        "every service received exactly the expected calls": wrong_calls,
        "every service ended in the expected state": wrong_state,
        "the ledger verifies": [*report.told, *report.tail],
    }
    return Audit(
        calls=dict(Counter(kind for _, kind, _ in calls)),
        violations={check: len(cases) for check, cases in found.items()},
        examples={check: list(map(str, cases[:EXAMPLES_MAX])) for check, cases in found.items() if cases},
        ledger_rows=report.sealed,
        ledger_digest=report.newest,
    )
