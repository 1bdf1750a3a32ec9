"""Judge releases by their `watch.http` URL and their dependants, and sample which of those work between releases.

The samples are kept in memory. What has not been sampled before a release, as by a new leader, is no evidence.
"""

from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence

from msgspec.structs import replace

from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.domain.availability.judgement import Availability, judge
from fleetwarden.domain.fleet import Fleet, ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.releases import versions
from fleetwarden.domain.releases.history import FailureCause
from fleetwarden.domain.watches import surroundings
from fleetwarden.domain.watches.surroundings import Response, Streak
from fleetwarden.domain.watches.watch import DETAIL_MAX, RECOVERY, DeployWatch, ProbeResult, WatchStatus, WatchVerdict
from fleetwarden.ports.stores import Tx

Request = Callable[[Collection[str]], Mapping[str, Response]]  # sends a GET to each URL, within a few seconds
CHANGES_MAX = 32  # per URL or dependant
STEADY: Micros = 60 * SECOND  # a failure this shortly before a release shows that it was unreliable
OBSERVED_WITHIN: Micros = 120 * SECOND


class _History:
    """The times at which one URL or dependant started and stopped working."""

    def __init__(self) -> None:
        self.changes = deque[tuple[Micros, bool]](maxlen=CHANGES_MAX)  # with whether it has worked since, oldest first
        self.observed_at: Micros = 0

    def note(self, now: Micros, observed_at: Micros, *, works: bool) -> None:
        self.observed_at = observed_at
        if not self.changes or self.changes[-1][1] != works:
            self.changes.append((now, works))


class Surroundings:
    """Judges releases by their `watch.http` and their dependants, where those worked before."""

    def __init__(self, observations: ObservationCollector, request: Request) -> None:
        self._observations, self._request = observations, request
        self._urls: dict[str, _History] = {}
        self._dependants: dict[str, _History] = {}
        self._fleet: Fleet | None = None  # as of the latest sample, like the next two
        self._dependant_names: set[str] = set()
        self._sampled_at: Micros = 0

    def sample(self, fleet: Fleet, now: Micros) -> None:
        """Note which URLs and dependants work now."""
        responses = self._request({url for name in fleet.index.watched if (url := _url(fleet.services[name]))})
        self._urls = {url: self._urls.get(url) or _History() for url in responses}
        for url, response in responses.items():
            self._urls[url].note(now, now, works=bool(response.ok))
        for name in self._updated_dependants(fleet):
            seen = self._observations.last_of(name)
            if seen is None or now - seen.observed_at > OBSERVED_WITHIN:
                self._dependants.pop(name, None)
                continue
            history = self._dependants[name] = self._history_of(name) or _History()
            history.note(now, seen.observed_at, works=judge(None, seen) is Availability.SERVING)
        self._sampled_at = now

    def _updated_dependants(self, fleet: Fleet) -> set[str]:
        """Return the dependants that were observed since the previous sample, or all if the registry has changed."""
        updated = self._observations.take_updated()
        if fleet is self._fleet:
            return updated & self._dependant_names
        names = {name for names in fleet.index.dependants.values() for name in names}
        self._fleet, self._dependant_names = fleet, names
        self._dependants = {name: history for name, history in self._dependants.items() if name in names}
        return names

    def _history_of(self, dependant: str) -> _History | None:
        """Return the dependant's history, unless its observation was too old at the latest sample."""
        history = self._dependants.get(dependant)
        if history is None or self._sampled_at - history.observed_at > OBSERVED_WITHIN:
            return None
        return history

    def responses(self, watches: Sequence[DeployWatch], fleet: Fleet) -> Mapping[str, Response]:
        """Request the URLs of these watches, and return the responses by URL."""
        asking = (each.service for each in watches if each.changes_version or each.findings.http)
        return self._request({url for name in asking if (url := _url(fleet.services.get(name)))})

    def with_what_worked(self, tx: Tx, watch: DeployWatch, fleet: Fleet) -> DeployWatch:
        """Return the watch with an empty streak for its URL and each dependant that worked before its release.

        This is called at a watch's first step. A watch that has taken over such streaks from another watch keeps those.
        """
        findings = watch.findings
        url, dependants = _url(fleet.services.get(watch.service)), fleet.index.dependants.get(watch.service, ())
        if not (url or dependants) or findings.http or findings.dependants:
            return watch
        if not watch.changes_version:
            return _with_findings_of_failed_release(tx, watch)
        before = Streak(worked_at=_release_began_at(tx, watch))
        healthy = {name: before for name in dependants if _worked(self._history_of(name), before.worked_at)}
        http = before if _worked(self._urls.get(url), before.worked_at) else None
        return replace(watch, findings=replace(findings, http=http, dependants=healthy))

    def judged(
        self,
        tx: Tx,
        watch: DeployWatch,
        fleet: Fleet,
        seen: Mapping[str, ObservedService],
        responses: Mapping[str, Response],
    ) -> tuple[DeployWatch, WatchVerdict | None]:
        """Add the evidence of the URL and the dependants to a watch that has just made its probe.

        Return the watch, and a verdict if the URL or a dependant has been failing for too long, or else None.
        """
        findings, now = watch.findings, tx.now()
        # A failure around the service counts only while the service itself is healthy, after its grace period.
        counts = watch.last is ProbeResult.HEALTHY and now >= watch.grace_until
        causes: dict[str, FailureCause] = {}  # by the reason of the failure, which is "" for a tolerated one
        http = None
        url = _url(fleet.services.get(watch.service))
        if url and (watch.changes_version or findings.http):
            response = responses.get(url, Response(ok=None))
            http = surroundings.after_response(findings.http, response, now, counts=counts)
            causes[surroundings.request_failure(http, response)] = FailureCause.CHECK
        dependants = {}
        for name in (each for each in fleet.index.dependants.get(watch.service, ()) if each in findings.dependants):
            streak = surroundings.after_observation(findings.dependants[name], fleet.services[name], seen, now)
            is_failing = bool(streak.since)
            if is_failing and (not counts or surroundings.is_changed(tx.releases.of(name), streak.worked_at)):
                streak = streak.ended
            dependants[name] = streak
            causes[surroundings.dependant_failure(streak, seen.get(name), now)] = FailureCause.DEPENDANT
        if (http, dependants) != (findings.http, findings.dependants):
            watch = replace(watch, findings=replace(findings, http=http, dependants=dependants))
        reason = next((each for each in causes if each), "")
        if not reason:
            return watch, None
        # The watch of a repair ends as unobserved: a success would keep the failed release, and a failure would
        # blame the repair.
        status = WatchStatus.FAILED if watch.changes_version or watch.kind == RECOVERY else WatchStatus.UNOBSERVED
        return watch, WatchVerdict(status=status, reason=reason[:DETAIL_MAX], cause=causes[reason])


