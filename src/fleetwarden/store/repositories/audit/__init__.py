"""Repositories of the audit log: ledger, journal, reports and configuration snapshots."""
