"""0016: indexes on the references to decisions, so that retention can delete one without scanning four tables."""

from __future__ import annotations

from alembic import op

revision = "0016"
down_revision = "0015"


def upgrade() -> None:
    """Add the indexes. No row changes."""
    for table in ("approvals", "outbox", "executions", "intents"):
        op.create_index(f"{table}_of_decision", table, ["decision_seq"])
