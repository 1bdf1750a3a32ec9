"""The stored parts of each revision, which a rollback restores."""
