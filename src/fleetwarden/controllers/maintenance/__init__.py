"""Periodic housekeeping: expiry, ledger sealing and restore epochs."""
