"""Consecutive failures, computed in one query over the targets' recent executions and watches.

A repair whose watch failed counts as a failure at the time the watch failed, and a watched restart succeeds only once
its watch does. The repairs of several replicas replace each other's watches, so one that had to be repeated within
its window has failed too. A success resets the streak of the same request and of all other kinds on that target.
So a successful start clears earlier restart failures, and so does a restart of the whole service. Restarting one
replica does not clear another's.
"""

from collections.abc import Sequence

import sqlalchemy as sa

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.reconciliation.backoff import Streak
from fleetwarden.store import schema
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Statement, each_of, param


def _is(column: sa.ColumnElement[str], value: str) -> sa.ColumnElement[bool]:
    return column == sa.literal_column(f"'{value}'")


def _watched_request_digest(watch: sa.FromClause) -> sa.ScalarSelect[str]:
    """Select the watched request's digest by a subquery; with a join, PostgreSQL would scan the outbox."""
    record = schema.outbox.alias()
    return (
        sa.select(record.c.request_digest).where(record.c.seq == watch.c.action_seq).correlate(watch).scalar_subquery()
    )


def _has_no_params(record: sa.FromClause) -> sa.ColumnElement[bool]:
    """Build the condition that a record's request has no params.

    A request is stored as canonical JSON, so a search of its text works on both databases.
    """
    empty: sa.ColumnElement[str] = sa.literal_column("""'"params":{},"reason":'""")
    return sa.func.replace(record.c.request, empty, sa.literal_column("''")) != record.c.request


def _failures_query() -> Statement:
    target = each_of("targets")
    bad, record = schema.executions.alias("bad"), schema.outbox.alias("asked")
    good, done = schema.executions.alias("good"), schema.outbox.alias("done")
    seen, shown = schema.deploy_watches.alias("seen"), schema.deploy_watches.alias("shown")
    pending: sa.ColumnElement[str] = sa.literal_column("'recovery_pending'")
    later = schema.deploy_watches.alias("later")
    repeated = sa.exists().where(
        later.c.service == seen.c.service,
        later.c.seq > seen.c.seq,
        later.c.started < seen.c.deadline,
        _watched_request_digest(later) == _watched_request_digest(seen),
        _is(later.c.source, "reconciler"),
    )
    in_vain = sa.or_(_is(seen.c.status, "failed"), sa.and_(_is(seen.c.status, "replaced"), repeated))
    watch_failed = sa.and_(_is(bad.c.state, "executed"), _is(bad.c.kind, "restart_service"), in_vain)
    bad_at = sa.case((watch_failed, seen.c.ended_at), else_=bad.c.at)
    restarted = _is(good.c.kind, "restart_service")
    good_at = sa.case((restarted, sa.func.coalesce(shown.c.ended_at, good.c.at)), else_=good.c.at)
    worked = sa.or_(
        shown.c.seq.is_(None),
        sa.not_(restarted),
        _is(shown.c.status, "success"),
        _is(shown.c.status, "unobserved"),  # no failure was observed
    )
    since_then = (
        sa.exists()
        .where(
            good.c.target == bad.c.target,
            good.c.state != pending,
            _is(good.c.state, "executed"),
            worked,
            good_at > bad_at,
            good.c.at >= bad.c.at,  # the late verdict on an earlier restart says nothing about this one
            done.c.seq == good.c.action_seq,
            sa.or_(
                good.c.kind != bad.c.kind,
                done.c.request_digest == record.c.request_digest,
                sa.and_(restarted, _has_no_params(done)),
            ),
        )
        .select_from(good.outerjoin(shown, shown.c.action_seq == good.c.action_seq), done)
    )
    return Statement(
        sa.select(
            bad.c.target,
            bad.c.kind,
            record.c.request_digest,
            sa.func.count(),
            sa.func.min(bad_at),
            sa.func.max(bad.c.at),
        )
        .select_from(
            target.join(bad, bad.c.target == target.c.value)
            .join(record, record.c.seq == bad.c.action_seq)
            .outerjoin(seen, seen.c.action_seq == bad.c.action_seq)
        )
        .where(
            bad.c.state != pending,
            sa.or_(_is(bad.c.state, "failed"), watch_failed),
            bad.c.dry_run == sa.literal_column("0"),
            bad.c.at > param("since"),
            sa.not_(since_then),
        )
        .group_by(bad.c.target, bad.c.kind, record.c.request_digest)
        .order_by(bad.c.target, bad.c.kind, record.c.request_digest)
    )


_ROWS = _failures_query()


def failing(session: Session, targets: Sequence[str], since: Micros) -> list[Streak]:
    """See `ports.stores.Executions.failing`."""
    if not targets:
        return []
    rows = session.rows(_ROWS, targets=session.array(targets), since=since)
    return [
        Streak(target=target, kind=kind, digest=digest, count=int(count), first_at=first_at, last_at=last_at)
        for target, kind, digest, count, first_at, last_at in rows
    ]
