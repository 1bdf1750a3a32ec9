"""The public report of a reconciler pass: its observations, proposals and verdicts."""

from fleetwarden.controllers.reconciler.controller import ReconcileReport

__all__ = ["ReconcileReport"]
