"""Responses for policy suggestions."""

from typing import Literal, TypedDict


class PolicyFinding(TypedDict):
    """The evidence about some requests. `rule` is in policy file syntax, or null with a `reason`."""

    change: Literal["loosen", "tighten", "keep"]
    kind: str
    target: str
    targets: list[str]
    source: str
    caller: str | None
    direction: str | None
    rule: str | None
    reason: str | None
    evidence: str
    count: int
    rejected: int
    healthy: int
    failed: int
    waited_s: int


class PolicyReplay(TypedDict):
    """The recorded decisions under the patched policy."""

    approvals: int
    approvals_removed: int
    rejected_allowed: int
    loosened: int
    tightened: int
    unchanged: int
    skipped: int


class PatchEffect(TypedDict):
    """The recorded decisions that the patched policy and the policy in force would decide differently."""

    approvals_removed: int
    tightened: int
    rejected_allowed: int


class SuggestionReport(TypedDict):
    """`patch`, `replay` and `effect` are null if no rule is suggested."""

    at: str
    policy_digest: str
    decisions: int
    summary: str
    findings: list[PolicyFinding]
    patch: str | None
    replay: PolicyReplay | None
    effect: PatchEffect | None


class PolicySuggestions(TypedDict):
    """The latest report on the policy in force, and the progress (0 to 1) of a running analysis."""

    running: bool
    progress: float
    error: str | None
    report: SuggestionReport | None
