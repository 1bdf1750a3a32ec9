"""Read from the store the situation of each service whose fault is to be assessed."""

from collections.abc import Collection, Iterator, Mapping

from msgspec.structs import replace

from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.admission.preconditions import postponed
from fleetwarden.controllers.observation.from_alerts import SOURCE as FROM_ALERTS
from fleetwarden.controllers.state.application_reports import parts_of, reported, split_of
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.controllers.state.rollback_facts import rollback_facts
from fleetwarden.controllers.state.symptoms import alerts_behind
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
from fleetwarden.domain.lifecycles import ApprovalState, Course, OutboxState, Phase
from fleetwarden.domain.reconciliation.planner import with_evidence
from fleetwarden.domain.releases import versions
from fleetwarden.domain.releases.history import History, Origin, Release, running_revisions
from fleetwarden.domain.releases.rollback import as_observed
from fleetwarden.domain.releases.rollback_decision import decide
from fleetwarden.domain.watches.watch import WatchStatus
from fleetwarden.ports.configuration import Configuration
from fleetwarden.ports.notices import BlockedRow
from fleetwarden.ports.pages import Page
from fleetwarden.ports.stores import Tx

RECURS_WITHIN: Micros = 3600 * SECOND
WAKES_WITHIN: Micros = 60 * SECOND  # from a scale to the start of its replicas
NEEDS_MAX = 200
DETAILED_MAX = 100  # more faults are a storm, whose message names no release and offers no restart
RECENT_UPDATE: Micros = 7 * 86_400 * SECOND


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
    """Yield the situation of each service in `blocks`.

    All mappings are by service. `blocks` has what blocks its repair, `known` its stored fault, `escalated` its new
    escalation, and `seen` its last observation. `acting` names the substrates that execute actions for real.
    """
    names = list(blocks)
    if not names:
        return
    services = effective_configuration(tx, files, names).fleet.services
    approvals, executions = tx.approvals.open_of_each(names), tx.executions.latest_by_target(names)
    # The open action of each service. Rollouts are read separately, because the other query omits the idle ones.
    records = {record.request.target: record for record in tx.outbox.rollouts()}
    records.update(tx.outbox.open_of_each(names))
    histories, recently_failed = tx.releases.these(names), _recently_failed(tx)
    for name in names:
        service, observed, fault = services[name], seen.get(name), known.get(name)
        escalation = _escalation(escalated.get(name))
        history = histories.get(name) or History(service=name)
        situation = Situation(
            now=tx.now(),
            service=service,
            simulated=service.mode is Mode.DRY_RUN or service.substrate not in acting,
            observed=observed,
            final=observed is not None and observed.source == FROM_ALERTS,
            shortage=shortages.get(name),
            first_start=name in shortages
            and observed is not None
            and (_is_first_start(history, observed) or _is_waking(tx, shortages[name], observed)),
            recurs=name in recently_failed,
            verified_at=_verified_at(tx, name) if fault is not None and fault.has_ended else 0,
            needs=_needs(service, services),
            outage=outage_among(service, seen, released_at=history.watched.at if history.watched else None),
            block=_block_of_repair(blocks[name]),
            escalation=escalation,
            update=_recent_update(history, tx.now()),
            accepted=history.current is not None and history.current.split_accepted,
            application=next((each.application for each in (history.rolling, history.watched) if each), ""),
        )
        was_escalated = escalation is not None or (fault is not None and fault.escalated_at is not None)
        if was_escalated:  # every failed release is escalated, so other services need none of these queries
            situation = _with_history(tx, situation, history, files.fleet.services)
            situation = _with_failed_release(tx, situation, history, records, inputs, files.fleet.services)
        situation = _with_actions(tx, situation, records.get(name), executions.get(name))
        situation = _with_approvals(situation, approvals.get(name, ()))
        needs_details = len(names) <= DETAILED_MAX and not _awaits_dependency(situation.block)
        if observed is not None and needs_details:
            denial = _denial(tx, inputs, service, observed)
            situation = replace(situation, watched=_watched(history, observed), denial=denial)
        yield situation


def _recent_update(history: History, now: Micros) -> Release | None:
    """Return the running release if a person can still take it back with its data."""
    release = history.current
    if release is None or not (release.is_deploy and release.verified) or now - release.at > RECENT_UPDATE:
        return None
    copied = history.copied_before(release)
    return release if copied.stopped_at and not copied.snapshot_removed else None


def _escalation(row: BlockedRow | None) -> Escalation | None:
    """Convert a stored escalation to the domain's record."""
    return None if row is None else Escalation(at=row.since, code=row.code, reason=row.reason)


def _block_of_repair(block: Block | None) -> Block | None:
    """Return the reconciler's block, or None if that block only reports a quarantined version and blocks no action."""
    if block is not None and block.cause is Cause.QUARANTINE and not block.kind:  # `kind` is the blocked action
        return None
    return block


