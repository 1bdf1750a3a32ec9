"""The response that explains the gate's ruling on a request."""

from typing import Any, TypedDict


class ImpliedKind(TypedDict):
    """Another kind under which policy judges the request, as a scale to 0 is also a stop."""

    kind: str
    why: str
    considered: list[dict[str, Any]]


class ExplainedRuling(TypedDict):
    """`considered` has the matching rules. `deferred` is why the request would wait whatever policy allows, or ""."""

    request: dict[str, Any]
    verdict: str
    code: str
    reason: str
    rule: str
    source: str
    policy_digest: str
    numbers: dict[str, Any]
    approvers: str
    considered: list[dict[str, Any]]
    implied: list[ImpliedKind]
    deferred: str
