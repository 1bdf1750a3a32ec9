"""0021: the caller whose own budget a decision belongs to. Existing decisions belong to the shared one."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

revision = "0021"
down_revision = "0020"


def upgrade() -> None:
    op.add_column("decisions", sa.Column("account", sa.Text(), nullable=False, server_default=""))
    denied = sa.text("account <> '' AND verdict = 'deny'")
    op.create_index(
        "decisions_denied_callers", "decisions", ["account", "at"], sqlite_where=denied, postgresql_where=denied
    )
