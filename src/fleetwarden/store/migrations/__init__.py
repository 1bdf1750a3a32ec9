"""Alembic migrations. Run by `store.migrate`, never by hand."""

__all__: list[str] = []
