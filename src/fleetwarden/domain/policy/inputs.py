"""Converts plain requests, ledger rows and timestamps to records for offline policy evaluation.

Used by `fleetwarden.policy.evaluate`, `policy explain` and `policy test`. Invalid input raises.
"""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from fleetwarden.domain.actions import ActionRequest, Kind, Source, Verdict
from fleetwarden.domain.identifiers import JsonValue, Micros, instant
from fleetwarden.domain.policy.budgets import SHARED, Accounts, Use
from fleetwarden.domain.policy.parser import read_override
from fleetwarden.domain.policy.rules import Rule
from fleetwarden.domain.wall_time import from_wall

ALLOWED = frozenset({Verdict.ALLOW, Verdict.ALLOW_NOTIFY})
STAND_INS: Mapping[str, dict[str, JsonValue]] = {Kind.SCALE: {"replicas": 1}, Kind.DEPLOY: {"version": "any"}}
REQUEST_KEYS = frozenset(
    {"kind", "target", "params", "source", "group", "substrate", "direction", "dry_run"}
    | {"caller", "requested_by", "token", "teams"}  # `caller` stands for both the person and the token
    | {"reason", "idempotency_key"}  # attribution only; rules ignore them
)


class Rows:
    """Plain ledger rows (`kind`, `target`, `verdict`, `at`, optionally `dry_run`) as a budget ledger.

    A row with a `caller` belongs to that caller's own budgets.
    """

    def __init__(self, rows: Sequence[Mapping[str, Any]], accounts: Accounts = SHARED) -> None:
        self._rows = rows
        self._uses: list[tuple[str, bool, Use]] = []
        for seq, row in enumerate(rows):
            if Verdict(row["verdict"]) in ALLOWED and (accounts is None or row.get("caller", "") in accounts):
                use = Use(decision_seq=seq, target=str(row["target"]), at=micros_of(row["at"]))
                self._uses.append((str(row["kind"]), bool(row.get("dry_run", False)), use))
        self._uses.sort(key=lambda entry: entry[2].at, reverse=True)

    def of_accounts(self, accounts: Accounts) -> Rows:
        return Rows(self._rows, accounts)

    def uses(self, kind: str, target: str, since: Micros, *, dry_run: bool, limit: int) -> Sequence[Use]:
        found = [use for use in self._of(kind, since, dry_run) if use.target == target]
        return found[:limit]

    def targets(self, kind: str, since: Micros, *, dry_run: bool) -> Sequence[Use]:
        newest: dict[str, Use] = {}
        for use in self._of(kind, since, dry_run):
            newest.setdefault(use.target, use)
        return tuple(newest.values())

    def _of(self, kind: str, since: Micros, dry_run: bool) -> list[Use]:
        return [use for at_kind, dry, use in self._uses if at_kind == kind and dry is dry_run and use.at > since]


def request_problem(request: object) -> str | None:
    """Why a plain request cannot be read at all, or None."""
    if not isinstance(request, Mapping):
        return f"expected a mapping with kind and target, not {type(request).__name__}"
    unknown = sorted(str(key) for key in request if key not in REQUEST_KEYS)
    if unknown:
        return f"unknown key {unknown[0]!r}; it may have {', '.join(sorted(REQUEST_KEYS))}"
    missing = [key for key in ("kind", "target") if key not in request]
    if missing:
        return f"it has no {missing[0]}"
    if not isinstance(request.get("dry_run", False), bool):
        return "dry_run must be true or false"
    teams = request.get("teams", ())
    if not isinstance(teams, (list, tuple)) or not all(isinstance(team, str) for team in teams):
        return "teams must be a list of names"
    return None


def request_of(request: Mapping[str, JsonValue], fleet: Mapping[str, Mapping[str, JsonValue]]) -> ActionRequest:
    """Convert a validated plain request. If `fleet` knows the target, its attributes take precedence."""
    target, params = request["target"], request.get("params", {})
    known = fleet.get(target) if isinstance(target, str) else None
    attributes: Mapping[str, JsonValue] = request if known is None else known  # a request cannot override the fleet
    return ActionRequest(
        kind=request["kind"],
        target=target,
        params={} if params is None else params,
        source=request.get("source", Source.API.value),
        requested_by=str(request.get("requested_by", request.get("caller", ""))),
        token=str(request.get("token", request.get("caller", ""))),
        teams=tuple(request.get("teams", ())),
        aliases=tuple(request.get("aliases", ())),
        reason=str(request.get("reason", "")),
        key="",
        group=attributes.get("group") or "",
        substrate=attributes.get("substrate") or "",
        direction=request.get("direction") or _direction(request, known or {}),
        dry_run=request.get("dry_run", False),
    )


def _direction(request: Mapping[str, JsonValue], known: Mapping[str, JsonValue]) -> JsonValue:
    """Return the scale direction from the params, or else derive it from the counts."""
    params = request.get("params")
    if request["kind"] != Kind.SCALE or not isinstance(params, Mapping):
        return ""
    if "direction" in params:
        return params["direction"]
    wanted, current = params.get("replicas"), params.get("from_replicas", known.get("replicas"))
    if type(wanted) is not int or type(current) is not int or wanted == current:
        return ""
    return "up" if wanted > current else "down"


def override_of(stored: Mapping[str, JsonValue]) -> Rule | None:
    """Parse a stored override with its `id` into a rule, or return None if it is inactive.

    Raises KeyError or Misconfigured.
    """
    rule = {key: value for key, value in stored.items() if key not in ("id", "active")}
    return read_override(str(stored["id"]), rule, active=stored.get("active", True) is not False)


def micros_of(when: datetime | str) -> Micros:
    """A time as microseconds; without a zone it is UTC.  Raises ValueError, AttributeError, TypeError."""
    moment = datetime.fromisoformat(when) if isinstance(when, str) else when
    return from_wall(instant(moment if moment.tzinfo is not None else moment.replace(tzinfo=UTC)))
