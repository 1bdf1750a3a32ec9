"""Decide how an update protects each place that its application can write to."""

from collections.abc import Collection, Iterator, Sequence

from msgspec.structs import replace

from fleetwarden.domain.protection import names
from fleetwarden.domain.protection.facts import Facts
from fleetwarden.domain.protection.layout import Host, Mount, Role, Workload, within
from fleetwarden.domain.protection.record import Cause, Companion, Place, Protection, Treatment, place, server_name
from fleetwarden.domain.protection.servers import Servers

EXAMINED_MAX = 16


def protection(facts: Facts) -> Protection:
    """Return the record of one service. What its configuration alone does not show is marked as `found`."""
    record = _decided(facts)
    if not (facts.examined or facts.off_limits):
        return record
    foreseen = _decided(replace(facts, examined={}, off_limits=())).places
    return record.with_places(replace(each, found=True) for each in record.places if each not in foreseen)


def foreseen_protection(facts: Facts) -> Protection:
    """Return the record from before an examination, with the services that the examination may make companions."""
    record = protection(facts)
    known = {each.service for each in record.companions}
    suspects = {each.service for each in to_examine(facts) if each.project == facts.own.project} - known
    if not suspects:
        return record
    possible = _decided(replace(facts, known_servers=(*facts.known_servers, *suspects))).companions
    return replace(record, may_stop=tuple(each.name for each in possible if each.service not in known))


def to_examine(facts: Facts) -> list[Workload]:
    """Return the containers with data that a member is linked to, so that a probe looks into them.

    Any of them may be a server under an unknown name, or have a user that no configuration shows. A proxy is linked to
    the applications of other projects, which are no servers of its own.
    """
    servers = Servers(facts)
    near = [each for each in servers.linked if not facts.own.is_proxy or each.project == facts.own.project]
    near += servers.reachable
    found = [each for each in near if each.mounts and each.is_active and not each.in_host_network]
    return sorted(found, key=lambda each: each.project != facts.own.project)[:EXAMINED_MAX]


def _decided(facts: Facts) -> Protection:
    servers = Servers(facts)
    folders = [each for each in facts.own.mounts if not _is_host_tree(facts, each)]
    stopping = list(servers.companions)
    if facts.leads and facts.uncopied is None and not facts.declared:
        configured = replace(facts, aliases={})  # the companions are settled before any alias is known
        writers = [each for mount in folders for each, _ in _other_writers(configured, mount, facts.members)]
        stopping += servers.sharing_folders(writers)
    places = [*_places_of_mounts(facts, folders, (*facts.members, *stopping * facts.leads)), *servers.places]
    if not facts.leads:  # the first member's snapshot has the servers
        places, stopping = [replace(each, paths=()) if each.is_server else each for each in places], []
    if facts.is_led and facts.uncopied is not None:
        covered = {each.name for each in Servers(replace(facts, uncopied=None)).places if each.paths}
        places = [place(each.name) if each.name in covered else each for each in places]
    copied = {each.name for each in servers.places if each.paths}
    return Protection(
        places=tuple({each.name: each for each in places}.values()),
        companions=tuple(_as_companions(stopping, copied)),
        uncopied=facts.uncopied,
        backs_up=facts.backs_up,
    )


def _places_of_mounts(facts: Facts, folders: Sequence[Mount], stopping: Collection[Workload]) -> Iterator[Place]:
    """Yield a place for each writable mount. `folders` are those that are no trees of the host."""
    yield from (place(path, paths=(path,)) for path in facts.declared)
    first_names: dict[str, str] = {}  # by source
    for mount in sorted(facts.own.mounts, key=lambda each: each.destination):
        name = mount.destination
        if any(within(name, path) for path in facts.declared):
            continue
        if mount not in folders:
            yield place(name, Cause.HOST_TREE, mount.source)
        elif (facts.declared or facts.uncopied) and any(within(mount.source, by) for by in facts.copied_by_others):
            yield place(name)
        elif facts.declared:
            yield place(name, Cause.UNDECLARED)
        elif facts.uncopied is not None:
            yield place(name, facts.uncopied)
        elif first_names.setdefault(mount.source, name) != name:  # it is copied under its other name
            yield place(name)
        else:
            yield from _copied(mount, _other_writers(facts, mount, stopping))


def _copied(mount: Mount, writers: Sequence[tuple[Workload, str]]) -> Iterator[Place]:
    """Yield the place of a copied mount, and one for each part of it that another application can write to."""
    name = mount.destination
    sharer = next((each.name for each, part in writers if not part), "")
    yield place(name, Cause.SHARED_FOLDER if sharer else None, sharer, paths=(name,))
    yield from (place(f"{name}/{part}", Cause.SHARED_PART, each.name) for each, part in writers if part)


def _other_writers(facts: Facts, mount: Mount, stopping: Collection[Workload]) -> list[tuple[Workload, str]]:
    """Return who else can write to a mount, each with its part. A mount of a folder around it shares nothing."""
    found = facts.host.mounting(mount.source, facts.aliases)
    running = ((each, part) for each, part in found if each.is_active and each.role is not Role.HELPER)
    awaited = {(member.project, name) for member in facts.members for name in member.depends_on}
    return [
        (each, part)
        for each, part in running
        if each not in stopping and not (each.role is Role.JOB and (each.project, each.service) in awaited)
    ]


def _is_host_tree(facts: Facts, mount: Mount) -> bool:
    """Whether a bind mount is a tool's view of the host: a system folder, the engine's data, or Compose projects."""
    if mount.is_volume:
        return False
    if names.is_host_tree(mount.source) or facts.host.has_volumes_in(mount.source):
        return True
    own_folder = facts.own.project_folder
    is_in_own_project = bool(own_folder) and within(mount.source, own_folder)
    return bool(facts.host.projects_in(mount.source) - {own_folder, mount.source}) and not is_in_own_project


def _as_companions(stopping: Sequence[Workload], copied: Collection[str]) -> Iterator[Companion]:
    """Yield a companion for each stopping service. `copied` names the server places in the snapshot."""
    for service, each in sorted({each.service: each for each in stopping}.items()):
        yield Companion(
            service=service,
            name=each.service_name,
            selectors=each.selectors,
            is_server=server_name(service) in copied,
            image=each.image,
            image_id=each.image_id,
        )


def with_jobs(record: Protection, host: Host, own: Workload, jobs: Sequence[Workload]) -> Protection:
    """Return the record with the places that only the jobs of a release reach, as far as their settings show."""
    copied = [each for each in record.places if each.treatment is Treatment.COPIED]
    sources = [mount.source for mount in own.mounts if any(within(each.name, mount.destination) for each in copied)]
    known = {each.name for each in record.places}
    found: list[Place] = []
    for job in jobs:
        servers = Servers(Facts(host=host, own=job, members=(job,), uncopied=Cause.JOB)).places
        found += [place(each.name, Cause.JOB) for each in servers if each.name not in known]
        shares_folder = any(within(a.source, b) or within(b, a.source) for a in job.mounts for b in sources)
        if not (servers or shares_folder):
            found.append(place(f"what the job {job.service or job.name} changes", Cause.JOB))
    return record.with_places(found)
