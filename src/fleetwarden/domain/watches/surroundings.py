"""Evidence about a release from outside its replicas: a request to its `watch.http`, and its dependants. Pure.

Either counts only if it worked before, and keeps failing while the release itself is healthy.
"""

from collections.abc import Mapping

from msgspec.structs import replace

from fleetwarden.domain.availability.judgement import Availability, is_failing_with_node, judge
from fleetwarden.domain.availability.outages import RECONNECT, outage_among
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.history import History, Origin

REQUESTS_TOLERATED = 2  # consecutive failures
DEPENDANT_TOLERATED: Micros = 3 * RECONNECT  # to reconnect, or else to be restarted and become ready


class Response(Record):
    """The result of a request. `ok` is None if it could not be sent. `detail` omits the URL's path and login."""

    ok: bool | None
    detail: str = ""


class Streak(Record, omit_defaults=True):
    """The consecutive failures of a URL or a dependant that was known to work at `worked_at`."""

    worked_at: Micros
    since: Micros = 0  # 0 while it does not fail
    failures: int = 0

    def failed(self, at: Micros) -> Streak:
        """Return the streak with one more failure, at the time `at`."""
        return replace(self, since=self.since or at, failures=self.failures + 1)

    @property
    def ended(self) -> Streak:
        """Return the streak without its failures."""
        return Streak(worked_at=self.worked_at)


def after_response(streak: Streak | None, response: Response, at: Micros, *, counts: bool) -> Streak | None:
    """Return the URL's streak of failures after a response, or None until the URL is known to have worked.

    `counts` says whether a failure can be blamed on the release now. Without it, any response ends the streak.
    """
    if streak is None:
        return Streak(worked_at=at) if response.ok else None
    return streak.failed(at) if counts and response.ok is False else streak.ended


def request_failure(streak: Streak | None, response: Response) -> str:
    """Return why the URL fails the release, or "" while its failures are tolerated."""
    if streak is None or streak.failures <= REQUESTS_TOLERATED:
        return ""
    return f"watch.http failed {streak.failures} times in a row, and worked before: {response.detail}"


def after_observation(streak: Streak, dependant: Service, seen: Mapping[str, ObservedService], at: Micros) -> Streak:
    """Return a dependant's streak of failures after an observation.

    The streak grows while the dependant is down, and stays while it starts again. Any other state ends the streak, as
    does another explanation: its node, one of its dependencies, or a health check that has never passed.
    """
    observed = seen.get(dependant.name)
    if observed is None:
        return streak.ended
    if observed.follows_dependency or is_failing_with_node(observed) or outage_among(dependant, seen):
        return streak.ended
    availability = judge(dependant, observed)
    if availability is Availability.DOWN and not any(each.check_unproven for each in observed.instances):
        return streak.failed(at)
    return streak if availability is Availability.STARTING else streak.ended


def is_changed(history: History, since: Micros) -> bool:
    """Whether a release of the dependant itself may explain its failure. `history` is the dependant's.

    That is so if its running release is in progress or has failed, or if it has had a release since the time `since`.
    """
    current = history.current
    unsettled = current is not None and current.phase in (Phase.ROLLING, Phase.WATCHING, Phase.FAILED)
    return unsettled or any(each.at >= since and each.origin is not Origin.FOUND for each in history.releases)


def dependant_failure(streak: Streak, observed: ObservedService | None, at: Micros) -> str:
    """Return why a dependant fails the release, or "" while its failures are tolerated."""
    overdue = streak.since and at - streak.since >= DEPENDANT_TOLERATED
    if observed is None or not overdue or judge(None, observed) is not Availability.DOWN:
        return ""
    detail = f": {observed.detail}" if observed.detail else ""
    lasted = f"has been failing for {(at - streak.since) // SECOND} s"
    return f"its dependant {observed.name} was healthy before the release, and {lasted}{detail}"
