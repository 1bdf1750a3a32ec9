"""Read from the store what the fault of a service is judged by."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from msgspec.structs import replace

from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.admission.preconditions import postponed
from fleetwarden.controllers.observation.collector import SOURCE as FROM_ALERTS
from fleetwarden.controllers.state.applications import parts_of, split_of
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.controllers.state.rollback_facts import remedy_of
from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind, OutboxRecord, Source
from fleetwarden.domain.availability.judgement import has_failed
from fleetwarden.domain.availability.outages import Shortage, outage_among
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.fleet import Mode, ObservedService, Presence, Service, ServiceStatus
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.incidents.faults import REPAIRS, Escalation, Situation
from fleetwarden.domain.incidents.model import Fault
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState, Phase
from fleetwarden.domain.reconciliation.planner import with_evidence
from fleetwarden.domain.rollouts import versions
from fleetwarden.domain.rollouts.releases import History, Origin, Release, running_revisions
from fleetwarden.domain.rollouts.rollback import as_observed
from fleetwarden.domain.rollouts.watch import WatchStatus
from fleetwarden.ports.configuration import Configuration
from fleetwarden.ports.notices import BlockedRow
from fleetwarden.ports.pages import Page
from fleetwarden.ports.stores import Tx

__all__ = ["situations"]

RECURS_WITHIN: Micros = 3600 * SECOND
NEEDS_MAX = 200
WATCHED_MAX = 100  # more faults are a storm, whose title names no release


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
    """One for each service of `blocks`."""
    if not (names := list(blocks)):
        return
    services = effective_configuration(tx, files, names).fleet.services
    approvals, executions = tx.approvals.open_of_each(names), tx.executions.latest_by_target(names)
    records = {record.request.target: record for record in tx.outbox.rollouts()} | dict(tx.outbox.open_of_each(names))
    histories, troubled = tx.releases.these(names), _recently_failed(tx)
    for name in names:
        service, observed, fault, row = services[name], seen.get(name), known.get(name), escalated.get(name)
        granted = next((each.request for each in approvals.get(name, ()) if _is_granted(each)), None)
        record, last, block = records.get(name), executions.get(name), blocks[name]
        running = record.request if record is not None and _in_progress(record, observed) else None
        outdated = observed is not None and last is not None and last.ok and last.at > observed.observed_at
        if outdated and last is not None and last.kind == Kind.ROLLBACK and not (running or last.dry_run):
            running = tx.outbox.get(last.action_seq).request  # its effect has not been observed yet
        judged = row is not None or (fault is not None and fault.escalated_at is not None)
        if block is not None and block.cause is Cause.QUARANTINE and not block.kind:  # it holds no repair
            block = None
        history = histories.get(name) or History(service=name)
        release = _failed(history, service, observed) if judged and observed is not None else None
        target = remedy_of(tx, history, release, service, observed) if release and observed else None
        if release is not None and release.runs and release.undecided and block is None:
            block = postponed(inputs.open(tx, [name]), _request(service, Kind.ROLLBACK, Source.DEPLOY_WATCH))
        watched = observed is not None and len(names) <= WATCHED_MAX and not _awaits_dependency(block)
        yield Situation(
            now=tx.now(),
            service=service,
            observed=observed,
            needs=_needs(service, services),
            outage=outage_among(service, seen, released_at=history.watched.at if history.watched else None),
            block=block,
            approvals=tuple(each for each in approvals.get(name, ()) if each.status is ApprovalState.PENDING),
            running=running or (granted if block is None or not block.info.postpones else None),
            changing=(outdated and last is not None and not last.dry_run)
            or (running is not None and (running.is_manual or running.kind != Kind.RESTART)),
            escalation=None if row is None else Escalation(at=row.since, code=row.code, reason=row.reason),
            release=release,
            remedy=target,
            rollback=_rollback(history) if judged else None,
            superseded=release is not None and history.latest is not None and _supersedes(history.latest, release),
            accepted=history.current is not None and history.current.split_accepted,
            shared=_shared_approval(tx, release, files.fleet.services),
            application=next((each.application for each in (history.rolling, history.watched) if each), ""),
            split=split_of(tx, history, files.fleet.services) if judged else "",
            beside_job=release is not None and _runs_job(release, records),
            undeployed=judged and _was_attempted(history, service.version),
            scale_failed_at=last.at if last is not None and last.kind == Kind.SCALE and not last.ok else 0,
            rollout=None if record is None else record.rollout,
            watched=_watched(history, observed) if watched and observed is not None else None,
            verified_at=_verified_at(tx, name) if fault is not None and fault.healthy_since is not None else 0,
            recurs=name in troubled,
            simulated=service.mode is Mode.DRY_RUN or service.substrate not in acting,
            final=observed is not None and observed.source == FROM_ALERTS,
            denial=_denial(tx, inputs, service, observed) if watched else None,
            shortage=shortages.get(name),
            first_start=name in shortages and observed is not None and _is_first_start(history, observed),
        )


def _awaits_dependency(block: Block | None) -> bool:
    return block is not None and block.cause is Cause.DEPENDENCY


def _runs_job(release: Release, records: Mapping[str, OutboxRecord]) -> bool:
    parts = (records[name] for name in release.members if name in records)
    same = (each.rollout for each in parts if (each.request.application or {}).get("id") == release.application)
    return any(each is not None and each.release and (each.runs_job or each.ran_job) for each in same)


def _recently_failed(tx: Tx) -> set[str]:
    """A subject may not have failed itself, if its dependants did first."""
    recent = tx.incidents.list(Page(since=tx.now() - RECURS_WITHIN, limit=100))
    return {each.subject for each in recent if any(service.name == each.subject for service in each.services)}


def _shared_approval(tx: Tx, release: Release | None, declared: Collection[str]) -> ActionApproval | None:
    if release is None or not (release.application and release.runs and release.undecided):
        return None
    rollbacks = (each.rollback for each in parts_of(tx, release.application, release.members).values())
    asked = (tx.approvals.get(each.approval_seq) for each in rollbacks if each and each.approval_seq)
    pending = (each for each in asked if each.status is ApprovalState.PENDING)
    return next((each for each in pending if each.request.target in declared), None)


def _is_granted(approval: ActionApproval) -> bool:
    return approval.status is ApprovalState.GRANTED and approval.request.kind in REPAIRS


def _is_first_start(history: History, observed: ObservedService) -> bool:
    unproven = observed.uid and observed.status is not ServiceStatus.UNKNOWN and not observed.revisions
    return observed.presence is Presence.NEVER_STARTED or bool(unproven and not history.ready)


def _in_progress(record: OutboxRecord, observed: ObservedService | None) -> bool:
    """A rollout that waits between two replicas explains no failure, and holds no repair."""
    rollout = None if record.request.kind == Kind.ROLLBACK else record.rollout
    if rollout and rollout.waiting and not (rollout.replica or rollout.restoring):
        return observed is not None and observed.observed_at <= rollout.replaced_at
    return record.state is not OutboxState.RECOVERY_PENDING and not record.request.dry_run


def _needs(service: Service, services: Mapping[str, Service]) -> tuple[str, ...]:
    found = list(service.depends_on)
    for name in found:  # grows while it is walked
        if name in services and len(found) < NEEDS_MAX:
            found += [each for each in services[name].depends_on if each not in found]
    return tuple(found)


def _watched(history: History, observed: ObservedService) -> str | None:
    release = history.watched
    if release is None or release.origin is Origin.ROLLBACK:
        return None
    started = has_failed(observed) or any(each.starting_since for each in observed.instances)
    if release.ready_at and observed.template and not started:  # it has served, and its platform has no room for it
        return None
    return (
        release.revision.version
        if release.revision.version in (observed.version, *versions.running(observed))
        else None
    )


def _request(service: Service, kind: Kind, by: Source) -> ActionRequest:
    """One that the reconciler does not make, so that its status cannot say what holds it."""
    return ActionRequest(
        kind=kind, target=service.name, group=service.group, params={}, source=by, requested_by=by, key=by
    )


def _denial(tx: Tx, inputs: PolicyInputs, service: Service, observed: ObservedService | None) -> Block | None:
    restart = with_evidence(_request(service, Kind.RESTART, Source.OPERATOR), observed)
    block = inputs.open(tx, [service.name]).evaluate(restart).block
    return block if block is not None and (block.info.postpones or block.cause is Cause.RATE) else None


def _verified_at(tx: Tx, name: str) -> Micros:
    for watch in tx.watches.list(Page(target=name, limit=1)):
        if watch.status is WatchStatus.SUCCESS and watch.probes and watch.probes[-1].ready >= watch.probes[-1].total:
            return watch.ended_at or 0
    return 0


def _failed(history: History, service: Service, observed: ObservedService) -> Release | None:
    """The failed release that runs, or else the last to fail. The failure of a rollback is no release's."""
    releases = as_observed(history, service, observed).releases
    failed = [each for each in releases if each.failure is not None and each.origin is not Origin.ROLLBACK]
    failed.sort(key=lambda each: -each.failure.at if each.failure else 0)
    if (release := max(failed, key=lambda each: each.runs and each.phase is Phase.FAILED, default=None)) is None:
        return None
    running = running_revisions(observed)
    return replace(release, runs=release.runs and (not running or any(map(release.revision.matches, running))))


def _was_attempted(history: History, version: str) -> bool:
    return any(each.is_deploy and each.revision.version == version and not each.ready_at for each in history.releases)


def _supersedes(latest: Release, failed: Release) -> bool:
    return latest.number > failed.number and not latest.is_rollback


def _rollback(history: History) -> Release | None:
    release = history.latest
    return release if release is not None and release.is_rollback else None
