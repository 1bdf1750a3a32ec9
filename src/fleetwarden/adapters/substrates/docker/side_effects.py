"""The side effects of each kind of action on containers, for its impact."""

import json
from collections.abc import Collection, Iterable, Mapping, Sequence

from fleetwarden.adapters.substrates.docker.actions import addresses
from fleetwarden.adapters.substrates.docker.actions.order import starts_first, wants_start_first, why_no_second_copy
from fleetwarden.adapters.substrates.docker.compose.compose_files import CHANGED, Declared, files_of
from fleetwarden.adapters.substrates.docker.compose.tag_writer import edit_by_hand
from fleetwarden.adapters.substrates.docker.data import saved_files
from fleetwarden.adapters.substrates.docker.data.awaited_jobs import awaited_jobs
from fleetwarden.adapters.substrates.docker.data.backup import before_of, skipped_backup
from fleetwarden.adapters.substrates.docker.labels import NUMBER
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.spec import spec_of, writes_tag
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.failures import Note
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.images import same_tag, unpinned
from fleetwarden.domain.protection.record import Protection
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.releases.versions import BACKS_UP, BEFORE_REPLICAS, DATA_STAYS
from fleetwarden.domain.specs.follow import Track

_LOST = "files outside volumes are lost"
_SAVED = "files outside volumes stay behind, in a copy"
_FOLLOWS = "a command, entrypoint, user or working directory that equals the old image's follows the new image"
_FIXED = "a fixed IP or MAC address would be lost, since Podman shows none (if it has none, set trust_clone: true)"
_CUT_OFF = "a new container would lack the settings of the network that it has lost (reconnect it first)"
_KEPT = (
    "the engine does not show the defaults of its image, so a new container would keep the old image's command and "
    "variables (to avoid that, recreate it yourself)"
)


def side_effects(
    service: Service,
    replicas: Sequence[Replica],
    followers: Collection[str],
    declared: Declared | None,
    endpoint: Endpoint,
    record: Protection | None = None,
) -> Mapping[str, tuple[str, ...]]:
    spec, first = spec_of(service), replicas[0].container
    outside = _SAVED if saved_files.applies(service) else _LOST
    deploy = [outside, *[BACKS_UP] * (before_of(service, first) is not None)]
    has_jobs = service.rollout.runs_jobs or (declared is not None and (declared.jobs or declared.pre_start))
    if has_jobs and (jobs := _describe_jobs(service, first, declared, endpoint)[0]):
        deploy.append(f"it runs {jobs} {BEFORE_REPLICAS}")
    if record is not None and record.paths:
        deploy.append("every replica stops while its data is copied")
    if NUMBER in first.labels and not spec.override_file:
        deploy.append(_effect_of_compose_up(service, first))
    if _keeps_old_defaults(replicas, declared, endpoint):
        deploy.append(_KEPT)
    elif NUMBER not in first.labels:
        deploy.append(_FOLLOWS)
    rollback = (outside, *[DATA_STAYS] * (first.has_volume or first.names_database))
    effects: dict[str, tuple[str, ...]] = {Kind.DEPLOY: tuple(deploy), Kind.ROLLBACK: rollback}
    if not spec.container:
        effects[Kind.SCALE] = ("the removed containers' files outside volumes are lost",)
    notes = ["the job runs again"] if any(replica.job for replica in replicas) else []
    if followers:
        more = f" and {len(followers) - 5} more" if len(followers) > 5 else ""
        notes.append(f"{', '.join(sorted(followers)[:5])}{more} must restart afterwards")
    if declared is not None and declared.skipped_hooks:
        notes.append(declared.skipped_hooks)
    if wants_start_first(service, declared):
        reason = why_no_second_copy(service, first, declared)
        effects |= {Kind.DEPLOY: (*deploy, f"it stops first, since {reason}")} if reason else {Kind.RESTART: (_LOST,)}
    moves = (endpoint.engine.is_podman or starts_first(service, first, declared)) and first.address
    if moves and (dependants := addresses.dependants(first, endpoint.listed)):
        moved = f"it gets another IP address: {addresses.cached_by(dependants)}"
        effects |= {kind: (*effects[kind], moved) for kind in effects.keys() - {Kind.SCALE}}
    kinds = (Kind.RESTART, Kind.START, Kind.DEPLOY, Kind.ROLLBACK) if notes else ()
    return effects | {kind: (*effects.get(kind, ()), *notes) for kind in kinds}


