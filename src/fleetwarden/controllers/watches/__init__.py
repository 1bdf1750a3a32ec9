"""Health watches after a change, and automatic rollback."""
