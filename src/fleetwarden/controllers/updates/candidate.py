"""One follower while a pass plans its update."""

from __future__ import annotations

from dataclasses import dataclass, field

from msgspec.structs import replace

from fleetwarden.controllers.updates.history import Attempt, Stage
from fleetwarden.domain.actions import ActionRequest
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.images import digest_in
from fleetwarden.domain.updates.candidates import Follower
from fleetwarden.domain.updates.model import RETRY, Repository, Update, UpdateState

__all__ = ["RETRIED", "Candidate"]

RETRIED = {
    Stage.NOT_PULLED: UpdateState.ERROR,
    Stage.NOT_PREPARED: UpdateState.HELD,
    Stage.POSTPONED: UpdateState.WAITING,
}


@dataclass(slots=True, eq=False)
class Candidate:
    """A service that follows a registry, with the state that this pass has planned for it so far."""

    follower: Follower
    update: Update
    repository: Repository | None
    attempt: Attempt = field(default_factory=Attempt)
    request: ActionRequest | None = None
    automatic: bool = False
    chosen: bool = False
    urgency: str = ""  # why its update should not wait
    group: tuple[Candidate, ...] = ()  # that it moves with, in their order and with itself
    jobs: tuple[Candidate, ...] = ()  # of its set, with new images of their own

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
    def project(self) -> object:
        """Return a key that is equal for the services of one project or stack that are offered one image."""
        return self.follower.observed.application, self.digest

    def moves_with(self, other: Candidate) -> bool:
        """Whether two services with the same image update together: by their set, or else by their project or stack."""
        own, its = self.follower, other.follower
        if own.block.set and its.block.set:
            return own.block.set == its.block.set
        return bool(own.observed.application) and own.observed.application == its.observed.application

    def set(self, state: UpdateState, reason: str, *, until: Micros | None = None, command: str = "") -> None:
        self.update = replace(self.update, state=state, reason=reason, until=until, command=command)

    def hold_urgently(self, *, break_glass: bool) -> None:
        """Show an urgent update that waits for policy as held, with the command that deploys it now."""
        command = self.by_hand.replace(" --reason", " --break-glass --reason") if break_glass else self.by_hand
        self.set(
            UpdateState.HELD, f"{self.urgency}, but {self.update.reason}", until=self.update.until, command=command
        )
        self.update = replace(self.update, urgency=self.urgency)

    def stop_at(self, attempt: Attempt) -> None:
        """Set the state that follows from an earlier attempt at the image, with the command that tries again."""
        if attempt.stage in RETRIED:
            self.set(RETRIED[attempt.stage], attempt.reason, until=attempt.until, command=RETRY)
        else:
            self.set(UpdateState.HELD, attempt.reason, until=attempt.until, command=self.by_hand)

    @property
    def by_hand(self) -> str:
        """Return the commands that deploy the update by hand, one for each service of its group."""
        deploys = (
            f"fleetwarden deploy {each.name} {each.update.available} --reason …" for each in self.group or [self]
        )
        return " --wait && ".join(deploys)
