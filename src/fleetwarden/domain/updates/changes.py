"""A release as people read it: "1.25.4 → 1.25.5", with the link to its notes. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum, auto
from itertools import pairwise

from fleetwarden.domain.images import abbreviated, with_image_id
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollouts.names import Names, names_of
from fleetwarden.domain.rollouts.releases import FailureCause, History, Release
from fleetwarden.domain.updates.model import Update

__all__ = ["Result", "VersionChange", "available_change", "recent_deploys", "version_change"]


class Result(StrEnum):
    """The outcome of a deploy, as a list of recent updates shows it."""

    ROLLING_OUT = auto()
    WATCHING = auto()
    UPDATED = auto()
    FAILED = auto()  # and it still runs
    UNDONE = auto()  # it failed, and no longer runs
    UNDONE_IN_PART = auto()  # likewise, but it may have changed data that had no copy
    HALTED = auto()  # without a verdict on its image, and it still runs
    ROLLED_BACK = auto()  # although it has not failed itself
    NOT_APPLIED = auto()  # no replica was changed


class VersionChange(Record):
    """The short names of two versions, and the link to the later one's notes. `before` and `notes` may be ""."""

    before: str
    after: str
    notes: str

    @property
    def text(self) -> str:
        """Return "1.25.4 → 1.25.5", or only the new version if the earlier one is unknown or the same."""
        return self.after if self.before in ("", self.after) else f"{self.before} → {self.after}"


def version_change(history: History, release: Release, update: Update | None) -> VersionChange:
    """Return the change that a release makes. `update` is the service's state, if the service follows a registry."""
    names = names_of(history, {} if update is None else update.labels)
    replaced = next((each for each in history.before(release) if not each.undone), None)
    after = _name_of(release, names)
    return VersionChange(
        before="" if replaced is None else _name_of(replaced, names),
        after=after,
        notes="" if update is None else _notes(update, after),
    )


def available_change(update: Update, names: Names) -> VersionChange:
    """Return the change that the available image would make. `names` are the service's names for the present."""
    before, after = (names.get(each) or abbreviated(each) for each in (update.running, update.available))
    return VersionChange(before=before, after=after, notes=_notes(update, after or before))


def _name_of(release: Release, names: Names) -> str:
    version = release.revision.version
    with_id = with_image_id(version, release.revision.definition)
    return names.get(with_id) or names.get(version) or abbreviated(version)


def _notes(update: Update, version: str) -> str:
    return update.notes.replace("{version}", version.partition("@")[0].partition(" ")[0])


def _result_of(release: Release) -> Result:
    """Return how far a deploy has come, or how it has ended."""
    if release.phase is Phase.ROLLING:
        return Result.ROLLING_OUT
    if release.phase is Phase.WATCHING and release.runs:
        return Result.WATCHING
    if release.has_failed and release.cause is not FailureCause.ABORTED:
        undone = Result.UNDONE_IN_PART if release.uncovered else Result.UNDONE
        return Result.FAILED if release.runs else undone
    if release.phase is Phase.CANCELLED:
        return Result.NOT_APPLIED
    if release.phase is Phase.FAILED and release.runs:
        return Result.HALTED
    if release.phase in (Phase.ROLLED_BACK, Phase.FAILED) or release.recalled:
        return Result.ROLLED_BACK
    return Result.UPDATED


def recent_deploys(histories: Iterable[History], most: int) -> list[tuple[History, Release, Result]]:
    """Return the newest deploys of these services, newest first, each with its result."""
    found = []
    for history in histories:
        taken_back = {each.number for later, each in pairwise(history.effective) if later.is_rollback}
        for release in (each for each in history.releases if each.is_deploy):
            result = _result_of(release)
            if result is Result.UPDATED and release.number in taken_back:  # after its watch had passed
                result = Result.ROLLED_BACK
            found.append((history, release, result))
    return sorted(found, key=lambda each: (-each[1].at, each[0].service))[:most]
