"""Compare what one service runs with what its repository offers."""

from collections.abc import Iterable

from msgspec.structs import replace

from fleetwarden.domain.fleet import ObservedService, Presence, Service, ServiceStatus
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.image_versions import best_label, notes_of_source
from fleetwarden.domain.images import Reference, RunningImage, parse_reference
from fleetwarden.domain.next_steps import Verb
from fleetwarden.domain.records import Record
from fleetwarden.domain.specs.follow import FollowBlock, Track
from fleetwarden.domain.updates.model import Image, Repository, Update, UpdateState, offer_key
from fleetwarden.domain.updates.tags import is_version

POLL_SLACK: Micros = 300 * SECOND  # an older result, as after downtime, proposes nothing


class Follower(Record):
    """A service whose image can be looked up."""

    service: Service
    block: FollowBlock
    observed: ObservedService
    reference: Reference
    image: RunningImage

    @property
    def key(self) -> str:
        return offer_key(self.reference.tag, self.block)

    @property
    def is_between_images(self) -> bool:
        """Whether `image` may still be that of an outgoing replica, while the observed version is the new one."""
        versions = {self.image.reference, *(each.version for each in self.observed.instances)}
        return self.observed.rolling_out or not versions <= {"", self.observed.version}


def follower_of(service: Service, observed: ObservedService | None) -> Follower | Update:
    """Return the service as a follower, or its update state if there is no image to look up."""
    block = service.follow
    assert block is not None
    running = "" if observed is None else observed.version or _version_of_mixed_replicas(observed)

    def state(state: UpdateState, reason: str, verb: Verb | None = None) -> Update:
        update = Update(service=service.name, group=service.group, track=block.track, running=running)
        return update.in_state(state, reason, verb=verb, ref=running)

    if observed is None or (observed.status is ServiceStatus.UNKNOWN and not running):
        return state(UpdateState.WAITING, "it cannot be observed now")
    reference, image = parse_reference(running), observed.image or RunningImage()
    if reference is None or not reference.tag:
        choose = "choose its container with kubectl's default-container annotation, or with kubernetes.container"
        remedy = "run it by a tag" if running else choose
        return state(UpdateState.ERROR, f"its image has no tag to follow: {remedy}")
    if block.track is not Track.DIGEST and not is_version(reference.tag):
        return state(UpdateState.ERROR, f"{reference.tag} is not a version: use follow: digest, or run a version tag")
    if reference.digest:
        label = image.version if reference.digest in image.digests else ""  # else it may be an older replica's
        image = replace(image, digests=(reference.digest,), unproven=False, version=label)
    if image.digests:
        return Follower(service=service, block=block, observed=observed, reference=reference, image=image)
    if image.problem:
        return state(UpdateState.ERROR, image.problem)
    if observed.presence is not Presence.STARTED or not observed.ready:
        return state(UpdateState.HELD, "it has no ready replica")
    if image.unproven:
        reason = "the digest of its image is unknown, as on another node: deploy it once to pin one"
        return state(UpdateState.HELD, reason, Verb.DEPLOY)
    return state(UpdateState.ERROR, "its image was built or loaded locally, so it is never replaced from a registry")


def _version_of_mixed_replicas(observed: ObservedService) -> str:
    """Return a running version that has served on all replicas, or else the first replica's version."""
    running = [each.version for each in observed.instances]
    return next((each.version for each in observed.revisions if each.version in running), "".join(running[:1]))


def same_image(image: Image, digests: Iterable[str], follower: Follower, repository: Repository) -> bool:
    """Whether, on the follower's platforms, one of the digests names this image."""
    platforms = follower.image.platforms
    return any(
        image.is_same_on(repository.images.get(digest) or Image(digest=digest), platforms)
        or (bool(platforms) and all(image.manifest_for(platform) == digest for platform in platforms))
        for digest in digests
    )


def compared(follower: Follower, repository: Repository | None, now: Micros) -> tuple[Update, Image | None]:
    """Compare a follower with its repository; return its update state and the new image, if any.

    The state is `available` if nothing in this comparison blocks the update.
    """
    service, reference = follower.service, follower.reference
    images = () if repository is None else filter(None, map(repository.images.get, follower.image.digests))
    running = next(iter(images), Image(digest=""))
    update = Update(
        service=service.name,
        group=service.group,
        track=follower.block.track,
        repository=reference.repository,
        running=follower.observed.version,
        running_label=running.label or follower.image.version,
        between_images=follower.is_between_images,
        notes=follower.block.notes or notes_of_source(running.source),
    )
    offer = None if repository is None else repository.offers.get(follower.key)
    if repository is not None and (problem := repository.problem or (offer and offer.problem)):
        return replace(update, state=UpdateState.ERROR, reason=problem, until=repository.retry_at or None), None
    interval = int(follower.block.interval_s * SECOND)
    if repository is None or offer is None or now > repository.checked_at + interval + POLL_SLACK:
        return replace(update, state=UpdateState.WAITING, reason="its registry is being asked"), None
    current = replace(update, reason=offer.note, passed_over=offer.passed_over)
    if not offer.digest or offer.digest in follower.image.digests:
        return current, None
    published = (
        [repository.published.get(each) for each in follower.image.digests] if follower.image.unproven else [True]
    )
    if (image := repository.images.get(offer.digest)) is None or (None in published and not any(published)):
        return replace(update, state=UpdateState.WAITING, reason="its registry is being asked"), None
    if same_image(image, follower.image.digests, follower, repository):
        return current, None
    update = replace(
        update,
        state=UpdateState.AVAILABLE,
        reason=offer.note,
        available=reference.pinned(offer.tag, offer.digest),
        version_label=best_label(image.version, image.variable),
        source_label=image.source,
        available_label=image.label,
        notes=follower.block.notes or notes_of_source(image.source),
        seen_at=image.seen_at,
    )
    if not any(published):
        reason = "the registry does not have its running image, which was built or loaded locally, or deleted there"
        return update.in_state(UpdateState.HELD, reason, verb=Verb.DEPLOY_UPDATE), image
    if missing := [platform for platform in follower.image.platforms if not image.manifest_for(platform)]:
        reason = f"it has no image for {', '.join(missing)}, only for {', '.join(image.platforms) or 'no platform'}"
        return replace(update, state=UpdateState.HELD, reason=reason), image
    if now < (aged_at := image.seen_at + int(follower.block.min_age_s * SECOND)):
        return replace(update, state=UpdateState.WAITING, reason="it is younger than min_age_s", until=aged_at), image
    return update, image
