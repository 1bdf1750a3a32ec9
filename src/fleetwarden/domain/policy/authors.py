"""The authors of actions: a controller's action is also a person's if that person's command has set it off.

A command gives a service new goals, such as a state or a count. The action that reaches such a goal must pass the
rules of its author as well as those of its controller, and the author cannot approve it.
"""

from enum import StrEnum, auto

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionRequest, Kind, Source, Verdict
from fleetwarden.domain.fleet import DesiredState, Service
from fleetwarden.domain.images import digest_in
from fleetwarden.domain.policy.approvers import Approvers, each_of, plain
from fleetwarden.domain.policy.budgets import ACCOUNT
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.domain.records import Record

_BY_STRICTNESS = (Verdict.ALLOW, Verdict.ALLOW_NOTIFY, Verdict.QUEUE_APPROVAL, Verdict.DENY)


class Author(Record):
    """A person, with everything by which rules match them."""

    person: str
    token: str
    teams: tuple[str, ...] = ()
    aliases: tuple[str, ...] = ()

    @classmethod
    def of(cls, request: ActionRequest) -> Author:
        return cls(person=request.requested_by, token=request.token, teams=request.teams, aliases=request.aliases)

    def named_in(self, request: ActionRequest) -> ActionRequest:
        """Return a copy of the controller's request with this person as its requester."""
        return replace(request, requested_by=self.person, token=self.token, teams=self.teams, aliases=self.aliases)

    def own(self, request: ActionRequest) -> ActionRequest:
        """Return a copy of the request as if this person had proposed it."""
        return replace(self.named_in(request), source=Source.OPERATOR)


def author_named_in(request: ActionRequest) -> Author | None:
    """The author of a controller's request that policy has decided, if it has one."""
    return Author.of(request) if request.token and not request.is_manual else None


class Aspect(StrEnum):
    STATE = auto()
    COUNT = auto()
    VERSION = auto()
    ROLLBACK = auto()  # the value names the release that is to be taken back


class Goal(Record):
    """A value that one aspect of a service should reach."""

    aspect: Aspect
    value: str


RUNNING = Goal(aspect=Aspect.STATE, value=DesiredState.RUNNING.value)
STOPPED = Goal(aspect=Aspect.STATE, value=DesiredState.STOPPED.value)


def count_goal(replicas: object) -> Goal:
    return Goal(aspect=Aspect.COUNT, value=str(replicas))


def version_goal(version: str) -> Goal:
    """Return the goal of running this version.

    An image is identified by its digest, since its followers may name it by different tags.
    """
    return Goal(aspect=Aspect.VERSION, value=digest_in(version) or version or "unversioned")


def override_goals(replicas: int | None, state: DesiredState | None) -> set[Goal]:
    """The goals that an override names."""
    goals = set() if replicas is None else {count_goal(replicas)}
    if state is not None:
        goals.add(STOPPED if state is DesiredState.STOPPED else RUNNING)
    return goals


def goals_of(service: Service) -> set[Goal]:
    """The goals that the reconciler works towards for this desired state."""
    goals = set()
    is_unadopted_drift = service.state_origin is not None and not service.state_origin.person
    if service.desired is DesiredState.STOPPED and not is_unadopted_drift:
        goals.add(STOPPED)
    if service.desired is DesiredState.RUNNING and service.replicas:
        goals.add(RUNNING)
    is_autoscaled = service.scaling is not None and service.count_origin is None
    if not (is_autoscaled or service.count_as_found):
        goals.add(count_goal(service.replicas))
    if not (service.quarantined or service.rolled_back):
        goals.add(version_goal(service.version))
    return goals


def goal_of(request: ActionRequest) -> Goal | None:
    """The goal of a start, stop, scale or deploy. A restart is a repair, and has none."""
    match request.kind:
        case Kind.START:
            return RUNNING
        case Kind.STOP:
            return STOPPED
        case Kind.SCALE:
            return count_goal(request.params.get("replicas"))
        case Kind.DEPLOY:
            return version_goal(str(request.params.get("version") or request.params.get("image") or ""))
    return None


def with_authors_ruling(controllers: Ruling, authors: Ruling) -> Ruling:
    """Combine the two rulings on one request: as a controller's request, and as its author's.

    The stricter verdict applies. One approval covers both and needs the quorum of each. The action counts against the
    author's own budgets, if they have any.
    """
    ruling = max(controllers, authors, key=lambda each: _BY_STRICTNESS.index(each.verdict))
    numbers = dict(ruling.numbers)
    if ACCOUNT in authors.numbers:
        numbers[ACCOUNT] = authors.numbers[ACCOUNT]
    if controllers.verdict is authors.verdict is Verdict.QUEUE_APPROVAL:
        checks = tuple(dict.fromkeys((*controllers.queued_by, *authors.queued_by)))
        ruling = replace(ruling, queued_by=checks)
        if controllers.approvers != authors.approvers:
            both = each_of(each.approvers or Approvers() for each in (controllers, authors)) or Approvers()
            numbers["approvers"] = plain(both)
            ruling = replace(ruling, approvers=both)
    implied = controllers.implied
    if len(implied) == len(authors.implied):  # else one was denied before its implied kinds were judged
        pairs = zip(implied, authors.implied, strict=True)
        implied = tuple((request, with_authors_ruling(own, other)) for (request, own), (_, other) in pairs)
    return replace(ruling, numbers=numbers, implied=implied)
