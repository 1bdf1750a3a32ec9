"""Audit log operations: history and export."""
