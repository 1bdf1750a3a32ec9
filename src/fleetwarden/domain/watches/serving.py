"""Judge a release by its predecessor: it has to listen and answer as that one did. Pure.

This decides only verdicts and incidents. A replica that does not answer stays up, so nothing repairs it.
"""

from collections.abc import Mapping

from msgspec.structs import replace

from fleetwarden.domain.fleet import InstanceStatus, Listening, ObservedInstance, ObservedService, ServiceStatus
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.releases.history import FailureCause, History, Release
from fleetwarden.domain.sentences import listed

SERVER_ERROR = 500
NO_ANSWER = 599  # the status of a port that spoke HTTP, and now lets a request time out
FIRST_EPHEMERAL = 32_768  # the kernel assigns the ports from here on, to servers that come and go


def regression(before: Listening, ports: Mapping[int, int]) -> str:
    """Say how these ports serve worse than an earlier revision's did, or return "".

    A published port has to stay the same, and any other may move.
    """
    worked = [port for port, status in before.ports.items() if 0 < status < SERVER_ERROR]
    if closed := [port for port in worked if port in before.published and port not in ports]:
        return f"does not listen on port {closed[0]}"
    if before.awaited and ports.keys().isdisjoint(before.awaited):
        numbers = [str(each) for each in before.awaited]
        return f"does not listen on {'any of the ports' if numbers[1:] else 'port'} {listed(numbers)}"
    if before.ports and not ports:
        return "does not listen on any port"
    kept = [port for port in worked if port in ports]
    has_moved = bool(worked) and not kept and not any(0 < status < SERVER_ERROR for status in ports.values())
    for port in ports if has_moved else kept:
        if ports[port] >= SERVER_ERROR:
            answer = "does not answer" if ports[port] == NO_ANSWER else f"answers with HTTP {ports[port]}"
            return f"{answer} on port {port}"
    # Without a published port, any of its servers may be the one that matters.
    vital = worked if has_moved else [port for port in worked if port < FIRST_EPHEMERAL and not before.published]
    lost = [port for port in vital if port not in ports]
    if lost and ports.keys() <= before.ports.keys():  # only its other servers are left, such as one for metrics
        return f"does not listen on port {lost[0]}"
    return ""


def replicas_of(observed: ObservedService, version: str) -> list[ObservedInstance]:
    """Return the replicas that run this version, or all replicas if the version is unknown."""
    return [each for each in observed.instances if version in ("", each.version)]


def open_port(observed: ObservedService, version: str) -> int | None:
    """Return a port on which a replica of this version was last seen to listen, if possible one that speaks HTTP."""
    ports = {port: status for each in replicas_of(observed, version) for port, status in (each.ports or {}).items()}
    return min(ports, key=lambda port: (not ports[port], port), default=None)


def server_error(observed: ObservedService, version: str) -> int | None:
    """Return the status with which this version's `open_port` answers, if that is a server error."""
    port = open_port(observed, version)
    statuses = ((each.ports or {}).get(port or 0, 0) for each in replicas_of(observed, version))
    return next((status for status in statuses if status >= SERVER_ERROR), None)


def regression_of(history: History, release: Release, observed: ObservedService) -> str:
    """Say how the release serves worse than is expected of it, or return "".

    The release is compared with the last working revision, and with its own revision in earlier runs.
    A replica that could not be probed is no evidence.
    """
    if release.accepted:
        return ""
    predecessor = next(filter(_has_worked, history.before(release)), release)
    revisions = (predecessor.revision, release.revision)
    standards = [each for each in observed.listened if any(map(each.revision.matches, revisions))]
    if release.is_rollback:  # an earlier revision may have had other ports than its successor
        standards = [each for each in standards if each.revision.matches(release.revision)]
    probed = [each.ports for each in replicas_of(observed, release.revision.version) if each.ports is not None]
    return next(filter(None, (regression(before, ports) for before in standards for ports in probed)), "")


def awaits_port(history: History, release: Release, observed: ObservedService) -> bool:
    """Whether a failed release cannot be kept yet, because it has not been seen to answer."""
    is_unseen = open_port(observed, release.revision.version) is None
    if release.cause is FailureCause.PORT and not release.accepted and is_unseen:
        return True
    return bool(regression_of(history, release, observed))


def is_unanswered(release: Release | None, observed: ObservedService) -> bool:
    """Whether this release has failed the port probe, still runs, and has not answered since."""
    if release is None or release.cause is not FailureCause.PORT or release.accepted:
        return False
    return release.runs and release.phase is Phase.FAILED and not _answers_again(observed)


def has_stopped_answering(observed: ObservedService) -> bool:
    """Whether a ready replica had answered on a port, and keeps failing there now."""
    return any(each.unanswered and each.status is InstanceStatus.UP for each in observed.instances)


def as_users_see_it(observed: ObservedService) -> ObservedService:
    """Return the observation for incidents, in which a replica that has stopped answering is down."""
    if not has_stopped_answering(observed):
        return observed
    instances = tuple(
        replace(each, status=InstanceStatus.DOWN, detail=each.unanswered)
        if each.unanswered and each.status is InstanceStatus.UP
        else each
        for each in observed.instances
    )
    ready = min(observed.ready, sum(each.status is InstanceStatus.UP for each in instances))
    return replace(
        observed, instances=instances, ready=ready, status=ServiceStatus.DEGRADED if ready else ServiceStatus.DOWN
    )


def _answers_again(observed: ObservedService) -> bool:
    """Whether a replica answers as well as the last two revisions that were probed, one of which is its own."""
    probed = [each.ports for each in observed.instances if each.ports]
    return any(not any(regression(before, ports) for before in observed.listened[:2]) for ports in probed)


def _has_worked(release: Release) -> bool:
    """Whether the release sets the standard for the next one. A release that was replaced in its watch does not."""
    is_judged = release.phase not in (Phase.WATCHING, Phase.SUPERSEDED)
    return release.accepted or (release.is_good and is_judged and not release.alert)
