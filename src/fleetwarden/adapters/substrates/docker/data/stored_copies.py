"""Take, compare, list and export the copies of one service outside a rollout."""

import posixpath
from collections.abc import Iterator, Sequence
from contextlib import suppress
from threading import Thread

import msgspec

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.client import helper_containers
from fleetwarden.adapters.substrates.docker.client.engine import READ_TIMEOUT_S, EngineError, Json
from fleetwarden.adapters.substrates.docker.data import archives, copier, snapshot_store
from fleetwarden.adapters.substrates.docker.data import snapshot_volumes as volumes
from fleetwarden.adapters.substrates.docker.data.places import folders_to_copy, within
from fleetwarden.adapters.substrates.docker.data.protection_facts import of_own_folders
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.spec import spec_of
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.adapters.substrates.docker.workloads.state import Vanished
from fleetwarden.domain.errors import NotFound, Refused
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.protection.record import Protection
from fleetwarden.domain.rollouts.snapshots import Listing, Occasion, Snapshot, StoredFile
from fleetwarden.domain.specs.rollout import SnapshotBlock

COMPARE_S, LIST_S, TAKE_S = 20.0, 60.0, 86_400.0
LISTED_MAX = 1_000


class StoredCopies:
    """Its methods raise EngineError if the engine or a helper fails."""

    def __init__(self, endpoint: Endpoint, service: Service) -> None:
        self._endpoint, self._engine, self._spec = endpoint, endpoint.engine, spec_of(service)
        self._service, self._block = service, service.rollout.snapshot or SnapshotBlock()

    def _image(self) -> str:
        return self._block.image or helper_containers.helper_image(self._engine)

    def _replicas(self) -> Sequence[Replica]:
        if not (replicas := self._endpoint.replicas_of(self._spec)):
            raise NotFound(self._endpoint.not_found(self._spec))
        return replicas

    def _volume(self, snapshot: str) -> Json:
        if (volume := self._engine.find(f"/volumes/{volumes.volume_name(snapshot)}")) is None:
            raise NotFound(f"{self._service.name} has no snapshot {snapshot!r}")
        return volume

    def take(self, snapshot: str) -> None:
        """Begin a copy beside the running service. Raises Refused if it has no data."""
        request, record = self._prepare(snapshot, Occasion.REQUEST)
        Thread(target=self._take, args=(snapshot, request, record), name="docker-copy", daemon=True).start()

    def take_after_crash(self, snapshot: str, crash: Vanished) -> None:
        """Copy the data of a container that has exited, and wait for that. Raises Refused if it has no data."""
        request, record = self._prepare(snapshot, Occasion.CRASH)
        self._endpoint.state.record_copy(self._spec.selector, snapshot, crash=crash)
        self._take(snapshot, request, record)

    def remove(self, snapshot: str) -> None:
        for stored in volumes.snapshots(self._engine, self._spec):
            if stored.id == snapshot:
                volumes.remove(self._endpoint, self._spec.selector, stored, self._block.image)
        self._endpoint.state.forget_copies(self._spec.selector, [snapshot])

    def _prepare(self, snapshot: str, occasion: Occasion) -> tuple[Json, Protection]:
        """Create the volume of a copy, and return the request for its copier."""
        replicas = self._replicas()
        own, record = replicas[0].settled, of_own_folders(self._endpoint, self._service, replicas)
        if not (paths := folders_to_copy(own, record.paths)):
            raise Refused(f"{self._service.name} has no volume or bind mount with data", code="no_data")
        sharing = copier.Sharing.of(record, declared=bool(self._block.paths))
        stored, store = volumes.all_snapshots(self._engine), snapshot_store.ensure_store(self._engine)
        job = copier.Job(
            target=f"store/{snapshot}",
            earlier=volumes.latest_folder(stored.get(self._spec.selector, ())),
            max_kb=self._block.max_mb * 1024,
            known=tuple(each.id for found in stored.values() for each in found),
        )
        mounted, folders = {"store": snapshot_store.STORE}, copier.folders_of(own, paths)
        request = copier.copier_request(self._image(), "take", job, mounted, folders, sharing)
        request["Labels"][labels.ACTION] = snapshot
        described = volumes.new_snapshot(snapshot, own.revision, paths, self._endpoint.clock.now(), occasion)
        self._endpoint.state.record_copy(self._spec.selector, snapshot, complete=False)
        body = volumes.description(described, self._spec, paths, sharing, store)
        self._engine.write("POST", "/volumes/create", body, {}, READ_TIMEOUT_S)
        return request, record

    def _take(self, snapshot: str, request: Json, record: Protection) -> None:
        state, selector = self._endpoint.state, self._spec.selector
        try:  # as a check, it counts as no writer of the data
            report = copier.Report.of(snapshot_store.run_copier(self._engine, f"check-{snapshot}", request, TAKE_S))
        except EngineError as error:
            state.record_copy(selector, snapshot, failure=str(error))
        else:
            left_out = record.with_findings(report.left_out).without_copy
            state.record_copy(selector, snapshot, complete=True, size_kb=report.copied, left_out=left_out)

    def free_room(self, snapshots: Sequence[str]) -> str:
        """Give back the disk space that these copies hold for their restores. If that fails, a later copy does it."""
        for snapshot in snapshots:
            self._endpoint.state.record_copy(self._spec.selector, snapshot, room_until=0)
        with suppress(EngineError):
            snapshot_store.free_room(self._engine, snapshots, self._block.image)
        return ""

    def harmless_changes(self, snapshot: str) -> tuple[str, ...] | None:
        """See `SnapshotKeeper`. A snapshot that has a server's data is never known to equal that data."""
        with suppress(EngineError, NotFound, Refused):
            own, volume = self._replicas()[0].settled, self._volume(snapshot)
            source, mounted = snapshot_store.place_of(volume, "from")
            folders = copier.folders_of(own, volumes.folders_in(volume, own, ()))
            job, sharing = copier.Job(source=source), volumes.sharing_in(volume)
            request = copier.copier_request(self._image(), "compare", job, mounted, folders, sharing)
            facts = snapshot_store.run_copier(self._engine, f"compare-{snapshot}", request, COMPARE_S)
            report = copier.Report.of(facts)
            return (*report.changed, *report.spared) if folders and report.differing == 0 else None
        return None

    def _folders(self, snapshot: Snapshot) -> Sequence[str]:
        return volumes.recorded_folders(self._volume(snapshot.id)) or snapshot.paths

    def _parts(self, snapshot: Snapshot, path: str) -> list[tuple[str, str]]:
        """Return what a path of the service stands for: pairs of a path in the copy and the service's name for it."""
        folders = list(enumerate(self._folders(snapshot), 1))
        around = [(number, folder) for number, folder in folders if within(path, folder)]
        parts = [(str(number), folder) for number, folder in folders if within(folder, path) and folder != path]
        if around:
            number, folder = max(around, key=lambda each: len(each[1]))
            parts.insert(0, (posixpath.normpath(f"{number}/{posixpath.relpath(path, folder)}"), path))
        if not parts:
            raise NotFound(f"the snapshot {snapshot.id} has no {path}", hint=f"it has {', '.join(snapshot.paths)}")
        return parts

    def files(self, snapshot: Snapshot, path: str) -> Listing:
        """List a folder of a copy. Above the copy's own folders, those are listed. Raises NotFound."""
        parts = self._parts(snapshot, path)
        if parts[0][1] != path:
            folders = tuple(StoredFile(path=name, kind="folder", modified_at=snapshot.at) for _, name in parts)
            return Listing(files=folders, total=len(folders))
        source, mounted = snapshot_store.place_of(self._volume(snapshot.id), "from")
        job = copier.Job(source=source, path=parts[0][0], limit=LISTED_MAX)
        request = copier.copier_request(self._image(), "listing", job, mounted)
        facts = snapshot_store.run_copier(self._engine, f"list-{snapshot.id}-{self._unique()}", request, LIST_S)
        if "entries" not in facts:
            raise NotFound(f"the snapshot {snapshot.id} has no {path}")
        named = [each | {"path": posixpath.normpath(posixpath.join(path, each["name"]))} for each in facts["entries"]]
        return Listing(files=msgspec.convert(named, tuple[StoredFile, ...]), total=facts["total"])

    def export(self, snapshot: Snapshot, path: str) -> Iterator[bytes]:
        """Return a path of a copy as a tar stream, whose names are the service's without the first slash."""
        self.files(snapshot, path)  # so that a wrong path fails before the stream begins, and no link is followed
        source, mounted = snapshot_store.place_of(self._volume(snapshot.id), "from")
        request, parts = (
            copier.copier_request(self._image(), "remove", copier.Job(), mounted),
            self._parts(snapshot, path),
        )
        if path == "/" == parts[0][1]:  # an archive must not set the owner and mode of the root
            parts = [(f"1{each.path}", each.path) for each in self.files(snapshot, path).files]

        def stream() -> Iterator[bytes]:
            name = f"fleetwarden-export-{snapshot.id}-{self._unique()}"
            with helper_containers.started(self._engine, name, request, start=False) as helper:
                for stored, own in parts:
                    yield from archives.members_of(self._engine, helper, f"{copier.ROOT}/{source}/{stored}", own[1:])
            yield archives.END

        return stream()

    def _unique(self) -> str:
        return f"{self._endpoint.clock.now():x}"
