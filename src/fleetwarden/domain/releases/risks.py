"""The risks for which a request requires approval, whatever its tier. Pure."""

from fleetwarden.domain.actions import ActionApproval, ActionDecision, ActionRequest, Kind
from fleetwarden.domain.policy.engine import BUILT_IN, UNCONFIRMED
from fleetwarden.domain.releases.history import APPROVAL


def risk_of(request: ActionRequest) -> str:
    """Return the risk that the request's evidence names, or ""."""
    facts = request.evidence.facts
    return str(facts.get(APPROVAL) or (facts.get("unconfirmed", "") if request.kind == Kind.DEPLOY else ""))


def approval_obstacle(approval: ActionApproval, decision: ActionDecision) -> str:
    """Return what an approver has to weigh, such as a risk or a limit, or "" if only the rule's tier requires that."""
    is_by_tier = decision.code == "tier" and decision.rule_source != BUILT_IN
    return risk_of(approval.request) if is_by_tier or decision.rule == UNCONFIRMED else approval.reason
