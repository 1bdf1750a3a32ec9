"""Whether all services of a `follow.set` have the same new version."""

import re
from collections.abc import Sequence
from itertools import zip_longest

from fleetwarden.domain.availability.judgement import Availability, judge
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.images import parse_reference, same_repository
from fleetwarden.domain.records import Record
from fleetwarden.domain.sentences import listed
from fleetwarden.domain.specs.follow import Track
from fleetwarden.domain.updates.candidates import Follower
from fleetwarden.domain.updates.model import Repository, Update

_NUMBERS = re.compile(r"\d+(\.\d+)+|^v?\d+$")


class Target(Record):
    """The version of a service after the update. `version` is empty if its image does not say."""

    service: str
    version: tuple[int, ...]
    new: bool
    is_rebuilt: bool = False  # its new image has the label of the old one, so that label may be a base image's


def target_of(follower: Follower, update: Update, repository: Repository | None, *, ahead: bool) -> Target:
    """Return the version that a member of a set is to run.

    `ahead` means that the member has already taken its part of this release. A moving tag has its version in the
    image's label.
    """
    text = (parse_reference(update.available) or follower.reference).tag
    if follower.block.track is Track.DIGEST:
        offer = None if repository is None else repository.offers.get(follower.key)
        image = None if repository is None or offer is None else repository.images.get(offer.digest)
        text = update.running_label if image is None else image.label
    version, is_new = _numbers(text), ahead or bool(update.available)
    keeps_label = follower.block.track is Track.DIGEST and version == _numbers(update.running_label)
    return Target(
        service=update.service, version=version, new=is_new, is_rebuilt=keeps_label and bool(update.available)
    )


def _numbers(text: str) -> tuple[int, ...]:
    found = _NUMBERS.search(text)
    return () if found is None else tuple(map(int, found[0].removeprefix("v").split(".")))


def lagging(targets: Sequence[Target]) -> str:
    """Describe the service that the rest of the set waits for, or return "".

    Without versions to compare, each service needs a new image.
    """
    if all(each.version for each in targets):
        if all(each.is_rebuilt for each in targets if each.new):
            return _without_new_image(targets)
        newest = max(each.version for each in targets)
        version = ".".join(map(str, newest))
        behind = (each for each in targets if any(a != b for a, b in zip_longest(each.version, newest, fillvalue=0)))
        return next((f"{each.service} has no version {version} yet" for each in behind), "")
    return _without_new_image(targets)


def _without_new_image(targets: Sequence[Target]) -> str:
    return next((f"{each.service} has no new image yet" for each in targets if not each.new), "")


def updates_with(service: Service, seen: ObservedService, other: Service, its: ObservedService) -> bool:
    """Whether two followed services are members of one application, whichever versions they run."""
    if service.follow and other.follow and service.follow.set and other.follow.set:
        return service.follow.set == other.follow.set
    return bool(seen.application) and seen.application == its.application and same_repository(seen.version, its.version)


def may_be_job(observed: ObservedService) -> bool:
    """Whether the service may be a job. A removed container counts, since a prune removes those of jobs."""
    return observed.job or judge(None, observed) in (Availability.REMOVED, Availability.PRESUMED_JOB)


def left_behind(selectors: Sequence[str]) -> str:
    """Describe the risk to workloads that share a follower's image but follow no registry themselves."""
    names = listed([each.rpartition("/")[2] for each in selectors])
    return f"an update leaves {names} on the old image, which may fail on migrated data (set follow there too)"
