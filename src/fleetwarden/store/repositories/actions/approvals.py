"""Approval requests and votes.

The store enforces these invariants for all callers: one pending row per kind and target, one vote per person, no vote
or grant after expiry, and no grant without a quorum. While an approval's action is running or has an unknown outcome,
the approval can only move to `closed`.
"""

from collections.abc import Collection, Mapping, Sequence

import msgspec
import sqlalchemy as sa

from fleetwarden.domain.actions import ActionApproval, ActionRequest, Needed, Vote
from fleetwarden.domain.errors import Conflict, IllegalMove, NotFound, Refused
from fleetwarden.domain.identifiers import Micros, rfc3339, show_id
from fleetwarden.domain.lifecycles import APPROVAL, OPEN_APPROVALS, ApprovalState
from fleetwarden.domain.policy.approvers import progress, vote_problem
from fleetwarden.domain.records import Record
from fleetwarden.ports.stores import ApprovalDraft, Page
from fleetwarden.store import schema
from fleetwarden.store.repositories.audit import ledger
from fleetwarden.store.sql import columns
from fleetwarden.store.sql.columns import document, prose, text
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Listing, Row, Statement, each_of, one_of, param, write

_A, _O, _V = schema.approvals, schema.outbox, schema.votes
_ALL = sa.select(*_A.c)
_OPEN = one_of(_A.c.status, *OPEN_APPROVALS)

_INSERT = Statement(write(_A).on_conflict_do_nothing().returning(_A.c.seq))
_GET = Statement(_ALL.where(_A.c.seq == param("seq")))
_GET_LOCKED = Statement(_ALL.where(_A.c.seq == param("seq")).with_for_update())
_OPEN_OF_TARGET = _ALL.where(_A.c.target == param("target", str), _OPEN).order_by(_A.c.seq)
_OPEN_OF = Statement(_OPEN_OF_TARGET)
_OPEN_OF_EACH = Statement(_ALL.where(_A.c.target.in_(sa.select(each_of("targets").c.value)), _OPEN))
_OPEN_OF_KIND = Statement(_OPEN_OF_TARGET.where(_A.c.kind == param("kind", str)))
_IN_STATE = Statement(_ALL.where(_A.c.status.in_(sa.select(each_of("states").c.value))).order_by(_A.c.seq))
_REJECTED_OF = Statement(
    _ALL.where(
        _A.c.target.in_(sa.select(each_of("targets").c.value)),
        _A.c.status == sa.literal_column("'rejected'"),
        _A.c.ended_at >= param("since"),
    ).order_by(_A.c.seq)
)
_COUNT = Statement(sa.select(sa.func.count()).select_from(_A).where(_A.c.status == param("status", str)))
_VOTE = Statement(
    sa.update(_A)
    .values(votes=param("votes", str))
    .where(_A.c.seq == param("of"), _A.c.status == sa.literal_column("'pending'"))
    .returning(*_A.c)
)
_MOVE = Statement(
    sa.update(_A)
    .values(
        status=param("to", str),
        note=param("note", str),
        ended_at=param("ended_at"),
        superseded_by=param("superseded_by"),
    )
    .where(_A.c.seq == param("of"), _A.c.status == param("came_from", str))
    .returning(*_A.c)
)
_UNDER_WAY = Statement(
    sa.select(_O.c.seq, _O.c.state)
    .where(_O.c.approval_seq == param("approval_seq"), one_of(_O.c.state, "running", "recovery_pending"))
    .limit(1)
)
_CAST = Statement(write(_V).returning(_V.c.seq))
_CAST_ON = Statement(
    sa.select(_V.c.decision, _V.c.teams).where(_V.c.approval_seq == param("approval_seq")).order_by(_V.c.seq)
)
_REPLACED = Statement(
    sa.update(_A)
    .values(superseded_by=param("by"))
    .where(_A.c.seq == param("of"), _A.c.status == sa.literal_column("'superseded'"), _A.c.superseded_by.is_(None))
    .returning(*_A.c)
)
_WARNED = Statement(
    sa.update(_A)
    .values(warned_at=param("now"))
    .where(_A.c.seq == param("of"), _A.c.status == sa.literal_column("'pending'"))
    .returning(*_A.c)
)
_STORED_VOTES = Statement(sa.select(_A.c.votes, _A.c.amendments).where(_A.c.seq == param("seq")))
_AMEND = Statement(
    sa.update(_A).values(amendments=param("amendments", str)).where(_A.c.seq == param("of")).returning(*_A.c)
)
_LISTING = Listing(_A, at="created_at", target="target", kind="kind", state="status")


