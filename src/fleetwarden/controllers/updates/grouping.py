"""Group the followers that are offered a new image into the applications that take it together."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence

from msgspec.structs import replace

from fleetwarden.controllers.state import applications
from fleetwarden.controllers.updates.candidate import Candidate
from fleetwarden.domain.actions import ActionRequest
from fleetwarden.domain.availability.judgement import Availability, judge
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.images import same_tag
from fleetwarden.domain.reconciliation.planner import identity
from fleetwarden.domain.rollouts.applications import Application, Member, application_of, in_order
from fleetwarden.domain.rollouts.releases import AHEAD, APPROVAL
from fleetwarden.domain.rollouts.versions import JOB_IMAGES, RUN_JOB_BY_HAND
from fleetwarden.domain.sentences import prose
from fleetwarden.domain.updates.candidates import Follower
from fleetwarden.domain.updates.model import UpdateState
from fleetwarden.domain.updates.sets import lagging, left_behind, may_be_job, target_of
from fleetwarden.ports.stores import Tx

__all__ = [
    "application_for",
    "grouped",
    "waits_for_set",
    "with_ahead",
    "with_approve_label",
    "with_jobs",
    "with_unfollowed",
]

SET_PATIENCE: Micros = 86_400 * SECOND  # then people are notified
JOB_PATIENCE: Micros = 300 * SECOND  # the same, where no push to a registry would end the wait


def grouped(
    offered: Sequence[Candidate], known: Collection[Candidate], stays_behind: Callable[[Candidate], bool]
) -> list[list[Candidate]]:
    """Return the offered services in the groups that update together, and give each service its jobs.

    A service moves with its set. Without a set, it moves with the others of its project or stack that are offered its
    image. A service for which `stays_behind` is true forms a group of its own.
    """
    sets = {each.project: each.follower.block.set for each in reversed(offered) if each.follower.block.set}

    def group_of(member: Candidate) -> object:
        own = member.project if member.follower.observed.application else member.name
        return ("set", name) if (name := member.follower.block.set or sets.get(own)) else own

    found: dict[object, list[Candidate]] = defaultdict(list)
    jobs: dict[object, list[Candidate]] = defaultdict(list)
    for member in offered:
        found[group_of(member)].append(member)
    current = (each for each in known if each.update.state is UpdateState.CURRENT)
    for job in (each for each in (*offered, *current) if each.follower.observed.job):
        jobs[group_of(job), job.follower.observed.application].append(job)
    separate = []
    for group, members in found.items():
        for member in list(filter(stays_behind, members)) if len(members) > 1 else ():
            members.remove(member)
            if member.follower.observed.job and members:
                member.set(UpdateState.WAITING, f"it is a job, which the update of {members[0].name} may run")
            else:
                separate.append([member])
        for member in members:
            own = jobs[group, member.follower.observed.application]
            member.jobs = tuple(each for each in own if _is_due(each, members))
    return [*filter(None, found.values()), *separate]


def _is_due(job: Candidate, members: Sequence[Candidate]) -> bool:
    """Whether the update of these members has to run this job. Any deploy already runs a job of its own image."""
    seen = job.follower.observed
    shared = any(
        each.digest == job.digest or same_tag(each.follower.observed.version, seen.version) for each in members
    )
    ran = not job.update.available and judge(None, seen) in (Availability.COMPLETED, Availability.PRESUMED_JOB)
    awaited = any(_selector(job) in each.follower.observed.unrun_jobs for each in members)
    return job.follower.service.mode == "live" and (awaited or (may_be_job(seen) and not (shared or ran)))


def _selector(member: Candidate) -> str:
    return str(identity(member.follower.service).get("selector", ""))


def with_jobs(request: ActionRequest, member: Candidate) -> ActionRequest:
    """Return the request with the jobs of its set that have their own images, which its observation does not show."""
    if not member.jobs:
        return request
    images = {_selector(each): each.image for each in member.jobs}
    facts = {**request.evidence.facts, JOB_IMAGES: images}
    if not member.follower.service.rollout.runs_jobs:
        runs = f"it runs its job {member.jobs[0].name} (to do that unasked, set rollout.jobs: run)"
        facts[APPROVAL] = "; and ".join(filter(None, (runs, facts.get("unconfirmed"))))
    return replace(request, evidence=replace(request.evidence, facts=facts))


def with_approve_label(request: ActionRequest, member: Candidate) -> ActionRequest:
    """Return the request with the reason for approval that the service's label gives, if it has that label."""
    if not member.follower.block.approve:
        return request
    known = request.evidence.facts
    reasons = (_approval_by_label(member), known.get(APPROVAL) or known.get("unconfirmed"))
    return request.with_fact(APPROVAL, "; and ".join(filter(None, reasons)))


def _approval_by_label(member: Candidate) -> str:
    return "it has the label fleetwarden.approve" if member.follower.block.approve else ""


