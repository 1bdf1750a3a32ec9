"""The rules for which rows expire, one per table.

Besides being old, a row must be archived if it belongs to the ledger, and nothing may refer to it. The latest row of
each service stays, as do the histories that rollbacks read and everything behind a client's idempotency key. So does
each table's newest row, because SQLite would otherwise reuse its id.
"""

from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any

import sqlalchemy as sa

from fleetwarden.domain.actions import Source
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.ledger import Seal
from fleetwarden.store import schema
from fleetwarden.store.repositories.audit.ledger import CHANGING, seal_of
from fleetwarden.store.repositories.runtime.metadata import PUT_FACT, StoredFacts
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Statement, each_of, one_of, param

type Condition = sa.ColumnElement[bool]
HISTORY_KEPT = 200  # versions and watch verdicts per service: as many as any controller reads
_ARCHIVED_TO = "store.archived_to"  # the last archived position
_CLIENT_KEY_LENGTH = 64  # a client's key is stored as a SHA-256 digest; the key generated in its absence is shorter
_L, _S, _EVENTS = schema.ledger, schema.seals, schema.ledger_events
_D, _A, _O, _W = schema.decisions, schema.approvals, schema.outbox, schema.deploy_watches


def _number(value: int) -> sa.ColumnElement[int]:
    return sa.literal_column(str(value))


def _exists(table: sa.FromClause, *conditions: Condition) -> Condition:
    return sa.select(_number(1)).select_from(table).where(*conditions).correlate_except(table).exists()


def _unreferenced(seq: sa.ColumnElement[int], *references: sa.Column[Any]) -> Condition:
    return sa.and_(*(~_exists(column.table, column == seq) for column in references))


def _superseded(table: sa.FromClause, *same: str) -> Condition:
    """Build the condition that a later row has the same values in the `same` columns."""
    later = table.alias()
    return _exists(later, later.c.seq > table.c.seq, *(later.c[name] == table.c[name] for name in same))


def _deletable(table: sa.Table) -> Condition:
    """Build the condition that a row is not its table's newest and, if in the ledger, is archived."""
    if table.name not in CHANGING:
        return _superseded(table)
    entered = one_of(_L.c.kind, table.name), _L.c.ref == table.c.seq, _L.c.position + _number(0) <= param("archived_to")
    return sa.and_(_superseded(table), _exists(_L, *entered))


def _old(column: sa.ColumnElement[int]) -> Condition:
    return column < param("before")


def _is_obsolete_decision(decision: sa.FromClause) -> Condition:
    built_in = one_of(
        decision.c.source, Source.RECONCILER, Source.AUTOSCALER, Source.PLAYBOOK, Source.DEPLOY_WATCH, Source.FOLLOW
    )
    keyed = sa.and_(sa.func.length(decision.c.key) == _number(_CLIENT_KEY_LENGTH), ~built_in)
    return sa.and_(_old(decision.c.at), ~keyed, _superseded(decision, "target", "kind", "source"))


def _no_needed_decision(approval_seq: sa.ColumnElement[int], owner: sa.Table) -> Condition:
    """Build the condition that only obsolete decisions link to this approval."""
    linked = _D.alias()
    same = linked.c.target == owner.c.target, linked.c.kind == owner.c.kind, linked.c.approval_seq == approval_seq
    return ~_exists(linked, *same, ~_is_obsolete_decision(linked))


def _beyond_history(table: sa.Table, condition: str = "1 = 1") -> Condition:
    """Build the condition that at least `HISTORY_KEPT` later rows of the service meet `condition`."""
    later = table.alias()
    oldest_kept = (
        sa.select(later.c.seq)
        .where(later.c.service == table.c.service, sa.literal_column(f"({condition})"))
        .order_by(later.c.seq.desc())
        .limit(_number(1))
        .offset(_number(HISTORY_KEPT - 1))
        .correlate(table)
    )
    return table.c.seq < oldest_kept.scalar_subquery()


class _Rule:
    """The statements that expire a table's rows. A child, given as its table and join condition, goes with its row."""

    def __init__(self, table: sa.Table, *conditions: Condition, children: Sequence[tuple[sa.Table, Condition]] = ()):
        self.table = table
        whole = (~_exists(child, link, ~_deletable(child)) for child, link in children)
        expired = sa.select(table.c.seq).where(*conditions, _deletable(table), *whole)
        listed = table.c.seq.in_(sa.select(sa.cast(each_of("ids").c.value, sa.BigInteger())))
        self.find = Statement(expired.where(table.c.seq > param("after")).order_by(table.c.seq).limit(param("limit")))
        self.confirm = Statement(expired.where(listed))
        self.deletes: list[Statement] = []
        members = [(child, sa.select(child.c.seq).where(link, listed)) for child, link in children]
        for member, ids in [*members, (table, sa.select(table.c.seq).where(listed))]:
            chosen = ids.correlate(None)
            if member.name in CHANGING:
                entries = sa.delete(_L).where(one_of(_L.c.kind, member.name), _L.c.ref.in_(chosen))
                self.deletes.append(Statement(entries))
            self.deletes.append(Statement(sa.delete(member).where(member.c.seq.in_(chosen))))


