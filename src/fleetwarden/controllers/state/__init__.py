"""Reads and state transitions that run inside the caller's transaction."""