class _Amendments(Record):
    """Changes to an approval since it was sealed. Votes are identified by their place among those that were cast."""

    needed: Needed | None = None
    withdrawn: tuple[int, ...] = ()
    tokens: Mapping[str, str] = {}
    blast: str = ""  # the blast radius that other actions have used up since the request


_AMENDMENTS = msgspec.json.Decoder(_Amendments)
_REQUEST = msgspec.json.Decoder(ActionRequest)
_NEEDED = msgspec.json.Decoder(Needed)
_VOTES = msgspec.json.Decoder(tuple[Vote, ...])
_NAMES = msgspec.json.Decoder(tuple[str, ...])


@columns.reading("approval")
def _approval_from_row(row: Row) -> ActionApproval:
    (seq, status, _kind, _target, request, digest, decision_seq, reason, waives, created_at, expires_at, *rest) = row
    needed, votes, note, ended_at, superseded_by, warned_at, amendments = rest
    amended = _AMENDMENTS.decode(amendments)
    valid = {place: vote for place, vote in enumerate(_VOTES.decode(votes)) if place not in amended.withdrawn}
    return ActionApproval(
        seq=seq,
        status=ApprovalState(status),
        request=_REQUEST.decode(request),
        digest=digest,
        decision_seq=decision_seq,
        reason=f"{amended.blast}; {reason}" if amended.blast else reason,
        waives=(*_NAMES.decode(waives), *(["blast"] if amended.blast else [])),
        created_at=created_at,
        expires_at=expires_at,
        needed=amended.needed or _NEEDED.decode(needed),
        votes=tuple(valid.values()),
        vote_tokens=tuple(amended.tokens.get(str(place), "") for place in valid),
        note=note,
        ended_at=ended_at,
        superseded_by=superseded_by,
        warned_at=warned_at,
    )


