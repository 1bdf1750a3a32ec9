"""Which revision a request runs, and the states before and after it.

Everything here is computed from the request's evidence, so policy judges exactly what the actuator is told to run.
A repair keeps its replica's revision. New replicas get the stable one: the candidate only once every replica runs it,
and never one that has failed. Edits are applied by a deploy, a start and an operator's restart.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

import msgspec

from fleetwarden.domain.actions import ActionRequest, Kind, Revision
from fleetwarden.domain.fleet import InstanceStatus, ObservedService, Presence, Service
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.policy.difference import State
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.versions import ROLLOUTS, definition, runnable

DEFINITION = "definition"  # parameter of a rollback, or of a controller's restart that applies an edit: its digest
AS_BEFORE = "as_before"  # parameter of a start that leaves edits and a new count to other requests
FACT = "revisions"  # in the evidence, where its replicas alone do not show them
DEPLOYABLE = "deployable"  # in the evidence: `ObservedService.deployable`, as definitions by version
DIGEST = "digest"  # in the evidence: that of the running image, where the substrate does not keep it for a rollback


class Known(Record, gc=False):
    """A revision that runs or ran, with its replicas. With `stored`, the substrate can start it as it ran."""

    revision: Revision
    replicas: int = 0
    ready: int = 0
    stored: bool = False

    def fact(self) -> dict[str, JsonValue]:
        """Return this record in the form that a request's evidence stores."""
        counts = {"replicas": self.replicas, "ready": self.ready, "stored": self.stored}
        return {"version": self.revision.version, "definition": self.revision.definition, **counts}


def known_in(observed: ObservedService) -> list[Known]:
    """Return the revisions of the observed replicas in their order, and then the other stored ones, latest first."""
    replicas = ((each.version, each.definition, each.status) for each in observed.instances)
    return _counted(replicas, observed.revisions)


def known_from(facts: Mapping[str, JsonValue]) -> list[Known]:
    """Return the revisions that a request's evidence shows, in the same order as `known_in`."""
    if FACT in facts:
        return [
            Known(revision=_revision(each), replicas=each["replicas"], ready=each["ready"], stored=each["stored"])
            for each in facts[FACT]
        ]
    replicas = facts.get("instances", ())
    return _counted(
        ((each.get("version", ""), each.get("definition", ""), each.get("status")) for each in replicas), ()
    )


def _revision(fact: Mapping[str, JsonValue]) -> Revision:
    return Revision(version=fact.get("version") or "", definition=fact.get("definition", ""))


def _counted(replicas: Iterable[tuple[str, str, str]], stored: Sequence[Revision]) -> list[Known]:
    """Return each revision with its number of replicas and of ready replicas.

    Each of the `replicas` is a tuple of version, definition and status. The other `stored` revisions come last.
    """
    total, ready = Counter[Revision](), Counter[Revision]()
    for version, digest, status in replicas:
        if version or digest:
            revision = Revision(version=version, definition=digest)
            total[revision] += 1
            if status == InstanceStatus.UP:
                ready[revision] += 1
    return [
        Known(revision=each, replicas=total[each], ready=ready[each], stored=each in stored)
        for each in dict.fromkeys([*total, *stored])
    ]


def declared(service: Service, version: str) -> Revision:
    """Return the revision that the registry defines for this version now."""
    return Revision(version=version, definition=definition(service, version))


def as_rebuilt(service: Service, observed: ObservedService | None) -> Service:
    """Return the service without the block on its declared version, if that version's image has been rebuilt.

    A tag that is rebuilt after a failure names a new revision, which the old quarantine does not cover.
    """
    if not service.quarantined or observed is None:
        return service
    present = (*observed.deployable, *(each.revision for each in known_in(observed) if each.replicas))
    named = [each for each in present if each.version == service.version and each.definition]
    is_rebuilt = bool(named) and not any(map(service.quarantine_of, named))
    # If the registry has the version's definition, the declared revision is known, and a rebuild cannot change it.
    if not is_rebuilt or definition(service, service.version):
        return service
    return msgspec.structs.replace(service, quarantined="", rolled_back="")


