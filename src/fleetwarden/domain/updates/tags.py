"""Choose the newest version tag that a track allows.

A tag is compared only with tags of its own shape: the same prefix, number of parts and suffix. That keeps a variant
such as `-alpine`, and leaves out pre-releases, whose suffix differs.
"""

import heapq
import re
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from fleetwarden.domain.specs.follow import Track

_PREFIX = re.compile(r"\D*")
_VERSION = re.compile(r"(?P<numbers>\d+(?:\.\d+)*)(?P<suffix>(?:[-_.]?[A-Za-z]|[-_]).*)?")
_PRERELEASE = re.compile(
    r"[-_.]?(?:(?:alpha|beta|rc|pre|preview|dev|snapshot|nightly)[-_.]?\d*|[ab]\d+)(?=$|-)", re.IGNORECASE
)
_LATE_PRERELEASE = re.compile(r"-(?:alpha|beta|rc)\.?\d*$", re.IGNORECASE)  # after the variant, as in 13.0.1-ubi-rc
# These count builds of one version, unlike the numbers in -pg16 and -debian-12.
_REBUILD = re.compile(r"(?:^-|(?<=-r)|(?<=-ls)|(?<=-k3s)|(?<=^ubu))(\d+)(?=$|-)")
# A short commit hash may happen to have no letter. A date has another length.
_HASH = re.compile(r"-(?:(?=\d*[a-f])[0-9a-f]{7,}|\d{7}|\d{9})(?=$|-)")
_COMMIT = re.compile(r"(?:^|[-_])(?=\d*[a-f])[0-9a-f]{7,}$")
# A date may have a time, as in RELEASE.2025-04-22T22-12-26Z.
_DATE = re.compile(r"(20\d\d)(-?)(0\d|1[0-2])\2([0-3]\d)(?:T(\d\d)-(\d\d)-(\d\d)Z)?(?P<suffix>[-_.].*)?")
BUILD_NUMBER_MIN = 1_000  # a tag of one such number counts builds, and has no major versions
_FIXED = {Track.PATCH: 2, Track.MINOR: 1, Track.MAJOR: 0}  # how many leading parts may not change


class _Version(NamedTuple):
    shape: tuple[str, int, str]
    numbers: tuple[int, ...]
    released: bool
    rebuilds: tuple[int, ...]
    is_date: bool  # it is a date, whose parts say nothing about compatibility


def _prefix(tag: str) -> str:
    """The text before the first digit. Tags with different prefixes are never compared."""
    found = _PREFIX.match(tag)
    assert found is not None
    return found[0]


def _parse_version(tag: str) -> _Version | None:
    prefix = _prefix(tag)
    if date := _DATE.fullmatch(tag[len(prefix) :]):
        numbers, suffix = tuple(int(each) for each in date.group(1, 3, 4, 5, 6, 7) if each), date["suffix"] or ""
        prefix += f"YYYY{date[2]}"  # so that it is compared only with dates of its form
    elif (found := _VERSION.fullmatch(tag[len(prefix) :])) and ("." in found["numbers"] or not _COMMIT.search(tag)):
        numbers, suffix = tuple(map(int, found["numbers"].split("."))), found["suffix"] or ""
    else:
        return None
    early = _PRERELEASE.match(suffix) or _LATE_PRERELEASE.search(suffix)
    variant = _HASH.sub("-#", suffix[: early.start()] + suffix[early.end() :] if early else suffix)
    shape = prefix, len(numbers), _REBUILD.sub("#", variant)
    return _Version(shape, numbers, early is None, tuple(map(int, _REBUILD.findall(variant))), date is not None)


def is_version(tag: str) -> bool:
    return _parse_version(tag) is not None


def is_exact(tag: str) -> bool:
    """Whether the tag names one release. A shorter one, such as 1.27, moves with every patch."""
    return (version := _parse_version(tag)) is not None and len(version.numbers) >= 3


def newest_tag(current: str, tags: Iterable[str], track: Track, strays: Iterable[str] = ()) -> str:
    """Return the highest tag that the track allows, or `current`, which must be a version. Dates are on every track.

    `strays` are older than their numbers suggest, as from an earlier way of numbering. So are the others of their line.
    """
    base = _parse_version(current)
    assert base is not None
    fixed, best, chosen = 0 if base.is_date else _FIXED[track], base, current
    lines = [_release_line(stray.numbers, base.numbers) for stray in filter(None, map(_parse_version, strays))]
    for tag in tags:
        version = _parse_version(tag)
        if version is None or version.shape != base.shape or not version.released:
            continue
        allowed = version.numbers[:fixed] == base.numbers[:fixed] and _is_comparable(version, base)
        if allowed and version[1:] > best[1:] and _release_line(version.numbers, base.numbers) not in lines:
            best, chosen = version, tag
    return chosen