class StoredApprovals:
    """Implements `ports.stores.AmendableApprovals`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def file(self, draft: ApprovalDraft) -> ActionApproval:
        request = draft.request
        values = {
            "status": ApprovalState.PENDING.value,
            "kind": text("approval.kind", request.kind),
            "target": text("approval.target", request.target),
            "request": document("approval.request", request),
            "digest": text("approval.digest", draft.digest),
            "decision_seq": draft.decision_seq,
            "reason": text("approval.reason", draft.reason),
            "waives": document("approval.waives", draft.waives),
            "created_at": self._session.now(),
            "expires_at": draft.expires_at,
            "needed": document("approval.needed", draft.needed),
            "votes": "[]",
            "note": "",
            "ended_at": None,
            "superseded_by": None,
            "warned_at": None,
            "amendments": "{}",
        }
        written = self._session.change(_INSERT, **values)
        if not written:
            raise Conflict(
                f"an approval of {request.kind} {request.target} is pending already",
                code="approval_pending",
                hint="approve, reject or supersede that one",
            )
        [(seq,)] = written
        ledger.enter(self._session, "approvals", {"seq": seq, **values})
        return self.get(seq)

    def get(self, seq: int) -> ActionApproval:
        row = self._session.row(_GET_LOCKED if self._session.writable else _GET, seq=seq)
        if row is None:
            raise NotFound(f"there is no approval {show_id('A', seq)}")
        return _approval_from_row(row)

    def open_of(self, target: str, kind: str | None = None) -> Sequence[ActionApproval]:
        if kind is None:
            rows = self._session.rows(_OPEN_OF, target=target)
        else:
            rows = self._session.rows(_OPEN_OF_KIND, target=target, kind=kind)
        return [_approval_from_row(row) for row in rows]

    def open_of_each(self, targets: Sequence[str]) -> Mapping[str, Sequence[ActionApproval]]:
        found: dict[str, list[ActionApproval]] = {}
        for approval in map(
            _approval_from_row, sorted(self._session.rows(_OPEN_OF_EACH, targets=self._session.array(targets)))
        ):
            found.setdefault(approval.request.target, []).append(approval)
        return found

    def rejected(self, targets: Sequence[str], since: Micros) -> Sequence[ActionApproval]:
        rows = self._session.rows(_REJECTED_OF, targets=self._session.array(sorted(targets)), since=since)
        return [_approval_from_row(row) for row in rows]

    def in_state(self, *states: ApprovalState) -> Sequence[ActionApproval]:
        ended = [state.value for state in states if state not in OPEN_APPROVALS]
        if ended:
            raise Refused(f"in_state is for open approvals, not {', '.join(ended)}", hint="page through list")
        return [_approval_from_row(row) for row in self._session.rows(_IN_STATE, states=self._session.array(states))]

    def vote(self, seq: int, vote: Vote) -> ActionApproval:
        """Record a vote at the store's time. Votes at or after expiry are refused."""
        approval = self.get(seq)
        if approval.status is not ApprovalState.PENDING:
            raise Conflict(f"{approval.id} is {approval.status.value}: it takes no more votes", code="already_decided")
        self._refuse_if_expired(approval)
        self._refuse_second_vote(approval, vote)
        if vote.decision == "approved" and (problem := vote_problem(approval.needed, vote.teams)) is not None:
            hint = "use a token of that team (token create --teams); no role substitutes for it, not even admin"
            if any(part.nobody for part in approval.needed.parts):
                hint = "name a team under approvers: in the policy"
            raise Refused(f"{vote.by} cannot approve {approval.id}: {problem}", code="not_an_approver", hint=hint)
        values = {
            "approval_seq": seq,
            "person": text("vote.by", vote.by),
            "decision": text("vote.decision", vote.decision),
            "reason": text("vote.reason", vote.reason),
            "teams": document("vote.teams", vote.teams),
            "at": self._session.now(),
        }
        written = self._session.change(_CAST, **values)
        ledger.enter(self._session, "votes", {"seq": written[0][0], **values})
        votes = (*self._stored_votes(seq)[0], msgspec.structs.replace(vote, at=self._session.now()))
        rows = self._session.change(_VOTE, of=seq, votes=document("approval.votes", votes))
        return _approval_from_row(self._moved(rows, approval))

    def amend(
        self,
        seq: int,
        *,
        needed: Needed | None = None,
        withdraw: Collection[str] = (),
        token: str = "",
        blast: str = "",
    ) -> ActionApproval:
        self.get(seq)  # locks the row
        cast, before = self._stored_votes(seq)
        after = _Amendments(
            needed=needed or before.needed,
            withdrawn=tuple(
                place for place, vote in enumerate(cast) if place in before.withdrawn or vote.by in withdraw
            ),
            tokens={**before.tokens, str(len(cast) - 1): token} if token else before.tokens,
            blast=blast or before.blast,
        )
        return _approval_from_row(
            self._session.change(_AMEND, of=seq, amendments=document("approval.amendments", after))[0]
        )

    def _stored_votes(self, seq: int) -> tuple[Sequence[Vote], _Amendments]:
        """Every vote that was cast, withdrawn or not, and the amendments."""
        [(votes, amendments)] = self._session.rows(_STORED_VOTES, seq=seq)
        return _VOTES.decode(votes), _AMENDMENTS.decode(amendments)

    @staticmethod
    def _refuse_second_vote(approval: ActionApproval, vote: Vote) -> None:
        """Raise Conflict if this person has already voted.

        The approval's row is locked, so no other vote can arrive meanwhile.
        """
        if any(earlier.by == vote.by for earlier in approval.votes):
            raise Conflict(f"{vote.by} has voted on {approval.id} already", code="already_voted")

    def move(
        self,
        seq: int,
        *,
        came_from: ApprovalState,
        to: ApprovalState,
        note: str = "",
        superseded_by: int | None = None,
    ) -> ActionApproval:
        approval = self.get(seq)
        if approval.status is not came_from:
            raise IllegalMove(
                f"{approval.id} is {approval.status.value}, not {came_from.value}: it cannot become {to.value}"
            )
        APPROVAL.advance(came_from, to)
        if to is ApprovalState.GRANTED:
            self._refuse_if_expired(approval)
            self._refuse_without_quorum(approval)
        elif to is not ApprovalState.CLOSED:
            self._refuse_if_under_way(approval, to)
        rows = self._session.change(
            _MOVE,
            of=seq,
            came_from=came_from.value,
            to=to.value,
            note=prose("approval.note", note),
            ended_at=None if to is ApprovalState.GRANTED else self._session.now(),
            superseded_by=superseded_by,
        )
        return self._entered(self._moved(rows, approval))

    def replaced(self, seq: int, by: int) -> ActionApproval:
        rows = self._session.change(_REPLACED, of=seq, by=by)
        if not rows:
            raise IllegalMove(f"{show_id('A', seq)} is not superseded, or by another already")
        return self._entered(rows[0])

    def warned(self, seq: int) -> ActionApproval:
        rows = self._session.change(_WARNED, of=seq, now=self._session.now())
        if not rows:
            raise IllegalMove(f"{show_id('A', seq)} is no longer pending")
        return _approval_from_row(rows[0])

    def list(self, page: Page) -> Sequence[ActionApproval]:
        statement, values = _LISTING.ask(page)
        return [_approval_from_row(row) for row in self._session.rows(statement, **values)]

    def count(self, status: ApprovalState) -> int:
        [(number,)] = self._session.rows(_COUNT, status=status.value)
        return int(number)

    def _entered(self, row: Row) -> ActionApproval:
        """Record a state change as a ledger event, since the row itself is mutable, and return the approval."""
        moved = _approval_from_row(row)
        event = {
            "status": moved.status.value,
            "note": moved.note,
            "ended_at": moved.ended_at,
            "superseded_by": moved.superseded_by,
        }
        ledger.enter_event(self._session, "approval", moved.seq, event)
        return moved

    @staticmethod
    def _moved(rows: Sequence[Row], approval: ActionApproval) -> Row:
        if not rows:
            raise IllegalMove(f"{approval.id} moved while it was being moved")
        return rows[0]

    def _refuse_if_expired(self, approval: ActionApproval) -> None:
        if self._session.now() >= approval.expires_at:
            raise Conflict(
                f"{approval.id} expired at {rfc3339(approval.expires_at)}",
                code="approval_expired",
                hint="let the action be proposed again",
            )

    def _refuse_without_quorum(self, approval: ActionApproval) -> None:
        """Check the quorum against the votes table, not the display copy on the approval."""
        withdrawn = self._stored_votes(approval.seq)[1].withdrawn
        voters = [
            _NAMES.decode(teams)
            for place, (decision, teams) in enumerate(self._session.rows(_CAST_ON, approval_seq=approval.seq))
            if decision == "approved" and place not in withdrawn
        ]
        if not (votes := progress(approval.needed, voters)).met:
            raise Conflict(
                f"{approval.id} has {votes.given} of the {votes.required} approving votes that it needs",
                code="quorum_missing",
            )

    def _refuse_if_under_way(self, approval: ActionApproval, to: ApprovalState) -> None:
        """Refuse if the action has started. Starting locks the approval first, so our lock prevents a race."""
        row = self._session.row(_UNDER_WAY, approval_seq=approval.seq)
        if row is not None:
            action, state = row
            raise Conflict(
                f"{approval.id} cannot become {to.value}: its action {show_id('X', action)} is {state}",
                code="approval_in_use",
                hint="it closes when that action has ended",
            )