def current(request: ActionRequest, service: Service) -> Revision | None:
    """Return the service's own revision: the most stable one that runs, or else the last that ran, or None.

    After a stop or a start, only this revision remains. So for those requests, a running version that is marked
    irreversible takes precedence.
    """
    facts = request.evidence.facts
    known, version = known_from(facts), str(facts.get("version") or "")
    running = [each for each in known if each.replicas]
    if service.capabilities.async_rollout and version:
        return Revision(version=version)  # the platform makes replicas from its template
    if not running:
        last = (each.revision for each in known if each.revision.version == version)
        return next(last, Revision(version=version) if version else None)
    if request.kind in (Kind.START, Kind.STOP) or request.params.get("replicas") == 0:
        marked = {name for name, listed in service.versions.items() if listed.irreversible}
        running = [each for each in running if each.revision.version in marked] or running
    candidate = declared(service, service.version)
    return min(
        running,
        key=lambda each: (
            # Prefer, in this order: not in quarantine, ready, stored, and not the candidate.
            bool(service.quarantine_of(each.revision)),
            not each.ready,
            not each.stored,
            each.revision.matches(candidate),
        ),
    ).revision


def earlier(service: Service, facts: Mapping[str, JsonValue], version: str) -> Revision:
    """Return the revision that a rollback to this version runs: a stored one that has not failed, if possible."""
    stored = [each.revision for each in known_from(facts) if each.stored and each.revision.version == version]
    return min(stored, key=lambda each: bool(service.quarantine_of(each)), default=declared(service, version))


def rollback_params(revision: Revision) -> dict[str, JsonValue]:
    """Return the parameters of a rollback to exactly this revision."""
    return {**({"version": revision.version} if revision.version else {}), DEFINITION: revision.definition}


def releases_edit(request: ActionRequest) -> bool:
    """Whether the request is a restart that brings an edited definition, and so is watched like a deploy.

    Either a repair tries the edit, or a whole, healthy service is restarted with the edit.
    """
    facts, revision = request.evidence.facts, request.revision
    if request.kind != Kind.RESTART:
        return False
    if DEFINITION in request.params:  # a repair tries the edit
        return True
    if revision is None or "replica" in request.params or facts.get("status") != "up":
        return False
    running = [each.revision for each in known_from(facts) if each.replicas]
    if len(running) != 1:
        return False
    same_version = running[0].version == revision.version
    return same_version and not running[0].matches(revision)


def applies_edits(request: ActionRequest) -> bool:
    """Whether a start or restart takes its definition from the registry, and not from what ran."""
    if request.kind == Kind.START:
        return not request.params.get(AS_BEFORE)
    return request.kind == Kind.RESTART and (request.is_manual or DEFINITION in request.params)


def is_edited_in_place(service: Service, version: str) -> bool:
    """Whether edits in the registry apply to the replicas of this version.

    While another version is declared, the edits wait for that version's deploy. A version in quarantine takes none.
    """
    if not version or not service.version:
        return True
    return version == service.version and not service.quarantined


def to_run(request: ActionRequest, service: Service) -> Revision | None:
    """Return the revision of the replicas that the request starts, or that a stopped service comes back in.

    Return None if each replica keeps its own revision, or if nothing identifies one.
    """
    facts, kind = request.evidence.facts, request.kind
    if kind == Kind.DEPLOY:
        version = str(request.params.get("version") or request.params.get("image") or "")
        built = facts.get(DEPLOYABLE, {}).get(version)
        return Revision(version=version, definition=built) if built else declared(service, version)
    if kind == Kind.ROLLBACK and DEFINITION in request.params:
        return _revision(request.params)
    if kind == Kind.ROLLBACK:
        return earlier(service, facts, str(request.params.get("version", "")))
    return _to_run_without_rollout(request, service)


def _to_run_without_rollout(request: ActionRequest, service: Service) -> Revision | None:
    """Return `to_run` for a start, stop, restart or scale: the revision that ran last, with any edit that applies."""
    facts, kind = request.evidence.facts, request.kind
    restarted = _restarted(request) if kind == Kind.RESTART else []
    # An edit gives all replicas of a version the same definition, so only their versions can still differ.
    takes_declared_definition = applies_edits(request) and definition(service, service.version)
    distinct = len({each.version for each in restarted}) if takes_declared_definition else len(restarted)
    if distinct > 1:
        return None
    last = restarted[0] if restarted else current(request, service)
    if last is None:
        first = declared(service, service.version)
        return first if first.version or first.definition else None
    if kind == Kind.STOP or request.params.get("replicas") == 0:
        return last
    stored = any(each.stored and each.revision == last for each in known_from(facts))
    if stored and not (applies_edits(request) and is_edited_in_place(service, last.version)):
        return last
    if not service.versions and not definition(service, last.version):
        return last  # the substrate keeps its definition
    keeps_version = last.version and service.version and runnable(service, last.version)
    return declared(service, last.version if keeps_version else service.version)


