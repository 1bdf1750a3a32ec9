"""Judge releases by their `watch.http` URL and their dependants, and sample which of those work between releases.

The samples are kept in memory. What has not been sampled before a release, as by a new leader, is no evidence.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence

from msgspec.structs import replace

from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.domain.availability.judgement import Availability, judge
from fleetwarden.domain.fleet import Fleet, ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.rollouts import surroundings, versions
from fleetwarden.domain.rollouts.releases import FailureCause
from fleetwarden.domain.rollouts.surroundings import Response, Streak
from fleetwarden.domain.rollouts.watch import DETAIL_MAX, RECOVERY, DeployWatch, Sight, WatchStatus, WatchVerdict
from fleetwarden.ports.stores import Tx

__all__ = ["Request", "Surroundings"]

Request = Callable[[Collection[str]], Mapping[str, Response]]  # sends a GET to each URL, within a few seconds
CHANGES_MAX = 32  # per URL or dependant
STEADY: Micros = 60 * SECOND  # a failure this shortly before a release shows that it was unreliable
OBSERVED_WITHIN: Micros = 120 * SECOND


class Surroundings:
    """Judges releases by their `watch.http` and their dependants, where those worked before."""

    def __init__(self, observations: ObservationCollector, request: Request) -> None:
        self._observations, self._request = observations, request
        self._changes: dict[str, deque[tuple[Micros, bool]]] = {}  # by URL or dependant: when it began to work or fail

    def sample(self, fleet: Fleet, now: Micros) -> None:
        """Note which URLs and dependants work now."""
        responses = self._request({url for name in fleet.index.watched if (url := _url(fleet.services[name]))})
        works = {url: bool(response.ok) for url, response in responses.items()}
        for name in {name for names in fleet.index.dependants.values() for name in names}:
            seen = self._observations.last_of(name)
            if seen is not None and now - seen.observed_at <= OBSERVED_WITHIN:
                works[name] = judge(None, seen) is Availability.SERVING
        self._changes = {key: self._changes.get(key) or deque(maxlen=CHANGES_MAX) for key in works}
        for key, changes in self._changes.items():
            if not changes or changes[-1][1] != works[key]:
                changes.append((now, works[key]))

    def _worked(self, key: str, at: Micros) -> bool:
        """Whether a URL or dependant was working steadily at that time."""
        earlier = [change for change in self._changes.get(key, ()) if change[0] <= at]
        return bool(earlier) and earlier[-1][1] and (len(earlier) == 1 or at - earlier[-1][0] >= STEADY)

    def responses(self, watches: Sequence[DeployWatch], fleet: Fleet) -> Mapping[str, Response]:
        """Request the URLs of these watches, and return the responses by URL."""
        asking = (each.service for each in watches if each.changes_version or each.findings.http)
        return self._request({url for name in asking if (url := _url(fleet.services.get(name)))})

    def adopted(self, tx: Tx, watch: DeployWatch, fleet: Fleet) -> DeployWatch:
        """Note, at a watch's first step, whether the URL and which dependants worked before its release."""
        findings = watch.findings
        url, dependants = _url(fleet.services.get(watch.service)), fleet.index.dependants.get(watch.service, ())
        if not (url or dependants) or findings.http or findings.dependants:
            return watch
        if not watch.changes_version:
            return _with_findings_of_failed_release(tx, watch)
        before = Streak(worked_at=_release_began_at(tx, watch))
        healthy = {name: before for name in dependants if self._worked(name, before.worked_at)}
        http = before if self._worked(url, before.worked_at) else None
        return replace(watch, findings=replace(findings, http=http, dependants=healthy))

    def judged(
        self,
        tx: Tx,
        watch: DeployWatch,
        fleet: Fleet,
        seen: Mapping[str, ObservedService],
        responses: Mapping[str, Response],
    ) -> tuple[DeployWatch, WatchVerdict | None]:
        """Add the evidence of the URL and the dependants to a probed watch. Return it, with a verdict if one fails."""
        findings, now = watch.findings, tx.now()
        counts = watch.last is Sight.HEALTHY and now >= watch.grace_until
        http, failures = None, {}
        if (url := _url(fleet.services.get(watch.service))) and (watch.changes_version or findings.http):
            response = responses.get(url, Response(ok=None))
            http = surroundings.after_response(findings.http, response, now, counts=counts)
            failures[surroundings.request_failure(http, response)] = FailureCause.CHECK
        dependants = {}
        for name in (each for each in fleet.index.dependants.get(watch.service, ()) if each in findings.dependants):
            streak = surroundings.after_observation(findings.dependants[name], fleet.services[name], seen, now)
            if streak.since and (not counts or surroundings.is_changed(tx.releases.of(name), streak.worked_at)):
                streak = streak.ended
            dependants[name] = streak
            failures[surroundings.dependant_failure(streak, seen.get(name), now)] = FailureCause.DEPENDANT
        if (http, dependants) != (findings.http, findings.dependants):
            watch = replace(watch, findings=replace(findings, http=http, dependants=dependants))
        if not (reason := next(filter(None, failures), "")):
            return watch, None
        # The watch of a repair must not keep a failed release, but that repair has not failed.
        status = WatchStatus.FAILED if watch.changes_version or watch.kind == RECOVERY else WatchStatus.UNOBSERVED
        return watch, WatchVerdict(status=status, reason=reason[:DETAIL_MAX], cause=failures[reason])


def _with_findings_of_failed_release(tx: Tx, watch: DeployWatch) -> DeployWatch:
    """Let a later watch of a failed release that still runs judge the same URL and dependants as its first watch."""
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
