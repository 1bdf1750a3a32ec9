"""One follower while a pass plans its update."""

from __future__ import annotations

from dataclasses import dataclass, field

from msgspec.structs import replace

from fleetwarden.controllers.updates.history import Attempt, Stage
from fleetwarden.domain.actions import ActionRequest
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.images import digest_in
from fleetwarden.domain.updates.candidates import Follower
from fleetwarden.domain.updates.model import Repository, Update, UpdateState

__all__ = ["RETRIED", "Candidate"]

RETRIED = {
    Stage.NOT_PULLED: UpdateState.ERROR,
    Stage.NOT_PREPARED: UpdateState.HELD,
    Stage.POSTPONED: UpdateState.WAITING,
}


@dataclass(slots=True, eq=False)
class Candidate:
    follower: Follower
    update: Update
    repository: Repository | None
    attempt: Attempt = field(default_factory=Attempt)
    request: ActionRequest | None = None
    automatic: bool = False
    chosen: bool = False

    @property
    def name(self) -> str:
        return self.follower.service.name

    @property
    def digest(self) -> str:
        return digest_in(self.update.available)

    @property
    def project(self) -> object:
        """Equal for the services of one project or stack that are offered one image."""
        return self.follower.observed.application, self.digest

    def moves_with(self, other: Candidate) -> bool:
        """Given that both have one image."""
        own, its = self.follower, other.follower
        if own.block.set and its.block.set:
            return own.block.set == its.block.set
        return bool(own.observed.application) and own.observed.application == its.observed.application

    def set(self, state: UpdateState, reason: str, *, until: Micros | None = None, command: str = "") -> None:
        self.update = replace(self.update, state=state, reason=reason, until=until, command=command)

    def stop_at(self, attempt: Attempt) -> None:
        if attempt.stage in RETRIED:
            self.set(RETRIED[attempt.stage], attempt.reason, until=attempt.until, command="fleetwarden updates check")
        else:
            self.set(UpdateState.HELD, attempt.reason, until=attempt.until, command=self.by_hand)

    @property
    def by_hand(self) -> str:
        return f"fleetwarden deploy {self.name} {self.update.available} --reason …"