def with_ahead(request: ActionRequest, names: Sequence[str]) -> ActionRequest:
    """Return the request with the services that it catches up with."""
    facts = {**request.evidence.facts, AHEAD: list(names)}
    return replace(request, evidence=replace(request.evidence, facts=facts)) if names else request


def with_unfollowed(request: ActionRequest, member: Candidate, followed: Collection[str]) -> ActionRequest:
    """Return the request with a note on the workloads that share an image of its application and stay behind.

    If the update runs a job, that note becomes a reason for approval.
    """
    group = [each.follower for each in member.group or (member,)]
    if not (behind := sorted({name for each in group for name in each.observed.siblings}.difference(followed))):
        return request
    if not any(each.service.rollout.runs_jobs for each in group):
        return replace(request, reason=prose(request.reason, left_behind(behind)))
    known = request.evidence.facts
    why = "; and ".join(filter(None, (left_behind(behind), known.get(APPROVAL) or known.get("unconfirmed"))))
    return replace(request, evidence=replace(request.evidence, facts={**known, APPROVAL: why}))


def application_for(members: Sequence[Candidate], fleet: Fleet, key: str) -> Application | None:
    """Return the application that these members form under the id `key`, or None for a single service."""
    if len(members) == 1:
        return None
    parts = [
        Member(
            name=each.name,
            version=each.update.available,
            workload=_selector(each),
            stepped=each.follower.service.capabilities.stepped,
            unconfirmed=each.follower.observed.unconfirmed or _approval_by_label(each),
            copies=each.follower.observed.snapshot_paths,
            declares_copies=bool(each.follower.service.rollout.declared_paths),
        )
        for each in members
    ]
    checked = {
        each.name for each in members if any(replica.start_period_s for replica in each.follower.observed.instances)
    }
    stops_for_s = _time_for_copies([each.follower for each in members])
    ordered = in_order(parts, fleet.services, checked, one_first=bool(stops_for_s))
    return Application(id=key, members=ordered, stops_for_s=stops_for_s)


def _time_for_copies(members: Sequence[Follower]) -> float:
    """Return for how long an application may stop to have its data copied, or 0 if it takes no copy.

    Unless a member declares a snapshot, it takes one only if its update would stop each member anyway.
    """
    is_declared = any(each.service.rollout.declared_paths for each in members)
    stepped = [each.observed for each in members if each.service.capabilities.stepped]
    if not is_declared and any(each.total > 1 or each.ready_in_rollout for each in stepped):
        return 0.0
    copying = (
        each.service.rollout for each in members if each.service.rollout.declared_paths or each.observed.snapshot_paths
    )
    return sum(each.snapshot.timeout_s for each in copying if each.snapshot is not None)


def waits_for_set(tx: Tx, fleet: Fleet, members: Sequence[Candidate], known: Mapping[str, Candidate]) -> bool:
    """Whether these members wait because a service of their set lacks the version. If so, set their states."""
    if not (name := next(filter(None, (each.follower.block.set for each in members)), "")):
        return False
    brought = {_selector(job) for each in members for job in each.jobs}
    created = (job for each in members for job in each.follower.observed.unrun_jobs if job not in brought)
    skipped = next(created, "").rpartition("/")[2]
    unrun = skipped and f"its job {skipped} would not run (add that to the set, or {RUN_JOB_BY_HAND})"
    services, targets, reason = fleet.services, [], ""
    for other in (each for each in fleet.index.followers if (block := services[each].follow) and block.set == name):
        if (member := known.get(other)) is None:
            unrun = f"{other} cannot be checked; if it is a pruned job, restore it with docker compose create JOB"
        elif member.update.state is UpdateState.ERROR:
            reason = f"{other} cannot be checked"
        elif member.update.state is UpdateState.FAILED:
            reason = f"the new image of {other} has failed"
        else:
            ahead = _is_ahead(tx, other, members)
            targets.append(target_of(member.follower, member.update, member.repository, ahead=ahead))
            if _is_due(member, members) and _selector(member) not in brought:
                unrun = f"{other} has not completed for this version"
    if reason := reason or lagging(targets) or unrun:
        jobs = (job.follower.observed for member in members for job in member.jobs if not job.update.available)
        uncertain = any(judge(None, each) is not Availability.COMPLETED for each in jobs)  # it may be the new one
        for member in members:
            overdue = tx.now() > (member.update.seen_at or 0) + (JOB_PATIENCE if unrun or uncertain else SET_PATIENCE)
            state = UpdateState.HELD if overdue else UpdateState.WAITING
            command = member.by_hand if overdue and not unrun else ""
            member.set(state, f"it moves with its set {name}, and {reason}", command=command)
    return bool(reason)


def _is_ahead(tx: Tx, name: str, members: Sequence[Candidate]) -> bool:
    """Whether the named service has taken a release that was to bring these members their new images too."""
    release = tx.releases.of(name).latest
    record = applications.record_of(tx, release) if release and release.application else None
    application = None if record is None else application_of(record.request)
    versions = {} if application is None else {each.name: each.version for each in application.members}
    return any(versions.get(each.name) == each.update.available for each in members)
