"""Notice that a person has pinned a service in its own files, such as its Compose file, without applying that. Pure."""

from fleetwarden.domain.images import Reference, abbreviated, parse_reference
from fleetwarden.domain.releases.history import History


def pin_in_file(named: str, running: Reference, available: str, history: History, shell_variable: str = "") -> str:
    """Return why an update is held because the service's files name the image `named`, or "".

    A version is a person's choice unless it runs, is `available`, or is one that the plane has updated from.
    `shell_variable` is the advice for a running tag that may have been given in the shell.
    """
    wanted = parse_reference(named)
    others = filter(None, map(parse_reference, (available, *_updated_from(history))))
    if wanted is None or any(_names(wanted, each) for each in (running, *others)):
        return ""
    advice = "apply the file with docker compose up -d, or change the file back"
    if shell_variable:
        advice = f"to keep that tag, {shell_variable}, since a variable in your shell is not kept"
    return f"its Compose file names {abbreviated(named)}, but it runs the tag {running.tag}: {advice}"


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