def _effect_of_compose_up(service: Service, container: Container) -> str:
    """Return how a deploy relates to the image in the service's Compose files."""
    if service.follow is not None and service.follow.track is Track.DIGEST:
        return "docker compose up would undo it until every replica is ready"
    files = ", ".join(file for file in files_of(container) if file != "-") or "its file"
    if writes_tag(service):
        return f"its tag is written into {files} or its env file, if one line supplies that tag"
    return f"docker compose up returns to the image in {files}: edit that, or use docker.override_file"


def unconfirmed(service: Service, replicas: Sequence[Replica], declared: Declared | None, endpoint: Endpoint) -> str:
    """Return the reason why a deploy needs approval, or "".

    The deploy may run a job, or miss something that `docker compose up` would do.
    """
    first, kept = replicas[0].container, _KEPT if _keeps_old_defaults(replicas, declared, endpoint) else ""
    jobs, other_job = _describe_jobs(service, first, declared, endpoint)
    unasked = (
        "" if service.rollout.runs_jobs else jobs and f"it runs {jobs} (to do that unasked, set rollout.jobs: run)"
    )
    skipped = (unasked, other_job, skipped_backup(service, first))
    unresolved = endpoint.engine.is_podman and declared and declared.problem and not spec_of(service).trust_clone
    hidden = _FIXED if unresolved and _has_own_network(first) else ""
    cut_off = _CUT_OFF * any(replica.cut_off for replica in replicas)
    return "; and ".join(
        filter(None, (*skipped, _clone_loss_warning(service, replicas, declared), hidden, kept, cut_off))
    )


def _has_own_network(container: Container) -> bool:
    return bool(addresses.assigned(json.loads(container.inspection)).keys() - {"podman"})


def outdated_file(
    service: Service, container: Container, declared: Declared, job_images: Iterable[str] = ()
) -> Reason | None:
    """The warning that `docker compose up` would undo an update to another tag, if it would."""
    if (
        not (service.follow and declared.image)
        or spec_of(service).override_file
        or same_tag(declared.image, container.version)
    ):
        return None
    edit = edit_by_hand(container, declared.image, [container.version, *job_images])
    return Note.EDIT_FILE_AFTER_WATCH.of(edit=edit)


def outdated_pin(service: Service, left: Container, restored: Container) -> str:
    """Return the warning that `docker compose up` would undo a rollback to another tag, or "".

    A person may have followed the warning of `outdated_file` since the files were read.
    """
    files = ", ".join(files_of(restored))
    if not (service.follow and files) or spec_of(service).override_file or same_tag(left.version, restored.version):
        return ""
    return f"make sure that {files} names the tag {unpinned(restored.version)} again, or docker compose up undoes it"


def _describe_jobs(
    service: Service, container: Container, declared: Declared | None, endpoint: Endpoint
) -> tuple[str, str]:
    """Describe the jobs that a deploy would run, and the reason why it would skip another job."""
    found = awaited_jobs(container, declared, endpoint, follow=service.follow)
    names = [
        *(f"its job {name}" for name in found.runnable[:3]),
        *["its pre_start hook"] * bool(declared and declared.pre_start),
    ]
    return " and ".join(names), found.skipped


def _keeps_old_defaults(replicas: Sequence[Replica], declared: Declared | None, endpoint: Endpoint) -> bool:
    unresolved = declared is not None and bool(declared.problem)
    return unresolved and any(each.container.image_id in endpoint.uninspectable for each in replicas)


def _clone_loss_warning(service: Service, replicas: Sequence[Replica], declared: Declared | None) -> str:
    if (
        declared is None
        or not declared.problem
        or NUMBER not in replicas[0].container.labels
        or spec_of(service).trust_clone
    ):
        return ""
    if declared.problem.startswith(CHANGED):
        return _unapplied_edit(declared)
    lost = "hooks, inline configs and secrets outside /run/secrets would be lost"
    remedy = "to accept that, set trust_clone: true in its selector or docker block, or FLEET_TRUST_CLONE"
    return f"{declared.problem}, so any {lost}, and {_FOLLOWS} ({remedy})"


def _unapplied_edit(declared: Declared) -> str:
    """Return the reason for approval after an edit of the files. It names only what this service would lose."""
    problem = "its Compose file has changes that are not applied" if declared.problem == CHANGED else declared.problem
    has_extras = declared.skipped_hooks or declared.has_pre_start or declared.copied
    extras = " and without its hooks and inline configs" if has_extras else ""
    return f"{problem}: run `docker compose up -d`, or approve to update without them{extras}"
