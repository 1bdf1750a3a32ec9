"""The only writer of release histories. Each event is applied in the transaction that causes it."""

from __future__ import annotations

from collections.abc import Collection
from functools import partial

from fleetwarden.domain.actions import ActionRequest, Kind, OutboxRecord, Outcome, Revision
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.rollouts import progression
from fleetwarden.domain.rollouts.releases import FailureCause, History, Peers, Release, Rollback
from fleetwarden.domain.rollouts.revisions import releases_edit
from fleetwarden.domain.rollouts.rollback import as_observed
from fleetwarden.domain.rollouts.versions import ROLLOUTS
from fleetwarden.domain.rollouts.watch import RECOVERY, DeployWatch, WatchStatus, WatchVerdict
from fleetwarden.ports.stores import Tx

__all__ = [
    "action_began",
    "action_ended",
    "is_release",
    "left_alone",
    "observed",
    "quarantine_cleared",
    "recalled",
    "reopened",
    "reprieve_members",
    "rollback_accepted",
    "rollback_began",
    "rollback_decided",
    "rollback_lost",
    "rollback_rejected",
    "watch_began",
    "watch_ended",
]


def is_release(request: ActionRequest) -> bool:
    """Whether the request makes a release: a real deploy or rollback, or a restart that applies an edit."""
    return not request.dry_run and (request.kind in ROLLOUTS or releases_edit(request))


def action_began(tx: Tx, record: OutboxRecord) -> None:
    """Add the action's release to its service's history. Part of commit 1."""
    if not is_release(record.request):
        return

    def began(history: History) -> History:
        names = [each for each in (history.current.members if history.current else ()) if each != history.service]
        return progression.action_began(history, record, tx.now(), tx.releases.these(names).values() if names else ())

    tx.releases.change(record.request.target, began)


def action_ended(tx: Tx, record: OutboxRecord, outcome: Outcome | None, *, watched: bool = False) -> Release | None:
    """End the rollout of the action's release, and return that release, if any. Part of commit 2 or a settlement."""
    if not is_release(record.request):
        return None
    after = tx.releases.change(
        record.request.target,
        lambda history: progression.action_ended(history, record, outcome, tx.now(), watched=watched),
    )
    return next((each for each in after.releases if each.action_seq == record.seq), None)


def observed(tx: Tx, service: Service, seen: ObservedService) -> History:
    return tx.releases.change(service.name, lambda history: as_observed(history, service, seen))


def watch_began(tx: Tx, watch: DeployWatch, replaced: DeployWatch | None) -> None:
    if watch.changes_version or watch.kind == RECOVERY:
        tx.releases.change(watch.service, lambda history: progression.watch_began(history, watch, replaced))


def watch_ended(tx: Tx, watch: DeployWatch, verdict: WatchVerdict, *, rolls_back: bool) -> Release | None:
    """Record the watch's verdict, and return the release that the watch has judged or kept, if any."""
    if not (watch.changes_version or watch.proven or watch.status is WatchStatus.FAILED or watch.kind == Kind.START):
        return None
    before = tx.releases.of(watch.service)
    after = tx.releases.change(
        watch.service, lambda history: progression.watch_ended(history, watch, verdict, rolls_back=rolls_back)
    )
    if not (watch.changes_version or watch.proven):
        return None
    moved = (each for each in after.releases if each.runs and each != before.numbered(each.number))
    return after.of_watch(watch.seq) or next(moved, None)


def reopened(tx: Tx, service: str, release: Release) -> None:
    tx.releases.change(service, lambda history: progression.reopened(history, release))


def left_alone(tx: Tx, service: str, release: Release) -> None:
    tx.releases.change(service, lambda history: progression.with_peers(history, release, Peers.ROLLED_BACK))


def reprieve_members(tx: Tx, kept: Release) -> None:
    """Let the members that were to go back with a release be kept, now that this release is kept.

    That applies only if every member still runs its part of the release, and none has failed by itself.
    """
    parts = {name: each.rolling or each.current for name, each in tx.releases.these(list(kept.members)).items()}
    same = {
        name: each for name, each in parts.items() if each and each.is_deploy and each.application == kept.application
    }
    failed = {name: each for name, each in same.items() if each.phase is Phase.FAILED}
    if same.keys() == parts.keys() and all(each.cause is FailureCause.TOGETHER for each in failed.values()):
        for name, part in failed.items():
            tx.releases.change(name, partial(progression.with_peers, release=part, peers=Peers.KEPT))


def recalled(tx: Tx, service: str) -> None:
    tx.releases.change(service, progression.recalled)


def rollback_began(tx: Tx, service: str, number: int, rollback: Rollback) -> None:
    tx.releases.change(service, lambda history: progression.rollback_began(history, number, rollback))


def rollback_decided(tx: Tx, service: str, decision: Rollback) -> None:
    tx.releases.change(service, lambda history: progression.rollback_decided(history, decision))


def rollback_accepted(tx: Tx, service: str) -> None:
    tx.releases.change(service, progression.rollback_accepted)


def rollback_lost(tx: Tx, watch: DeployWatch) -> None:
    tx.releases.change(watch.service, lambda history: progression.rollback_lost(history, watch))


def rollback_rejected(tx: Tx, service: str) -> None:
    tx.releases.change(service, progression.rollback_rejected)


def quarantine_cleared(tx: Tx, service: str, cleared: Collection[Revision]) -> None:
    tx.releases.change(service, lambda history: progression.quarantine_cleared(history, cleared))
