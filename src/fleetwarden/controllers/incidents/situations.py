"""Read from the store the situation of each service whose fault is to be assessed."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from msgspec.structs import replace

from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.admission.preconditions import postponed
from fleetwarden.controllers.observation.from_alerts import SOURCE as FROM_ALERTS
from fleetwarden.controllers.state.applications import parts_of, split_of
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.controllers.state.rollback_facts import rollback_facts
from fleetwarden.domain.actions import ActionApproval, ActionExecution, ActionRequest, Kind, OutboxRecord, Source
from fleetwarden.domain.availability.judgement import has_failed
from fleetwarden.domain.availability.outages import Shortage, outage_among
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.fleet import Mode, ObservedService, Presence, Service, ServiceStatus
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.incidents.model import Fault
from fleetwarden.domain.incidents.rollout_status import (
    RolloutStatus,
    has_begun_job,
    has_made_backup,
    idle_since,
    status_of,
)
from fleetwarden.domain.incidents.situation import REPAIRS, Escalation, Situation, failed_at
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState, Phase
from fleetwarden.domain.reconciliation.planner import with_evidence
from fleetwarden.domain.rollouts import versions
from fleetwarden.domain.rollouts.releases import History, Origin, Release, running_revisions
from fleetwarden.domain.rollouts.rollback import as_observed
from fleetwarden.domain.rollouts.rollback_decision import decide
from fleetwarden.domain.rollouts.watch import WatchStatus
from fleetwarden.ports.configuration import Configuration
from fleetwarden.ports.notices import BlockedRow
from fleetwarden.ports.pages import Page
from fleetwarden.ports.stores import Tx

__all__ = ["situations"]

RECURS_WITHIN: Micros = 3600 * SECOND
NEEDS_MAX = 200
DETAILED_MAX = 100  # more faults are a storm, whose message names no release and offers no restart


def situations(
    tx: Tx,
    files: Configuration,
    inputs: PolicyInputs,
    blocks: Mapping[str, Block | None],
    known: Mapping[str, Fault],
    escalated: Mapping[str, BlockedRow],
    seen: Mapping[str, ObservedService],
    acting: Collection[str],
    shortages: Mapping[str, Shortage],
) -> Iterator[Situation]:
    """Yield the situation of each service in `blocks`. `acting` names the substrates that execute actions for real."""
    names = list(blocks)
    if not names:
        return
    services = effective_configuration(tx, files, names).fleet.services
    approvals, executions = tx.approvals.open_of_each(names), tx.executions.latest_by_target(names)
    records = {record.request.target: record for record in tx.outbox.rollouts()} | dict(tx.outbox.open_of_each(names))
    histories, troubled = tx.releases.these(names), _recently_failed(tx)
    for name in names:
        service, observed, fault, row = services[name], seen.get(name), known.get(name), escalated.get(name)
        history = histories.get(name) or History(service=name)
        situation = Situation(
            now=tx.now(),
            service=service,
            simulated=service.mode is Mode.DRY_RUN or service.substrate not in acting,
            observed=observed,
            final=observed is not None and observed.source == FROM_ALERTS,
            shortage=shortages.get(name),
            first_start=name in shortages and observed is not None and _is_first_start(history, observed),
            recurs=name in troubled,
            verified_at=_verified_at(tx, name) if fault is not None and fault.has_ended else 0,
            needs=_needs(service, services),
            outage=outage_among(service, seen, released_at=history.watched.at if history.watched else None),
            block=_block_of_repair(blocks[name]),
            escalation=None if row is None else Escalation(at=row.since, code=row.code, reason=row.reason),
            accepted=history.current is not None and history.current.split_accepted,
            application=next((each.application for each in (history.rolling, history.watched) if each), ""),
        )
        if row is not None or (fault is not None and fault.escalated_at is not None):  # as after each failed release
            situation = _with_history(tx, situation, history, files.fleet.services)
            situation = _with_failed_release(tx, situation, history, records, inputs, files.fleet.services)
        situation = _with_actions(tx, situation, records.get(name), executions.get(name))
        situation = _with_approvals(situation, approvals.get(name, ()))
        if observed is not None and len(names) <= DETAILED_MAX and not _awaits_dependency(situation.block):
            denial = _denial(tx, inputs, service, observed)
            situation = replace(situation, watched=_watched(history, observed), denial=denial)
        yield situation


def _block_of_repair(block: Block | None) -> Block | None:
    """Return the reconciler's block, unless that is only the quarantine of a version, which blocks no repair."""
    if block is not None and block.cause is Cause.QUARANTINE and not block.kind:
        return None
    return block