def to_watch(request: ActionRequest) -> Revision | None:
    """Return the revision that runs after the request, for its watch to judge.

    That is the requested revision, with one exception: a start whose replicas are all ready starts nothing, so the
    running revision stays.
    """
    facts, count = request.evidence.facts, request.params.get("replicas")
    if request.kind != Kind.START or type(count) is not int or facts.get("ready", 0) < count:
        return request.revision
    running = [each.revision for each in known_from(facts) if each.replicas]
    edited = request.revision is not None and len(running) == 1 and not running[0].matches(request.revision)
    return running[0] if edited else request.revision


def _restarted(request: ActionRequest) -> list[Revision]:
    """Return the revisions that a restart replaces: that of the replica that it names, or else all that run."""
    facts, replica = request.evidence.facts, str(request.params.get("replica"))
    named = known_from({"instances": [each for each in facts.get("instances", ()) if each.get("id") == replica]})
    return [each.revision for each in named or known_from(facts) if each.replicas]


def states(request: ActionRequest, service: Service, last_count: int | None) -> tuple[State, State]:
    """Return the service's state before the request and after it, for policy to compare.

    `last_count` is the last count that an action set. Before its first start, a service counts as declared.
    """
    kind, count = request.kind, request.params.get("replicas")
    declared_count = service.replicas if service.declared_replicas is None else service.declared_replicas
    before = _state_before(request, service, last_count or declared_count)
    if kind == Kind.SCALE:
        runs_afterwards = count != 0
    elif kind in (Kind.START, Kind.STOP):
        runs_afterwards = kind == Kind.START
    else:
        runs_afterwards = before.running
    sets_count = kind in (Kind.START, Kind.SCALE) and type(count) is int
    after = State(
        running=runs_afterwards,
        count=count if sets_count else before.count,
        revision=request.revision if starts_replicas(request) else None,
    )
    return before, after


def _state_before(request: ActionRequest, service: Service, usual_count: int) -> State:
    """Return the state that the request's evidence shows. A stopped service without a known count has `usual_count`."""
    facts, kind = request.evidence.facts, request.kind
    total = facts.get("total")
    started = facts.get("presence", Presence.STARTED) == Presence.STARTED
    # Without an observation, `total` is None, and the service is presumed to run unless it is to be started.
    running = kind != Kind.START if total is None else (started and total != 0)
    count_when_stopped = facts.get("stopped_from") or total or usual_count
    counts_as_observed = running or (started and kind == Kind.SCALE)  # a scale from 0 begins at 0
    count = total if counts_as_observed else count_when_stopped
    dead = [each for each in facts.get("instances", ()) if each.get("status") == InstanceStatus.DOWN]
    repairs = running and bool(dead) and _replaces_only_dead(request, service)
    replaced = _restarted(request) if kind == Kind.RESTART else []
    if repairs:
        replaced += [each.revision for each in known_from({"instances": dead})]
    if replaced:  # prefer a revision that the request changes, so that policy sees the change
        revision = next((each for each in replaced if each != request.revision), request.revision)
    else:
        revision = current(request, service)
    if revision is None and kind == Kind.ROLLBACK:
        revision = declared(service, service.version)
    return State(running=running, count=count, revision=revision, failed=repairs)


def _replaces_only_dead(request: ActionRequest, service: Service) -> bool:
    """Whether the request leaves live replicas alone: it is a start, or a rollout of the revision that they run."""
    if request.kind == Kind.START:
        return True
    if request.kind not in ROLLOUTS or service.capabilities.async_rollout:
        return False
    return all(each.revision == request.revision for each in known_from(request.evidence.facts) if each.replicas)


def starts_replicas(request: ActionRequest) -> bool:
    """Whether any replica may be started, as opposed to only stopped."""
    if request.kind == Kind.SCALE:
        count, total = request.params.get("replicas"), request.evidence.facts.get("total") or 0
        return type(count) is int and count > total
    return request.kind != Kind.STOP
