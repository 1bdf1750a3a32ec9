"""Holds: the records that keep a service from taking an image that its registry offers. Pure.

Many publishers rebuild a version when its base image changes, which gives it a new digest. A decision against a version
therefore also covers its rebuilds, unless the service runs that same number, as under a tag such as 1.25.
"""

from collections.abc import Iterable
from enum import StrEnum, auto

from msgspec.structs import replace

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.image_versions import without_build
from fleetwarden.domain.images import digest_in
from fleetwarden.domain.next_steps import Verb
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.names import version_number
from fleetwarden.domain.updates.model import Choice, Update, UpdateState


class HoldCause(StrEnum):
    """Why an update is held. If several holds apply, the one with the first cause is shown."""

    SKIPPED = auto()
    PAUSED = auto()
    FAILED = auto()
    ROLLED_BACK = auto()
    REJECTED = auto()
    REPLACED = auto()  # another tool has undone the update
    EXPIRED = auto()  # its approval
    NOT_PULLED = auto()
    NOT_PREPARED = auto()
    POSTPONED = auto()  # by its backup, or by another member of its application


CHOSEN = (HoldCause.SKIPPED, HoldCause.PAUSED)  # by a command, which says nothing about the image to other services
RETRIED = {  # An attempt with one of these causes has changed nothing, so a check of the registries repeats it.
    HoldCause.EXPIRED: UpdateState.HELD,
    HoldCause.NOT_PULLED: UpdateState.ERROR,
    HoldCause.NOT_PREPARED: UpdateState.HELD,
    HoldCause.POSTPONED: UpdateState.WAITING,
}
_CHOICES = {
    HoldCause.SKIPPED: Choice.SKIPPED,
    HoldCause.PAUSED: Choice.PAUSED,
    HoldCause.ROLLED_BACK: Choice.ROLLED_BACK,
}


class Hold(Record, omit_defaults=True):
    """Keeps a service from taking the image `digest`, and any rebuild of `version`. A pause names neither.

    `author` is the person who caused the hold, if known. Without `until`, the hold stands until somebody lifts it.
    """

    service: str
    cause: HoldCause
    digest: str = ""
    version: str = ""
    author: str = ""
    reason: str
    at: Micros
    until: Micros | None = None
    host: str = ""  # the host that has brought the hold from its own store, until its service has a name in this one

    @property
    def subject(self) -> str:
        """Return what is held. A service has one hold at most for each cause and subject."""
        return self.digest or self.version

    @property
    def rank(self) -> int:
        return list(HoldCause).index(self.cause)

    def covers(self, update: Update) -> bool:
        """Whether the hold is a pause, or is about the update's available image."""
        if self.cause is HoldCause.PAUSED or (self.digest and self.digest == digest_in(update.available)):
            return True
        return bool(self.version) and without_build(self.version) == new_number(update)

    def stands(self, now: Micros, checked_at: Micros) -> bool:
        """Whether the hold has not ended by itself. `checked_at` is when somebody last asked for a check."""
        if self.cause in RETRIED and checked_at >= self.at:
            return False
        return self.until is None or now < self.until


def applying(holds: Iterable[Hold], update: Update, now: Micros, checked_at: Micros = 0) -> list[Hold]:
    """Return the holds that block this update now, starting with the hold to display."""
    found = (each for each in holds if each.stands(now, checked_at) and each.covers(update))
    return sorted(found, key=lambda each: each.rank)


def held(update: Update, hold: Hold) -> Update:
    """Return the state of an update that a hold of its own service stops."""
    return replace(stopped_by(update, hold), choice=_CHOICES.get(hold.cause), approval="")


def stopped_by(update: Update, hold: Hold) -> Update:
    """Return the state of an update that this hold stops, with the command that lets the update go on."""
    if hold.cause is HoldCause.PAUSED:
        verb = Verb.RESUME_UPDATES
    elif hold.cause in RETRIED and hold.cause is not HoldCause.EXPIRED:
        verb = Verb.CHECK_UPDATES
    else:
        verb = Verb.DEPLOY_UPDATE
    return update.in_state(RETRIED.get(hold.cause, UpdateState.HELD), hold.reason, until=hold.until, verb=verb)


def new_number(update: Update) -> str:
    """Return the number of the available image, or "" if it has none or shares it with the running image."""
    number = version_number(update.available, update.available_label)
    return "" if number == version_number(update.running, update.running_label) else number
