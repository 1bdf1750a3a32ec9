"""The only writer of release histories. Each event is applied in the transaction that causes it."""

from collections.abc import Callable, Collection
from functools import partial

from fleetwarden.controllers.state import update_holds
from fleetwarden.controllers.state.application_reports import may_be_kept, parts_of
from fleetwarden.domain.actions import ActionRequest, Kind, OutboxRecord, Outcome, Revision
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.releases import progression, retrials
from fleetwarden.domain.releases.history import History, Release, Rollback
from fleetwarden.domain.releases.revisions import releases_edit
from fleetwarden.domain.releases.rollback import as_observed
from fleetwarden.domain.releases.versions import ROLLOUTS
from fleetwarden.domain.watches import progression as watch_events
from fleetwarden.domain.watches.watch import RECOVERY, DeployWatch, WatchStatus, WatchVerdict
from fleetwarden.ports.stores import Tx


def is_release(request: ActionRequest) -> bool:
    """Whether the request makes a release: a real deploy or rollback, or a restart that applies an edit."""
    return not request.dry_run and (request.kind in ROLLOUTS or releases_edit(request))


def action_began(tx: Tx, record: OutboxRecord) -> None:
    """Add the action's release to its service's history. Part of commit 1."""
    if not is_release(record.request):
        return
    name = record.request.target
    current = tx.releases.of(name).current
    parts = parts_of(tx, current) if current is not None and current.is_deploy else {}
    failed = any(part.has_failed for member, part in parts.items() if member != name)
    began = partial(progression.action_began, record=record, now=tx.now(), failed_elsewhere=failed)
    _change(tx, name, began, record.request.asked_by)


def action_ended(tx: Tx, record: OutboxRecord, outcome: Outcome | None, *, watched: bool = False) -> Release | None:
    """End the rollout of the action's release, and return that release, if any. Part of commit 2 or a settlement."""
    if not is_release(record.request):
        return None
    after = _change(
        tx,
        record.request.target,
        lambda history: progression.action_ended(history, record, outcome, tx.now(), watched=watched),
    )
    if outcome is not None:
        update_holds.deploy_ended(tx, record, outcome, after)
    return next((each for each in after.releases if each.action_seq == record.seq), None)


def observed(tx: Tx, service: Service, seen: ObservedService) -> History:
    return _change(tx, service.name, lambda history: as_observed(history, service, seen))


def watch_began(tx: Tx, watch: DeployWatch, replaced: DeployWatch | None) -> None:
    if watch.changes_version or watch.kind == RECOVERY:
        _change(tx, watch.service, lambda history: watch_events.watch_began(history, watch, replaced))


def watch_ended(tx: Tx, watch: DeployWatch, verdict: WatchVerdict, *, rolls_back: bool) -> Release | None:
    """Record the watch's verdict, and return the release that the watch has judged or kept, if any."""
    if not (watch.changes_version or watch.proven or watch.status is WatchStatus.FAILED or watch.kind == Kind.START):
        return None
    before = tx.releases.of(watch.service)
    keepable = [each.number for each in before.releases if each.runs and may_be_kept(tx, each)]
    ended = partial(watch_events.watch_ended, watch=watch, verdict=verdict, rolls_back=rolls_back, keepable=keepable)
    after = _change(tx, watch.service, ended)
    if not (watch.changes_version or watch.proven):
        return None
    moved = (each for each in after.releases if each.runs and each != before.numbered(each.number))
    return after.of_watch(watch.seq) or next(moved, None)


def reopened(tx: Tx, service: str, release: Release) -> None:
    _change(tx, service, lambda history: progression.reopened(history, release))


def not_judged(tx: Tx, service: str, release: Release) -> None:
    _change(tx, service, lambda history: retrials.not_judged(history, release.number))


def recalled(tx: Tx, service: str) -> None:
    _change(tx, service, progression.recalled)


def called_back(tx: Tx, service: str, number: int, reason: str) -> None:
    _change(tx, service, lambda history: progression.called_back(history, number, reason, tx.now()))


def rollback_began(tx: Tx, service: str, number: int, rollback: Rollback) -> None:
    _change(tx, service, lambda history: progression.rollback_began(history, number, rollback))


def rollback_decided(tx: Tx, service: str, decision: Rollback) -> None:
    _change(tx, service, lambda history: progression.rollback_decided(history, decision))


def rollback_accepted(tx: Tx, service: str) -> None:
    _change(tx, service, progression.rollback_accepted)


def rollback_lost(tx: Tx, service: str, number: int) -> None:
    _change(tx, service, lambda history: progression.rollback_lost(history, number))


def rollback_rejected(tx: Tx, service: str) -> None:
    _change(tx, service, progression.rollback_rejected)


def quarantine_cleared(tx: Tx, service: str, cleared: Collection[Revision]) -> None:
    _change(tx, service, lambda history: progression.quarantine_cleared(history, cleared))


def _change(tx: Tx, service: str, event: Callable[[History], History], author: str = "") -> History:
    """Apply the event to the service's history, and write the holds on updates that it causes."""
    before = History(service=service)

    def apply(history: History) -> History:
        nonlocal before
        before = history
        return event(history)

    after = tx.releases.change(service, apply)
    update_holds.history_changed(tx, before, after, author)
    return after
