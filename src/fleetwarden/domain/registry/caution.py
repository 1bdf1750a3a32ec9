"""Combine a label's `follow` or `watch` with its selector's. The label counts wherever it is the more cautious."""

from collections.abc import Collection

from msgspec.structs import replace

from fleetwarden.domain.specs.follow import FollowBlock, Track
from fleetwarden.domain.specs.watch import WatchBlock

_REACH = list(Track)  # each track accepts larger changes than the one before it


def cautious_follow(selector: FollowBlock, label: FollowBlock, stated: Collection[str], *, free: bool) -> FollowBlock:
    """Merge a label's `follow` block into its selector's, preferring the more cautious values.

    `stated` has the label's keys. With `free`, the selector leaves the track, interval and set to the label.
    """
    track = label.track if free else min(selector.track, label.track, key=_REACH.index)
    interval_s = label.interval_s if free else max(selector.interval_s, label.interval_s)
    merged = replace(
        selector,
        track=track,
        interval_s=interval_s if "interval_s" in stated else selector.interval_s,
        min_age_s=max(selector.min_age_s, label.min_age_s),
        notify_only=selector.notify_only or label.notify_only,
        include=selector.include or label.include,
        exclude=tuple(dict.fromkeys((*selector.exclude, *label.exclude))),
        at_most=selector.at_most or label.at_most,
        set=(label.set if free else "") or selector.set,
    )
    return replace(merged, include=(), exclude=(), at_most="") if track is Track.DIGEST else merged


def cautious_watch(selector: WatchBlock, label: WatchBlock, default_window_s: float) -> WatchBlock:
    longer = (label.window_s or 0) > (selector.window_s or default_window_s)
    checked = {each.signal for each in selector.checks}
    checks = (*selector.checks, *(each for each in label.checks if each.signal not in checked))
    return replace(selector, window_s=label.window_s if longer else selector.window_s, checks=checks)


def overruled(merged: FollowBlock | WatchBlock, label: FollowBlock | WatchBlock, stated: Collection[str]) -> list[str]:
    """The label's keys that had no effect."""

    def applies(key: str) -> bool:
        own, result = getattr(label, key), getattr(merged, key)
        return set(own) <= set(result) if isinstance(own, tuple) else bool(own == result)

    return [key for key in stated if not applies(key)]
