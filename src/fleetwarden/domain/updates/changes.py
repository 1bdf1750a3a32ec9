"""A release as people read it: "1.25.4 → 1.25.5", with the link to its notes. Pure."""

from __future__ import annotations

from fleetwarden.domain.images import abbreviated, with_image_id
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollouts.names import Names, names_of
from fleetwarden.domain.rollouts.releases import History, Release
from fleetwarden.domain.updates.model import Update

__all__ = ["VersionChange", "available_change", "version_change"]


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
