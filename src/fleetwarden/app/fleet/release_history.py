"""Answer "what changed?": a service's releases by any tool, each with its difference to the release before it.

The differences are read from the substrate on request, so that no setting is stored in the database.
"""

from collections.abc import Callable, Collection, Mapping, Sequence

from msgspec.structs import replace

from fleetwarden.app.responses.releases import ReleaseEntry, SettingChange
from fleetwarden.domain.actions import Kind, Revision
from fleetwarden.domain.identifiers import rfc3339, show_id
from fleetwarden.domain.images import image_in
from fleetwarden.domain.releases.differences import RevisionSettings, differences
from fleetwarden.domain.releases.history import Origin, Release
from fleetwarden.ports.versions import RanVersion
from fleetwarden.wording.outputs import in_full

COMPARED_MAX = 10  # releases; no substrate keeps many more revisions by default
SettingsReader = Callable[[Collection[Revision]], Mapping[Revision, RevisionSettings]]


def release_entries(
    releases: Sequence[Release], ran: Sequence[RanVersion], read_settings: SettingsReader
) -> list[ReleaseEntry]:
    """Serialise releases, each with its changes from the previous release. All lists are newest first."""
    releases = [*releases[:-1], *(as_started(first, ran) for first in releases[-1:])]
    settings = read_settings({each.revision for each in releases[: COMPARED_MAX + 1]}) if releases[1:] else {}
    earlier: list[Release | None] = [*releases[1:], None]
    return [_release_entry(release, before, settings) for release, before in zip(releases, earlier, strict=False)]


def as_started(first: Release, ran: Sequence[RanVersion]) -> Release:
    """Give a service's first release the time and id of the start that created it.

    The plane's first start of a service is recorded as found, and only later.
    """
    start = next((each for each in ran[-1:] if each.kind == Kind.START), None)
    if first.origin is not Origin.FOUND or start is None or start.version != first.revision.version:
        return first
    return replace(first, at=start.at, action_seq=start.action_seq, origin=Origin.DEPLOY)


def _release_entry(
    release: Release, before: Release | None, settings: Mapping[Revision, RevisionSettings]
) -> ReleaseEntry:
    return {
        "at": rfc3339(release.at),
        "version": release.revision.version,
        "before": None if before is None else before.revision.version,
        "origin": Origin.ROLLBACK if release.is_rollback else release.origin,
        "tool": "fleetwarden" if release.action_seq else release.tool or None,
        "action_id": None if release.action_seq is None else show_id("X", release.action_seq),
        "phase": release.phase,
        "runs": release.runs,
        "problem": None if release.failure is None else in_full(release.failure.reason),
        "changes": None if before is None else _setting_changes(before.revision, release.revision, settings),
    }


def _setting_changes(
    before: Revision, after: Revision, settings: Mapping[Revision, RevisionSettings]
) -> list[SettingChange] | None:
    if before not in settings or after not in settings:
        return None
    found = differences(settings[before], settings[after])
    if image_in(before.definition) and image_in(before.definition) == image_in(after.definition):
        found = [each for each in found if each.setting != "image"]  # they are two names of one image
    return [{"setting": each.setting, "before": each.before, "after": each.after} for each in found]
