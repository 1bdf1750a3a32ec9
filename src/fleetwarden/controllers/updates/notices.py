"""Notices of updates that need a person and request no approval, and of registries that keep failing."""

from __future__ import annotations

from msgspec.structs import replace

from fleetwarden.domain.actions import Source
from fleetwarden.domain.images import abbreviated
from fleetwarden.domain.notifications.kinds import NoticeKind
from fleetwarden.domain.sentences import prose
from fleetwarden.domain.updates.model import RETRY, Repository, Update, UpdateState
from fleetwarden.ports.stores import Tx

__all__ = ["as_announced", "notify_of_repository", "notify_of_update"]

FAILURES = 3  # consecutive failed polls
_FOR_A_PERSON = (UpdateState.AVAILABLE, UpdateState.HELD)


def as_announced(update: Update, before: Update | None) -> Update:
    """Return the update with the image and the urgency that people will have been told of once it is stored."""
    shown = (each.available for each in (update, before) if each and (each.approval or each.state in _FOR_A_PERSON))
    urgency = update.urgency or (before.urgency if before and before.available == update.available else "")
    return replace(
        update, urgency=urgency, announced=next(filter(None, shown), "" if before is None else before.announced)
    )


def notify_of_update(tx: Tx, update: Update, before: Update | None) -> None:
    """Announce an image that needs a person: once, and again if its update becomes urgent or needs a retry."""
    same = before is not None and update.urgency in ("", before.urgency)
    attempted = before is not None and (before.approval or before.state is UpdateState.UPDATING)
    same = same and not (attempted and update.command == RETRY)
    known = as_announced(before, before).announced if before is not None and same else ""
    if update.state in _FOR_A_PERSON and update.available not in ("", known) and update.choice is None:
        held = ", but held" if update.state is UpdateState.HELD else ""
        summary = f"{update.service}: {abbreviated(update.available)} is available{held}: {update.reason}"
        retry = f"to retry once that is fixed: {RETRY}" if update.command == RETRY else ""
        deployable = update.state is UpdateState.AVAILABLE and update.command
        deploy = f"to deploy it: fleetwarden updates deploy {update.service}" if deployable else ""
        _write(tx, update.service, "error" if update.urgency else "info", prose(summary, retry or deploy))


def notify_of_repository(tx: Tx, repository: Repository) -> None:
    """Warn once that a repository keeps failing its polls."""
    if repository.failures == FAILURES:
        _write(tx, "", "warning", f"{repository.name} cannot be checked for updates: {repository.problem}")


def _write(tx: Tx, service: str, severity: str, summary: str) -> None:
    tx.journal.write(
        topic="notice",
        actor=Source.FOLLOW,
        subject=service,
        severity=severity,
        summary=summary,
        detail={**NoticeKind.UPDATE.detail(), "link": "/updates", "command": "fleetwarden updates"},
    )