def _ended(table: sa.Table, column: str, *same: str, also: Sequence[Condition] = ()) -> _Rule:
    return _Rule(table, _old(table.c[column]), *([_superseded(table, *same)] if same else []), *also)


def _events_of(table: sa.Table, topic: str) -> tuple[sa.Table, Condition]:
    return _EVENTS, sa.and_(one_of(_EVENTS.c.topic, topic), _EVENTS.c.ref == table.c.seq)


def _watch_expiry_rule() -> _Rule:
    verdict = "proven = 1 OR (changes_version = 1 AND status = 'failed')"
    quarantines = schema.quarantines
    proven_again = sa.and_(_W.c.proven == _number(1), _superseded(_W, "service", "version", "proven"))
    return _Rule(
        _W,
        _old(_W.c.ended_at),
        ~one_of(_W.c.follow_up, "pending"),
        _superseded(_W, "service", "changes_version"),
        sa.or_(sa.literal_column(f"(NOT ({verdict}))"), proven_again, _beyond_history(_W, verdict)),
        ~_exists(quarantines, quarantines.c.service == _W.c.service, quarantines.c.watch_seq == _W.c.seq),
    )


def _action_expiry_rule() -> _Rule:
    own, executions = _D.alias(), schema.executions
    return _Rule(
        _O,
        _old(_O.c.finished_at),
        one_of(_O.c.state, "succeeded", "failed", "simulated", "abandoned"),
        _superseded(_O, "target", "kind", "state"),
        ~_superseded(_O, "decision_seq"),  # a decision links its first record, and stays as long as its last one
        _unreferenced(_O.c.seq, schema.intents.c.action_seq, _W.c.action_seq, schema.ran_versions.c.action_seq),
        _exists(own, own.c.seq == _O.c.decision_seq, _is_obsolete_decision(own)),
        sa.or_(_O.c.approval_seq.is_(None), _no_needed_decision(_O.c.approval_seq, _O)),
        children=[(executions, executions.c.action_seq == _O.c.seq), _events_of(_O, "action")],
    )


def _token_expiry_rule() -> _Rule:
    """Build the expiry rule for old revoked or expired tokens.

    Admin tokens stay, or a revoked secret in the settings would be valid again. Each person's newest token stays too,
    to keep the spelling of their name.
    """
    tokens = schema.tokens
    return _Rule(
        tokens,
        sa.or_(_old(tokens.c.revoked_at), _old(tokens.c.expires_at)),
        ~_contains(tokens.c.roles, sa.literal_column("'admin'", sa.Text())),
        _superseded(tokens, "person"),
    )


def _contains(column: sa.ColumnElement[str], part: sa.ColumnElement[str]) -> Condition:
    """Build a substring test without LIKE, whose percent sign the two drivers quote differently."""
    return sa.func.replace(column, part, sa.literal_column("''")) != column


@cache
def _sweeps() -> Sequence[Statement]:
    """Bounded deletes for the tables without a sequence number: stale pushed samples and replaced registry texts."""
    samples, texts, facts, journal = schema.pushed_samples, schema.texts, schema.facts, schema.journal
    stale, text, later = samples.alias(), texts.alias(), texts.alias()
    key = [column.name for column in samples.primary_key]
    stale_keys = sa.select(*(stale.c[name] for name in key)).where(_old(stale.c.sampled_at)).limit(param("limit"))
    replaced = sa.select(text.c.digest).where(
        one_of(text.c.kind, "registry"),
        _exists(later, later.c.name == text.c.name, later.c.at > text.c.at, _old(later.c.at)),
        ~_exists(later, later.c.base == text.c.digest),
        ~_exists(facts, _contains(facts.c.value, text.c.digest)),  # in force, or the fallback for an invalid file
        ~_exists(journal, one_of(journal.c.topic, "configuration"), _contains(journal.c.detail, text.c.digest)),
    )
    stale_samples = sa.tuple_(*samples.primary_key).in_(stale_keys), _old(samples.c.sampled_at)
    return (
        Statement(sa.delete(samples).where(*stale_samples).returning(samples.c.source)),
        Statement(sa.delete(texts).where(texts.c.digest.in_(replaced.limit(param("limit")))).returning(texts.c.digest)),
    )


