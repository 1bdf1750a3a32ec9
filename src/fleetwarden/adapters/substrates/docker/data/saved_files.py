"""Save the files that a container has added outside its mounts, before its replacement deletes it.

They become a copy of their own, whose folder `1` stands for the container's root. They are not put into the new
container. Unless that has each of them with the same content, only a person removes the copy.
"""

import json
import math
import posixpath
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.client import helper_containers
from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError, Json
from fleetwarden.adapters.substrates.docker.data import archives, copier, snapshot_store
from fleetwarden.adapters.substrates.docker.data import snapshot_volumes as volumes
from fleetwarden.adapters.substrates.docker.data.places import within
from fleetwarden.adapters.substrates.docker.data.writable_layer import NOT_OFFERED, SEARCH_S
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import digest
from fleetwarden.domain.rollouts.snapshots import Occasion
from fleetwarden.domain.sentences import listed

_ADDED = 1
NAMED_MAX = 3
_DISPOSABLE = re.compile(
    r"^/(bin|boot|dev|lib\w*|proc|run|sbin|sys|package|command)(/|$)"
    r"|^/usr/(local/)?(bin|include|lib\w*|sbin|share/(ca-certificates|doc|fonts|man|tesseract[\w-]*))(/|$)"
    r"|^/var/(cache|lock|log|run|lib/(apt|dpkg|apk|rpm|nginx|systemd))(/|$)"
    r"|^/etc/(ssl/certs|services\.d|s6[\w-]*|cont-[\w.]+)(/|$)"
    r"|^/etc/(localtime|timezone|mtab|hosts|hostname|resolv\.conf|(passwd|group|g?shadow)-)$"
    r"|/(\.?te?mp|logs?|node_modules|site-packages|\.venv|\.npm|nssdb|[^/]*(?i:cache)[^/]*)(/|$)"
    r"|\.(log|pid|pyc|lock|sock|socket|tmp)$|_history$|/hsperfdata_|/celerybeat"
)


def applies(service: Service) -> bool:
    return service.rollout.snapshot is not None and not service.rollout.reversible


def added_paths(changes: Sequence[Json], mounts: Sequence[str]) -> list[str]:
    """Return the added files and folders that may be data. A folder stands for its content if all of that may."""
    added = sorted(each["Path"] for each in changes if each["Kind"] == _ADDED)
    unwanted = [each for each in added if _DISPOSABLE.search(each) or any(within(each, mount) for mount in mounts)]
    mixed = {parent for each in (*unwanted, *mounts) for parent in _parents(each)}
    whole = set(added).difference(unwanted, mixed)
    return [each for each in added if each in whole and whole.isdisjoint(_parents(each))]


def _parents(path: str) -> Iterator[str]:
    while (path := posixpath.dirname(path)) != "/":
        yield path


def save(operation: Operation, old: Container, new: Container) -> str:
    """Save the files of a stopped container. Return a note, or "" if its successor has them too. Raises EngineError."""
    engine, service = operation.engine, operation.call.service
    try:
        changes = engine.changes(old.id, SEARCH_S)
    except EngineError as error:
        if error.status in NOT_OFFERED:
            return ""
        raise
    paths = added_paths(changes, [each["Destination"] for each in json.loads(old.inspection)["Mounts"] or ()])
    folders = {parent for each in changes for parent in _parents(each["Path"])}
    if paths:
        engine.require_sources(old.id)
    paths = [each for each in paths if each in folders or engine.size_of_file(old.id, each)]
    if not paths:
        return ""
    snapshot = digest([operation.call.key, old.id])[-10:]
    size_kb = _store(operation, old, snapshot, paths)
    missing, changed = _compared(engine, old, new, paths)
    unreturned_files = (*missing, *changed)[:NAMED_MAX]
    facts = {"complete": True, "size_kb": size_kb, "unreturned": unreturned_files}
    operation.endpoint.state.record_copy(operation.spec.selector, snapshot, **facts)
    _remove_older(operation)
    if not (missing or changed):
        return ""
    command = f"fleetwarden snapshots export {service.name} {snapshot} | docker cp - {labels.replica_name(new.name)}:/"
    findings = {"lacks": missing, "has other content in": changed}
    found = " and ".join(f"{verb} {listed(each[:NAMED_MAX], len(each))}" for verb, each in findings.items() if each)
    return f"the new container {found}, which the old one had outside its volumes (to return them: {command})"


def unreturned(operation: Operation) -> str:
    """Return a note on the latest saved files that no container has had since, or ""."""
    spec, name = operation.spec, operation.call.service.name
    with suppress(EngineError):  # the copy stays, and `snapshots list` shows it
        for snapshot in volumes.snapshots(operation.engine, spec):
            if files := operation.endpoint.state.copy_facts(spec.selector, snapshot.id).unreturned:
                what = f"files that an earlier container had outside its volumes, such as {listed(files)}"
                return f"it has not put back {what} (see fleetwarden snapshots export {name} {snapshot.id})"
    return ""


def _compared(engine: Engine, old: Container, new: Container, paths: Sequence[str]) -> tuple[list[str], list[str]]:
    """Return the old container's files at or below these paths that the new one lacks, and those that differ there."""
    before, after = dict[str, bytes](), dict[str, bytes]()
    for path in paths:
        before |= archives.digests_of(engine, old.id, path)
        if engine.size_of_file(new.id, path) is not None:
            after |= archives.digests_of(engine, new.id, path)
    changed = [path for path, content in before.items() if after.get(path, content) != content]
    return sorted(before.keys() - after.keys()), sorted(changed)


def _store(operation: Operation, old: Container, snapshot: str, paths: Sequence[str]) -> int:
    """Copy the paths into a new snapshot, and return its size in kB."""
    engine, block = operation.engine, operation.call.service.rollout.snapshot
    image = (block and block.image) or helper_containers.helper_image(engine)
    described = volumes.new_snapshot(snapshot, old.revision, ["/"], operation.endpoint.clock.now(), Occasion.FILES)
    store = snapshot_store.ensure_store(engine)
    operation.endpoint.state.record_copy(operation.spec.selector, snapshot, complete=False)
    operation.write("/volumes/create", volumes.description(described, operation.spec, ["/"], copier.Sharing(), store))
    size = 0

    def archive() -> Iterator[bytes]:
        nonlocal size
        for path in paths:
            for chunk in archives.members_of(engine, old.id, path, f"{snapshot}/1{path}"):
                size += len(chunk)
                yield chunk
        yield archives.END

    request = copier.copier_request(image, "remove", copier.Job(), {"store": snapshot_store.STORE})
    with helper_containers.started(engine, f"fleetwarden-save-{snapshot}", request, start=False) as helper:
        engine.upload(helper, f"{copier.ROOT}/store", filter(None, archive()))
    return math.ceil(size / 1024)


def _remove_older(operation: Operation) -> None:
    """Keep the latest copies, and those with files that exist nowhere else."""
    endpoint, selector, block = operation.endpoint, operation.spec.selector, operation.call.service.rollout.snapshot
    assert block is not None
    own = (each for each in volumes.snapshots(operation.engine, operation.spec) if each.occasion is Occasion.FILES)
    older = [each for each in own if not volumes.has_unique_writes(endpoint, selector, each)][block.keep :]
    for snapshot in older:
        volumes.remove(endpoint, selector, snapshot, block.image)
