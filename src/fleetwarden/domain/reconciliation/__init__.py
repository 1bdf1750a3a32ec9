"""Reconciliation rules: planning, overrides, dependencies, backoff and recovery."""