def _awaits_dependency(block: Block | None) -> bool:
    """Whether the repair is blocked until a dependency of the service is up."""
    return block is not None and block.cause is Cause.DEPENDENCY


def _recently_failed(tx: Tx) -> set[str]:
    """Return the services that were the root cause of a recent incident.

    An incident may blame a dependency that was never found failing itself. That dependency is left out.
    """
    recent = tx.incidents.list(Page(since=tx.now() - RECURS_WITHIN, limit=100))
    return {each.subject for each in recent if any(service.name == each.subject for service in each.services)}


def _is_first_start(history: History, observed: ObservedService) -> bool:
    """Whether the service is starting for the first time. Its outage then pages later than a usual outage."""
    if observed.presence is Presence.NEVER_STARTED:  # only a local process is reported this way
        return True
    # For a workload on Docker or Kubernetes, a first start is inferred: nothing records an earlier run.
    is_platform_workload = bool(observed.uid)  # only those substrates report a uid
    if not is_platform_workload or observed.status is ServiceStatus.UNKNOWN:
        return False
    has_run_before = bool(observed.revisions or history.ready)  # according to the substrate or to the plane
    return not has_run_before


def _is_waking(tx: Tx, shortage: Shortage, observed: ObservedService) -> bool:
    """Whether its replicas are in their start after it was scaled to zero, and none of them has failed."""
    if not shortage.outage or has_failed(observed) or any(each.restarts for each in observed.instances):
        return False
    if shortage.from_zero:
        return True
    # The plane may have missed the time at zero, or have restarted since.
    began = min(shortage.since, shortage.started_at or shortage.since)
    scales = tx.outbox.list(Page(kind=Kind.SCALE, target=observed.name, since=began - WAKES_WITHIN, limit=20))
    return any(each.state is OutboxState.SUCCEEDED and each.request.evidence.facts.get("total") == 0 for each in scales)


def _verified_at(tx: Tx, name: str) -> Micros:
    """Return when the service's latest watch ended, if it succeeded with every replica ready, or else 0."""
    watches = tx.watches.list(Page(target=name, limit=1))  # the newest first
    if not watches:
        return 0
    watch = watches[0]
    if watch.status is not WatchStatus.SUCCESS or not watch.probes:
        return 0
    last_probe = watch.probes[-1]
    if last_probe.ready < last_probe.total:
        return 0
    return watch.ended_at or 0


def _needs(service: Service, services: Mapping[str, Service]) -> tuple[str, ...]:
    """Return the direct and indirect dependencies of a service, the nearest first, up to about NEEDS_MAX."""
    found = list(service.depends_on)
    for name in found:  # a breadth-first search: the loop also visits the names that it appends
        if name in services and len(found) < NEEDS_MAX:
            found += [each for each in services[name].depends_on if each not in found]
    return tuple(found)


# Actions


def _with_actions(tx: Tx, situation: Situation, record: OutboxRecord | None, last: ActionExecution | None) -> Situation:
    """Add the action in progress, the state of its rollout, and the effects of the last finished action.

    `record` is the service's open action, and `last` is its last finished one.
    """
    observed = situation.observed
    running = record.request if record is not None and _is_in_progress(record, observed) else None
    # An automatic restart follows a real failure. Any other action may itself make the service look failed.
    changing = running is not None and (running.is_manual or running.is_remedy or running.kind != Kind.RESTART)
    if last is not None and _has_unobserved_effect(last, observed):
        changing = True
        if running is None and last.kind == Kind.ROLLBACK:  # it counts as running until its result is observed
            running = tx.outbox.get(last.action_seq).request
    return replace(
        situation,
        running=running,
        changing=changing,
        scale_failed_at=last.at if last is not None and last.kind == Kind.SCALE and not last.ok else 0,
        rollout=RolloutStatus() if record is None or record.rollout is None else status_of(record.rollout),
    )


def _is_in_progress(record: OutboxRecord, observed: ObservedService | None) -> bool:
    """Whether an open action counts as running, which means that it may be changing the service's replicas.

    A dry run and an action with an unknown outcome do not count. Nor does a rollout that is paused between two
    replicas, unless it is a rollback: a replica that fails during the pause has failed by itself.
    """
    if record.rollout is not None and record.request.kind != Kind.ROLLBACK:
        paused_since = idle_since(record.rollout)
        if paused_since is not None:
            # An observation from before the pause may still show the last replacement under way.
            return observed is not None and observed.observed_at <= paused_since
    outcome_is_unknown = record.state is OutboxState.RECOVERY_PENDING
    return not outcome_is_unknown and not record.request.dry_run


def _has_unobserved_effect(execution: ActionExecution, observed: ObservedService | None) -> bool:
    """Whether an action has changed the service since this observation."""
    return execution.ok and not execution.dry_run and observed is not None and execution.at > observed.observed_at


