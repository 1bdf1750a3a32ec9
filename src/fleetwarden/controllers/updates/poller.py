"""Poll each followed repository once per interval, however many services follow it.

Polls run on threads of their own, so that a slow registry delays no other. A registry that is down or limits its rate
is left alone as a whole.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from functools import cache, partial

import structlog
from msgspec.structs import replace

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.images import Reference
from fleetwarden.domain.specs.follow import NO_CEILING, Track
from fleetwarden.domain.updates.candidates import Follower
from fleetwarden.domain.updates.model import Ceiling, Image, Offer, Repository
from fleetwarden.domain.updates.tags import (
    highest_releases,
    is_above,
    is_below,
    is_exact,
    left_out,
    newest_tag,
    next_tag,
)
from fleetwarden.ports.system import Clock
from fleetwarden.ports.updates import ImageRegistry, RegistryError

log = structlog.get_logger(__name__)
THREADS = 2  # for each registry
STRAY_AGE: Micros = 180 * 86_400 * SECOND  # a higher version may predate a patch of a lower one, but not by this much
STRAYS_MAX = 20
PUBLISHED_MAX = 20  # digests that no service runs now, and that a rollback may bring back
RELEASES_MAX = 60  # compared with a moving tag, each by one HEAD request
RELEASES_AGAIN = 5  # after a search without a result, since the version tag may be pushed after the moving one
LATEST = "latest"
BACKOFF_S = 60.0  # after the first transient failure; it doubles up to the interval


class RepositoryPoller:
    """Polls repositories in the background, or with `inline` at once. A poll's thread calls `on_result`."""

    def __init__(self, clock: Clock, registry: ImageRegistry, on_result: Callable[[], None], *, inline: bool) -> None:
        self._clock, self._registry, self._on_result, self._inline = clock, registry, on_result, inline
        self._pools: dict[str, ThreadPoolExecutor] = {}
        self._running: dict[str, Future[Repository]] = {}
        self._outages: dict[str, tuple[float, RegistryError]] = {}  # by registry, with its end on the monotonic clock

    def run(
        self,
        followers: Mapping[str, Sequence[Follower]],
        known: Mapping[str, Repository],
        failed: Collection[str],
        *,
        now: Micros,
        requested_at: Micros,
    ) -> list[Repository]:
        """Begin the polls that are due, and return the results that have come in.

        `followers` and `known` are by repository. `failed` are digests in quarantine, whose descriptions are kept.
        `requested_at` is when somebody last asked for a check.
        """
        for name, group in followers.items():
            before = known.get(name) or Repository(name=name)
            if name not in self._running and _is_due(before, group, now, requested_at):
                if requested_at > before.checked_at:
                    self._end_outage(group[0].reference.registry)
                self._running[name] = self._begin(group[0].reference, partial(self._poll, before, group, failed, now))
        done = [name for name, future in self._running.items() if future.done()]
        return [self._running.pop(name).result() for name in done]

    def close(self) -> None:
        for pool in self._pools.values():
            pool.shutdown(wait=False, cancel_futures=True)
        self._registry.close()

    def _end_outage(self, registry: str) -> None:
        if registry in self._outages and not self._outages[registry][1].retry_after_s:
            del self._outages[registry]

    def _begin(self, reference: Reference, poll: Callable[[], Repository]) -> Future[Repository]:
        """Start a poll on the threads of its registry."""
        if self._inline:
            future: Future[Repository] = Future()
            future.set_result(poll())
            return future
        if reference.registry not in self._pools:
            self._pools[reference.registry] = ThreadPoolExecutor(THREADS, thread_name_prefix="registry")
        future = self._pools[reference.registry].submit(poll)
        future.add_done_callback(self._finished)
        return future

    def _finished(self, _: Future[Repository]) -> None:
        if all(each.done() for each in list(self._running.values())):
            self._on_result()

    def _poll(self, before: Repository, group: Sequence[Follower], failed: Collection[str], now: Micros) -> Repository:
        """Return the repository after one poll, or with its problem and the time of the next attempt."""
        registry, interval_s = group[0].reference.registry, min(each.block.interval_s for each in group)
        until, error = self._outages.get(registry, (0.0, None))
        wait_s = until - self._clock.monotonic()
        if error is None or wait_s <= 0:
            poll = _Poll(self._registry, group[0].reference, before)
            try:
                return poll.result(group, failed, now)
            except RegistryError as failure:
                error, before = failure, replace(before, images=poll.images)  # they have cost pulls
            except Exception as failure:
                log.exception("registry poll failed", repository=before.name)
                error = RegistryError(f"the poll failed: {type(failure).__name__}; see the log", status=400)
            backoff_s = min(interval_s, BACKOFF_S * 2 ** min(before.failures, 16)) if error.transient else interval_s
            wait_s = max(backoff_s, error.retry_after_s)
            if error.status in (None, 429) or error.retry_after_s:
                self._outages[registry] = self._clock.monotonic() + (error.retry_after_s or backoff_s), error
        return replace(
            before,
            checked_at=now,
            problem=str(error),
            failures=before.failures + 1,
            retry_at=now + int(wait_s * SECOND),
            throttled=bool(error.retry_after_s),
        )


