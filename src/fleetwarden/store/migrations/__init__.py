"""Alembic migrations. Run by `store.migrate`, never by hand."""
