"""Coordination of planes on several hosts: placement and shared observations."""
