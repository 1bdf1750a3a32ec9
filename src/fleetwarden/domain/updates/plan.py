"""Decide which applications begin their updates now, and why each of the others waits. Pure.

Of the applications that are offered one image, one that policy allows by itself goes first, so that an approval is
requested only if no other can try the image.
"""

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.fleet import ServiceStatus
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.next_steps import Verb
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.updates.attempts import Change, Stage
from fleetwarden.domain.updates.grouping import ApplicationUpdate, Permission, wait_of_set
from fleetwarden.domain.updates.holds import Hold, applying, stopped_by
from fleetwarden.domain.updates.model import Update, UpdateState
from fleetwarden.domain.updates.obstacles import needs_fix, obstacle_of, state_of_attempt
from fleetwarden.domain.updates.offers import Candidate, Offers
from fleetwarden.domain.updates.trials import Trials

CONCURRENT_MAX = 4  # updates that roll out at once, since many starts on one host would fail each other's checks
TIMED = (Cause.WINDOW, Cause.LIMIT, Cause.RATE, Cause.BACKOFF)  # waited out, since an update is not urgent
_PASSING = (*TIMED, Cause.BUSY, Cause.STALE, Cause.UNVERIFIED, Cause.DEPENDENCY, Cause.BREAKER, Cause.WORK)
_REASONS = {Cause.WINDOW: "it is outside the maintenance window", Cause.LIMIT: "the blast radius is used up"}

Holds = Mapping[str, Sequence[Hold]]  # by service


class Begin(Record):
    """The request of the application's permission is to be proposed now."""

    application: ApplicationUpdate

    @property
    def states(self) -> list[Update]:
        return _all_wait(self.application, "it is being proposed").states


class Waiting(Record):
    """The application does not begin now. `reasons` has each member's state, with the reason."""

    application: ApplicationUpdate
    reasons: Sequence[Update]

    @property
    def states(self) -> list[Update]:
        names = self.application.names
        return [
            replace(each, moves_with=tuple(name for name in names if name != each.service)) for each in self.reasons
        ]


def contenders(
    applications: Sequence[ApplicationUpdate], offers: Offers, holds: Holds, now: Micros
) -> list[ApplicationUpdate]:
    """Return the applications that only policy could still hold. `plan` needs a permission for each of these."""
    state = _Pass(offers, holds, now)
    return [each for each in applications if state.obstacle(each) is None]


def plan(applications: Sequence[ApplicationUpdate], offers: Offers, holds: Holds, now: Micros) -> list[Begin | Waiting]:
    """Return one decision for each application. Members that join a running release come first, and never queue."""
    state, decisions, ready = _Pass(offers, holds, now), list[Begin | Waiting](), []
    state.gathering = next((each.names[0] for each in applications if each.is_gathering), "")
    for application in sorted(applications, key=lambda each: each.joins is None):
        if waiting := state.obstacle(application) or _refusal(application, offers):
            decisions.append(waiting)
        elif application.joins is not None:
            decisions.append(state.begin(application))
        else:
            ready.append(application)
    for application in sorted(ready, key=lambda each: _rank(each, offers)):
        decisions.append(state.wait_for_trial(application) or state.queue(application) or state.begin(application))
    return decisions


class _Pass:
    """The applications that one call of `plan` has begun so far, and what that leaves for the others."""

    def __init__(self, offers: Offers, holds: Holds, now: Micros) -> None:
        self._offers, self._now = offers, now
        offered = (each for each in offers.candidates.values() if each.is_offered and each.name in holds)
        self._holds = {each.name: applying(holds[each.name], each.update, now, each.checked_at) for each in offered}
        self._trials = Trials(offers, self._holds)
        self._begun: set[str] = set()
        self._first_with: dict[str, str] = {}  # by digest
        self._free = CONCURRENT_MAX - offers.rolling_out
        self.gathering = ""  # a member that is about to join the release of its application

    def obstacle(self, application: ApplicationUpdate) -> Waiting | None:
        """Return the application's wait for anything but policy and its turn, or None."""
        members = application.members
        if application.joins is not None and members[0].attempt.stage in (Stage.IN_PROGRESS, Stage.APPROVAL):
            return Waiting(application=application, reasons=[state_of_attempt(members[0])])
        if application.waits_for:
            return _all_wait(application, application.waits_for)
        if application.joins is not None:
            return None  # a hold would split the application now
        fix = any(map(needs_fix, members))
        found = (obstacle_of(each, self._holds.get(each.name, ()), fix=fix) for each in members)
        if stopped := {each.service: each for each in found if each is not None}:
            return _held_by(application, stopped)
        return self._wait_for_set(application) or self.wait_for_trial(application)

    def _wait_for_set(self, application: ApplicationUpdate) -> Waiting | None:
        if (wait := wait_of_set(application, self._offers)) is None:
            return None
        states = []
        for update in (each.update for each in application.members):
            is_overdue = self._now > (update.seen_at or 0) + wait.timeout
            verb = Verb.DEPLOY_UPDATE if is_overdue and not wait.lacks_job else None
            states.append(
                update.in_state(UpdateState.HELD if is_overdue else UpdateState.WAITING, wait.reason, verb=verb)
            )
        return Waiting(application=application, reasons=states)

    def wait_for_trial(self, application: ApplicationUpdate) -> Waiting | None:
        wait = self._trials.wait_of(application, self._first_with)
        if isinstance(wait, Hold):
            states = [stopped_by(each.update, wait) for each in application.members]
            return Waiting(application=application, reasons=states)
        return None if wait is None else _all_wait(application, wait)

    def queue(self, application: ApplicationUpdate) -> Waiting | None:
        """Return the application's wait for a related service that is being changed, or for a free slot, or None."""
        names, dependants = application.names, self._offers.fleet.index.dependants
        related = (
            name
            for each in application.members
            for name in (*each.follower.service.depends_on, *dependants.get(each.name, ()))
            if name not in names
        )
        busy = next((name for name in related if self._is_changed(name, application.members[0])), "")
        if busy:  # either would fail the watch of the other
            return _all_wait(application, f"{busy} is being changed, and one depends on the other")
        if not _permission(application).automatic:
            return None
        if self._free <= 0:
            return _all_wait(application, f"{CONCURRENT_MAX} other updates are rolling out")
        if self.gathering:  # this application must not use up the blast radius that was left for that member
            return _all_wait(application, f"the update of {self.gathering} is about to begin")
        return None

    def _is_changed(self, name: str, first: Candidate) -> bool:
        """Whether the named service is being changed. A watch does not count if `first` only catches up with it."""
        change = self._offers.changes.get(name, Change())
        is_ahead = any(each.name == name for each in self._offers.ahead_of(first))
        return name in self._begun or (bool(change.reason) and (change.has_rollout or not is_ahead))

    def begin(self, application: ApplicationUpdate) -> Begin:
        for member in application.members:
            self._begun.add(member.name)
            self._first_with.setdefault(member.digest, member.name)
        if application.joins is None and _permission(application).automatic:
            self._free -= 1
            self.gathering = "".join(application.names[1:2])
        return Begin(application=application)


