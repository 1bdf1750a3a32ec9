"""0030: the sentences of halts, notes and failures become reasons, and the output that they quote gets its own field.

A sentence keeps its words, under the code `text`. The documents are plain JSON, in the format of this schema.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any

import sqlalchemy as sa
from alembic import op

revision = "0030"
down_revision = "0029"

Json = dict[str, Any]
_LAST_OUTPUT = re.compile(r"(.*?)(?:[.;] (?:[Ii]ts )?)?last output: (.*)", re.DOTALL)
_PROBE_OUTPUT = re.compile(r"(.*?health check failed): (.*)", re.DOTALL)
_NOTES = {  # the notes that a rollout or a message treats in a special way
    "old_container_kept": r"the old container of (?P<replica>.*) was kept",
    "old_container_restored": r"the old container of (?P<replica>.*) was restored",
    "old_replicas_run": r"its old replicas run again",
    "data_stays": r"its data stays as the release left it",
    "job_left_container": r"its job (?P<job>.*) has left a container with another image: .*",
    "tag_written": r"wrote (?P<tag>\S+) into (?P<file>.*)",
    "tag_not_written": r"its tag was not written, since (?P<error>.*): (?P<edit>.*), or docker compose up undoes it",
    "edit_file_after_watch": r"once it has passed its watch, (?P<edit>.*), or docker compose up undoes it",
}


def upgrade() -> None:
    _rewrite("outbox", "seq", "rollout", _rollout)
    _rewrite("outbox", "seq", "outcome", _outcome, "last output: ")
    _rewrite("service_releases", "service", "document", _history)
    _rewrite("service_faults", "service", "document", _with_cause)
    _rewrite("incidents", "seq", "document", _with_cause)
    for table in ("deploy_watches", "quarantines"):
        op.add_column(table, sa.Column("failure", sa.Text(), nullable=True))
        _move_output(table)


def _rewrite(table: str, key: str, column: str, convert: Callable[[Json], Json], containing: str = "") -> None:
    bind, after = op.get_bind(), 0 if key == "seq" else ""
    rows_of = sa.table(table, sa.column(key), sa.column(column))
    stored, order = rows_of.c[column], rows_of.c[key]
    batch = sa.select(order, stored).where(stored.contains(containing), order > sa.bindparam("after")).order_by(order)
    update = sa.update(rows_of).where(order == sa.bindparam("own")).values({column: sa.bindparam("converted")})
    while rows := bind.execute(batch.limit(500), {"after": after}).all():
        bind.execute(update, [{"own": own, "converted": _converted(old, convert)} for own, old in rows])
        after = rows[-1][0]


def _converted(document: str, convert: Callable[[Json], Json]) -> str:
    try:
        return json.dumps(convert(json.loads(document)))
    except ValueError, TypeError, AttributeError, KeyError:
        return document  # a damaged row must not stop the upgrade; it is reported when it is read


def _move_output(table: str) -> None:
    """Leave no output in the column `reason`, which messages and the list of updates quote."""
    bind, rows = op.get_bind(), sa.table(table, sa.column("seq"), sa.column("reason"), sa.column("failure"))
    quotes = rows.c.reason.contains("last output: ") | rows.c.reason.contains("health check failed: ")
    for seq, text in bind.execute(sa.select(rows.c.seq, rows.c.reason).where(quotes)).all():
        failure = reason_of(text)
        words = failure["args"].get("state") or failure["args"]["text"]
        bind.execute(sa.update(rows).where(rows.c.seq == seq).values(reason=words, failure=json.dumps(failure)))


def _split(text: str) -> tuple[str, str]:
    found = _LAST_OUTPUT.fullmatch(text)
    return (text, "") if found is None else (found[1], found[2])


def reason_of(sentence: str) -> Json:
    text, output = _split(sentence)
    if (probed := _PROBE_OUTPUT.fullmatch(text)) is None:
        return {"code": "text", "args": {"text": text}, "output": output}
    quote = {"code": "quote", "output": probed[2]}
    return {"code": "state_with_output", "args": {"state": probed[1], "quote": quote}, "output": output}


def _note(text: str) -> Json:
    for code, pattern in _NOTES.items():
        if found := re.fullmatch(pattern, text, re.DOTALL):
            return {"code": code, "args": found.groupdict()}
    return reason_of(text)


def _rollout(old: Json) -> Json:
    notes = [_split(each) for each in old.get("notes", ())]
    new = old | {"notes": [_note(text) for text, _ in notes if text]}
    if old.get("halt"):
        reason = reason_of(old["halt"]["reason"])
        reason["output"] = reason["output"] or next((output for _, output in notes if output), "")
        new["halt"] = old["halt"] | {"reason": reason}
    return new


def _outcome(old: Json) -> Json:
    detail, output = _split(old.get("detail", ""))
    return old | {"detail": detail, "output": output}


def _history(history: Json) -> Json:
    for failure in filter(None, (each.get("failure") for each in history.get("releases", ()))):
        failure["reason"] = reason_of(failure.pop("text"))
    return history


def _with_cause(old: Json) -> Json:
    return old | {"cause": reason_of(old["cause"]) if old.get("cause") else None}
