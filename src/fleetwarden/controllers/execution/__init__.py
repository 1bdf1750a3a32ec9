"""Execution of authorised actions: preflight, actuation, settlement and recovery."""
