"""Voting on approvals, with role checks and attribution.

The voter is always the token's owner, never a name in the request. A vote without an explicit decision is refused.
"""

from collections.abc import Callable, Mapping, Sequence
from itertools import chain
from typing import cast

from fleetwarden.app import serializers
from fleetwarden.app.auth.identity import Caller, Role, require, require_somewhere
from fleetwarden.app.auth.refusals import journaling_refusals
from fleetwarden.app.responses import core
from fleetwarden.controllers.approvals import ApprovalService, VoteResult
from fleetwarden.domain.actions import ActionApproval
from fleetwarden.domain.errors import Conflict, Misconfigured, NotFound
from fleetwarden.domain.identifiers import parse_id
from fleetwarden.domain.oidc import SIGN_IN_PREFIX
from fleetwarden.domain.protection.record import names_of
from fleetwarden.domain.releases.versions import UNPROTECTED
from fleetwarden.ports.stores import Store

REASON_MAX = 2000


class NotExecuted(Conflict):
    """The grant was voided immediately, because the action is now forbidden or unnecessary."""

    code = "voided"


class ApprovalOperations:
    """The operations on approvals, with role checks.

    `before_grant` withdraws votes that must no longer count. `person_named` maps a recorded name to its person.
    `store_answers` is `ProtectionOperations.store_answers`.
    """

    def __init__(
        self,
        approvals: ApprovalService,
        store: Store,
        before_grant: Callable[[], None] = lambda: None,
        person_named: Callable[[str], str] = str,
        *,
        store_answers: Callable[[Caller, Mapping[str, Sequence[str]]], None],
    ) -> None:
        self._store_answers = store_answers
        self._person_named = person_named
        self._before_grant = before_grant
        self._store = store
        self._approvals = approvals

    def answer(self, caller: Caller, job_id: str, *, decision: object, reason: object) -> core.Answered:
        """Grant (`approved`) or reject (`denied`).

        Raises Forbidden, Misconfigured (no or another decision), NotFound, Conflict (already decided, expired,
        voided at once), Refused (one's own request).
        """
        try:
            approval = self._approvals.show(parse_id("A", job_id))
        except NotFound, Misconfigured:
            return self._cast_vote(caller, job_id, decision, reason)
        with journaling_refusals(self._store, caller, approval.request.target, f"vote on {approval.id}"):
            return self._cast_vote(caller, job_id, decision, reason)

    def grant_always(self, caller: Caller, job_id: str, *, reason: object) -> core.Answered:
        """Grant an update, and let later ones go ahead without a copy of the places that it names.

        Only the vote that completes the approval stores that answer. Raises like `answer`.
        """
        answered = self.answer(caller, job_id, decision="approved", reason=reason)
        places = self._approvals.show(parse_id("A", job_id)).request.evidence.facts.get(UNPROTECTED)
        if not places:
            more = "It names no data without a copy, so there is nothing to remember"
        elif answered["outcome"] != "granted":
            more = 'Only the last vote can answer "always"'
        else:
            self._store_answers(caller, places)
            more = f"Later updates will not ask about {names_of(dict.fromkeys(chain(*places.values())))}"
        answered["message"] += f". {more}"
        return answered

    def _cast_vote(self, caller: Caller, job_id: str, decision: object, reason: object) -> core.Answered:
        require_somewhere(caller, Role.APPROVER)
        if decision not in ("approved", "denied"):
            raise Misconfigured(f"decision {decision!r} is neither 'approved' nor 'denied'", hint="nothing was decided")
        if reason is not None and (not isinstance(reason, str) or len(reason) > REASON_MAX):
            raise Misconfigured(f"a reason must be text of at most {REASON_MAX} characters")
        seq, reason_text = parse_id("A", job_id), str(reason or "")
        pending = self._approvals.show(seq)
        require(caller, Role.APPROVER, pending.request.group)
        if decision == "denied":
            rejected = self._approvals.reject(seq, by=caller.person, reason=reason_text, teams=caller.teams)
            return {
                "outcome": "rejected",
                "message": f"{rejected.id} is rejected",
                **serializers.approval(rejected),
            }
        if any(token.startswith(SIGN_IN_PREFIX) for token in pending.vote_tokens):
            self._before_grant()
        self._refuse_second_name(caller, self._approvals.show(seq))
        result, approval, message = self._approvals.grant(
            seq, by=caller.person, reason=reason_text, teams=caller.teams, token=caller.token
        )
        if result is VoteResult.VOIDED:
            raise NotExecuted(f"{approval.id} is not executed: {message}")
        return {"outcome": cast("core.VoteOutcome", result.value), "message": message, **serializers.approval(approval)}

    def _refuse_second_name(self, caller: Caller, approval: ActionApproval) -> None:
        """Raise Conflict if the caller has already requested or voted on the approval under another name.

        A person who was linked while the approval is open must not count under both names.
        """
        for name in (approval.request.requested_by, *(vote.by for vote in approval.votes)):
            if name != caller.person and self._person_named(name) == caller.person:
                raise Conflict(
                    f"{caller.person} has already requested or voted on {approval.id} as {name}",
                    hint="another approver must vote",
                )
