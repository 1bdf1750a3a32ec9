"""Group the services that are offered a new image into the applications that take it together. Pure."""

from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionRequest
from fleetwarden.domain.availability.judgement import Availability, judge
from fleetwarden.domain.blocks import Block
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.images import same_tag
from fleetwarden.domain.protection.record import Cause, Place
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.applications import Application, Member, in_order
from fleetwarden.domain.releases.versions import RUN_JOB_BY_HAND
from fleetwarden.domain.updates.changes import is_downgrade
from fleetwarden.domain.updates.model import UpdateState
from fleetwarden.domain.updates.offers import Candidate, Offers
from fleetwarden.domain.updates.sets import lagging, may_be_job, target_of
from fleetwarden.domain.updates.unprotected import undecided_restore

SET_TIMEOUT: Micros = 86_400 * SECOND  # then people are notified
JOB_TIMEOUT: Micros = 300 * SECOND  # the same, where no push to a registry would end the wait


class Permission(Record):
    """The answer of policy and the actuators. `refusals` has, by member, a block or else a state with its reason."""

    request: ActionRequest  # of the first member
    automatic: bool = False
    refusals: Mapping[str, Block | tuple[UpdateState, str]] = {}


class ApplicationUpdate(Record):
    """The services that take their new images together, in their order. A lone service is an application of one.

    Once the first member has begun, each other member is planned by itself, and has that member's request as `joins`.
    """

    members: tuple[Candidate, ...]
    release: Application | None = None  # None for a lone service
    jobs: Mapping[str, tuple[Candidate, ...]] = {}  # by member: the jobs of its set that have new images of their own
    joins: ActionRequest | None = None
    waits_for: str = ""  # why it cannot be proposed yet, whatever its own state
    is_gathering: bool = False  # its release has just begun, and has left a part of the blast radius for this member
    permission: Permission | None = None

    @property
    def names(self) -> list[str]:
        return [each.name for each in self.members]


class SetWait(Record):
    """Why an application waits for its set. People are told after `timeout`."""

    reason: str
    timeout: Micros
    lacks_job: bool


def grouped(
    offers: Offers, busy: Collection[str], stays_behind: Callable[[Candidate], bool], new_key: Callable[[], str]
) -> list[ApplicationUpdate]:
    """Return the offered services, other than the `busy` ones, in the groups that update together.

    A service moves with its set. Without a set, it moves with the others of its project or stack that are offered its
    image. A service for which `stays_behind` is true forms a group of its own.
    """
    offered = [each for each in offers.candidates.values() if each.is_offered and each.name not in busy]
    sets = {_project(each): each.follower.block.set for each in reversed(offered) if each.follower.block.set}

    def group_of(member: Candidate) -> object:
        own = _project(member) if member.follower.observed.application else member.name
        return ("set", name) if (name := member.follower.block.set or sets.get(own)) else own

    found: dict[object, list[Candidate]] = defaultdict(list)
    jobs: dict[object, list[Candidate]] = defaultdict(list)
    for member in offered:
        found[group_of(member)].append(member)
    current = (each for each in offers.candidates.values() if each.update.state is UpdateState.CURRENT)
    for job in (each for each in (*offered, *current) if each.follower.observed.job):
        jobs[group_of(job), job.follower.observed.application].append(job)
    together, separate = [], []
    for group, members in found.items():
        for member in list(filter(stays_behind, members)) if len(members) > 1 else ():
            members.remove(member)
            is_job = member.follower.observed.job and members
            waits_for = f"it is a job, which the update of {members[0].name} may run" if is_job else ""
            separate.append(ApplicationUpdate(members=(member,), waits_for=waits_for))
        due = {
            each.name: tuple(job for job in jobs[group, each.follower.observed.application] if _is_due(job, members))
            for each in members
        }
        if members:
            together.append(replace(_ordered(members, offers.fleet, new_key), jobs=due))
    return [*together, *separate]


def _project(member: Candidate) -> object:
    """Return a key that is equal for the services of one project or stack that are offered one image."""
    return member.follower.observed.application, member.digest


def _is_due(job: Candidate, members: Sequence[Candidate]) -> bool:
    """Whether the update of these members has to run this job. Any deploy already runs a job of its own image."""
    seen = job.follower.observed
    shared = any(
        each.digest == job.digest or same_tag(each.follower.observed.version, seen.version) for each in members
    )
    ran = not job.update.available and judge(None, seen) in (Availability.COMPLETED, Availability.PRESUMED_JOB)
    awaited = any(job.selector in each.follower.observed.unrun_jobs for each in members)
    return job.follower.service.mode == "live" and (awaited or (may_be_job(seen) and not (shared or ran)))


