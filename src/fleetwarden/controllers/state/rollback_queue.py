"""Queue the rollback of a failed release, and queue it again after an attempt that had no effect.

Each attempt has a new key. After a few attempts, the follow-up gives up and notifies.
"""

from fleetwarden.controllers.state import releases
from fleetwarden.controllers.state.watch_start import WORK_KIND
from fleetwarden.domain.actions import ActionRequest, Kind, OutboxRecord, Source
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.releases.history import Release
from fleetwarden.domain.releases.versions import IMAGE_MISSING, SUPERSEDED, failed_by
from fleetwarden.ports.stores import Tx, WorkDraft

PULL_AGAIN: Micros = 60 * SECOND


def queue_rollback(tx: Tx, service: str, release: Release, delay: Micros = 0) -> None:
    """Queue the step that decides on the release's rollback. A release has at most one such step."""
    step = WorkDraft(
        kind=WORK_KIND,
        key=f"{WORK_KIND}:{service}:{release.number}",
        payload={"service": service, "release": release.number},
        not_before=tx.now() + delay,
        target=service,
    )
    tx.work.enqueue(step)


def queue_next_attempt(tx: Tx, service: str, release: Release, delay: Micros = 0) -> None:
    """Queue the release's rollback again, under a new key."""
    releases.rollback_lost(tx, service, release.number)
    for watch_seq in tx.watches.these([release.watch_seq] if release.watch_seq else []):
        tx.watches.follow_again(watch_seq)
    queue_rollback(tx, service, release, delay)


def had_no_effect(record: OutboxRecord) -> bool:
    """Whether the action never started, was cut short, could not pull its image, or was later settled as failed."""
    if record.state is OutboxState.ABANDONED:
        return record.approval_seq is None  # a grant is retried until it expires
    superseded = record.outcome is not None and failed_by(record.outcome, SUPERSEDED)
    return record.state is OutboxState.FAILED and (record.settled_by != "" or superseded or _pull_failed(record))


def _pull_failed(record: OutboxRecord) -> bool:
    return record.outcome is not None and record.outcome.code == IMAGE_MISSING


def retry_follow_up(tx: Tx, record: OutboxRecord) -> None:
    """Requeue this rollback if it had no effect. Runs in the transaction that ends the record."""
    if had_no_effect(record):
        requeue_rollback(tx, record.request, delay=PULL_AGAIN if _pull_failed(record) else 0)


def requeue_rollback(tx: Tx, request: ActionRequest, delay: Micros = 0) -> None:
    """Requeue the automatic rollback behind this request, since no pass would propose it again."""
    if request.kind != Kind.ROLLBACK or request.source != Source.DEPLOY_WATCH:
        return
    if (release := tx.releases.of(request.target).of_rollback(request.key)) is not None:
        queue_next_attempt(tx, request.target, release, delay)
