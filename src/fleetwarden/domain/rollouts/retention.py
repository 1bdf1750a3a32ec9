"""Which copies of data may be removed without a person. Pure."""

from collections.abc import Collection, Iterable, Sequence

from fleetwarden.domain.lifecycles import DataState
from fleetwarden.domain.releases.history import History
from fleetwarden.domain.rollouts.snapshots import Occasion, Snapshot

EXPENDABLE_MAX = 200  # for one step


def expendable(copies: Iterable[Sequence[Snapshot]], needed: Collection[str], keep: int) -> tuple[str, ...]:
    """Return the ids of the copies that may go, the oldest first. `copies` has those of each service, the latest first.

    Only a deploy's copy may go. Each service keeps its latest `keep` complete ones, and those that are `needed`.
    """
    found: list[Snapshot] = []
    for own in copies:
        of_deploys = [each for each in own if each.occasion is Occasion.DEPLOY]
        latest = [each for each in of_deploys if each.complete][:keep]
        found += (each for each in of_deploys if each not in latest and each.id not in needed)
    return tuple(each.id for each in sorted(found, key=lambda each: each.at))[:EXPENDABLE_MAX]


def of_releases(histories: Collection[History]) -> set[str]:
    """Return the ids of the snapshots that an application still needs to return to its last good release.

    The snapshot before a failed release that a fix has replaced stays too, as does that of a rollout which has ended
    without its restore. Nothing has restored those, so each may be the only copy of what its release has damaged.
    """
    marks = set()  # a snapshot is named by its application's release, or else by its own id
    for history in histories:
        last = history.rolling or history.current
        copied = None if last is None else history.copied_before(last)
        if copied is not None and not copied.is_good:
            marks.add(copied.application or copied.snapshot)
        overtaken = (each for each in history.releases if each.has_failed and history.was_overtaken(each))
        unrestored = (each for each in history.releases if each.data is DataState.CHANGED and each.snapshot)
        marks.update(each.application or each.snapshot for each in (*overtaken, *unrestored))
    with_snapshot = (each for history in histories for each in history.releases if each.snapshot)
    return {each.snapshot for each in with_snapshot if (each.application or each.snapshot) in marks}
