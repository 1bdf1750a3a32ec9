"""Planted faults for votes, rejection and expiry."""

import dataclasses
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar

import msgspec

from fleetwarden.controllers.admission import context, gate
from fleetwarden.controllers.approvals import ApprovalService
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.domain.actions import ActionApproval, LeaseFence, Needed, Tier, Vote
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.policy import approvers
from fleetwarden.domain.policy.approvers import COUNT_MAX
from fleetwarden.ports.configuration import Configuration
from fleetwarden.ports.stores import Tx
from fleetwarden.store.repositories.actions import approvals as stored
from fleetwarden.store.repositories.actions.approvals import StoredApprovals
from tests.histories.protocol.planted import Planted, Through, ignore

if TYPE_CHECKING:
    from tests.histories.protocol.history import History

__all__ = ["VOTES"]


class OnVotes(Planted):
    """Enables approver rules and frequent votes."""

    bias: ClassVar[Mapping[str, Any]] = {
        "voters": True,
        "tier": Tier.APPROVAL_REQUIRED,
        "people": 0.05,
        "people_share": 0.5,
        "rough_steps": 375,
    }


class QuorumIgnored(OnVotes):
    name = "the first yes grants what needs several (desk and store)"

    def into(self, history: History) -> None:
        vote = StoredApprovals.vote

        def last(self: StoredApprovals, seq: int, one: Vote) -> ActionApproval:
            voted = vote(self, seq, one)
            return msgspec.structs.replace(voted, needed=msgspec.structs.replace(voted.needed, count=1))

        self.replace(StoredApprovals, "vote", last)
        self.replace(StoredApprovals, "_refuse_without_quorum", ignore)
        self.replace(context, "counted", lambda *_, **__: range(COUNT_MAX))


class ApproversIgnored(OnVotes):
    name = "an approval is filed without what its rule says about approvers"

    def into(self, history: History) -> None:
        for owner in (gate, context):
            self.replace(owner, "needed_for", lambda *_: Needed())


class VotesTwice(OnVotes):
    name = "one person's second yes counts as another's (controller and store)"

    def into(self, history: History) -> None:
        self.replace(StoredApprovals, "_refuse_second_vote", ignore)
        self.replace(ApprovalService, "_answerable", lambda _, tx, seq, by: tx.approvals.get(seq))


class SelfApprovalCounts(OnVotes):
    name = "whoever asked for it may approve it"

    def into(self, history: History) -> None:

        def lenient(tx: Tx, configuration: Configuration, about: Sequence[str] | None = None) -> Configuration:
            asked = effective_configuration(tx, configuration, about)
            options = msgspec.structs.replace(asked.policy.options, allow_self_approval=True)
            return msgspec.structs.replace(asked, policy=dataclasses.replace(asked.policy, options=options))

        self.replace(context, "effective_configuration", lenient)


class AnyTeamCounts(OnVotes):
    name = "a yes counts whatever team it is from"

    def into(self, history: History) -> None:
        for owner in (stored, approvers):
            self.replace(owner, "vote_problem", ignore)


class AnsweredTooLate(OnVotes):
    name = "what has expired can be answered until somebody notices (desk and store)"
    bias: ClassVar[Mapping[str, Any]] = {**OnVotes.bias, "approval_s": 40}

    def into(self, history: History) -> None:
        self.replace(ApprovalService, "_answerable", lambda _, tx, seq, by: tx.approvals.get(seq))
        self.replace(StoredApprovals, "_refuse_if_expired", ignore)


class RejectionNotFinal(OnVotes):
    name = "a no is a vote among others, and the approval waits on"

    def tx(self, name: str, tx: Tx) -> Tx:
        return Through(tx, approvals=Through(tx.approvals, move=ignore)) if name == "reject" else tx


class ExpiresEarly(OnVotes):
    name = "what nobody has answered expires before its time"

    def into(self, history: History) -> None:
        def soon(approvals: ApprovalService, fence: LeaseFence | None = None) -> int:
            waiting = approvals._store.read(lambda tx: tx.approvals.in_state(ApprovalState.PENDING))
            return sum(approvals._expire(approval.seq, fence) for approval in waiting)

        self.replace(ApprovalService, "expire_due", soon)

    def tx(self, name: str, tx: Tx) -> Tx:
        return Through(tx, now=lambda: tx.now() + 60 * SECOND) if name == "expire" else tx


VOTES: Sequence[Callable[[], Planted]] = (
    QuorumIgnored,
    ApproversIgnored,
    VotesTwice,
    SelfApprovalCounts,
    AnyTeamCounts,
    AnsweredTooLate,
    RejectionNotFinal,
    ExpiresEarly,
)
