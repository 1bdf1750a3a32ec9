"""Choose the newest version tag that a track allows.

A tag is compared only with tags of its own shape: the same prefix, number of parts and suffix. That keeps a variant
such as `-alpine`, and leaves out pre-releases, whose suffix differs.
"""

from __future__ import annotations

import heapq
import re
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from fleetwarden.domain.specs.follow import Track

__all__ = ["highest_releases", "is_above", "is_exact", "is_version", "left_out", "newest_tag"]

_PREFIX = re.compile(r"\D*")
_VERSION = re.compile(r"(?P<numbers>\d+(?:\.\d+)*)(?P<suffix>(?:[-_.]?[A-Za-z]|[-_]).*)?")
_PRERELEASE = re.compile(
    r"[-_.]?(?:(?:alpha|beta|rc|pre|preview|dev|snapshot|nightly)[-_.]?\d*|[ab]\d+)(?=$|-)", re.IGNORECASE
)
# These count builds of one version, unlike the numbers in -pg16 and -debian-12.
_REBUILD = re.compile(r"(?:^-|(?<=-r)|(?<=-ls)|(?<=-k3s))(\d+)(?=$|-)")
_HASH = re.compile(r"-(?=\d*[a-f])[0-9a-f]{7,}(?=$|-)")
_COMMIT = re.compile(r"(?:^|[-_])(?=\d*[a-f])[0-9a-f]{7,}$")
_FIXED = {Track.PATCH: 2, Track.MINOR: 1, Track.MAJOR: 0}  # how many leading parts may not change


class _Version(NamedTuple):
    shape: tuple[str, int, str]
    numbers: tuple[int, ...]
    released: bool
    rebuilds: tuple[int, ...]


def _prefix(tag: str) -> str:
    """The text before the first digit. Tags with different prefixes are never compared."""
    found = _PREFIX.match(tag)
    assert found is not None
    return found[0]


def _parse(tag: str) -> _Version | None:
    prefix = _prefix(tag)
    found = _VERSION.fullmatch(tag[len(prefix) :])
    if found is None or ("." not in found["numbers"] and _COMMIT.search(tag)):
        return None
    numbers, suffix = tuple(map(int, found["numbers"].split("."))), found["suffix"] or ""
    early = _PRERELEASE.match(suffix)
    variant = _HASH.sub("-#", suffix[early.end() :] if early else suffix)
    shape = prefix, len(numbers), _REBUILD.sub("#", variant)
    return _Version(shape, numbers, early is None, tuple(map(int, _REBUILD.findall(variant))))


def is_version(tag: str) -> bool:
    return _parse(tag) is not None


def is_exact(tag: str) -> bool:
    """Whether the tag names one release. A shorter one, such as 1.27, moves with every patch."""
    return (version := _parse(tag)) is not None and len(version.numbers) >= 3


def newest_tag(current: str, tags: Iterable[str], track: Track, strays: Iterable[str] = ()) -> str:
    """`current`, which must be a version, unless the track allows a higher one.

    `strays` are older than their numbers suggest, as from an earlier way of numbering. So are the others of their line.
    """
    base = _parse(current)
    assert base is not None
    fixed, best, chosen = _FIXED[track], base, current
    lines = [_line(stray.numbers, base.numbers) for stray in filter(None, map(_parse, strays))]
    for tag in tags:
        version = _parse(tag)
        if version is None or version.shape != base.shape or not version.released:
            continue
        allowed = version.numbers[:fixed] == base.numbers[:fixed] and _is_comparable(version, base)
        if allowed and version[1:] > best[1:] and _line(version.numbers, base.numbers) not in lines:
            best, chosen = version, tag
    return chosen


def _line(numbers: tuple[int, ...], base: tuple[int, ...]) -> tuple[int, ...]:
    """The numbers up to the first that differs from the running version's."""
    same = next((place for place, pair in enumerate(zip(numbers, base, strict=True)) if pair[0] != pair[1]), len(base))
    return numbers[: same + 1]


def left_out(current: str, tags: Collection[str], strays: Iterable[str]) -> str:
    """For a service that its track offers nothing: a note on a higher version, or ""."""
    highest = newest_tag(current, tags, Track.MAJOR, strays)
    base = _parse(highest)
    assert base is not None
    has_peers, higher, successor = highest != current, "", (False, base.numbers, "")
    for tag, each in _alike(base, tags):
        has_peers |= each.shape == base.shape and tag != current
        if each.numbers >= base.numbers and tag > current:
            higher = max(higher, tag)
        if each.released and each.shape != base.shape and base.numbers < each.numbers < (base.numbers[0] + 2,):
            successor = max(successor, (not each.shape[2], each.numbers, tag))
    notes = [f"{highest} is outside its track"] if highest != current else []
    if successor[2] and (base.shape[2].strip("-#") or base.shape[0].endswith("-")) and (has_peers or successor[0]):
        notes.append(f"the variant of {current} seems to have ended: {successor[2]} is out without it")
    elif higher and not has_peers:
        notes.append(f"no other tag has the form of {current}, so {higher} is not followed")
    return "; ".join(notes)


def highest_releases(current: str, tags: Collection[str], count: int) -> Iterator[str]:
    """The tags that `latest` may stand for, highest first: `count` of this variant or of none, then of others."""
    base = _parse(current)
    assert base is not None
    alike = (
        (each[1:], tag) for tag, each in _alike(base, tags) if each.released and each.shape[2] in ("", base.shape[2])
    )
    yield from (first := [tag for _, tag in heapq.nlargest(count, alike)])
    versions = ((tag, each) for tag in tags if (each := _parse(tag)) and each.released and tag not in first)
    others = ((each[1:], tag) for tag, each in versions if len(each.numbers) > 1 and _is_comparable(each, base))
    yield from (tag for _, tag in heapq.nlargest(count, others))


def is_above(tag: str, ceiling: str) -> bool:
    """Whether it may be. `1.2` may name a higher patch than `1.2.0`."""
    version, limit = _parse(tag), _parse(ceiling)
    if version is None or limit is None:
        return False
    if len(version.numbers) < len(limit.numbers):
        return version.numbers >= limit.numbers[: len(version.numbers)]
    return version[1:] > limit[1:] if version.shape == limit.shape else version.numbers > limit.numbers


def _is_comparable(version: _Version, base: _Version) -> bool:
    """A date or a build number is not the next major version."""
    return len(str(version.numbers[0])) <= len(str(base.numbers[0])) + 1


def _alike(base: _Version, tags: Iterable[str]) -> Iterator[tuple[str, _Version]]:
    """The versions with the same number of parts and prefix, or without a variant's. Too many to keep them parsed."""
    prefix, parts, _ = base.shape
    shapes = {(prefix, parts), (prefix.rpartition("-")[2], parts)}
    return ((tag, each) for tag in tags if (each := _parse(tag)) and each.shape[:2] in shapes)
