"""0029: one table of concerns, in place of the separate records of what people had been told.

An alert that is open keeps its key, so that it still resolves. Its words become a reason with the code `text`.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from typing import Any

import sqlalchemy as sa
from alembic import op

revision = "0029"
down_revision = "0028"

Json = dict[str, Any]
_BIG = sa.BigInteger().with_variant(sa.Integer(), "sqlite")
_ALERTS = ("unknown_outcome", "drift", "shortfall", "no_signal", "not_placed", "configuration", "restore")
_WARNINGS = {
    "presumed_jobs": "presumed_job",
    "lost_data": "lost_data",
    "lost_snapshots": "lost_snapshots",
    "crashes": "crashes",
}
_OBSOLETE_FACTS = (*_WARNINGS, "autoscaler.shortfalls", "autoscaler.lost_signals", "hosts_differ")


def upgrade() -> None:
    table = op.create_table(
        "concerns",
        sa.Column("topic", sa.Text(), primary_key=True),
        sa.Column("name", sa.Text(), primary_key=True),
        sa.Column("is_open", _BIG, nullable=False),
        sa.Column("since", _BIG, nullable=False),
        sa.Column("document", sa.Text(), nullable=False),
        sqlite_strict=True,
    )
    op.create_index("concerns_by_state", "concerns", ["is_open", "since"])
    found = (*_missing_replicas(), *_open_alerts(), *_warnings(), *_updates(), *_stalls())
    latest = max((at for (at,) in _run("SELECT at FROM journal ORDER BY seq DESC LIMIT 1")), default=0)
    rows = {(each["topic"], each["name"]): _row({"since": latest, **each}) for each in found}
    if rows:
        op.bulk_insert(table, list(rows.values()))
    op.drop_table("missing_replicas")
    for name in _OBSOLETE_FACTS:
        _run("DELETE FROM facts WHERE name = :name", name=name)
    _run("DELETE FROM facts WHERE name LIKE :name", name="last_good_rejections:%")
    _rewrite("facts", "name", "value", "name LIKE :like", "quiet_agenda:%", _type_report_lines)
    _rewrite("deliveries", "seq", "lines", "lines LIKE :like", '%"reports"%', _drop_reports)
    _rewrite(
        "deliveries", "seq", "fields", "fields LIKE :like", '%"condition"%', lambda fields: fields.pop("condition")
    )


def _row(concern: Json) -> Json:
    columns = {key: concern[key] for key in ("topic", "name", "since")}
    return {**columns, "is_open": int(concern["is_open"]), "document": _json(concern)}


def _concern(topic: str, name: str, text: str = "", **fields: object) -> Json:
    """Return a concern that people know of. One without a text is closed, and its loop opens it again in silence."""
    reason = {"code": "text", "args": {"text": text}}
    known = {"subject": name, "reason": reason, "announced": True, "is_open": bool(text)}
    return {"topic": topic, "name": name, **known, **fields}


def _missing_replicas() -> Iterator[Json]:
    for service, since, told_at in _run("SELECT service, since, told_at FROM missing_replicas"):
        text = f"{service} is waiting for requested replicas"
        yield _concern("not_placed", service, text, since=since, severity="error", announced=told_at is not None)


def _open_alerts() -> Iterator[Json]:
    """Yield each alert whose last notice is no resolve. A message stands in for a notice that retention has taken."""
    last: dict[str, tuple[bool, str, str, str, int]] = {}
    sent = "SELECT key, fields, subject, severity, lines, at FROM deliveries WHERE key != '' ORDER BY seq"
    for key, fields, subject, severity, lines, at in _run(sent):
        summary = "".join(line.get("summary", "") for line in _parsed(lines, [])[:1])
        last[key] = bool(_parsed(fields, {}).get("resolved")), subject, severity, summary, at
    written = "SELECT detail, subject, severity, summary, at FROM journal WHERE topic = 'notice' AND detail LIKE :key"
    for document, subject, severity, summary, at in _run(f"{written} ORDER BY seq", key='%"key":%'):
        detail = _parsed(document, {})
        last[str(detail.get("key"))] = detail.get("closed") is True, subject, severity, summary, at
    for key, (closed, subject, severity, summary, at) in last.items():
        topic, _, name = key.partition(":")
        if topic in _ALERTS and not closed:
            yield _concern(topic, name, summary or key, subject=subject, severity=severity, since=at)


def _warnings() -> Iterator[Json]:
    for fact, topic in _WARNINGS.items():
        for (value,) in _run("SELECT value FROM facts WHERE name = :name", name=fact):
            for service, occurrence in _parsed(value, {}).items():
                yield _concern(topic, service, occurrence=occurrence)


def _updates() -> list[Json]:
    found = []

    def take(update: Json) -> None:
        service, image = update["service"], update.pop("announced", "")
        if image:
            found.append(_concern("update_waits", service, occurrence=f"{image} {update.get('urgency', '')}"))
        if update.get("passed_over"):
            found.append(_concern("update_passed_over", service, occurrence=update["passed_over"]))

    _rewrite("service_updates", "service", "document", "document LIKE :like", "%", take)
    return found


def _stalls() -> list[Json]:
    running = dict(_run("SELECT seq, target FROM outbox WHERE state = 'running'"))
    found = []
    for seq, document in _run("SELECT seq, rollout FROM outbox WHERE rollout LIKE :like", like='%"notified"%'):
        rollout = _parsed(document, {})
        if "notified" not in rollout:
            continue
        if (stall := rollout.pop("notified")) and seq in running:
            found.append(_concern("stalled_rollout", running[seq], occurrence=f"{seq} {stall[0]} {stall[1]}"))
        _run("UPDATE outbox SET rollout = :rollout WHERE seq = :seq", rollout=_json(rollout), seq=seq)
    return found


def _type_report_lines(agenda: Json) -> None:
    for line in agenda.get("lines", ()):
        line["reason"] = {"code": "line_as_text", "args": {"title": line.pop("title"), "line": line.pop("text")}}


def _drop_reports(lines: list[Json]) -> None:
    for line in lines:
        line.pop("reports", None)


def _rewrite(table: str, key: str, column: str, where: str, like: str, change: Callable[[Any], None]) -> None:
    """Let `change` edit the document of each matching row."""
    for name, document in _run(f"SELECT {key}, {column} FROM {table} WHERE {where}", like=like):  # noqa: S608 - constants
        try:
            change(value := json.loads(document))
        except ValueError, TypeError, AttributeError, KeyError:
            continue  # a damaged row must not stop the upgrade; it is reported when it is read
        _run(f"UPDATE {table} SET {column} = :value WHERE {key} = :name", value=_json(value), name=name)  # noqa: S608 - constants


def _parsed(document: str, empty: Any) -> Any:
    """Return a JSON document, or `empty` if it is damaged or of another type."""
    try:
        value = json.loads(document)
    except ValueError:
        return empty
    return value if isinstance(value, type(empty)) else empty


def _run(statement: str, **values: object) -> list[Any]:
    result = op.get_bind().execute(sa.text(statement), values)
    return [tuple(row) for row in result] if result.returns_rows else []


def _json(document: object) -> str:
    return json.dumps(document, separators=(",", ":"), ensure_ascii=False)
