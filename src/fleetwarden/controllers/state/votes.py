"""Keeps the votes on open approvals in step with revoked tokens and with the approvers in force.

A withdrawn vote stays in the ledger, and its voter may vote again. Callers hold the exclusive admission lock.
"""

from collections.abc import Collection, Sequence

from fleetwarden.domain.actions import ActionApproval, Needed
from fleetwarden.domain.lifecycles import OPEN_APPROVALS
from fleetwarden.domain.policy.approvers import counted
from fleetwarden.ports.stores import StoredToken, Tx


def withdraw_votes_of(tx: Tx, revoked: Sequence[StoredToken], by: str) -> None:
    """Withdraw the votes that were cast with these revoked tokens.

    A vote from a release that did not record its token is matched by its person.
    """
    names, persons = {token.name for token in revoked}, {token.person for token in revoked}
    for approval in tx.approvals.in_state(*OPEN_APPROVALS):
        voters = [
            vote.by
            for vote, token in zip(approval.votes, approval.vote_tokens, strict=True)
            if token in names or (not token and vote.by in persons)
        ]
        if voters:
            withdraw_votes(tx, approval, voters, "its token was revoked", by)


def require_approvers(tx: Tx, approval: ActionApproval, needed: Needed, *, self_approval: bool) -> ActionApproval:
    """Give a pending approval the quorum in force, and withdraw the votes that do not count towards it."""
    if needed != approval.needed:
        approval = tx.approvals.amend(approval.seq, needed=needed)
        quorums = " and ".join(f"{part.count} of {_teams(part)}" for part in needed.parts)
        _write_journal_warning(tx, approval, "gate", f"{approval.id} now needs {quorums}: its approvers have changed")
    valid = counted(approval, needed, self_approval=self_approval)
    voters = [vote.by for vote in approval.votes if vote not in valid]
    return withdraw_votes(tx, approval, voters, "the policy no longer accepts it", "gate") if voters else approval


def withdraw_votes(tx: Tx, approval: ActionApproval, voters: Collection[str], why: str, by: str) -> ActionApproval:
    for voter in voters:
        _write_journal_warning(tx, approval, by, f"the vote of {voter} on {approval.id} is withdrawn: {why}")
    return tx.approvals.amend(approval.seq, withdraw=voters)


def _teams(needed: Needed) -> str:
    return "nobody" if needed.nobody else f"team {' or '.join(needed.teams)}" if needed.teams else "any team"


def _write_journal_warning(tx: Tx, approval: ActionApproval, by: str, summary: str) -> None:
    tx.journal.write(
        topic="approval",
        actor=by,
        subject=approval.request.target,
        severity="warning",
        summary=summary,
        detail={"approval": approval.id, "digest": approval.digest},
    )
