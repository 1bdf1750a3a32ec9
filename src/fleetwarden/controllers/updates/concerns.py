"""The concerns of updates: an image that needs a person and requests no approval, and a registry that keeps failing."""

from msgspec.structs import replace

from fleetwarden.controllers.state import concerns
from fleetwarden.domain.concerns import Concern, Found, Topic
from fleetwarden.domain.next_steps import Verb
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.updates.model import Repository, Update, UpdateState
from fleetwarden.ports.stores import Tx

FAILURES = 3  # consecutive failed polls
_FOR_A_PERSON = (UpdateState.AVAILABLE, UpdateState.HELD)


def report_update(tx: Tx, update: Update, before: Update | None) -> None:
    """Update the concerns about an image that needs an operator, or that was passed over.

    An image that needs an operator is announced once, and again if its update becomes urgent or needs a retry. An image
    that the service will never take by itself is announced once.
    """
    service = update.service
    was_attempted = before is not None and (before.approval or before.state is UpdateState.UPDATING)
    if was_attempted and update.verb is Verb.CHECK_UPDATES:
        tx.concerns.forget(Topic.UPDATE_WAITS, service)
    if not (update.available and (update.approval or update.state in _FOR_A_PERSON)):
        concerns.close(tx, Topic.UPDATE_WAITS, service)
    elif update.state in _FOR_A_PERSON and update.choice is None:
        concerns.report(tx, _waiting_update_concern(update))
    else:  # people know of the image, by its approval or by their own choice
        concerns.report(tx, replace(_waiting_update_concern(update), announced=True, is_open=False))
    if update.passed_over:
        reason = Found.NOT_UPDATED.of(service=service, why=update.reason)
        concerns.report(tx, _concern(Topic.UPDATE_PASSED_OVER, service, reason, update.passed_over))
    else:
        concerns.close(tx, Topic.UPDATE_PASSED_OVER, service)


def _waiting_update_concern(update: Update) -> Concern:
    retry = update.command if update.verb is Verb.CHECK_UPDATES else ""
    if update.state is UpdateState.HELD:
        reason = Found.UPDATE_HELD.of(image=update.available, why=update.reason, retry=retry)
    else:
        deploy = "" if retry else update.command
        reason = Found.UPDATE_AVAILABLE.of(image=update.available, why=update.reason, retry=retry, deploy=deploy)
    concern = _concern(Topic.UPDATE_WAITS, update.service, reason, f"{update.available} {update.urgency}")
    return replace(concern, severity="error") if update.urgency else concern


def report_repository(tx: Tx, repository: Repository) -> None:
    """Warn once that a repository keeps failing its polls."""
    name = repository.name
    if repository.failures >= FAILURES:
        concern = _concern(Topic.REPOSITORY_FAILS, name, Found.CANNOT_POLL.of(repository=name, why=repository.problem))
        concerns.report(tx, replace(concern, subject="", severity="warning", announced=repository.failures > FAILURES))
    else:
        tx.concerns.forget(Topic.REPOSITORY_FAILS, name)


def close_all(tx: Tx, services: set[str], repositories: set[str]) -> None:
    """End the concerns of services and repositories that are no longer followed."""
    for name in services:
        tx.concerns.forget(Topic.UPDATE_WAITS, name)
        tx.concerns.forget(Topic.UPDATE_PASSED_OVER, name)
    for name in repositories:
        tx.concerns.forget(Topic.REPOSITORY_FAILS, name)


def _concern(topic: Topic, name: str, reason: Reason, occurrence: str = "") -> Concern:
    return Concern(
        topic=topic,
        name=name,
        subject=name,
        reason=reason,
        severity="info",
        occurrence=occurrence,
        verb=Verb.LIST_UPDATES,
        link="/updates",
    )
