"""What people have decided about a service's updates: a pause, skipped versions and rollbacks. Pure.

Many publishers rebuild a version when its base image changes, which gives it a new digest. A decision against a version
therefore also covers its rebuilds, unless the service runs that same number, as under a tag such as 1.25.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import pairwise

from msgspec.structs import replace

from fleetwarden.domain.images import digest_in
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollouts.names import version_number
from fleetwarden.domain.rollouts.releases import FailureCause, History, Release
from fleetwarden.domain.updates.model import Choice, Update, UpdateState

__all__ = ["Choices", "Skip", "held_by_choice", "rolled_back_number", "with_skip"]

SKIPS_MAX = 10  # per service; only the newest image is ever offered


class Skip(Record):
    """An image that a person does not want. `number` is "" if only its digest identifies the image."""

    digest: str
    number: str
    by: str


class Choices(Record, omit_defaults=True):
    """The standing decisions about one service. `paused_by` is "" while its updates are not paused."""

    paused_by: str = ""
    skips: tuple[Skip, ...] = ()  # newest first


def with_skip(choices: Choices, update: Update, by: str) -> Choices:
    """Return the choices with the available image skipped."""
    skip = Skip(digest=digest_in(update.available), number=_new_number(update), by=by)
    others = (each for each in choices.skips if each.digest != skip.digest)
    return replace(choices, skips=(skip, *others)[:SKIPS_MAX])


def held_by_choice(update: Update, choices: Choices) -> Update | None:
    """Return the update as held if its image is skipped or its service's updates are paused, or else None."""
    digest, number = digest_in(update.available), _new_number(update)
    skip = next((each for each in choices.skips if each.digest == digest or (number and each.number == number)), None)
    if skip is not None:
        choice, reason = Choice.SKIPPED, f"{skip.by} skipped this version"
        command = f"fleetwarden updates deploy {update.service}"
    elif choices.paused_by:
        choice, reason = Choice.PAUSED, f"{choices.paused_by} paused its updates"
        command = f"fleetwarden updates resume {update.service}"
    else:
        return None
    return replace(
        update, state=UpdateState.HELD, choice=choice, reason=reason, command=command, until=None, approval=""
    )


def rolled_back_number(update: Update, history: History, labels: Mapping[str, str]) -> str:
    """Return the number of the available image if a person has rolled that version back, or else "".

    `labels` has the version labels of recent images. A release that failed does not count: its rebuild may be the fix.
    """
    number = _new_number(update)
    if not number:
        return ""
    for successor, release in pairwise(history.effective):
        version = release.revision.version
        if version_number(version, release.label or labels.get(version, "")) == number:
            return number if _is_taken_back_by_person(release, successor) else ""
    return ""


def _is_taken_back_by_person(release: Release, successor: Release) -> bool:
    if release.cause is FailureCause.ABORTED:
        return not release.cleared
    return successor.is_rollback and successor.undoes is None and not release.has_failed


def _new_number(update: Update) -> str:
    """Return the number of the available image, or "" if it has none or shares it with the running image."""
    number = version_number(update.available, update.available_label)
    return "" if number == version_number(update.running, update.running_label) else number
