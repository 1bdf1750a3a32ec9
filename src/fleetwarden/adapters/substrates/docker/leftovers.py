"""Find what a plane has left on an engine, and how to remove each thing. No plane may run meanwhile."""

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.client import helper_containers
from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError, Json
from fleetwarden.adapters.substrates.docker.data import copier, snapshot_store, snapshot_volumes
from fleetwarden.adapters.substrates.docker.revisions.kept_images import FORMER_REPOSITORY, REPOSITORY
from fleetwarden.adapters.substrates.docker.workloads import start_lock
from fleetwarden.adapters.substrates.docker.workloads.state import EndpointState
from fleetwarden.domain.errors import NotFound, Refused
from fleetwarden.domain.identifiers import digest, rfc3339
from fleetwarden.domain.rollouts.snapshots import Occasion, Snapshot

WRITE_S = 600.0
FOLDERS_MAX = 100_000
_HELPER_ROLES = ("copier", "locator", "probe")
_UNLABELLED_HELPER = re.compile(
    r"fleetwarden-(placeholder-[0-9a-f]{12}-\d+|image-of-[0-9a-f]{12}|(check|copy|restore|locate)-[0-9a-f]{10})"
)
_UNIQUE_WRITES = "it may hold writes that exist nowhere else"


@dataclass(frozen=True, slots=True)
class Leftover:
    """One thing on the engine. `remove` raises EngineError, and must not be called if there is a `kept_because`."""

    kind: str
    name: str
    remove: Callable[[], object]
    detail: str = ""
    kept_because: str = ""


class _Copy(NamedTuple):
    """A copy of a workload's data. `snapshot` is None for a folder of the store whose volume is gone."""

    id: str
    selector: str
    snapshot: Snapshot | None
    is_unique: bool


