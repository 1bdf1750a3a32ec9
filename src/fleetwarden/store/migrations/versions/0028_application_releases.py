"""0028: one record for each release of an application, in place of the fields that its members' releases had.

The documents are plain JSON, in the format of this schema.
"""

from __future__ import annotations

import json
from typing import Any

import sqlalchemy as sa
from alembic import op

revision = "0028"
down_revision = "0027"

Json = dict[str, Any]
_MOVED = ("members", "follows", "catches_up", "peers")


def upgrade() -> None:
    table = op.create_table(
        "application_releases",
        sa.Column("id", sa.Text(), primary_key=True),
        sa.Column("first_member", sa.Text(), nullable=False),
        sa.Column("document", sa.Text(), nullable=False),
        sqlite_strict=True,
    )
    op.create_index("application_releases_of_member", "application_releases", ["first_member"])
    rows = [
        {"id": key, "first_member": record["application"]["members"][0]["name"], "document": _compact(record)}
        for key, record in _take_from_histories().items()
    ]
    if rows:
        op.bulk_insert(table, rows)
    _end_awaited_restores()


def _take_from_histories() -> dict[str, Json]:
    """Remove the moved fields from every release, and return the records that they make, by id."""
    bind = op.get_bind()
    records: dict[str, Json] = {}
    update = sa.text("UPDATE service_releases SET document = :document WHERE service = :service")
    for service, document in bind.execute(sa.text("SELECT service, document FROM service_releases")).all():
        try:
            history = json.loads(document)
            for release in history.get("releases", ()):
                moved = {name: release.pop(name) for name in _MOVED if name in release}
                if moved.get("members") or moved.get("catches_up"):
                    _add(records, service, release, moved)
        except ValueError, TypeError, AttributeError:
            continue  # a damaged row must not stop the upgrade; it is reported when it is read
        bind.execute(update, {"service": service, "document": _compact(history)})
    return records


def _add(records: dict[str, Json], service: str, release: Json, moved: Json) -> None:
    """Add what one member's release knew. Its deploy's request has the whole application, unless retention took it."""
    key = release.get("application") or f"X-{release.get('action_seq')}"
    members = [{"name": name} for name in moved.get("members") or [service]]
    record = records.setdefault(key, {"application": {"id": key, "members": members}, "ahead": [], "course": "forward"})
    is_deploy = release.get("origin") != "rollback" and release.get("undoes") is None
    if is_deploy and (requested := _requested(release.get("action_seq"))):
        record["application"] = requested
    for member in record["application"]["members"]:
        if is_deploy and member["name"] == service and "version" not in member:
            member |= {"version": release.get("revision", {}).get("version", ""), "after": moved.get("follows", [])}
    record["ahead"] = record["ahead"] or moved.get("catches_up", [])
    has_gone_back = release.get("phase") == "rolled_back" and release.get("failure", {}).get("cause") != "together"
    if has_gone_back or moved.get("peers") == "rolled_back":
        record["course"] = "back"


def _requested(action_seq: int | None) -> Json | None:
    """Return the application in the evidence of this action's request, if the action is still on record."""
    query = sa.text("SELECT request FROM outbox WHERE seq = :seq")
    request = op.get_bind().execute(query, {"seq": action_seq or 0}).scalar()
    facts: dict[str, Json] = json.loads(request).get("evidence", {}).get("facts", {}) if request else {}
    return facts.get("application")


def _end_awaited_restores() -> None:
    """A member no longer stores that another's restore has begun, since its application's record shows that."""
    bind = op.get_bind()
    awaiting = sa.text("SELECT seq, rollout FROM outbox WHERE rollout LIKE :state")
    update = sa.text("UPDATE outbox SET rollout = :rollout WHERE seq = :seq")
    for seq, document in bind.execute(awaiting, {"state": '%"awaiting_restore"%'}).all():
        rollout = json.loads(document)
        if rollout.get("data") == "awaiting_restore":
            bind.execute(update, {"seq": seq, "rollout": _compact({**rollout, "data": "in_use"})})


def _compact(document: Json) -> str:
    return json.dumps(document, separators=(",", ":"), ensure_ascii=False)
