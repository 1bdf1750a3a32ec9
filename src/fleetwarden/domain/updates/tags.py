"""Choose the newest version tag that a track allows.

A tag is compared only with tags of its own shape: the same prefix, number of parts and suffix. That keeps a variant
such as `-alpine`, and leaves out pre-releases, whose suffix differs.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

from fleetwarden.domain.specs.follow import Track

__all__ = ["is_exact", "is_version", "newest_tag"]

_VERSION = re.compile(r"(?P<numbers>\d+(?:\.\d+)*)(?P<suffix>(?:[-_.]?[A-Za-z]|[-_]).*)?")
_PRERELEASE = re.compile(
    r"[-_.]?(?:(?:alpha|beta|rc|pre|preview|dev|snapshot|nightly)[-_.]?\d*|[ab]\d+)(?=$|-)", re.IGNORECASE
)
_REBUILD = re.compile(r"(?:(?<=-r)|(?<=-ls))\d+$")  # counts builds of one version, unlike the number in -pg16
_COMMIT = re.compile(r"(?:^|[-_])(?=\d*[a-f])[0-9a-f]{7,}$")
_FIXED = {Track.PATCH: 2, Track.MINOR: 1, Track.MAJOR: 0}  # how many leading parts may not change


class _Version(NamedTuple):
    shape: tuple[str, int, str]
    numbers: tuple[int, ...]
    released: bool
    rebuild: int


def _parse(tag: str) -> _Version | None:
    prefix = re.match(r"\D*", tag)
    assert prefix is not None
    found = None if _COMMIT.search(tag) else _VERSION.fullmatch(tag[prefix.end() :])
    if found is None:
        return None
    numbers, suffix = tuple(map(int, found["numbers"].split("."))), found["suffix"] or ""
    early, rebuild = _PRERELEASE.match(suffix), _REBUILD.search(suffix)
    variant = _REBUILD.sub("", suffix[early.end() :] if early else suffix)
    return _Version((prefix[0], len(numbers), variant), numbers, early is None, int(rebuild[0]) if rebuild else 0)


def is_version(tag: str) -> bool:
    return _parse(tag) is not None


def is_exact(tag: str) -> bool:
    """Whether the tag names one release. A shorter one, such as 1.27, moves with every patch."""
    return (version := _parse(tag)) is not None and len(version.numbers) >= 3


def newest_tag(current: str, tags: Iterable[str], track: Track) -> str:
    """`current`, which must be a version, unless the track allows a higher one."""
    base = _parse(current)
    assert base is not None
    fixed, best, chosen = _FIXED[track], base, current
    digits_max = len(str(base.numbers[0])) + 1  # a date or a build number is not the next major version
    for tag in tags:
        version = _parse(tag)
        if version is None or version.shape != base.shape or not version.released:
            continue
        allowed = version.numbers[:fixed] == base.numbers[:fixed] and len(str(version.numbers[0])) <= digits_max
        if allowed and version[1:] > best[1:]:
            best, chosen = version, tag
    return chosen
