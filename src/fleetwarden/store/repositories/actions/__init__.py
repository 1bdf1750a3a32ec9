"""Repositories of the action path: decisions, approvals, outbox and executions."""
