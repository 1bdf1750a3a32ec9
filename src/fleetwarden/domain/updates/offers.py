"""What one pass knows about the services that follow a registry, and about the images that they are offered. Pure."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from fleetwarden.domain.actions import ActionApproval
from fleetwarden.domain.fleet import DesiredState, Fleet, Presence
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.images import digest_in
from fleetwarden.domain.protection.record import Protection
from fleetwarden.domain.reconciliation.planner import identity
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.history import History
from fleetwarden.domain.updates.attempts import Attempt, Change
from fleetwarden.domain.updates.candidates import Follower
from fleetwarden.domain.updates.model import Repository, Update, UpdateState


class Candidate(Record):
    """A service that follows a registry. `update` compares what it runs with what the registry offers.

    The fields from `history` on are read only for a service that is offered an image, or runs or moves with one.
    """

    follower: Follower
    update: Update
    repository: Repository | None
    history: History
    attempt: Attempt = Attempt()
    change: Change = Change()
    approvals: tuple[ActionApproval, ...] = ()  # of its open deploys
    failing_since: Micros | None = None  # unless its fault waits for a dependency
    runs_failed_image: bool = False
    released_with: Mapping[str, str] = {}  # the version that its last release was to bring to each member
    checked_at: Micros = 0  # when somebody last asked for a check, once its registry has answered that
    protection: Protection = Protection()  # see `unprotected.expected`
    accepted: tuple[str, ...] = ()  # the places that its updates may always leave without a copy

    @property
    def name(self) -> str:
        return self.follower.service.name

    @property
    def digest(self) -> str:
        return digest_in(self.update.available)

    @property
    def image(self) -> str:
        """Return the image that the service is offered, or else the one that it runs."""
        reference = self.follower.reference
        return self.update.available or reference.pinned(reference.tag, self.follower.image.digests[0])

    @property
    def selector(self) -> str:
        return str(identity(self.follower.service).get("selector", ""))

    @property
    def is_offered(self) -> bool:
        """Whether it is offered an image that is not in quarantine."""
        return bool(self.update.available) and self.update.state is not UpdateState.FAILED

    @property
    def is_running(self) -> bool:
        observed = self.follower.observed
        started = observed.presence is Presence.STARTED and observed.total > 0
        return started and self.follower.service.desired is not DesiredState.STOPPED

    @property
    def is_pinned(self) -> bool:
        """Whether the user has pinned the image to a digest. A selector's `follow` does not undo that choice.

        Nor does any `follow` if the service's own files have the pin.
        """
        follower, running = self.follower, self.follower.observed.version
        is_users_pin = follower.block.of_selector or digest_in(follower.observed.named_image)
        if not (is_users_pin and follower.reference.digest):
            return False
        releases = self.history.effective
        return not any(
            each.pinned == running or (each.is_deploy and each.revision.version == running) for each in releases
        )

    def moves_with(self, other: Candidate) -> bool:
        """Whether two services with the same image update together: by their set, or else by their project or stack."""
        own, its = self.follower, other.follower
        if own.block.set and its.block.set:
            return own.block.set == its.block.set
        return bool(own.observed.application) and own.observed.application == its.observed.application


class FirstHost(Record):
    """The host that takes a new image before the others (`FLEET_UPDATE_FIRST`), or "".

    `away` has, by repository, a service of that host that cannot be observed.
    """

    host: str = ""
    away: Mapping[str, str] = {}


@dataclass(frozen=True)
class Offers:
    """The candidates by name, with the indexes that keep a pass linear in their number.

    `changes` also has those of services that follow no registry. `rolling_out` counts the updates that are rolling out.
    """

    fleet: Fleet
    candidates: Mapping[str, Candidate]
    changes: Mapping[str, Change] = field(default_factory=dict)
    rolling_out: int = 0
    first_host: FirstHost = field(default_factory=FirstHost)

    @cached_property
    def offered(self) -> Mapping[str, Sequence[Candidate]]:
        """Return, by digest, the services that are offered it."""
        return _index((each.digest, each) for each in self.candidates.values() if each.is_offered)

    @cached_property
    def running(self) -> Mapping[str, Sequence[Candidate]]:
        """Return, by digest, the services that run it and are offered no other image."""
        settled = (each for each in self.candidates.values() if not each.update.available)
        return _index((digest, each) for each in settled for digest in each.follower.image.digests)

    @cached_property
    def sets(self) -> Mapping[str, Sequence[str]]:
        """Return the names of the services in each `follow.set`, including those that cannot be observed."""
        found = defaultdict(list)
        for name in self.fleet.index.followers:
            if (block := self.fleet.services[name].follow) is not None and block.set:
                found[block.set].append(name)
        return dict(found)

    @cached_property
    def followed(self) -> frozenset[str]:
        """Return the selectors of the workloads that take updates."""
        services = (self.fleet.services[name] for name in self.fleet.index.followers)
        taking = (each for each in services if each.follow and not each.follow.notify_only)
        return frozenset(str(identity(each).get("selector")) for each in taking)

    def ahead_of(self, member: Candidate) -> list[Candidate]:
        """Return the services that the member moves with, and that run its new image already."""
        related = {
            each.name: each for key in _grouping_keys(member, member.digest) for each in self._bound.get(key, ())
        }
        return [each for each in related.values() if member.moves_with(each)]

    @cached_property
    def _bound(self) -> Mapping[str, Sequence[Candidate]]:
        running = ((digest, each) for digest, found in self.running.items() for each in found)
        return _index((key, each) for digest, each in running for key in _grouping_keys(each, digest))


def _grouping_keys(member: Candidate, digest: str) -> list[str]:
    """Return the keys that group this member with others of its project or set that have this image."""
    names = {"project": member.follower.observed.application, "set": member.follower.block.set}
    return [f"{digest} {kind} {name}" for kind, name in names.items() if name]


def _index(pairs: Iterable[tuple[str, Candidate]]) -> dict[str, list[Candidate]]:
    found = defaultdict(list)
    for key, member in pairs:
        found[key].append(member)
    return dict(found)
