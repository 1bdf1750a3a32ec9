"""The small changes to a service's history that every event of a release is made of. Pure."""

from collections.abc import Callable

from msgspec.structs import replace

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.lifecycles import RELEASE, Phase
from fleetwarden.domain.releases.history import (
    History,
    Origin,
    Release,
)

KEPT_MAX = 100  # releases in a history, besides those that run and the last that can be restored


def with_failures_closed(history: History) -> History:
    """End the failed releases that no longer run, as rolled back or superseded."""
    current = history.current
    mixed = sum(each.runs for each in history.releases) > 1

    def closed(release: Release) -> Release:
        if release.phase is not Phase.FAILED or release.runs or current is None:
            return release
        if current.number < release.number and mixed and release.rollback is not None:
            return release  # its rollback still has to bring the replicas onto one revision
        went_back = current.number < release.number or current.is_rollback
        return moved(release, Phase.ROLLED_BACK if went_back else Phase.SUPERSEDED)

    return with_each(history, closed)


def moved(release: Release, to: Phase, **changes: object) -> Release:
    """Return the release in the phase `to`, with `changes`. Raises IllegalMove if its lifecycle forbids the move."""
    return replace(release, phase=to if to is release.phase else RELEASE.advance(release.phase, to), **changes)


def next_release(history: History, revision: Revision, origin: Origin, phase: Phase, at: Micros) -> Release:
    """Return a running release with the next free number."""
    number = history.releases[0].number + 1 if history.releases else 1
    return Release(number=number, revision=revision, origin=origin, phase=phase, at=at, runs=True)


def added(history: History, release: Release) -> History:
    """Add the newest release. Beyond `KEPT_MAX`, drop the oldest, unless they run or are the last good one."""
    last_good = next((each for each in history.candidates() if not (each.has_failed or each.runs)), None)
    newer, older = history.releases[: KEPT_MAX - 1], history.releases[KEPT_MAX - 1 :]
    return replace(history, releases=(release, *newer, *(each for each in older if each.runs or each is last_good)))


def with_release(history: History, release: Release) -> History:
    """Return the history with `release` in place of the stored release that has the same number."""
    return with_each(history, lambda each: release if each.number == release.number else each)


def with_each(history: History, change: Callable[[Release], Release]) -> History:
    """Return the history with `change` applied to every release."""
    return replace(history, releases=tuple(map(change, history.releases)))