class Leftovers:
    """Finds the things that a plane has left on one engine.

    `image` is the image in which helpers run, or "" for the default. `unrestored` has the ids of the snapshots whose
    restore has not succeeded, or is None without a store.
    """

    def __init__(
        self, engine: Engine, state: EndpointState, unrestored: Collection[str] | None, image: str = ""
    ) -> None:
        self._engine, self._state, self._unrestored, self._image = engine, state, unrestored, image

    def find(self, named: Collection[str] = ()) -> list[Leftover]:
        """Return the leftovers in the order of their removal. `named` are the copies to remove in any case.

        Raises Refused during an update, NotFound for an unknown copy, or EngineError.
        """
        containers = self._containers()
        _require_no_update(containers)
        copies = self._find_copies(containers)
        if unknown := sorted(set(named) - {each.id for each in copies}):
            raise NotFound(f"the engine has no snapshot {', '.join(unknown)}", hint="nothing was removed")
        kept = [each for each in copies if each.is_unique and each.id not in named]
        own = [each for each in containers if _is_helper(each)]
        users = [each for each in containers if not _is_helper(each)]
        return [
            *(Leftover("helper container", _name(each), partial(self._remove_helper, each)) for each in own),
            *(leftover for each in users for leftover in self._restrictions(each)),
            *(self._copy_leftover(each, is_kept=each in kept) for each in copies),
            *self._store(kept),
            *self._leftover_tags(users, kept),
        ]

    def _delete(self, path: str, **query: object) -> None:
        try:
            self._engine.write("DELETE", path, None, query, WRITE_S)
        except EngineError as error:
            if error.status != 404:
                raise

    def _post(self, path: str, body: Json) -> None:
        self._engine.write("POST", path, body, {}, WRITE_S)

    # Containers

    def _containers(self) -> list[Json]:
        listed = self._engine.get("/containers/json", all=1)
        return list(filter(None, (self._engine.find(f"/containers/{each['Id']}/json") for each in listed)))

    def _remove_helper(self, helper: Json) -> None:
        self._delete(f"/containers/{helper['Id']}", v=1, force=1)

    def _restrictions(self, container: Json) -> Iterator[Leftover]:
        """Yield what an update has changed on a user's container."""
        name, path = _name(container), f"/containers/{container['Id']}"
        if start_lock.LOCKED in start_lock.without_lock(container):
            body = {"Container": container["Id"], "Force": True}
            yield Leftover("start lock", name, partial(self._post, f"/networks/{start_lock.NETWORK}/disconnect", body))
        if (recorded := self._state.history(container["Id"]).restart_policy) is not None:
            declared = {"Name": recorded[0] or "no", "MaximumRetryCount": recorded[1]}
            if declared != container["HostConfig"]["RestartPolicy"]:
                restore = partial(self._post, f"{path}/update", {"RestartPolicy": declared})
                yield Leftover("changed restart policy", name, restore, f"returns to {declared['Name']}")

    # Copies

    def _find_copies(self, containers: Sequence[Json]) -> list[_Copy]:
        """List the data copies, and mark those whose content may exist nowhere else as unique.

        The latest copy of a workload without a container is unique, since a prune may have taken its data too.
        """
        specs = (labels.specs_of(_name(each), each["Config"].get("Labels") or {}) for each in containers)
        existing = {spec.selector for found in specs for spec in found}
        found = [
            _Copy(
                each.id,
                selector,
                each,
                self._is_unique(selector, each) or (selector not in existing and each is own[0]),
            )
            for selector, own in sorted(snapshot_volumes.all_snapshots(self._engine).items())
            for each in own
        ]
        without_volume = sorted(set(self._stored_folders()) - {each.id for each in found})
        return [*found, *(_Copy(each, "", None, is_unique=True) for each in without_volume)]

    def _is_unique(self, selector: str, snapshot: Snapshot) -> bool:
        """Whether a snapshot may contain data that exists nowhere else.

        Only the plane's record shows that the service has a copy's content, and another plane's copies have no record.
        """
        if snapshot.occasion in (Occasion.RESTORE, Occasion.REQUEST, Occasion.CRASH):
            return True
        if self._unrestored is None or not self._state.knows_copy(selector, snapshot.id):
            return True
        return snapshot.id in self._unrestored or bool(self._state.copy_facts(selector, snapshot.id).unreturned)

    def _stored_folders(self) -> list[str]:
        if self._engine.find(f"/volumes/{snapshot_store.STORE}") is None:
            return []
        image, job = (
            self._image or helper_containers.helper_image(self._engine),
            copier.Job(source="from", path=".", limit=FOLDERS_MAX),
        )
        request = copier.copier_request(image, "listing", job, {"from": snapshot_store.STORE})
        facts = snapshot_store.run_copier(self._engine, "list-store", request, WRITE_S)
        if "entries" not in facts:
            raise EngineError(f"cannot list the volume {snapshot_store.STORE}: the engine returns no output of helpers")
        return [each["name"] for each in facts["entries"] if each["kind"] == "folder"]

    def _copy_leftover(self, copy: _Copy, *, is_kept: bool) -> Leftover:
        detail = f"a folder in the volume {snapshot_store.STORE}"
        if copy.snapshot is not None:
            detail = f"{copy.selector}, {rfc3339(copy.snapshot.at)[:19]}Z"
        return Leftover("snapshot", copy.id, partial(self._remove_copy, copy), detail, _UNIQUE_WRITES * is_kept)

    def _remove_copy(self, copy: _Copy) -> None:
        """Remove a copy's volume and then its files.

        The volume goes first, because the engine refuses to remove it while a container uses the copy.
        """
        if copy.snapshot is not None:
            self._delete(f"/volumes/{copy.snapshot.volume}")
        snapshot_store.remove_files(self._engine, [copy.id], self._image)

    def _store(self, kept: Sequence[_Copy]) -> Iterator[Leftover]:
        if self._engine.find(f"/volumes/{snapshot_store.STORE}") is not None:
            reason = "it has the files of snapshots" if kept else ""
            yield Leftover("volume", snapshot_store.STORE, self._remove_store, kept_because=reason)

    def _remove_store(self) -> None:
        if left := self._stored_folders():
            raise EngineError(f"it still has the files of {', '.join(left)}")
        self._delete(f"/volumes/{snapshot_store.STORE}")

    # Images

    def _leftover_tags(self, containers: Sequence[Json], kept: Sequence[_Copy]) -> Iterator[Leftover]:
        """Yield the image tags that the plane has added.

        The engine deletes an image with its last tag, so that tag stays while something needs the image.
        """
        users = {each["Image"].removeprefix("sha256:"): _name(each) for each in containers}
        for image in self._engine.get("/images/json"):
            tags = sorted(image.get("RepoTags") or ())
            user = "" if not all(map(_kind_of, tags)) else users.get(image["Id"].removeprefix("sha256:"), "")
            for tag in filter(_kind_of, tags):
                if user:
                    reason = f"{user} uses this image, which has no other name"
                elif any(f"-{digest(each.selector)[-6:]}" in tag for each in kept):
                    reason = "you may need this image to read a snapshot"
                else:
                    reason = ""
                yield Leftover(_kind_of(tag), tag, partial(self._delete, f"/images/{tag}"), kept_because=reason)


def _kind_of(tag: str) -> str:
    """Return "" for a tag that is not the plane's."""
    kinds = {REPOSITORY: "rollback tag", FORMER_REPOSITORY: "rollback tag", helper_containers.IMAGES: "helper image"}
    return kinds.get(tag.rpartition(":")[0], "")


def _name(container: Json) -> str:
    return str(container["Name"]).removeprefix("/")


def _labels(container: Json) -> Json:
    return container["Config"].get("Labels") or {}


def _is_helper(container: Json) -> bool:
    found, name = _labels(container), _name(container)
    if not name.startswith("fleetwarden-") or labels.PROTECTED not in found:
        return False
    return found.get(labels.HELPER) in _HELPER_ROLES or _UNLABELLED_HELPER.fullmatch(name) is not None


def _require_no_update(containers: Sequence[Json]) -> None:
    """Raise Refused if an update is unfinished or a helper is still copying data.

    Without its lock, an old container could run beside its successor, or on half of a restore.
    """
    for each in containers:
        name = _name(each)
        if name.endswith((labels.NEW, labels.OLD)):
            hint = (
                "start the plane and let it finish, or remove the container that you do not want and rename the other"
            )
            raise Refused(f"an update is unfinished: {name} exists", code="unfinished_update", hint=hint)
        if _is_helper(each) and _labels(each).get(labels.HELPER) == "copier" and each["State"]["Running"]:
            raise Refused(f"{name} is still copying data", code="unfinished_update", hint="wait until it has ended")
