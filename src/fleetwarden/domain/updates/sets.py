"""Whether all services of a `follow.set` have the same new version."""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import zip_longest

from fleetwarden.domain.availability.judgement import Availability, judge
from fleetwarden.domain.fleet import ObservedService
from fleetwarden.domain.images import parse_reference
from fleetwarden.domain.records import Record
from fleetwarden.domain.sentences import listed
from fleetwarden.domain.specs.follow import Track
from fleetwarden.domain.updates.candidates import Follower
from fleetwarden.domain.updates.model import Repository, Update

__all__ = ["Target", "lagging", "left_behind", "may_be_job", "target_of"]

_NUMBERS = re.compile(r"\d+(\.\d+)+|^v?\d+$")


class Target(Record):
    """The version of a service after the update. `version` is empty if its image does not say."""

    service: str
    version: tuple[int, ...]
    new: bool


def target_of(follower: Follower, update: Update, repository: Repository | None, *, ahead: bool) -> Target:
    """`ahead`: it has already taken its part of this release. A moving tag has its version in the image's label."""
    text = (parse_reference(update.available) or follower.reference).tag
    if follower.block.track is Track.DIGEST:
        offer = None if repository is None else repository.offers.get(follower.key)
        image = None if repository is None or offer is None else repository.images.get(offer.digest)
        text = update.running_label if image is None else image.version
    found = _NUMBERS.search(text)
    numbers = () if found is None else tuple(map(int, found[0].removeprefix("v").split(".")))
    return Target(service=update.service, version=numbers, new=ahead or bool(update.available))


def lagging(targets: Sequence[Target]) -> str:
    """Which service the others wait for, or "". Without versions to compare, each needs a new image."""
    if all(each.version for each in targets):
        newest = max(each.version for each in targets)
        version = ".".join(map(str, newest))
        behind = (each for each in targets if any(a != b for a, b in zip_longest(each.version, newest, fillvalue=0)))
        return next((f"{each.service} has no version {version} yet" for each in behind), "")
    return next((f"{each.service} has no new image yet" for each in targets if not each.new), "")


def may_be_job(observed: ObservedService) -> bool:
    """A prune removes a job's container."""
    return observed.job or judge(None, observed) in (Availability.REMOVED, Availability.PRESUMED_JOB)


def left_behind(selectors: Sequence[str]) -> str:
    """The risk of workloads that share a follower's image, and follow no registry themselves."""
    names = listed([each.rpartition("/")[2] for each in selectors])
    return f"an update leaves {names} on the old image, which may fail on migrated data (set follow there too)"
