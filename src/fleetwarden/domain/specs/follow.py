"""A service's `follow:` block: which new images in its registry are proposed, and when."""

import re
from collections.abc import Iterable
from enum import StrEnum, auto

from msgspec.structs import replace

from fleetwarden.domain.globs import Glob
from fleetwarden.domain.images import TAG
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import number, quoted, text, word
from fleetwarden.domain.records import Record

RANGES = {"interval_s": (1, 30 * 86_400), "min_age_s": (0, 365 * 86_400)}
PATTERNS_MAX = 32
NO_CEILING = "off"  # as `at_most`
_FOR_VERSIONS = ("include", "exclude", "at_most")
_KEYS = ("track", "set", "notify_only", *RANGES, *_FOR_VERSIONS)
_PATTERN = re.compile(r"(?:[\w.*?-]|\[!?[\w.-]+])+", re.ASCII)


class Track(StrEnum):
    """The kind of image update that a service follows.

    `digest` follows a moving tag. The other tracks name the largest part of a version that may change.
    """

    DIGEST = auto()
    PATCH = auto()
    MINOR = auto()
    MAJOR = auto()


class FollowBlock(Record):
    """A service's `follow:` block: which new images are proposed, and when.

    `min_age_s` counts from when the plane first saw a digest. `of_selector` means that the block is set for a whole
    selector. `include` and `exclude` are globs for version tags, and `at_most` is a moving tag whose version is the
    highest allowed. The services of one `set` take a version together. `held` says why a label blocks proposals.
    """

    track: Track
    interval_s: float = 3_600.0
    min_age_s: float = 0.0
    of_selector: bool = False
    include: tuple[str, ...] = ()
    exclude: tuple[str, ...] = ()
    at_most: str = ""
    set: str = ""
    notify_only: bool = False
    held: str = ""
    approve: bool = False  # by a label: each update requires approval, whatever the policy allows
    notes: str = ""  # by a label: the link to the release notes

    def selected(self, tags: Iterable[str]) -> list[str]:
        include, exclude = ([Glob(each) for each in patterns] for patterns in (self.include, self.exclude))
        wanted = (tag for tag in tags if not include or any(glob.matches(tag) for glob in include))
        return [tag for tag in wanted if not any(glob.matches(tag) for glob in exclude)]


def is_off(value: object) -> bool:
    return value is False or value == "off"


def read_follow(findings: Findings, node: Node) -> FollowBlock | None:
    """Parse the block or its short form. None for `off`, or with findings."""
    if is_off(node.value):
        return None
    before = len(findings.problems)
    keys = findings.keys(node, _KEYS) if node.mapping else {"track": node}
    if "track" not in keys:
        findings.problem(node, f"follow: track is missing; expected one of {', '.join(Track)}")
        return None
    track = word(findings, "follow track" if node.mapping else "follow", keys["track"], [each.value for each in Track])
    spans = {name: number(findings, f"follow {name}", keys[name], *RANGES[name]) for name in RANGES if name in keys}
    include, exclude = (
        _read_tag_patterns(findings, f"follow {name}", keys.get(name)) for name in ("include", "exclude")
    )
    at_most = _read_at_most(findings, keys["at_most"]) if "at_most" in keys else ""
    together = text(findings, "follow set", keys["set"], longest=128) if "set" in keys else ""
    notify_only = keys["notify_only"].value if "notify_only" in keys else False
    if not isinstance(notify_only, bool):
        findings.problem(keys["notify_only"], "follow notify_only: expected true or false")
    for name in _FOR_VERSIONS:
        if name in keys and track == Track.DIGEST:
            findings.problem(keys[name], f"follow {name} selects versions: remove it, or track patch, minor or major")
    if track is None or len(findings.problems) > before:
        return None
    block = FollowBlock(track=Track(track), include=include, exclude=exclude, at_most=at_most, set=together or "")
    return replace(block, notify_only=notify_only is True, **{name: float(span or 0) for name, span in spans.items()})


def _read_at_most(findings: Findings, node: Node) -> str:
    if is_off(node.value):
        return NO_CEILING
    tag = text(findings, "follow at_most", node, longest=128) or ""
    if tag and not TAG.fullmatch(tag):
        findings.problem(node, f"follow at_most: {tag!r} is invalid; expected a tag such as latest, or off")
    return tag


def _read_tag_patterns(findings: Findings, name: str, node: Node | None) -> tuple[str, ...]:
    if node is None:
        return ()
    items = node.items() if node.is_list else (node,)
    if not 1 <= len(items) <= PATTERNS_MAX:
        findings.problem(node, f"{name}: expected a glob, or a list of 1 to {PATTERNS_MAX}")
    patterns = tuple(text(findings, name, item, longest=128) or "" for item in items)
    for item, pattern in zip(items, patterns, strict=True):
        if pattern and not _PATTERN.fullmatch(pattern):
            findings.problem(item, f'{name}: {quoted(item)} can match no tag; expected a glob such as "1.*[02468].*"')
    return patterns
