"""The revisions of a workload that other tools can release too: which one runs, and which have been fully ready."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.fleet import ObservedService, Presence, ServiceStatus
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.records import Record

__all__ = [
    "APPROVAL",
    "EXTERNAL",
    "LEAVES",
    "REPLACES",
    "Releases",
    "failed",
    "observed_in",
    "running_revisions",
    "stable_before",
]

EXTERNAL = "external"  # the source of the watch of a release by another tool
APPROVAL = "approval"  # in a request's evidence: why it requires approval, whatever its tier
LEAVES = "leaves"  # in a rollback's evidence: the definition that it is to replace
REPLACES = "replaces"  # in the evidence of an update or a watch's rollback: the version that it is to replace
KEPT = 5


class Releases(Record):
    """`ready` and `failed` have the latest first. Observations up to `at` are out of date."""

    service: str
    current: Revision | None = None
    ready: tuple[Revision, ...] = ()
    failed: tuple[Revision, ...] = ()
    external: bool = False  # another tool released the current one
    own: bool = False  # the plane did
    fails_again: bool = False  # the current one had failed before it was released
    expected: str | None = None  # the version that the plane has just rolled out
    at: Micros = 0


def running_revisions(observed: ObservedService) -> list[Revision]:
    """The platform's template, or else those of the replicas."""
    if observed.template:
        return [Revision(version=observed.version, definition=observed.template)]
    known = (each for each in observed.instances if each.definition)
    return list(dict.fromkeys(Revision(version=each.version, definition=each.definition) for each in known))


def observed_in(known: Releases, observed: ObservedService) -> Releases:
    """The record after this observation; the same object if nothing is new."""
    running = running_revisions(observed)
    usable = observed.presence is Presence.STARTED and observed.status is not ServiceStatus.UNKNOWN and observed.total
    if not (usable and running) or observed.observed_at <= known.at:
        return known
    unseen = (each for each in running if each != known.current and each not in known.ready)
    stays = known.current if known.current in running else None
    current = stays if stays is not None and stays not in known.ready else next(unseen, stays or running[0])
    after = known if known.expected is None else replace(known, expected=None)
    if current != known.current:
        own = current.version == known.expected
        external = known.current is not None and not own and not observed.reverted
        again = current in known.failed
        after = replace(after, current=current, own=own, external=external, fails_again=again, at=observed.observed_at)
    complete = len(running) == 1 and observed.status is ServiceStatus.UP and not observed.rolling_out
    if complete and after.ready[:1] != (current,):
        after = replace(after, ready=_first(current, after.ready))
    return after


def failed(known: Releases, revision: Revision) -> Releases:
    return replace(known, failed=_first(revision, known.failed))


def stable_before(known: Releases, is_quarantined: Callable[[Revision], object]) -> Revision | None:
    """The last revision before the current one that was fully ready and has not failed."""
    others = (each for each in known.ready if each != known.current and each not in known.failed)
    return next((each for each in others if not is_quarantined(each)), None)


def _first(revision: Revision, others: tuple[Revision, ...]) -> tuple[Revision, ...]:
    return tuple(dict.fromkeys((revision, *others)))[:KEPT]
