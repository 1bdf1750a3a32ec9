"""The durable store, on SQLite or PostgreSQL. Open it with `factory.open_store`.

This is the only layer that uses SQL and database drivers. It implements `ports.stores`: the ledger, outbox, approvals,
work items, leases and runtime changes. It never evaluates policy, calls external systems, or exposes cursors, rows or
driver exceptions.
"""
