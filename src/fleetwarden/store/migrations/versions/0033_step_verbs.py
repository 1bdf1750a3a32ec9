"""0033: the next steps of faults and incidents have a `verb` in place of their `action`."""

import json
from typing import Any

import sqlalchemy as sa
from alembic import op

revision = "0033"
down_revision = "0032"

_RENAMED = {"approve": "grant", "propose": "request", "resolve_drift": "reassert", "inspect": "advice"}
_BY_COMMAND = {  # the steps whose `action` did not say what their command does
    "fleetwarden approvals": "list_approvals",
    "fleetwarden db release": "release_store",
    "fleetwarden doctor": "doctor",
    "fleetwarden events dismiss": "dismiss_alerts",
    "fleetwarden executions show": "show_execution",
    "fleetwarden handover": "hand_over",
    "fleetwarden logs": "logs",
    "fleetwarden override clear": "clear_override",
    "fleetwarden policy explain": "explain_policy",
    "fleetwarden rollout abort": "abort_rollback",
    "fleetwarden rollout accept": "accept",
    "fleetwarden rollout promote": "promote",
    "fleetwarden rollout status": "show_rollout",
    "fleetwarden snapshots list": "list_snapshots",
    "fleetwarden status": "status",
    "fleetwarden updates": "list_updates",
    "fleetwarden validate": "validate",
    "remove the FREEZE file": "remove_freeze_file",
}


def upgrade() -> None:
    bind = op.get_bind()
    for name, key in (("service_faults", "service"), ("incidents", "seq")):
        table = sa.table(name, sa.column(key), sa.column("document"))
        for own, document in bind.execute(sa.select(table)).all():
            bind.execute(sa.update(table).where(table.c[key] == own).values(document=_converted(document)))


def _converted(stored: str) -> str:
    try:
        document = json.loads(stored)
        for step in document.get("steps", ()):
            step["verb"] = _verb(step.pop("action"), step)
        if document.get("notified_of"):
            action, _, ref = document["notified_of"].partition(":")
            document["notified_of"] = f"{_renamed(action, ref)}:{ref}"
        return json.dumps(document)
    except ValueError, TypeError, AttributeError, KeyError:
        return stored  # a damaged row must not stop the upgrade; it is reported when it is read


def _verb(action: str, step: dict[str, Any]) -> str:
    command = step["command"]
    if action == "inspect":
        return next((verb for start, verb in _BY_COMMAND.items() if command.startswith(start)), "explain")
    if action == "roll_back" and command.startswith("fleetwarden rollout abort"):
        return "abort"
    if action == "roll_back" and "--with-data" in command:
        return "roll_back_with_data"
    return _renamed(action, step.get("ref", ""))


def _renamed(action: str, ref: str) -> str:
    return "grant_all" if action == "approve" and not ref else _RENAMED.get(action, action)