def own_risks(member: Candidate) -> str:
    """Return the reasons for approval that the service's label and the new version give, or ""."""
    follower = member.follower
    risks = ["it has the label fleetwarden.approve"] if follower.block.approve else []
    may_hold_data = follower.observed.has_volume or follower.observed.needs_volume
    if may_hold_data and not follower.service.rollout.reversible and is_downgrade(member.update):
        risks.append("it is a downgrade, which may fail on migrated data")
    return "; and ".join(filter(None, (*risks, undecided_restore(member.history))))


def unanswered(application: ApplicationUpdate) -> dict[str, tuple[Place, ...]]:
    """Return, by member, the places that the update would leave without a copy, and that nobody has agreed to."""
    takes_no_copy = application.release is not None and not application.release.stops_for_s
    found = {}
    for member in application.members:
        record = member.protection.without_copies(Cause.NO_STOP) if takes_no_copy else member.protection
        if places := record.unanswered(member.accepted):
            found[member.name] = places
    return found


def _ordered(members: Sequence[Candidate], fleet: Fleet, new_key: Callable[[], str]) -> ApplicationUpdate:
    """Return the update of these members in the order of their rollout, with the release that they form."""
    if len(members) == 1:
        return ApplicationUpdate(members=tuple(members))
    parts = [
        Member(
            name=each.name,
            version=each.update.available,
            workload=each.selector,
            stepped=each.follower.service.capabilities.stepped,
            unconfirmed="; and ".join(filter(None, (each.follower.observed.unconfirmed, own_risks(each)))),
            copies=each.protection.own_paths,
            companions=tuple(companion.name for companion in each.protection.companions),
            takes_snapshot=each.protection.uncopied not in (Cause.SWITCHED_OFF, Cause.REVERSIBLE),
            declares_copies=_declares_paths(each),
        )
        for each in members
    ]
    checked = {
        each.name for each in members if any(replica.start_period_s for replica in each.follower.observed.instances)
    }
    stops_for_s = _time_for_copies(members)
    ordered = in_order(parts, fleet.services, checked, one_first=bool(stops_for_s))
    release = Application(id=new_key(), members=ordered, stops_for_s=stops_for_s)
    by_name = {each.name: each for each in members}
    return ApplicationUpdate(members=tuple(by_name[name] for name in release.names), release=release)


def _time_for_copies(members: Sequence[Candidate]) -> float:
    """Return for how long an application may stop to have its data copied, or 0 if it takes no copy.

    Unless a member declares a snapshot, it takes one only if its update would stop each member anyway.
    """
    followers = [each.follower for each in members]
    is_declared = any(each.service.rollout.declared_paths for each in followers)
    stepped = [each.observed for each in followers if each.service.capabilities.stepped]
    if not is_declared and any(each.total > 1 or each.ready_in_rollout for each in stepped):
        return 0.0
    blocks = (each.follower.service.rollout for each in members if each.protection.copies or _declares_paths(each))
    return sum(each.snapshot.timeout_s for each in blocks if each.snapshot is not None)


def _declares_paths(member: Candidate) -> bool:
    return bool(member.follower.service.rollout.declared_paths)


def wait_of_set(application: ApplicationUpdate, offers: Offers) -> SetWait | None:
    """Return why the application waits for a service of its set that lacks the version, or None."""
    members = application.members
    if not (name := next(filter(None, (each.follower.block.set for each in members)), "")):
        return None
    jobs = [job for own in application.jobs.values() for job in own]
    brought = {job.selector for job in jobs}
    created = (job for each in members for job in each.follower.observed.unrun_jobs if job not in brought)
    skipped = next(created, "").rpartition("/")[2]
    unrun = skipped and f"its job {skipped} would not run (add that to the set, or {RUN_JOB_BY_HAND})"
    targets, reason = [], ""
    for other in offers.sets.get(name, ()):
        if (member := offers.candidates.get(other)) is None:
            unrun = f"{other} cannot be checked; if it is a pruned job, restore it with docker compose create JOB"
        elif member.update.state is UpdateState.ERROR:
            reason = f"{other} cannot be checked"
        elif member.update.state is UpdateState.FAILED:
            reason = f"the new image of {other} has failed"
        else:
            ahead = any(member.released_with.get(each.name) == each.update.available for each in members)
            targets.append(target_of(member.follower, member.update, member.repository, ahead=ahead))
            if _is_due(member, members) and member.selector not in brought:
                unrun = f"{other} has not completed for this version"
    if not (reason := reason or lagging(targets) or unrun):
        return None
    unchanged = (job.follower.observed for job in jobs if not job.update.available)
    uncertain = any(judge(None, each) is not Availability.COMPLETED for each in unchanged)  # it may be the new one
    timeout = JOB_TIMEOUT if unrun or uncertain else SET_TIMEOUT
    return SetWait(reason=f"it moves with its set {name}, and {reason}", timeout=timeout, lacks_job=bool(unrun))