def _with_approvals(situation: Situation, approvals: Collection[ActionApproval]) -> Situation:
    """Add the pending approvals, and count an approved repair as running, since that repair is about to start."""
    pending = tuple(each for each in approvals if each.status is ApprovalState.PENDING)
    granted = (each.request for each in approvals if each.status is ApprovalState.GRANTED)
    repair = next((each for each in granted if each.kind in REPAIRS), None)
    if situation.block is not None and situation.block.info.postpones:
        repair = None  # the approved repair has to wait, as during a freeze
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
    is_orchestrated = bool(observed.template)  # by Swarm or Kubernetes
    fails_or_starts = has_failed(observed) or any(each.starting_since for each in observed.instances)
    if release.ready_at and is_orchestrated and not fails_or_starts:
        return None  # the release has served, so a missing replica means that the orchestrator has no room for it
    version = release.revision.version
    return version if version in (observed.version, *versions.running(observed)) else None


def _with_history(tx: Tx, situation: Situation, history: History, declared: Mapping[str, Service]) -> Situation:
    """Add the latest release, any split of the application, and whether the declared version failed to deploy."""
    never_ready = (each for each in history.releases if each.is_deploy and not each.ready_at)
    undeployed = any(each.revision.version == situation.service.version for each in never_ready)
    application = None if history.current is None else reported(tx, history.current.application)
    return replace(
        situation,
        latest=history.latest,
        split=split_of(tx, history, declared),
        goes_back=application is not None and application.record.course is Course.BACK,
        undeployed=undeployed,
    )


def _with_failed_release(
    tx: Tx,
    situation: Situation,
    history: History,
    records: Mapping[str, OutboxRecord],
    inputs: PolicyInputs,
    declared: Collection[str],
) -> Situation:
    """Add the last failed release, the decision on its rollback, and any block or approval that delays the rollback."""
    service, observed = situation.service, situation.observed
    release = None if observed is None else _failed_release(history, service, observed)
    if observed is None or release is None:
        return situation
    situation = replace(
        situation,
        release=release,
        remedy=decide(rollback_facts(tx, history, release, service, observed)),
        alerts=tuple(alerts_behind(tx, history, release)),
        backup_at=_backup_at(tx, release) if release.unrestored else None,
        beside_job=_has_member_with_job(release, records),
    )
    rollback_is_due = release.runs and release.undecided
    if not rollback_is_due:
        return situation
    # The reconciler requests no rollbacks, so it reports no block for one. Query the policy with a sample instead.
    rollback = _sample_request(service, Kind.ROLLBACK, Source.DEPLOY_WATCH)
    block = situation.block or postponed(inputs.open(tx, [service.name]), rollback)
    return replace(situation, block=block, shared=_shared_approval(tx, release, declared))


def _failed_release(history: History, service: Service, observed: ObservedService) -> Release | None:
    """Return the failed release that still runs, or else the last release that failed, or None.

    A failed rollback does not count. If the observation shows only other revisions, the result has `runs=False`.
    """
    releases = as_observed(history, service, observed).releases
    failed = [each for each in releases if each.failure is not None and each.origin is not Origin.ROLLBACK]
    if not failed:
        return None
    failed.sort(key=failed_at, reverse=True)
    still_running = [each for each in failed if each.runs and each.phase is Phase.FAILED]
    release = still_running[0] if still_running else failed[0]  # the one that failed last
    running = running_revisions(observed)
    was_replaced = bool(running) and not any(release.revision.matches(each) for each in running)
    return replace(release, runs=False) if was_replaced else release


def _backup_at(tx: Tx, release: Release) -> Micros | None:
    """Return the start time of the deploy that made a backup for this release, or None if there is no backup.

    In a release of several services, the deploy of any member may have made the backup.
    """
    members = parts_of(tx, release).values()
    deploy_seqs = [each.action_seq for each in (release, *members) if each.action_seq]
    for seq in deploy_seqs:
        # `get` would raise if the record has been pruned. This query then returns an older record, or none.
        for record in tx.outbox.list(Page(before=seq + 1, limit=1)):
            if record.seq == seq and record.rollout is not None and has_made_backup(record.rollout):
                return record.started_at
    return None


def _has_member_with_job(release: Release, records: Mapping[str, OutboxRecord]) -> bool:
    """Whether any service that is updated together with this release is still rolling out, and has begun a job."""
    open_actions = (each for each in records.values() if each.request.application)
    of_release = (each for each in open_actions if each.request.application["id"] == release.application)
    return any(each.rollout is not None and has_begun_job(each.rollout) for each in of_release)


def _shared_approval(tx: Tx, release: Release, declared: Collection[str]) -> ActionApproval | None:
    """Return the pending approval for the rollback of any service that was updated together with this release.

    Those services are rolled back together, so one approval covers them all. Return None if there is no such approval
    for a service that is still `declared`.
    """
    rollbacks = (each.rollback for each in parts_of(tx, release).values())
    requested = (tx.approvals.get(each.approval_seq) for each in rollbacks if each and each.approval_seq)
    pending = (each for each in requested if each.status is ApprovalState.PENDING)
    return next((each for each in pending if each.request.target in declared), None)