def _awaits_dependency(block: Block | None) -> bool:
    return block is not None and block.cause is Cause.DEPENDENCY


def _recently_failed(tx: Tx) -> set[str]:
    """Return the root causes of recent incidents, except dependencies that were never found failing themselves."""
    recent = tx.incidents.list(Page(since=tx.now() - RECURS_WITHIN, limit=100))
    return {each.subject for each in recent if any(service.name == each.subject for service in each.services)}


def _is_first_start(history: History, observed: ObservedService) -> bool:
    """Whether the service was never started, or neither the plane nor the substrate knows of a revision that ran."""
    if observed.presence is Presence.NEVER_STARTED:
        return True
    if not observed.uid or observed.status is ServiceStatus.UNKNOWN:
        return False
    return not (observed.revisions or history.ready)


def _verified_at(tx: Tx, name: str) -> Micros:
    """Return when the service's latest watch ended, if it succeeded with every replica ready, or else 0."""
    for watch in tx.watches.list(Page(target=name, limit=1)):
        if watch.status is WatchStatus.SUCCESS and watch.probes and watch.probes[-1].ready >= watch.probes[-1].total:
            return watch.ended_at or 0
    return 0


def _needs(service: Service, services: Mapping[str, Service]) -> tuple[str, ...]:
    """Return the direct and indirect dependencies of a service."""
    found = list(service.depends_on)
    for name in found:  # grows while it is walked
        if name in services and len(found) < NEEDS_MAX:
            found += [each for each in services[name].depends_on if each not in found]
    return tuple(found)


# Actions


def _with_actions(tx: Tx, situation: Situation, record: OutboxRecord | None, last: ActionExecution | None) -> Situation:
    """Add the action in progress from its open `record`, and what follows from the `last` finished one."""
    observed = situation.observed
    running = record.request if record is not None and _is_in_progress(record, observed) else None
    changing = running is not None and (running.is_manual or running.is_remedy or running.kind != Kind.RESTART)
    if last is not None and _has_unobserved_effect(last, observed):
        changing = True
        if running is None and last.kind == Kind.ROLLBACK:
            running = tx.outbox.get(last.action_seq).request
    return replace(
        situation,
        running=running,
        changing=changing,
        scale_failed_at=last.at if last is not None and last.kind == Kind.SCALE and not last.ok else 0,
        rollout=RolloutStatus() if record is None or record.rollout is None else status_of(record.rollout),
    )


def _is_in_progress(record: OutboxRecord, observed: ObservedService | None) -> bool:
    """Whether an open action is at work. A deploy that waits between two replicas explains no later failure."""
    if record.rollout is not None and record.request.kind != Kind.ROLLBACK:
        waits_since = idle_since(record.rollout)
        if waits_since is not None:
            return observed is not None and observed.observed_at <= waits_since
    return record.state is not OutboxState.RECOVERY_PENDING and not record.request.dry_run


def _has_unobserved_effect(execution: ActionExecution, observed: ObservedService | None) -> bool:
    """Whether an action has changed the service since this observation."""
    return execution.ok and not execution.dry_run and observed is not None and execution.at > observed.observed_at


def _with_approvals(situation: Situation, approvals: Collection[ActionApproval]) -> Situation:
    """Add the pending approvals. A granted repair counts as running, unless a freeze or the like postpones it."""
    pending = tuple(each for each in approvals if each.status is ApprovalState.PENDING)
    granted = (each.request for each in approvals if each.status is ApprovalState.GRANTED)
    repair = next((each for each in granted if each.kind in REPAIRS), None)
    if situation.block is not None and situation.block.info.postpones:
        repair = None
    return replace(situation, approvals=pending, running=situation.running or repair)


def _denial(tx: Tx, inputs: PolicyInputs, service: Service, observed: ObservedService) -> Block | None:
    """Return the freeze or rate limit that would deny a person's restart of the service now."""
    restart = with_evidence(_sample_request(service, Kind.RESTART, Source.OPERATOR), observed)
    block = inputs.open(tx, [service.name]).evaluate(restart).block
    return block if block is not None and (block.info.postpones or block.cause is Cause.RATE) else None


