"""Pure queries about a service's declared and running versions.

A definition is a process's command, folder, environment and first port. It can change within a version; see
`revisions` for which one a replica gets.
"""

from collections.abc import Sequence
from enum import StrEnum, auto

from fleetwarden.domain.actions import ActionRequest, Kind, Outcome
from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService, Service

ROLLOUTS = frozenset({Kind.DEPLOY, Kind.ROLLBACK})
# Among the codes in `evidence["failures"]` of a rollout's outcome. The first four count against its revision.
NOT_UP, CHECK_FAILED, ABORTED, JOB_FAILED = "not_up", "check_failed", "aborted", "job_failed"
MEMBER_FAILED = "member_failed"  # another service of its application
SUPERSEDED, SHARED_OUTAGE, FORBIDDEN = "superseded", "shared_outage", "forbidden"
TARGET_CHANGED = "target_changed"  # a person or another tool has stopped or removed a replica
NAMED_IMAGE = "named_image"  # in the evidence of an update: the image that the service's files named at its proposal
JOB_IMAGES = "job_images"  # in the evidence of an update: the new images of the jobs of its set, by workload
RUN_JOB_BY_HAND = (
    "first back up its data, put its new tag into each Compose file that names it, "
    "and run docker compose up --pull always --no-deps --force-recreate JOB"
)
UNSAVED = "unsaved"  # in a deploy's evidence: a replica with data did not stop in time
STILL_DECLARED_BY = "still_declared_by"  # in an action's evidence: the tool whose files name the replaced revision
SIDE_EFFECT = "side_effect"  # in an action's evidence: unforeseen harm to others, which no health check may show
UNRESTORED = "unrestored"  # in a rollback's evidence: a part of the release that a person has to take back
DATA_STAYS = "its data stays as the release left it"
BACKS_UP = "a backup runs first"
BEFORE_REPLICAS = "before it replaces a replica"  # ends the side effect that names the jobs of a deploy
IMAGE_MISSING = "image_missing"  # the code of a rollout that could not pull its image, and so changed nothing
BACKUP_FAILED, BACKUP_LATER = "backup_failed", "backup_later"  # the codes of a rollout that its backup has ended
JOB_UNAVAILABLE = "job_unavailable"  # the code of a rollout that could not create a job
TAG_UNWRITABLE = "tag_unwritable"  # the code of an update that is held because its files would keep the old tag
SNAPSHOT_FAILED = "snapshot_failed"  # the code of a rollout that could not copy its data
DATA = "data"  # in a person's proposal of a rollback: a `DataChoice`
SNAPSHOT = "snapshot"  # its id: in the evidence of the deploy that has made it, and the params of a rollback to it
COPY = "copy"  # in the params of a rollback that keeps the data: false if a person wants no copy of that data first
COMPARED = "compared"  # in a rollback's evidence: the data equals its snapshot, except in these harmless places
PROTECTION = "protection"  # in the evidence of an action that a platform rolls out: the service's `Protection`
UNPROTECTED = "unprotected"  # in an update's evidence: by service, the places without a copy that its approval names
INCOMPLETE = "incomplete"  # the code of a rollout whose application has a member that did not begin


class DataChoice(StrEnum):
    """What a rollback is to do with the data."""

    RESTORE = auto()  # put the snapshot back, and set the newer files aside
    KEEP = auto()


def takes_copy(rollback: ActionRequest) -> bool:
    """Whether a rollback that restores no snapshot first copies the data that it keeps."""
    return rollback.params.get(COPY) is not False and COMPARED not in rollback.evidence.facts


def runnable(service: Service, version: str) -> bool:
    """Whether a replica of this version can be started: the service lists it, or has one command for all versions."""
    return not service.versions or version in service.versions


def listed(service: Service) -> list[str]:
    """Return the versions that can be deployed. Without a list, only the declared version is known."""
    given = list(service.versions) or [service.version]
    return [version for version in given if version]


def unknown_version(service: Service, version: str) -> str | None:
    """Return why this version cannot be deployed, or None if it can."""
    known = listed(service)
    if version in known:
        return None
    return f"version {version!r} of {service.name} is not in the registry (known: {', '.join(known) or 'none'})"


def definition(service: Service, version: str) -> str:
    """Return the digest of the version's declared definition, or "" if the substrate keeps definitions itself."""
    return "" if service.spec is None else service.spec.definition(version)


def running(observed: ObservedService) -> Sequence[str]:
    """Return the distinct running versions in replica order, empty if none runs or is known."""
    reported = [instance.version for instance in observed.instances if instance.version]
    if reported:
        return list(dict.fromkeys(reported))
    has_replicas = bool(observed.existing or observed.total)
    return [observed.version] if observed.version and has_replicas else []


def deployed(service: Service, observed: ObservedService) -> Sequence[str]:
    """Return the versions that a rollout would replace: those that run, or the one an orchestrator has accepted."""
    return [observed.version] if service.capabilities.async_rollout and observed.version else running(observed)


def unclear(observed: ObservedService) -> bool:
    """Whether only some replicas report a version, for example because one is starting."""
    known = [bool(instance.version) for instance in observed.instances]
    return any(known) and not all(known)


def not_up(outcome: Outcome) -> bool:
    """Whether an action failed because its replicas did not come up, which counts against a new revision."""
    return failed_by(outcome, NOT_UP)


def failed_by(outcome: Outcome, *causes: str) -> bool:
    """Whether the action has failed with one of these codes."""
    codes = outcome.evidence.get("failures")
    return not outcome.ok and isinstance(codes, Sequence) and any(cause in codes for cause in causes)


def differing(service: Service, observed: ObservedService) -> str | None:
    """Describe any running versions other than the declared one, or return None."""
    if not service.version:
        return None
    others = [version for version in deployed(service, observed) if version != service.version]
    if not others:
        return None
    return f"version {', '.join(others)} runs, {service.version} is declared"


def older_definition(service: Service, observed: ObservedService) -> str | None:
    """Describe the replicas that run an outdated definition of their version, or return None."""
    old = [instance.id for instance in observed.instances if instance.definition and _is_older(service, instance)]
    if not old:
        return None
    which = ", ".join(f"#{replica}" for replica in old[:5]) + (f" and {len(old) - 5} more" if len(old) > 5 else "")
    return f"{which} runs an older definition; restart to apply what is declared now"


def _is_older(service: Service, instance: ObservedInstance) -> bool:
    """Whether a live replica runs the declared version with a definition that has since been edited."""
    alive = instance.status in (InstanceStatus.UP, InstanceStatus.STARTING)
    # Edits belong to the declared version, so a replica of another version is not outdated by them.
    runs_declared_version = instance.version in ("", service.version) or not service.version
    if not (alive and runs_declared_version):
        return False
    declared = definition(service, instance.version)
    return bool(declared) and declared != instance.definition
