"""Whether to offer a person an approval.  The vote itself is checked again when it is cast."""

from fleetwarden.app.auth.identity import Caller
from fleetwarden.app.responses import core
from fleetwarden.domain.actions import Needed
from fleetwarden.domain.policy.approvers import vote_problem


def grant_refusal(caller: Caller, approval: core.Approval, *, allow_self_approval: bool) -> str | None:
    """Return why an approver's vote in favour would be refused, or None."""
    if approval["requested_by"] == caller.person and not allow_self_approval:
        return "you requested it, and policy.yml does not set options.allow_self_approval"
    if any(vote["by"] == caller.person for vote in approval["votes"]):
        return "you have already voted on it"
    needed = approval["needed"]
    also = tuple(Needed(teams=tuple(part["teams"])) for part in needed.get("also", ()))
    return vote_problem(Needed(teams=tuple(needed["teams"]), nobody=needed["nobody"], also=also), caller.teams)
