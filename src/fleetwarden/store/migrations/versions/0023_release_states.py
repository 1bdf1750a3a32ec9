"""0023: states in place of five flags of a release. The documents are plain JSON, in the format of this schema."""

from __future__ import annotations

import json
from typing import Any

import sqlalchemy as sa
from alembic import op

revision = "0023"
down_revision = "0022"

Json = dict[str, Any]


def upgrade() -> None:
    connection = op.get_bind()
    update = sa.text("UPDATE service_releases SET document = :document WHERE service = :service")
    for service, document in connection.execute(sa.text("SELECT service, document FROM service_releases")).all():
        try:
            history = json.loads(document)
            history["releases"] = [_with_states(each) for each in history.get("releases", ())]
        except ValueError, TypeError, AttributeError:
            continue  # a damaged row must not stop the upgrade; it is reported when it is read
        compact = json.dumps(history, separators=(",", ":"), ensure_ascii=False)
        connection.execute(update, {"service": service, "document": compact})


def _with_states(old: Json) -> Json:
    """Return the release without its flags. `verified` now follows from its phase."""
    flags = ("undone", "verified", "left_alone", "reprieved", "rollback_due")
    release = {name: value for name, value in old.items() if name not in flags}
    if old.get("undone"):  # any other release has the default, `in_use`, which restores nothing without approval
        restored = old.get("stopped_at") and not old.get("uncovered") and not old.get("unrestored")
        release["data"] = "restored" if restored else "changed"
    if old.get("reprieved"):
        release["peers"] = "kept"
    elif old.get("left_alone"):
        release["peers"] = "rolled_back"
    if old.get("rollback_due") and old.get("rollback"):
        release["rollback"] = {**old["rollback"], "displaced": True}
    return release
