"""List, take, read and remove the stored copies of a service's data. A restore is a rollback."""

import posixpath
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress

from fleetwarden.app.auth.commands import CommandGate
from fleetwarden.app.auth.identity import Caller, Forbidden, Role, require
from fleetwarden.app.responses import snapshots as responses
from fleetwarden.app.updates.protection import ProtectionOperations
from fleetwarden.controllers.state.snapshots import needed_snapshots, unrestored_snapshots
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import Conflict, NotFound, Refused, Retryable
from fleetwarden.domain.fleet import Fleet, Mode, Service
from fleetwarden.domain.identifiers import digest, rfc3339
from fleetwarden.domain.policy.commands import mode_refusal, removal_command
from fleetwarden.domain.releases.versions import SNAPSHOT
from fleetwarden.domain.rollouts.snapshots import Snapshot
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.substrates import SnapshotKeeper


class SnapshotOperations:
    """Raises Forbidden, Refused, NotFound, Conflict, or Retryable if the engine fails."""

    def __init__(
        self,
        store: Store,
        fleet: Callable[[], Fleet],
        keeper_of: Callable[[Service], SnapshotKeeper | None],
        rules: CommandGate,
        protection: ProtectionOperations,
    ) -> None:
        self._store = store
        self._fleet, self._keeper_of, self._rules, self._protection = fleet, keeper_of, rules, protection

    def list(self, caller: Caller, name: str) -> responses.Snapshots:
        service = self._service(caller, name, Role.VIEWER)
        items = self._items(service)
        return {"service": name, "items": [*items], "next_update": self._protection.of(service, fresh=True)}

    def _items(self, service: Service) -> Sequence[responses.Snapshot]:
        is_container = service.capabilities.stepped and service.capabilities.adopts
        found = self._keeper(service).snapshots(service) if is_container else ()
        unrestored = self._store.read(unrestored_snapshots) if found else ()
        return [_snapshot_view(each, is_unrestored=each.id in unrestored) for each in found]

    def keeps(self, name: str) -> bool:
        """Whether this plane can keep copies of the service's data."""
        service = self._fleet().services.get(name)
        return service is not None and self._keeper_of(service) is not None

    def by_service(self, caller: Caller, *names: str) -> Mapping[str, Sequence[responses.Snapshot]]:
        """Return the snapshots of these services, or of all. A service whose engine cannot be read is left out."""
        services, found = self._fleet().services, {}
        for name in names or services:
            if name in services and services[name].capabilities.adopts:
                with suppress(Conflict, Forbidden, Retryable):
                    found[name] = self._items(self._service(caller, name, Role.VIEWER))
        return found

    def remove(self, caller: Caller, name: str, snapshot: str) -> responses.Snapshots:
        """Remove a snapshot. The removal is recorded first, so that a crash cannot hide it."""
        service, command = self._service(caller, name, Role.OPERATOR), removal_command(name)
        self._rules.require(caller, command)
        if message := mode_refusal(command, service.mode):
            raise Refused(message, code="observe_only", hint="set mode: live in the registry first")
        keeper = self._keeper(service)
        found = _find_snapshot(keeper, service, snapshot)

        def record(tx: Tx) -> None:
            if _is_needed(tx, name, found):
                message = f"a rollout or a requested rollback of {name} needs this snapshot"
                raise Conflict(message, code="target_busy", hint=f"fleetwarden rollout status {name}")
            _journal(tx, caller, name, snapshot, f"removed {_named(name, found)}")

        self._rules.run("snapshot_removal", caller, lambda _: [command], record)
        keeper.remove_snapshot(service, found)
        return self.list(caller, name)

    def take(self, caller: Caller, name: str) -> responses.TakenSnapshot:
        """Begin a copy of a running service's data. It changes nothing of the service, so policy does not judge it."""
        service = self._service(caller, name, Role.OPERATOR)
        if service.mode is not Mode.LIVE:
            raise Refused(f"the mode of {name} is {service.mode}", code="observe_only", hint="set mode: live first")
        keeper = self._keeper(service)

        def record(tx: Tx) -> str:
            if tx.outbox.rollout_of(name) is not None:
                raise Conflict(f"{name} is being rolled out", code="target_busy", hint="try again after that")
            snapshot = digest([name, tx.now()])[-10:]
            _journal(tx, caller, name, snapshot, f"started a copy of {name}")
            return snapshot

        snapshot = self._rules.run("snapshot_taken", caller, lambda _: [], record)
        keeper.take_snapshot(service, snapshot)
        return {"service": name, "id": snapshot}

    def files(self, caller: Caller, name: str, snapshot: str, path: str) -> responses.SnapshotFiles:
        keeper, service, found, path = self._authorise_read(caller, name, snapshot, path, "a listing")
        listing = keeper.snapshot_files(service, found, path)
        items: Sequence[responses.SnapshotFile] = [
            {
                "path": each.path,
                "kind": each.kind,
                "size_bytes": each.size,
                "modified_at": rfc3339(each.modified_at) or "",
            }
            for each in listing.files
        ]
        return {"items": [*items], "total": listing.total}

    def export(self, caller: Caller, name: str, snapshot: str, path: str) -> Iterator[bytes]:
        keeper, service, found, path = self._authorise_read(caller, name, snapshot, path, "an export")
        return keeper.export_snapshot(service, found, path)

    def _authorise_read(
        self, caller: Caller, name: str, snapshot: str, path: str, reading: str
    ) -> tuple[SnapshotKeeper, Service, Snapshot, str]:
        """Check and record an administrator's request to read a copy, which has the service's secrets too."""
        service = self._service(caller, name, Role.ADMIN)
        keeper, path = self._keeper(service), posixpath.normpath("/" + path.lstrip("/"))
        if not (found := _find_snapshot(keeper, service, snapshot)).complete:
            raise Conflict(f"the snapshot {snapshot} is incomplete", hint=f"fleetwarden snapshots list {name}")
        deed = f"requested {reading} of {'' if path == '/' else f'{path} in '}{_named(name, found)}"
        self._rules.run("snapshot_read", caller, lambda _: [], lambda tx: _journal(tx, caller, name, snapshot, deed))
        return keeper, service, found, path

    def _service(self, caller: Caller, name: str, role: Role) -> Service:
        service = self._fleet().services.get(name)
        require(caller, role, "" if service is None else service.group)
        if service is None:
            raise NotFound(f"no service {name!r} in the registry")
        return service

    def _keeper(self, service: Service) -> SnapshotKeeper:
        if (keeper := self._keeper_of(service)) is None:
            reason = "they are for containers, on the plane of their host"
            raise Conflict(f"this plane keeps no snapshots of {service.name}: {reason}", code="not_served")
        return keeper


