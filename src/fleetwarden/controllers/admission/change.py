"""The change that a request makes: its revision and its effects, completed from the service's history."""

from collections.abc import Collection
from itertools import takewhile

import msgspec

from fleetwarden.controllers.state.image_verdicts import shared_quarantine
from fleetwarden.controllers.state.versions import HISTORY_MAX, is_irreversible, restorable
from fleetwarden.domain.actions import ActionRequest, Kind, Revision
from fleetwarden.domain.fleet import Presence, Service
from fleetwarden.domain.policy.commands import irreversible_rollback
from fleetwarden.domain.policy.difference import ImpliedRequest, effects
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases import revisions
from fleetwarden.domain.releases.revisions import DEFINITION
from fleetwarden.domain.releases.rollback import Target, revision_named, stable
from fleetwarden.domain.releases.versions import ROLLOUTS
from fleetwarden.ports.stores import Tx


class Change(Record, gc=False):
    """A request with its revision named.

    `quarantine` is why that revision may not start, and `irreversible` why the change cannot be undone, or "".
    """

    request: ActionRequest
    effects: tuple[ImpliedRequest, ...] = ()
    quarantine: str = ""
    irreversible: str = ""


def change_of(tx: Tx, request: ActionRequest, service: Service) -> Change:
    """Name the revision of a request for an actuator, and compare the states before and after it."""
    facts, kind = request.evidence.facts, request.kind
    revision, returns = revisions.to_run(request, service), False
    quarantine = service.quarantine_of(revision) if revision is not None and _adds_it(request, service) else ""
    if quarantine and revision is not None and kind not in ROLLOUTS and not service.capabilities.adopts:
        history = tx.releases.of(service.name)
        target = stable(history, revision, service, restorable(tx, service, history, facts))
        if isinstance(target, Target):
            revision, returns, quarantine = _startable_revision(target.release.revision, request, service), True, ""
        elif not (service.quarantined or (kind == Kind.SCALE and facts.get("total"))):  # no deploy can reach it
            revision, quarantine = revisions.declared(service, service.version), ""
    elif kind == Kind.ROLLBACK and revision is not None:
        history = tx.releases.of(service.name)
        if DEFINITION not in request.params and (named := revision_named(history, revision.version, service)):
            revision = _startable_revision(named, request, service)
            quarantine = service.quarantine_of(revision)
        present = any(known.revision.matches(revision) for known in revisions.known_from(facts))
        present = present or (revision.version == facts.get("version") and not revision.definition)
        returns = (present or history.has_run(revision)) and not history.is_candidate(revision)
    elif kind == Kind.DEPLOY and revision is not None and service.follow is not None:
        quarantine = quarantine or shared_quarantine(tx, revision.version)
    elif kind == Kind.START:  # dead replicas of another revision would get one that runs beside them
        returns = any(known.replicas and known.revision == revision for known in revisions.known_from(facts))
    recorded = kind in (Kind.START, *ROLLOUTS)  # in the version history
    marked = recorded and revision is not None and is_irreversible(tx, service, revision.version)
    request = msgspec.structs.replace(request, revision=revision, irreversible=marked)
    last_count = tx.allocations.all([service.name]).get(service.name) if kind == Kind.START else None
    before, after = revisions.states(request, service, last_count)
    return Change(
        request=request,
        effects=tuple(effects(request, before, after, returns=returns)),
        quarantine=quarantine,
        irreversible=_irreversible_reason(tx, request, service, before.revision, after.revision),
    )


def _startable_revision(revision: Revision, request: ActionRequest, service: Service) -> Revision:
    """Return the revision if the substrate has it, or else a startable revision of the same version."""
    facts = request.evidence.facts
    stored = any(each.stored and each.revision == revision for each in revisions.known_from(facts))
    exact = stored or (service.capabilities.adopts and revision.definition)
    return revision if exact else revisions.earlier(service, facts, revision.version)


def _adds_it(request: ActionRequest, service: Service) -> bool:
    """Whether the request chooses it for new replicas. A repair does not, nor growth from a platform's template."""
    if request.kind == Kind.SCALE and service.capabilities.async_rollout and request.evidence.facts.get("total"):
        return False
    return request.kind != Kind.RESTART and revisions.starts_replicas(request)


def _irreversible_reason(
    tx: Tx, request: ActionRequest, service: Service, before: Revision | None, after: Revision | None
) -> str:
    """Return why the change enters or leaves an irreversible version, or "".

    The requester does not need to declare the change irreversible.
    """
    rollout = request.kind in ROLLOUTS
    if declared := irreversible_rollback(request.kind, service.name, reversible=service.rollout.reversible):
        return declared
    if after is None or not (rollout or (before is not None and before.version != after.version)):
        return ""
    if is_irreversible(tx, service, after.version):
        return f"version {after.version} is marked irreversible"
    running = {known.revision.version for known in revisions.known_from(request.evidence.facts) if known.replicas}
    left = {"" if before is None else before.version, *(running if rollout else ())}
    if request.kind == Kind.ROLLBACK:  # its migration may have run without leaving a replica
        left.add(service.version)
    history = tx.versions.of_service(service.name, HISTORY_MAX) if request.kind != Kind.DEPLOY else ()
    if any(row.version == after.version for row in history):
        left.update(row.version for row in takewhile(lambda row: row.version != after.version, history))  # ran since
    for version in sorted(left - {"", after.version}):
        if is_irreversible(tx, service, version):
            return f"version {version}, which it would leave, is marked irreversible"
    return ""


def removed_twin(tx: Tx, request: ActionRequest, removed: Collection[str]) -> str:
    """Why a first start looks like the rename of one of the `removed` services, or ""."""
    assert request.revision is not None
    for name, last in tx.outbox.last_called_of_each(sorted(removed)).items():
        ran = [known.revision for known in revisions.known_from(last.request.evidence.facts) if known.replicas]
        if not any(each and each.definition == request.revision.definition for each in [last.request.revision, *ran]):
            continue
        if last.request.kind != Kind.STOP and last.request.params.get("replicas") != 0:
            return (
                f"{name} has the same definition, and was removed from the registry without being stopped (to stop it "
                "first, declare it again with desired: stopped)"
            )
        if tx.service_overrides.active([name]):
            return f"{name} has the same definition, and was removed from the registry while an override stopped it"
    return ""


def is_first_start(request: ActionRequest) -> bool:
    """Whether the request starts a new service from a declared definition."""
    new = request.evidence.facts.get("presence") == Presence.NEVER_STARTED
    return new and not request.dry_run and request.revision is not None and bool(request.revision.definition)