@cache
def _rules() -> Mapping[str, _Rule]:
    """Return the expiry rules by table. They are built on demand: they take 2 MiB and are often unused."""
    intents, journal, work, freezes = schema.intents, schema.journal, schema.work_items, schema.freezes
    moving = one_of(intents.c.state, "proposed", "intent_accepted", "recovery_pending", "executed", "observed")
    decided = (table.c.decision_seq for table in (_A, _O, schema.executions, intents))
    override_replaced = sa.or_(~one_of(journal.c.topic, "override"), _superseded(journal, "subject", "topic"))
    rules = (
        _ended(schema.reports, "at"),
        _ended(work, "updated_at", also=[one_of(work.c.state, "done", "dead")]),
        _Rule(
            freezes,
            sa.or_(_old(freezes.c.lifted_at), _old(freezes.c.told_at)),  # lifted, or expired and notified
            _unreferenced(freezes.c.seq, schema.epochs.c.freeze_seq),
        ),
        _token_expiry_rule(),
        _ended(schema.service_overrides, "ended_at", "service"),
        _ended(
            schema.foreign_changes,
            "ended_at",
            "service",
            "field",
            also=[~one_of(schema.foreign_changes.c.status, "held", "adopted")],
        ),
        _ended(schema.quarantines, "cleared_at", "service", "version"),
        _ended(schema.ran_versions, "at", also=[_beyond_history(schema.ran_versions)]),
        _watch_expiry_rule(),
        _Rule(
            intents,
            _old(intents.c.moved_at),
            ~moving,
            _superseded(intents, "service"),
            children=[_events_of(intents, "intent")],
        ),
        _action_expiry_rule(),
        _Rule(
            _A,
            _old(_A.c.ended_at),
            ~one_of(_A.c.status, "pending", "granted"),
            _unreferenced(_A.c.seq, _O.c.approval_seq, intents.c.approval_seq),
            _no_needed_decision(_A.c.seq, _A),
            children=[(schema.votes, schema.votes.c.approval_seq == _A.c.seq), _events_of(_A, "approval")],
        ),
        _Rule(_D, _is_obsolete_decision(_D), _unreferenced(_D.c.seq, *decided)),
        _ended(journal, "at", "topic", also=[override_replaced]),
    )
    return {rule.table.name: rule for rule in rules}


_SEAL_AT = Statement(sa.select(*_S.c).where(_S.c.last == param("last")))
_FIRST_SINCE = Statement(
    sa.select(*_S.c).where(_S.c.last > param("after"), _S.c.at >= param("at")).order_by(_S.c.last).limit(_number(1))
)
_DELETE_SEALS = Statement(sa.delete(_S).where(_S.c.last < param("last")))


class StoredRetention:
    """Implements `ports.retention.Retention`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def _archived_to(self) -> int:
        position = StoredFacts(self._session).get(_ARCHIVED_TO)
        return position if isinstance(position, int) else 0

    def archived(self) -> Seal | None:
        row = self._session.row(_SEAL_AT, last=self._archived_to())
        return None if row is None else seal_of(row)

    def first_seal_since(self, after: int, at: Micros) -> Seal | None:
        row = self._session.row(_FIRST_SINCE, after=after, at=at)
        return None if row is None else seal_of(row)

    def mark_archived(self, seal: Seal) -> None:
        self._session.change(PUT_FACT, name=_ARCHIVED_TO, value=str(seal.last), at=self._session.now())
        self._session.change(_DELETE_SEALS, last=seal.last)

    def tables(self) -> Sequence[str]:
        return list(_rules())

    def expired(self, table: str, before: Micros, *, after: int, limit: int) -> Sequence[int]:
        bounds = {"before": before, "archived_to": self._archived_to(), "after": after, "limit": limit}
        return [seq for (seq,) in self._session.rows(_rules()[table].find, **bounds)]

    def delete(self, table: str, before: Micros, ids: Sequence[int]) -> int:
        session, rule = self._session, _rules()[table]
        bounds = {"before": before, "archived_to": self._archived_to()}
        confirmed = session.rows(rule.confirm, ids=session.array([str(seq) for seq in ids]), **bounds)
        for statement in rule.deletes:
            session.change(statement, ids=session.array([str(seq) for (seq,) in confirmed]))
        return len(confirmed)

    def sweep(self, before: Micros, *, limit: int) -> int:
        return sum(len(self._session.change(statement, before=before, limit=limit)) for statement in _sweeps())