def _worked(history: _History | None, at: Micros) -> bool:
    """Whether a URL or dependant was working steadily at the time `at`.

    It must have worked for the duration `STEADY` by then, or ever since it was first sampled.
    """
    if history is None:
        return False
    changes = [(changed_at, works) for changed_at, works in history.changes if changed_at <= at]
    if not changes:
        return False
    changed_at, works = changes[-1]
    never_changed = len(changes) == 1
    return works and (never_changed or at - changed_at >= STEADY)


def _with_findings_of_failed_release(tx: Tx, watch: DeployWatch) -> DeployWatch:
    """Return the watch with the URL and the dependants that were judged in the watch that the release failed.

    This applies only while a failed release still runs, and no person has accepted it. The streaks begin empty.
    """
    release = tx.releases.of(watch.service).current
    if release is None or release.phase is not Phase.FAILED or release.accepted or not release.watch_seq:
        return watch
    failed = tx.watches.these([release.watch_seq]).get(release.watch_seq)
    if failed is None:
        return watch
    http = None if failed.findings.http is None else failed.findings.http.ended
    dependants = {name: streak.ended for name, streak in failed.findings.dependants.items()}
    return replace(watch, findings=replace(watch.findings, http=http, dependants=dependants))


def _release_began_at(tx: Tx, watch: DeployWatch) -> Micros:
    """Return when the watched rollout began or, for another tool's release, when the watch did."""
    if watch.action_seq and watch.kind in versions.ROLLOUTS:
        return tx.outbox.get(watch.action_seq).started_at or watch.started
    return watch.started


def _url(service: Service | None) -> str:
    return "" if service is None or service.watch is None else service.watch.http
