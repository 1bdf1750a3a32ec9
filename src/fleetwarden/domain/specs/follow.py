"""A service's `follow:` block: which new images in its registry are proposed, and when."""

from __future__ import annotations

from enum import StrEnum, auto

from msgspec.structs import replace

from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import number, word
from fleetwarden.domain.records import Record

__all__ = ["RANGES", "FollowBlock", "Track", "read_follow"]

RANGES = {"interval_s": (1, 30 * 86_400), "min_age_s": (0, 365 * 86_400)}


class Track(StrEnum):
    """`digest` follows a moving tag. The others name the largest part of a version that may change."""

    DIGEST = auto()
    PATCH = auto()
    MINOR = auto()
    MAJOR = auto()


class FollowBlock(Record):
    """`min_age_s` counts from when the plane first saw a digest. `of_selector`: it is set for a whole selector."""

    track: Track
    interval_s: float = 3_600.0
    min_age_s: float = 0.0
    of_selector: bool = False


def read_follow(findings: Findings, node: Node) -> FollowBlock | None:
    """Parse the block or its short form, or record findings and return None."""
    before = len(findings.problems)
    keys = findings.keys(node, ("track", *RANGES)) if node.mapping else {"track": node}
    if "track" not in keys:
        findings.problem(node, f"follow: track is missing; expected one of {', '.join(Track)}")
        return None
    track = word(findings, "follow track" if node.mapping else "follow", keys["track"], [each.value for each in Track])
    spans = {name: number(findings, f"follow {name}", keys[name], *RANGES[name]) for name in RANGES if name in keys}
    if track is None or len(findings.problems) > before:
        return None
    return replace(FollowBlock(track=Track(track)), **{name: float(span or 0) for name, span in spans.items()})