def _sample_request(service: Service, kind: Kind, by: Source) -> ActionRequest:
    """Return a request that is never proposed, to ask the policy what would block such an action."""
    return ActionRequest(
        kind=kind, target=service.name, group=service.group, params={}, source=by, requested_by=by, key=by
    )


# Releases


def _watched(history: History, observed: ObservedService) -> str | None:
    """Return the version of a running release that awaits its verdict and may explain a failure, or None."""
    release = history.watched
    if release is None or release.origin is Origin.ROLLBACK:
        return None
    started = has_failed(observed) or any(each.starting_since for each in observed.instances)
    if release.ready_at and observed.template and not started:  # it has served, and its platform has no room for it
        return None
    version = release.revision.version
    return version if version in (observed.version, *versions.running(observed)) else None


def _with_history(tx: Tx, situation: Situation, history: History, declared: Mapping[str, Service]) -> Situation:
    """Add the latest release, and what earlier releases have left undone."""
    deploys = (each for each in history.releases if each.is_deploy)
    undeployed = any(each.revision.version == situation.service.version and not each.ready_at for each in deploys)
    return replace(situation, latest=history.latest, split=split_of(tx, history, declared), undeployed=undeployed)


def _with_failed_release(
    tx: Tx,
    situation: Situation,
    history: History,
    records: Mapping[str, OutboxRecord],
    inputs: PolicyInputs,
    declared: Collection[str],
) -> Situation:
    """Add the last failed release, its rollback, and whatever that rollback waits for."""
    service, observed = situation.service, situation.observed
    release = None if observed is None else _failed_release(history, service, observed)
    if observed is None or release is None:
        return situation
    situation = replace(
        situation,
        release=release,
        remedy=decide(rollback_facts(tx, history, release, service, observed)),
        backup_at=_backup_at(tx, release) if release.unrestored else None,
        beside_job=_has_member_with_job(release, records),
    )
    if not (release.runs and release.undecided):
        return situation
    rollback = _sample_request(service, Kind.ROLLBACK, Source.DEPLOY_WATCH)  # the reconciler does not request these
    block = situation.block or postponed(inputs.open(tx, [service.name]), rollback)
    return replace(situation, block=block, shared=_shared_approval(tx, release, declared))


def _failed_release(history: History, service: Service, observed: ObservedService) -> Release | None:
    """Return the failed release that runs, or else the last one to fail. A failed rollback does not count."""
    releases = as_observed(history, service, observed).releases
    failed = [each for each in releases if each.failure is not None and each.origin is not Origin.ROLLBACK]
    if not failed:
        return None
    failed.sort(key=failed_at, reverse=True)
    release = next((each for each in failed if each.runs and each.phase is Phase.FAILED), failed[0])
    running = running_revisions(observed)
    was_replaced = bool(running) and not any(map(release.revision.matches, running))
    return replace(release, runs=False) if was_replaced else release


def _backup_at(tx: Tx, release: Release) -> Micros | None:
    """Return the start of the deploy that made a backup for this release, which may be another member's, or None."""
    members = parts_of(tx, release.application, release.members).values() if release.application else ()
    for seq in filter(None, (each.action_seq for each in (release, *members))):
        for record in tx.outbox.list(Page(before=seq + 1, limit=1)):  # an old record may have been pruned
            if record.seq == seq and record.rollout is not None and has_made_backup(record.rollout):
                return record.started_at
    return None


def _has_member_with_job(release: Release, records: Mapping[str, OutboxRecord]) -> bool:
    """Whether a member of this release of several services is still rolling out, and has begun a job."""
    parts = (records[name] for name in release.members if name in records)
    same = (each for each in parts if (each.request.application or {}).get("id") == release.application)
    return any(each.rollout is not None and has_begun_job(each.rollout) for each in same)


def _shared_approval(tx: Tx, release: Release, declared: Collection[str]) -> ActionApproval | None:
    """Return the pending approval for the rollback of any member of this release of several services."""
    if not release.application:
        return None
    rollbacks = (each.rollback for each in parts_of(tx, release.application, release.members).values())
    requested = (tx.approvals.get(each.approval_seq) for each in rollbacks if each and each.approval_seq)
    pending = (each for each in requested if each.status is ApprovalState.PENDING)
    return next((each for each in pending if each.request.target in declared), None)
