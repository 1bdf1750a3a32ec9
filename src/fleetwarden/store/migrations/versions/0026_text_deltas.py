"""0026: a text may be stored as a delta against another. Existing texts stay whole."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

revision = "0026"
down_revision = "0025"


def upgrade() -> None:
    op.add_column("texts", sa.Column("base", sa.Text(), nullable=True))
    op.create_index("texts_of_name", "texts", ["name", "at"])
    op.create_index("texts_of_base", "texts", ["base"])
