"""The ledger of decisions: every verdict that policy gave, and the budgets counted from it.

A row is written once and never changed, but for the links to the approval and the action it led to.  Budgets are
queries over these rows and the outbox and nothing else, so they hold across processes and restarts.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec
import sqlalchemy as sa

from fleetwarden.domain.actions import ActionDecision, ActionRequest, Verdict
from fleetwarden.domain.errors import Conflict, NotFound, Refused
from fleetwarden.domain.identifiers import Micros, show_id
from fleetwarden.domain.policy.budgets import ACCOUNT, CHARGED, SHARED, Accounts, Use
from fleetwarden.domain.policy.track_record import DecisionResult
from fleetwarden.ports.stores import DecisionDraft, Page
from fleetwarden.store import schema
from fleetwarden.store.repositories.audit import ledger
from fleetwarden.store.sql import columns
from fleetwarden.store.sql.columns import document, text
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Insertion, Listing, Row, Statement, each_of, one_of, param, write

_D, _O = schema.decisions, schema.outbox
_ALL = sa.select(*_D.c)
_NEWEST_FIRST = _D.c.seq.desc()

_INSERT = Insertion(write(_D))
_INSERT_NUMBERED = Statement(write(_D, given=_D.c.keys()))
_GET = Statement(_ALL.where(_D.c.seq == param("seq")))
_BY_KEY = Statement(_ALL.where(_D.c.key == param("key", str)).order_by(_D.c.seq).limit(1))
_BY_KEYS = Statement(_ALL.where(_D.c.key.in_(sa.select(each_of("keys").c.value))))
_LATEST_WHERE = _ALL.where(_D.c.target == param("target", str), _D.c.kind == param("kind", str))
_LATEST = Statement(_LATEST_WHERE.order_by(_NEWEST_FIRST).limit(1))
_LATEST_OF_SOURCE = Statement(_LATEST_WHERE.where(_D.c.source == param("source", str)).order_by(_NEWEST_FIRST).limit(1))
_DENIALS = Statement(
    _ALL.where(
        _D.c.account == param("account", str),
        _D.c.account != sa.literal_column("''"),
        _D.c.verdict == sa.literal_column("'deny'"),
        _D.c.at > param("since"),
    )
    .order_by(_D.c.at.desc())
    .limit(param("limit"))
)
_LISTING = Listing(_D, at="at", target="target", kind="kind", state="verdict")


def _latest_by_target() -> Statement:
    target, newest = each_of("targets"), _D.alias("newest")
    seq = sa.select(newest.c.seq).where(newest.c.target == target.c.value).order_by(newest.c.seq.desc()).limit(1)
    return Statement(sa.select(*_D.c).select_from(target.join(_D, _D.c.seq == seq.scalar_subquery())))


def _link(column: str) -> Statement:
    free = sa.or_(_D.c[column].is_(None), _D.c[column] == param("link"))
    return Statement(
        sa.update(_D).values({column: param("link")}).where(_D.c.seq == param("of"), free).returning(_D.c.seq)
    )


def _counted(account: sa.ColumnElement[Any]) -> sa.ColumnElement[bool]:
    return sa.or_(
        param("all_accounts") == sa.literal_column("1"), account == param("first", str), account == param("last", str)
    )


def _accounts(accounts: Accounts) -> dict[str, Any]:
    """Return the bind parameters of the `_counted` condition for these accounts."""
    names = accounts or ("",)
    return {"all_accounts": int(accounts is None), "first": names[0], "last": names[-1]}


def _budget_use_queries(*, of_target: bool, given_back_too: bool = False) -> tuple[sa.Select[Any], sa.Select[Any]]:
    """Build the queries for budget uses after `since`: allowed decisions, and executed grants.

    A decision counts at its own time, and a grant at commit 1. A decision does not count once its action is abandoned,
    nor a charge while its action has not begun.
    """
    abandoned = sa.exists().where(_O.c.decision_seq == _D.c.seq, _O.c.state == sa.literal_column("'abandoned'"))
    live = sa.exists().where(_O.c.decision_seq == _D.c.seq, _O.c.state != sa.literal_column("'abandoned'"))
    not_begun = sa.exists().where(_O.c.seq == _D.c.action_seq, _O.c.started_at.is_(None))
    counts = sa.and_(sa.or_(sa.not_(abandoned), live), sa.or_(sa.not_(one_of(_D.c.code, CHARGED)), sa.not_(not_begun)))
    allowed = sa.select(_D.c.seq.label("decision_seq"), _D.c.target, _D.c.at).where(
        _D.c.kind == param("kind", str),
        _D.c.dry_run == param("dry_run"),
        _D.c.at > param("since"),
        one_of(_D.c.verdict, "allow", "allow_notify"),
        _D.c.approval_seq.is_(None),
        sa.true() if given_back_too else sa.and_(counts, _counted(_D.c.account)),
    )
    granted = sa.select(_O.c.decision_seq, _O.c.target, _O.c.started_at.label("at")).where(
        _O.c.kind == param("kind", str),
        _O.c.dry_run == param("dry_run"),
        _O.c.started_at > param("since"),
        _O.c.approval_seq.is_not(None),
        sa.true() if given_back_too else sa.exists().where(_D.c.seq == _O.c.decision_seq, _counted(_D.c.account)),
    )
    if of_target:
        allowed = allowed.where(_D.c.target == param("target", str)).order_by(_D.c.at.desc(), _D.c.seq.desc())
        allowed = allowed.limit(param("limit"))
        granted = granted.where(_O.c.target == param("target", str))
        granted = granted.order_by(_O.c.started_at.desc(), _O.c.decision_seq.desc()).limit(param("limit"))
    return allowed, granted


def _uses_of_target() -> Statement:
    allowed, granted = (part.subquery() for part in _budget_use_queries(of_target=True))
    both = sa.union_all(sa.select(*allowed.c), sa.select(*granted.c)).subquery("uses")
    newest = both.c.at.desc(), both.c.decision_seq.desc()
    return Statement(sa.select(*both.c).order_by(*newest).limit(param("limit")))


def _uses_of_kind() -> Statement:
    both = sa.union_all(*_budget_use_queries(of_target=False)).subquery("uses")
    return Statement(sa.select(*both.c).order_by(both.c.at.desc(), both.c.decision_seq.desc()))


def _uses_counted() -> Statement:
    """Count uses from the indexes alone, which includes abandoned ones."""
    allowed, granted = (
        part.with_only_columns(sa.func.count()).scalar_subquery()
        for part in _budget_use_queries(of_target=False, given_back_too=True)
    )
    return Statement(sa.select(allowed + granted))


def _uses_of_each_target() -> Statement:
    target = each_of("targets")
    parts = (part.subquery() for part in _budget_use_queries(of_target=False))
    filtered = [sa.select(*part.c).where(part.c.target.in_(sa.select(target.c.value))) for part in parts]
    both = sa.union_all(*filtered).subquery("uses")
    newest = both.c.at.desc(), both.c.decision_seq.desc()
    rank = sa.func.row_number().over(partition_by=both.c.target, order_by=newest).label("rank")
    ranked = sa.select(*both.c, rank).subquery("ranked")
    return Statement(
        sa.select(ranked.c.decision_seq, ranked.c.target, ranked.c.at)
        .where(ranked.c.rank <= param("limit"))
        .order_by(ranked.c.target, ranked.c.rank)
    )


def _results_query() -> Statement:
    """Build the query for decisions with their approvals, actions and watches.

    A queued decision's action is the latest action of its approval.
    """
    approvals, votes, watches, latest = schema.approvals, schema.votes, schema.deploy_watches, _O.alias("latest")
    approved_at = sa.select(sa.func.max(votes.c.at)).where(
        votes.c.approval_seq == _D.c.approval_seq, votes.c.decision == sa.literal_column("'approved'")
    )
    granted = sa.select(sa.func.max(latest.c.seq)).where(latest.c.approval_seq == _D.c.approval_seq).correlate(_D)
    joined = (
        _D.outerjoin(approvals, approvals.c.seq == _D.c.approval_seq)
        .outerjoin(_O, _O.c.seq == sa.func.coalesce(granted.scalar_subquery(), _D.c.action_seq))
        .outerjoin(watches, watches.c.action_seq == _O.c.seq)
    )
    return Statement(
        sa.select(approvals.c.status, approved_at.scalar_subquery(), _O.c.state, watches.c.status, *_D.c)
        .select_from(joined)
        .where(_D.c.seq > param("after"), _D.c.seq <= param("upto"))
        .order_by(_D.c.seq)
        .limit(param("limit"))
    )


_RESULTS = _results_query()
_LATEST_BY_TARGET = _latest_by_target()
_LINK_APPROVAL = _link("approval_seq")
_LINK_ACTION = _link("action_seq")
_USES = _uses_of_target()
_USES_OF_EACH = _uses_of_each_target()
_USES_OF_KIND = _uses_of_kind()
_USES_COUNTED = _uses_counted()
_REQUEST = msgspec.json.Decoder(ActionRequest)
_WAIVES = msgspec.json.Decoder(tuple[str, ...])


@columns.reading("decision")
def _decision_from_row(row: Row) -> ActionDecision:
    (seq, at, _kind, _target, _source, _key, _dry_run, request, request_digest, verdict, code, reason, rule, *rest) = (
        row
    )
    rule_source, policy_digest, numbers, waives, approval_seq, action_seq, _account = rest
    return ActionDecision(
        seq=seq,
        at=at,
        request=_REQUEST.decode(request),
        request_digest=request_digest,
        verdict=Verdict(verdict),
        code=code,
        reason=reason,
        rule=rule,
        rule_source=rule_source,
        policy_digest=policy_digest,
        numbers=columns.plain_json(numbers),
        waives=_WAIVES.decode(waives),
        approval_seq=approval_seq,
        action_seq=action_seq,
    )


def _values(draft: DecisionDraft, at: Micros) -> dict[str, Any]:
    """Return the column values of a new row, except `seq`."""
    request = draft.request
    return {
        "at": at,
        "kind": text("decision.kind", request.kind),
        "target": text("decision.target", request.target),
        "source": text("decision.source", request.source),
        "key": text("decision.key", request.key),
        "dry_run": int(request.dry_run),
        "request": document("decision.request", request),
        "request_digest": request.digest(),
        "verdict": draft.verdict.value,
        "code": text("decision.code", draft.code),
        "reason": text("decision.reason", draft.reason),
        "rule": text("decision.rule", draft.rule),
        "rule_source": text("decision.rule_source", draft.rule_source),
        "policy_digest": text("decision.policy_digest", draft.policy_digest),
        "numbers": document("decision.numbers", draft.numbers),
        "waives": document("decision.waives", draft.waives),
        "approval_seq": draft.approval_seq,
        "action_seq": None,
        "account": text("decision.account", draft.numbers.get(ACCOUNT, "")),
    }


def _made(seq: int, draft: DecisionDraft, values: Mapping[str, Any]) -> ActionDecision:
    return ActionDecision(
        seq=seq,
        at=values["at"],
        request=draft.request,
        request_digest=values["request_digest"],
        verdict=draft.verdict,
        code=draft.code,
        reason=draft.reason,
        rule=draft.rule,
        rule_source=draft.rule_source,
        policy_digest=draft.policy_digest,
        numbers=draft.numbers,
        waives=draft.waives,
        approval_seq=draft.approval_seq,
    )


class StoredDecisions:
    """Implements `ports.stores.Decisions`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def append(self, draft: DecisionDraft) -> ActionDecision:
        values = _values(draft, self._session.now())
        [(seq,)] = self._session.change(_INSERT, **values)
        ledger.enter(self._session, "decisions", {"seq": seq, **values})
        return _made(seq, draft, values)

    def append_many(self, drafts: Sequence[DecisionDraft]) -> Sequence[ActionDecision]:
        session, now = self._session, self._session.now()
        values = [_values(draft, now) for draft in drafts]
        rows = [
            {"seq": seq, **stored}
            for seq, stored in zip(session.take_numbers(_D.name, len(drafts)), values, strict=True)
        ]
        session.change_many(_INSERT_NUMBERED, rows)
        for row in rows:
            ledger.enter(session, "decisions", row)
        return [_made(row["seq"], draft, row) for row, draft in zip(rows, drafts, strict=True)]

    def link(self, seq: int, *, approval_seq: int | None = None, action_seq: int | None = None) -> None:
        if approval_seq is None and action_seq is None:
            raise Refused(f"decision {show_id('D', seq)} is to be linked to nothing")
        for statement, link in ((_LINK_APPROVAL, approval_seq), (_LINK_ACTION, action_seq)):
            if link is not None and not self._session.change(statement, of=seq, link=link):
                raise Conflict(f"decision {self.get(seq).id} has that link already, to something else")

    def get(self, seq: int) -> ActionDecision:
        row = self._session.row(_GET, seq=seq)
        if row is None:
            raise NotFound(f"there is no decision {show_id('D', seq)}")
        return _decision_from_row(row)

    def by_key(self, key: str) -> ActionDecision | None:
        row = self._session.row(_BY_KEY, key=key)
        return None if row is None else _decision_from_row(row)

    def by_keys(self, keys: Sequence[str]) -> Mapping[str, ActionDecision]:
        newest_first = sorted(self._session.rows(_BY_KEYS, keys=self._session.array(keys)), reverse=True)
        return {decision.request.key: decision for decision in map(_decision_from_row, newest_first)}

    def latest(self, kind: str, target: str, source: str | None = None) -> ActionDecision | None:
        if source is None:
            row = self._session.row(_LATEST, kind=kind, target=target)
        else:
            row = self._session.row(_LATEST_OF_SOURCE, kind=kind, target=target, source=source)
        return None if row is None else _decision_from_row(row)

    def latest_by_target(self, targets: Sequence[str]) -> Mapping[str, ActionDecision]:
        rows = self._session.rows(_LATEST_BY_TARGET, targets=self._session.array(targets))
        found = map(_decision_from_row, rows)
        return {decision.request.target: decision for decision in found}

    def uses(
        self, kind: str, target: str, since: Micros, *, dry_run: bool, limit: int, accounts: Accounts = SHARED
    ) -> Sequence[Use]:
        rows = self._session.rows(
            _USES, kind=kind, target=target, since=since, dry_run=int(dry_run), limit=limit, **_accounts(accounts)
        )
        return [Use(decision_seq=seq, target=of, at=at) for seq, of, at in rows]

    def uses_of_each(
        self, kind: str, targets: Sequence[str], since: Micros, *, dry_run: bool, limit: int
    ) -> Mapping[str, Sequence[Use]]:
        wanted = self._session.array(targets)
        rows = self._session.rows(
            _USES_OF_EACH,
            kind=kind,
            targets=wanted,
            since=since,
            dry_run=int(dry_run),
            limit=limit,
            **_accounts(SHARED),
        )
        found: dict[str, list[Use]] = {}
        for seq, of, at in rows:
            found.setdefault(of, []).append(Use(decision_seq=seq, target=of, at=at))
        return found

    def targets(self, kind: str, since: Micros, *, dry_run: bool, accounts: Accounts = SHARED) -> Sequence[Use]:
        newest: dict[str, Use] = {}  # picked here: a window function costs several times as much for each row
        rows = self._session.rows(_USES_OF_KIND, kind=kind, since=since, dry_run=int(dry_run), **_accounts(accounts))
        for seq, of, at in rows:
            if of not in newest:
                newest[of] = Use(decision_seq=seq, target=of, at=at)
        return [*newest.values()]

    def most_used(self, kind: str, since: Micros, *, limit: int) -> Sequence[str]:
        rows = self._session.rows(_USES_OF_KIND, kind=kind, since=since, dry_run=0, **_accounts(SHARED))
        return [target for target, _ in Counter(target for _, target, _ in rows).most_common(limit)]

    def results(self, after: int, upto: int, *, limit: int) -> Sequence[DecisionResult]:
        return [
            DecisionResult(
                decision=_decision_from_row(row[4:]),
                approval=row[0] or "",
                approved_at=row[1],
                action=row[2] or "",
                watch=row[3] or "",
            )
            for row in self._session.rows(_RESULTS, after=after, upto=upto, limit=limit)
        ]

    def denials_of(self, account: str, since: Micros, *, limit: int) -> Sequence[ActionDecision]:
        return [
            _decision_from_row(row) for row in self._session.rows(_DENIALS, account=account, since=since, limit=limit)
        ]

    def targets_at_most(self, kind: str, since: Micros, *, dry_run: bool) -> int:
        [(count,)] = self._session.rows(_USES_COUNTED, kind=kind, since=since, dry_run=int(dry_run))
        return int(count)

    def list(self, page: Page) -> Sequence[ActionDecision]:
        statement, values = _LISTING.ask(page)
        return [_decision_from_row(row) for row in self._session.rows(statement, **values)]