def _find_snapshot(keeper: SnapshotKeeper, service: Service, snapshot: str) -> Snapshot:
    if (found := next((each for each in keeper.snapshots(service) if each.id == snapshot), None)) is None:
        raise NotFound(
            f"{service.name} has no snapshot {snapshot!r}", hint=f"fleetwarden snapshots list {service.name}"
        )
    return found


def _named(service: str, snapshot: Snapshot) -> str:
    return f"the copy of {service} from {rfc3339(snapshot.at)}"


def _journal(tx: Tx, caller: Caller, name: str, snapshot: str, deed: str) -> None:
    summary, detail = f"{caller.person} {deed}", {"snapshot": snapshot}
    tx.journal.write(topic="snapshot", actor=caller.person, subject=name, summary=summary, detail=detail)


def _is_needed(tx: Tx, name: str, snapshot: Snapshot) -> bool:
    """Whether a rollout or a requested rollback needs this snapshot. Other snapshots may go, to make room."""
    if tx.outbox.rollout_of(name) is not None and snapshot.id in needed_snapshots(tx):
        return True
    return any(each.request.params.get(SNAPSHOT) == snapshot.id for each in tx.approvals.open_of(name, Kind.ROLLBACK))


def _snapshot_view(snapshot: Snapshot, *, is_unrestored: bool) -> responses.Snapshot:
    return {
        "id": snapshot.id,
        "at": rfc3339(snapshot.at) or "",
        "version": snapshot.version,
        "definition": snapshot.definition,
        "paths": list(snapshot.paths),
        "replaced": snapshot.replaced,
        "volume": snapshot.volume,
        "size_bytes": None if snapshot.size_kb is None else snapshot.size_kb * 1024,
        "complete": snapshot.complete,
        "unique_writes": snapshot.unique_writes or is_unrestored,
        "occasion": snapshot.occasion.value,
        "left_out": snapshot.without_copy,
        "failure": snapshot.failure,
    }
