"""Whether a rollback to a revision can be made, judged from what its substrate has observed."""

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.fleet import ObservedService, RestorePoint, Service
from fleetwarden.domain.releases.revisions import declared

ONLY_THE_IMAGE = "only the image is restored"


def cannot_restore(revision: Revision, service: Service, observed: ObservedService) -> str:
    """Return why a rollback to this revision cannot be made, with the next step, or "" if no obstacle is known.

    The revision's definition may be empty or a prefix. It is no obstacle if the earlier image can be restored and some
    of its settings cannot: the rollback's impact and outcome then name those settings.
    """
    if observed.rollout_paused:
        return f"the rollout of {service.name} is paused; run kubectl rollout resume first"
    if (point := _restore_point(revision, observed)) is not None:
        return point.obstacle
    # If the registry has no definition for the version, the declared revision matches every revision of that version.
    startable = (*observed.revisions, declared(service, revision.version))
    if not any(map(revision.matches, startable)):
        return f"the definition that {service.name} ran is no longer stored; undo the edit in fleet.yml and restart it"
    return ""


def why_futile(revision: Revision, observed: ObservedService) -> str:
    """Return why a rollback to this revision could change nothing, with the next step, or ""."""
    point = _restore_point(revision, observed)
    return point.obstacle if point is not None and point.is_futile else ""


def leaves_volume(service: Service, observed: ObservedService) -> bool:
    """Whether an earlier revision would start on a volume without a copy, which the service does not declare safe."""
    return service.capabilities.guards_volumes and observed.has_volume and service.rollout.reversible is not True


def leaves_data(service: Service, observed: ObservedService) -> bool:
    """Whether a rollback may leave changed data behind, on a substrate that copies none."""
    capabilities = service.capabilities
    may_have_data = capabilities.hides_data or (
        capabilities.guards_volumes and (observed.has_volume or observed.needs_volume)
    )
    return may_have_data and service.rollout.reversible is not True


def rollback_effect(revision: Revision, service: Service, observed: ObservedService) -> str:
    """Return what a rollback to this revision restores besides its version, or "" if the substrate does not say."""
    if (point := _restore_point(revision, observed)) is not None:
        return f"it cannot be made: {point.obstacle}" if point.obstacle else point.note
    # The substrate keeps restore points and has none for this revision, so the revision's settings are unknown.
    settings_unknown = observed.restore_points and not any(_names(revision, each) for each in _running(observed))
    return ONLY_THE_IMAGE if settings_unknown and service.capabilities.runs_images else ""


def _restore_point(revision: Revision, observed: ObservedService) -> RestorePoint | None:
    """Return the restore point that describes a rollback to this revision, or None if there is none.

    The revision's definition may be empty or a prefix, so several points may fit. The latest point of a revision that
    does not run is preferred. Without such a point, a revision that runs already has nothing to restore.
    """
    running = _running(observed)
    fitting = [each for each in observed.restore_points if _names(revision, each.revision)]  # the latest first
    not_running = [each for each in fitting if not any(map(each.revision.matches, running))]
    if not_running:
        return not_running[0]
    runs_already = any(_names(revision, each) for each in running)
    if runs_already:
        return None
    # A point that is left has a prefix of a running definition, and stands for all unlisted revisions with that prefix.
    return fitting[0] if fitting else None


def _names(wanted: Revision, known: Revision) -> bool:
    """Whether `wanted` names the known revision. Equal definitions suffice, since a version may lack its digest."""
    same_definition = bool(wanted.definition) and wanted.definition == known.definition
    return wanted.matches(known) or same_definition


def _running(observed: ObservedService) -> list[Revision]:
    """Return the revision of the platform's template if there is one, or else the revision of each replica."""
    if observed.template:
        return [Revision(version=observed.version, definition=observed.template)]
    return [Revision(version=each.version, definition=each.definition) for each in observed.instances]
