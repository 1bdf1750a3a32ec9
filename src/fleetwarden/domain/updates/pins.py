"""Notice that a person has pinned a service in its own files, such as its Compose file, without applying that. Pure."""

from __future__ import annotations

from fleetwarden.domain.images import Reference, abbreviated, parse_reference
from fleetwarden.domain.rollouts.releases import History

__all__ = ["pin_in_file"]


def pin_in_file(named: str, running: Reference, history: History) -> str:
    """Return why an update is held because the service's files name the image `named`, or "".

    Any version other than the running one, or one that the plane has updated from, is a person's choice.
    """
    wanted = parse_reference(named)
    earlier = filter(None, map(parse_reference, _updated_from(history)))
    if wanted is None or any(_names(wanted, each) for each in (running, *earlier)):
        return ""
    return (
        f"its Compose file names {abbreviated(named)}, but it runs the tag {running.tag}: "
        "apply the file with docker compose up -d, or change the file back"
    )


def _updated_from(history: History) -> list[str]:
    """Return the versions of the plane's latest releases, and of the release that another tool made before those."""
    versions = []
    for release in history.effective:
        versions += [release.revision.version, release.pinned]
        if release.action_seq is None:
            break
    return versions


def _names(wanted: Reference, actual: Reference) -> bool:
    """Whether `actual` has the repository of `wanted`, and also its tag and digest where `wanted` has them."""
    if wanted.repository != actual.repository:
        return False
    return wanted.tag in ("", actual.tag) and wanted.digest in ("", actual.digest)
