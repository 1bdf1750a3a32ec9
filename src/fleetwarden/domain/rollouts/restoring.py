"""Whether a rollback to a revision can be made, judged from what its substrate has observed."""

from __future__ import annotations

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.fleet import ObservedService, RestorePoint, Service
from fleetwarden.domain.rollouts.revisions import declared

__all__ = ["ONLY_THE_IMAGE", "cannot_restore", "rollback_effect"]

ONLY_THE_IMAGE = "only the image is restored"


def cannot_restore(revision: Revision, service: Service, observed: ObservedService) -> str:
    """Return why a rollback to this revision cannot be made, with the next step, or "" without evidence of that.

    The definition may be empty or a prefix. A rollback that can restore an earlier image but not all of its settings
    can be made: its impact and its outcome say what is left.
    """
    if observed.rollout_paused:
        return f"the rollout of {service.name} is paused; run kubectl rollout resume first"
    if (point := _restore_point(revision, observed)) is not None:
        return point.obstacle
    startable = (*observed.revisions, declared(service, revision.version))  # without a definition, it matches any
    if not any(map(revision.matches, startable)):
        return f"the definition that {service.name} ran is no longer stored; undo the edit in fleet.yml and restart it"
    return ""


def rollback_effect(revision: Revision, service: Service, observed: ObservedService) -> str:
    """Return what a rollback to this revision restores besides its version, or "" if the substrate does not say."""
    if (point := _restore_point(revision, observed)) is not None:
        return f"it cannot be made: {point.obstacle}" if point.obstacle else point.note
    unknown = observed.restore_points and not any(_names(revision, each) for each in _running(observed))
    return ONLY_THE_IMAGE if unknown and service.capabilities.runs_images else ""


def _restore_point(revision: Revision, observed: ObservedService) -> RestorePoint | None:
    """Return the latest restore point of the revision. None if that revision runs, or has no restore point."""
    running = _running(observed)
    named = [each for each in observed.restore_points if _names(revision, each.revision)]
    if earlier := [each for each in named if not any(map(each.revision.matches, running))]:
        return earlier[0]
    if any(_names(revision, each) for each in running):
        return None
    return named[0] if named else None


def _names(wanted: Revision, known: Revision) -> bool:
    """Whether `wanted` names the known revision. Equal definitions suffice, since a version may lack its digest."""
    return wanted.matches(known) or wanted.definition == known.definition != ""


def _running(observed: ObservedService) -> list[Revision]:
    if observed.template:
        return [Revision(version=observed.version, definition=observed.template)]
    return [Revision(version=each.version, definition=each.definition) for each in observed.instances]