def next_tag(current: str, tags: Collection[str], track: Track, strays: Collection[str] = ()) -> str:
    """Like `newest_tag`, but at most one major version ahead, since each may have to migrate the data in turn."""
    base, newest = _parse_version(current), newest_tag(current, tags, track, strays)
    assert base is not None
    counts_builds = len(base.numbers) == 1 and base.numbers[0] >= BUILD_NUMBER_MIN
    if base.is_date or counts_builds or _major(newest) <= base.numbers[0] + 1:
        return newest
    by_major: dict[int, list[str]] = {}
    for tag in tags:
        by_major.setdefault(_major(tag), []).append(tag)
    higher = (by_major[each] for each in sorted(by_major) if each > base.numbers[0])
    return next(tag for own in higher if (tag := newest_tag(current, own, track, strays)) != current)


def _major(tag: str) -> int:
    return -1 if (version := _parse_version(tag)) is None else version.numbers[0]


def _release_line(numbers: tuple[int, ...], base: tuple[int, ...]) -> tuple[int, ...]:
    """Return `numbers` up to and including the first that differs from the running version, `base`."""
    same = next((place for place, pair in enumerate(zip(numbers, base, strict=True)) if pair[0] != pair[1]), len(base))
    return numbers[: same + 1]


def left_out(current: str, tags: Collection[str], strays: Iterable[str]) -> tuple[str, str]:
    """Return a note on a higher version that is not followed, and that version's major number.

    This is for a service whose track offers nothing. Both are "" if there is no such version.
    """
    highest = newest_tag(current, tags, Track.MAJOR, strays)
    base = _parse_version(highest)
    assert base is not None
    has_peers, higher, successor = highest != current, "", (False, base.numbers, "")
    for tag, each in _similar_versions(base, tags):
        has_peers |= each.shape == base.shape and tag != current
        if each.numbers >= base.numbers and tag > current:
            higher = max(higher, tag)
        may_succeed = each.shape != base.shape and (highest == current or not each.shape[2])  # or it is another edition
        if each.released and may_succeed and base.numbers < each.numbers < (base.numbers[0] + 2,):
            successor = max(successor, (not each.shape[2], each.numbers, tag))
    notes = [f"{highest} is outside its track"] if highest != current else []
    is_variant = base.shape[2].strip("-#") or (base.shape[0].endswith("-") and not base.is_date)
    if successor[2] and is_variant and (has_peers or successor[0]):
        highest = successor[2]
        notes.append(f"the variant of {current} seems to have ended: {highest} is out without it")
    elif higher and not has_peers:
        highest = higher
        notes.append(f"no other tag has the form of {current}, so {highest} is not followed")
    return "; ".join(notes), str(_major(highest)) if notes else ""


def highest_releases(current: str, tags: Collection[str], count: int) -> Iterator[str]:
    """Yield the tags that `latest` may stand for, highest first.

    Up to `count` tags of this variant or without a variant come first, then up to `count` others.
    """
    base = _parse_version(current)
    assert base is not None
    alike = (
        (each[1:], tag)
        for tag, each in _similar_versions(base, tags)
        if each.released and each.shape[2] in ("", base.shape[2])
    )
    yield from (first := [tag for _, tag in heapq.nlargest(count, alike)])
    versions = ((tag, each) for tag in tags if (each := _parse_version(tag)) and each.released and tag not in first)
    others = ((each[1:], tag) for tag, each in versions if len(each.numbers) > 1 and _is_comparable(each, base))
    yield from (tag for _, tag in heapq.nlargest(count, others))


def is_above(tag: str, ceiling: str) -> bool:
    """Whether it may be. `1.2` may name a higher patch than `1.2.0`."""
    version, limit = _parse_version(tag), _parse_version(ceiling)
    if version is None or limit is None or version.is_date != limit.is_date:
        return False
    if len(version.numbers) < len(limit.numbers):
        return version.numbers >= limit.numbers[: len(version.numbers)]
    return version[1:] > limit[1:] if version.shape == limit.shape else version.numbers > limit.numbers


def is_below(tag: str, other: str) -> bool:
    """Whether it is for certain. `1.2.0` is not below `1.2`."""
    version, limit = _parse_version(tag), _parse_version(other)
    if version is None or limit is None:
        return False
    parts = min(len(version.numbers), len(limit.numbers))
    return version.numbers[:parts] < limit.numbers[:parts]


def _is_comparable(version: _Version, base: _Version) -> bool:
    """Whether the major numbers are of similar length. A date or build number is not a next major version."""
    return len(str(version.numbers[0])) <= len(str(base.numbers[0])) + 1


def _similar_versions(base: _Version, tags: Iterable[str]) -> Iterator[tuple[str, _Version]]:
    """Yield the tags, with their parsed versions, that have the prefix and number of parts of `base`.

    The prefix may lack the variant. There are too many tags to keep them parsed.
    """
    prefix, parts, _ = base.shape
    shapes = {(prefix, parts), (prefix.rpartition("-")[2], parts)}
    return ((tag, each) for tag in tags if (each := _parse_version(tag)) and each.shape[:2] in shapes)
