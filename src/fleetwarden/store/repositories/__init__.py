"""Implementations of the store ports, grouped by capability."""
