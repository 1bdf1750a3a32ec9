"""0024: each fault gets a state, a reason for its notification and a handler, in place of the flags that implied them.

The documents are plain JSON, in the format of this schema.
"""

from __future__ import annotations

import json
from typing import Any

import sqlalchemy as sa
from alembic import op

revision = "0024"
down_revision = "0023"

Json = dict[str, Any]
_REPLACED = ("healthy_since", "withdrawn", "overdue", "frozen", "in_release", "declined")


def upgrade() -> None:
    connection = op.get_bind()
    update = sa.text("UPDATE service_faults SET document = :document WHERE service = :service")
    for service, document in connection.execute(sa.text("SELECT service, document FROM service_faults")).all():
        try:
            fault = _converted(json.loads(document))
        except ValueError, TypeError, KeyError, AttributeError:
            continue  # a damaged row must not stop the upgrade; it is reported when it is read
        connection.execute(update, {"service": service, "document": json.dumps(fault, ensure_ascii=False)})


def _converted(fault: Json) -> Json:
    kept = {name: value for name, value in fault.items() if name not in _REPLACED}
    return kept | {
        "state": _state(fault),
        "ended_at": fault.get("healthy_since") or 0,
        "reason": _reason(fault),
        "release_state": _release_state(fault),
        "handler": _handler(fault),
    }


def _state(fault: Json) -> str:
    if fault.get("healthy_since") is not None:
        return "withdrawn" if fault.get("withdrawn") else "recovering"
    return "unobserved" if fault.get("observer") else "failing"


def _reason(fault: Json) -> str | None:
    """Return the nearest reason. The time and the severity of the notification are kept as they are."""
    if fault.get("notify_at") is None:
        return None
    if fault.get("healthy_since") is not None:
        return "escalated"
    if fault.get("overdue"):
        return "overdue_outage"
    if fault.get("observer"):
        return "unobserved"
    if fault.get("frozen"):
        return "frozen"
    if fault["kind"] == "failed_release":
        return "failed_release"
    return "degraded" if fault.get("ready") else "outage"


def _release_state(fault: Json) -> str:
    if fault.get("declined"):
        return "rollback_rejected"
    if not fault.get("in_release"):
        return "none"
    if fault["kind"] != "failed_release":
        return "watched"
    offers_rollback = any(step["action"] == "roll_back" for step in fault.get("steps", [])[:1])
    return "left_running" if offers_rollback and not fault.get("progress") else "failed"


def _handler(fault: Json) -> str:
    asks = any(step["action"] != "inspect" for step in fault.get("steps", [])[:1])
    return "plane" if fault.get("progress") and not (fault.get("blocked_by") or asks) else "person"
