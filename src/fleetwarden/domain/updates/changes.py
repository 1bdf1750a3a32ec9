"""A release as people read it: "1.25.4 → 1.25.5", with the link to its notes. Pure."""

from collections.abc import Iterable
from enum import StrEnum, auto
from itertools import pairwise

from fleetwarden.domain.image_versions import is_lower
from fleetwarden.domain.images import abbreviated, with_image_id
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.history import FailureCause, History, Release
from fleetwarden.domain.releases.names import Names, names_of, version_number
from fleetwarden.domain.updates.model import Update


class Result(StrEnum):
    """The outcome of a deploy, as a list of recent updates shows it."""

    ROLLING_OUT = auto()
    WATCHING = auto()
    UPDATED = auto()
    ALERTING = auto()  # an alert has kept it from passing its watch
    FAILED = auto()  # and it still runs
    UNDONE = auto()  # it failed and no longer runs, and all its data is proved to be as before
    WENT_BACK = "undone_in_part"  # likewise, but without that proof
    REPLACED = auto()  # it failed, and a later deploy has taken over its data
    HALTED = auto()  # without a verdict on its image, and it still runs
    ROLLED_BACK = auto()  # although it has not failed itself
    ROLLBACK_FAILED = auto()  # a rollback has replaced it, and the earlier version has never been ready since
    NOT_APPLIED = auto()  # no replica was changed


class VersionChange(Record):
    """The short names of two versions, and the link to the later one's notes. `before` and `notes` may be ""."""

    before: str
    after: str
    notes: str

    @property
    def text(self) -> str:
        """Return "1.25.4 → 1.25.5", or only the new version if the earlier one is unknown or the same."""
        if self.before in ("", self.after):
            return self.after
        return f"{self.before} → {self.after}" + " (a downgrade)" * is_lower(self.after, self.before)


def is_downgrade(update: Update) -> bool:
    """Whether the available image has a lower version than the running one, as when a tag has moved back."""
    available = version_number(update.available, update.available_label)
    return is_lower(available, version_number(update.running, update.running_label))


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
        return Result.FAILED if release.runs else Result.WENT_BACK
    if release.phase is Phase.CANCELLED:
        return Result.NOT_APPLIED
    if release.phase is Phase.FAILED and release.runs:
        return Result.HALTED
    if release.phase in (Phase.ROLLED_BACK, Phase.FAILED) or release.recalled:
        return Result.ROLLED_BACK
    return Result.ALERTING if release.phase is Phase.UNVERIFIED and release.alert else Result.UPDATED


def result_of(history: History, release: Release) -> Result:
    """Return the result of a release, which a rollback may also have taken back after its watch had ended."""
    result = _result_of(release)
    if result is Result.WENT_BACK and history.was_overtaken(release):
        return Result.REPLACED
    if result is Result.WENT_BACK and history.is_undone(release):
        return Result.UNDONE
    lasting = (each for each in history.effective if each is release or not each.is_failed_rollback)
    following = next((later for later, each in pairwise(lasting) if each is release), None)
    if following is None or not following.is_rollback or result not in (Result.UPDATED, Result.ALERTING):
        return result
    if following.revision.matches(release.revision):  # a restore that has brought this release back
        return result
    return Result.ROLLBACK_FAILED if following.has_failed and not following.ready_at else Result.ROLLED_BACK


def recent_deploys(histories: Iterable[History], most: int) -> list[tuple[History, Release, Result]]:
    """Return the newest deploys of these services, newest first, each with its result."""
    deploys = [(history, each) for history in histories for each in history.releases if each.is_deploy]
    deploys.sort(key=lambda each: (-each[1].at, each[0].service))
    return [(history, release, result_of(history, release)) for history, release in deploys[:most]]
