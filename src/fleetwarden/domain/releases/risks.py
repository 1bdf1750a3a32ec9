"""The risks for which a request requires approval, whatever its tier. Pure."""

from fleetwarden.domain.actions import ActionApproval, ActionDecision, ActionRequest, Kind
from fleetwarden.domain.policy.engine import BUILT_IN, UNCONFIRMED
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.releases.history import APPROVAL


def risk_of(request: ActionRequest) -> str:
    """Return the risk that the request's evidence names, or ""."""
    facts = request.evidence.facts
    return str(facts.get(APPROVAL) or (facts.get("unconfirmed", "") if request.kind == Kind.DEPLOY else ""))


def approval_obstacle(approval: ActionApproval, decision: ActionDecision) -> str:
    """Return what an approver has to weigh, such as a risk or a limit, or "" if only the rule's tier requires that."""
    is_by_tier = decision.code == "tier" and decision.rule_source != BUILT_IN
    return _risks_of_all(approval.request) if is_by_tier or decision.rule == UNCONFIRMED else approval.reason


def _risks_of_all(request: ActionRequest) -> str:
    """Return the request's risk, and those of the other members that its approval covers."""
    own, application = risk_of(request), application_of(request)
    members = () if application is None else application.members
    others = (each for each in members if each.name != request.target and each.unconfirmed not in own)
    return "; and ".join(filter(None, (own, *(f"for {each.name}, {each.unconfirmed}" for each in others))))