def _is_due(known: Repository, group: Sequence[Follower], now: Micros, requested_at: Micros) -> bool:
    """Whether the repository should be polled now."""
    requested = requested_at > known.checked_at
    if known.problem:
        return now >= known.retry_at or (requested and not known.throttled)
    interval = int(min(each.block.interval_s for each in group) * SECOND)
    return requested or now >= known.checked_at + interval or not all(_is_answered(each, known) for each in group)


def _is_answered(follower: Follower, known: Repository) -> bool:
    """Whether the last poll has found everything that this follower needs."""
    offer = known.offers.get(follower.key)
    if follower.image.unproven and not known.published.keys() >= set(follower.image.digests):
        return False
    return offer is not None and (not offer.digest or offer.digest in (*follower.image.digests, *known.images))


class _Poll:
    """One poll of a repository, which requests nothing twice. It describes an image only if a service lacks it."""

    def __init__(self, registry: ImageRegistry, repository: Reference, before: Repository) -> None:
        self._registry, self._repository, self._before = registry, repository, before
        self._tags = cache(partial(registry.tags, repository))
        self._digest = cache(partial(registry.digest, repository))
        self.images = dict(before.images)

    def result(self, group: Sequence[Follower], failed: Collection[str], now: Micros) -> Repository:
        """Return the repository with an offer for each follower, and with the images that are still of interest."""
        offers = {key: self._offer(each) for key, each in {each.key: each for each in group}.items()}
        for follower in group:
            if (new := offers[follower.key].digest) and new not in follower.image.digests:
                self.images[new] = replace(image := self._image(new), seen_at=image.seen_at or now)
                self._running(follower)
        kept = {*failed, *(each.digest for each in offers.values()), *(d for each in group for d in each.image.digests)}
        images = {digest: image for digest, image in self.images.items() if digest in kept}
        published = self._published(group, {each.digest for each in offers.values()})
        return Repository(name=self._before.name, offers=offers, images=images, checked_at=now, published=published)

    def _published(self, group: Sequence[Follower], offered: Collection[str]) -> dict[str, bool]:
        """Return whether the registry has ever had each running digest. A later deletion does not change the answer."""
        known = self._before.published
        running = sorted({digest for each in group if each.image.unproven for digest in each.image.digests})
        earlier = [digest for digest, had in known.items() if had and digest not in running][-PUBLISHED_MAX:]
        found = {each: bool(known.get(each) or each in offered or self._find(each)) for each in running}
        return dict.fromkeys(earlier, True) | found

    def _offer(self, follower: Follower) -> Offer:
        """Return the tag and digest that the follower should run. A higher tag of a much older image is skipped."""
        current, track = follower.reference.tag, follower.block.track
        if track is Track.DIGEST:
            return self._resolved(follower, Offer(tag=current))
        strays = self._before.offers.get(follower.key, Offer()).strays
        tags, note, ceiling = self._allowed(follower, strays)
        while (tag := next_tag(current, tags, track, strays)) != current:
            offer = self._resolved(follower, Offer(tag=tag, strays=strays, ceiling=ceiling))
            if offer.problem or not self._is_stray(offer.digest, follower):
                return offer
            if len(strays := (*strays, tag)) > STRAYS_MAX:
                return Offer(tag=tag, strays=strays[:-1], problem=f"its higher tags, such as {tag}, name older images")
        note, passed_over = (note, "") if note else left_out(current, self._tags(), strays)
        offer = Offer(tag=current, note=note, strays=strays, passed_over=passed_over, ceiling=ceiling)
        return offer if is_exact(current) and current in self._tags() else self._resolved(follower, offer)

    def _allowed(self, follower: Follower, strays: Sequence[str]) -> tuple[Sequence[str], str, Ceiling | None]:
        """Return the tags within the filter and the ceiling, a note if those exclude the newest tag, and the ceiling.

        Without `at_most`, the ceiling is `latest`, unless that names no version, or one below the running version.
        """
        block, current = follower.block, follower.reference.tag
        if (newest := newest_tag(current, self._tags(), block.track, strays)) == current:
            return self._tags(), "", None
        tags = block.selected(self._tags())
        selected = newest_tag(current, tags, block.track, strays)
        note = "" if selected == newest else f"{newest} is left out by its tag filter"
        if selected == current or block.at_most == NO_CEILING:
            return tags, note, None
        moving = block.at_most or LATEST
        ceiling = self._ceiling(follower, moving, newest)
        if not block.at_most and (not ceiling.tag or is_below(ceiling.tag, current)):
            return tags, note, ceiling
        if not ceiling.tag:
            return (), f"{selected} is not followed: {moving} names no recent version, so check follow.at_most", ceiling
        note = f"{selected} is above {moving}, which is {ceiling.tag}" if is_above(selected, ceiling.tag) else ""
        return [tag for tag in tags if not is_above(tag, ceiling.tag)], note, ceiling

    def _ceiling(self, follower: Follower, moving: str, newest: str) -> Ceiling:
        """Find the version tag, among the highest, that has the same digest as a moving tag."""
        digest, known = self._find(moving), self._before.offers.get(follower.key, Offer()).ceiling
        if known is not None and known.tag and (known.digest, known.newest) == (digest, newest):
            return known
        is_repeated = known is not None and (known.digest, known.newest) == (digest, newest)
        count = RELEASES_AGAIN if is_repeated else RELEASES_MAX
        releases = highest_releases(follower.reference.tag, self._tags(), count) if digest else ()
        tag = next((each for each in releases if self._find(each) == digest), "")
        return Ceiling(digest=digest, newest=newest, tag=tag)

    def _find(self, tag: str) -> str:
        """Return the digest of a tag, or "" if the registry lacks the tag."""
        try:
            return self._digest(tag)
        except RegistryError as error:
            if error.status != 404:
                raise
        return ""

    def _resolved(self, follower: Follower, offer: Offer) -> Offer:
        """Return the offer with the digest of its tag, or with the problem that the tag is missing."""
        if digest := self._find(offer.tag):
            return replace(offer, digest=digest)
        problem = f"{follower.reference.name}:{offer.tag} is not in the registry (HTTP 404): it may be deleted"
        return replace(offer, problem=problem)

    def _is_stray(self, digest: str, follower: Follower) -> bool:
        """Whether the image was built so long before the running one that its higher tag is misleading."""
        return 0 < self._image(digest).built_at < self._built_at(follower) - STRAY_AGE

    def _built_at(self, follower: Follower) -> Micros:
        """Return when the running image was built. If the registry has deleted it, use the nearest known date."""
        image, current = max(self._running(follower), key=lambda each: each.built_at), follower.reference.tag
        if image.built_at or image.platforms or follower.image.built_at:
            return image.built_at or follower.image.built_at
        nearest = self._find(current) or self._find(newest_tag(current, self._tags(), Track.PATCH))
        self.images[image.digest] = replace(image, built_at=self._image(nearest).built_at if nearest else 0)
        return self.images[image.digest].built_at

    def _image(self, digest: str) -> Image:
        if digest not in self.images:
            self.images[digest] = self._registry.image(self._repository, digest)
        return self.images[digest]

    def _running(self, follower: Follower) -> list[Image]:
        """Return the images that the follower runs. One that the registry has deleted has only its digest."""
        for digest in follower.image.digests:
            try:
                self._image(digest)
            except RegistryError as error:
                if error.transient:
                    raise
                self.images[digest] = Image(digest=digest)
        return [self.images[digest] for digest in follower.image.digests]