def _permission(application: ApplicationUpdate) -> Permission:
    assert application.permission is not None, "each of the contenders needs a permission"
    return application.permission


def _all_wait(application: ApplicationUpdate, reason: str) -> Waiting:
    states = [each.update.in_state(UpdateState.WAITING, reason) for each in application.members]
    return Waiting(application=application, reasons=states)


def _held_by(application: ApplicationUpdate, stopped: Mapping[str, Update]) -> Waiting:
    """Return the wait of an application in which these members are stopped. The others share the first one's state."""
    cause = next(iter(stopped.values()))
    state = UpdateState.WAITING if cause.state is UpdateState.UPDATING else cause.state
    approved = _approved_with(application, cause.approval)

    def state_of(member: Candidate) -> Update:
        if approved and member.name not in approved:
            reason = f"it follows the update of {cause.service}, whose approval {cause.approval} does not include it"
            return member.update.in_state(state, reason)
        reason = f"it moves with {cause.service}: {cause.reason}"
        update = member.update.in_state(state, reason, until=cause.until)
        return replace(update, verb=cause.verb, command=cause.command, approval=cause.approval, choice=cause.choice)

    return Waiting(
        application=application, reasons=[stopped.get(each.name) or state_of(each) for each in application.members]
    )


def _approved_with(application: ApplicationUpdate, approval: str) -> Sequence[str]:
    """Return the services that this open approval of a member covers. A member may have got its offer later."""
    opened = (each for member in application.members for each in member.approvals)
    if (request := next((each.request for each in opened if each.id == approval), None)) is None:
        return ()
    release = application_of(request)
    return (request.target,) if release is None else release.names


def _refusal(application: ApplicationUpdate, offers: Offers) -> Waiting | None:
    """Return the application's wait if policy or an actuator stops one of its members, or else None."""
    refusals, stopped = _permission(application).refusals, {}
    for member in application.members:
        refusal = refusals.get(member.name)
        if isinstance(refusal, Block):
            stopped[member.name] = _blocked(member.update, refusal, _urgency(member, application, offers))
        elif refusal is not None:
            stopped[member.name] = member.update.in_state(*refusal)
    return _held_by(application, stopped) if stopped else None


def _urgency(member: Candidate, application: ApplicationUpdate, offers: Offers) -> str:
    """Return why the member's update should not wait, or ""."""
    if application.joins is not None:
        return ""
    if ahead := offers.ahead_of(member):
        return f"{ahead[0].name} runs it already"
    return "it may be the fix of a failed release" if any(map(needs_fix, application.members)) else ""


def _blocked(update: Update, block: Block, urgency: str) -> Update:
    """Return the state behind a block: waiting if that ends by itself and the update is not urgent, and else held."""
    if block.cause is Cause.WORK_OVERDUE:
        return update.in_state(UpdateState.HELD, block.reason, verb=Verb.DEPLOY_UPDATE)
    if block.cause not in _PASSING:
        return replace(update.in_state(UpdateState.HELD, block.reason), verb=block.verb, command=block.command)
    reason = _REASONS.get(block.cause, block.reason)
    if not (urgency and block.until and block.cause in (Cause.RATE, Cause.WINDOW, Cause.LIMIT)):
        return update.in_state(UpdateState.WAITING, reason, until=block.until)
    verb = Verb.FORCE_UPDATE if block.cause is Cause.RATE else Verb.DEPLOY_UPDATE
    urgent = update.in_state(UpdateState.HELD, f"{urgency}, but {reason}", until=block.until, verb=verb)
    return replace(urgent, urgency=urgency)


def _rank(application: ApplicationUpdate, offers: Offers) -> tuple[object, ...]:
    """Return the key that orders applications for an image: the safest one to try it comes first.

    One with a backup goes first, since the others may share its data. The risk is otherwise least where no service
    depends on the application, and other replicas serve while one is replaced.
    """
    members = application.members
    followers, fix = [each.follower for each in members], any(map(needs_fix, members))
    backs_up = any(each.service.rollout.before for each in followers)
    down = not fix and any(each.observed.status is not ServiceStatus.UP for each in followers)
    dependants = sum(len(offers.fleet.index.dependants.get(each.name, ())) for each in members)
    single = any(each.observed.total < 2 for each in followers)
    return not backs_up, not _permission(application).automatic, not fix, down, dependants, single, members[0].name
