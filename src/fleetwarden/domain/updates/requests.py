"""Complete the request that deploys one member's update with what the other services mean for it. Pure."""

from msgspec.structs import replace

from fleetwarden.domain.actions import BY_APPROVER, ActionRequest
from fleetwarden.domain.policy.authors import Author
from fleetwarden.domain.protection.record import question
from fleetwarden.domain.releases.history import AHEAD, APPROVAL
from fleetwarden.domain.releases.versions import JOB_IMAGES, UNPROTECTED
from fleetwarden.domain.sentences import prose
from fleetwarden.domain.updates.grouping import ApplicationUpdate, own_risks, unanswered
from fleetwarden.domain.updates.offers import Candidate, Offers
from fleetwarden.domain.updates.sets import left_behind


def completed(
    request: ActionRequest, member: Candidate, application: ApplicationUpdate, offers: Offers
) -> ActionRequest:
    """Return the member's request with its jobs, the services that are ahead or stay behind, and its risks."""
    if jobs := application.jobs.get(member.name):  # they have their own images, which its observation does not show
        request = request.with_fact(JOB_IMAGES, {each.selector: each.image for each in jobs})
        if not member.follower.service.rollout.runs_jobs:
            runs = f"it runs its job {jobs[0].name} (to do that unasked, set rollout.jobs: run)"
            request = requiring_approval(request, runs)
    request = _with_unfollowed(request, application, offers)
    if ahead := [each.name for each in offers.ahead_of(member) if not each.follower.observed.job]:
        request = request.with_fact(AHEAD, ahead)
    request = requiring_approval(request, own_risks(member))
    first = application.joins
    return _in_name_of(request, first) if first is not None and first.is_manual else request


def asking_for_gaps(request: ActionRequest, application: ApplicationUpdate) -> ActionRequest:
    """Return an automatic update's request with the question about its places without a copy, if it has any.

    The first member asks for all, and the others may leave exactly what that member's approval has named.
    """
    if application.joins is not None:
        named = application.joins.evidence.facts.get(UNPROTECTED)
        return request.with_fact(UNPROTECTED, named) if named else request
    if not (by_member := unanswered(application)):
        return request
    is_alone = len(application.members) == 1
    places = {
        each if is_alone or each.is_server else replace(each, name=f"{each.name} of {name}"): None
        for name, own in by_member.items()
        for each in own
    }
    named = {name: [each.name for each in own] for name, own in by_member.items()}
    return requiring_approval(request.with_fact(UNPROTECTED, named), question(places))


def requiring_approval(request: ActionRequest, why: str) -> ActionRequest:
    """Return the request with one more reason for approval, unless `why` is empty."""
    facts = request.evidence.facts
    reasons = filter(None, (why, facts.get(APPROVAL) or facts.get("unconfirmed")))
    return request.with_fact(APPROVAL, "; and ".join(reasons)) if why else request


def _with_unfollowed(request: ActionRequest, application: ApplicationUpdate, offers: Offers) -> ActionRequest:
    """Return the request with a note on the workloads that share an image of its application and stay behind.

    If the update runs a job, that note becomes a reason for approval.
    """
    group = [each.follower for each in application.members]
    moving = {each.selector for each in application.members}
    siblings = {name for each in group for name in each.observed.siblings}
    if not (behind := sorted(name for name in siblings - moving if name not in offers.followed)):
        return request
    if any(each.service.rollout.runs_jobs for each in group):
        return requiring_approval(request, left_behind(behind))
    return replace(request, reason=prose(request.reason, left_behind(behind)))


def _in_name_of(request: ActionRequest, first: ActionRequest) -> ActionRequest:
    """Return a later member's request as that of the person who has begun the release, so that the same rules apply."""
    request = replace(Author.of(first).own(request), reason=first.reason, break_glass=first.break_glass, run=first.run)
    return request.with_fact(BY_APPROVER, True) if BY_APPROVER in first.evidence.facts else request
