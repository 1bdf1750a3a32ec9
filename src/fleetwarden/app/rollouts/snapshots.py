"""List and remove the stored copies of a service's data. A restore is a rollback, and takes the path of any action."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress

from fleetwarden.app.auth.commands import CommandGate
from fleetwarden.app.auth.identity import Caller, Forbidden, Role, require
from fleetwarden.app.responses import snapshots as responses
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import Conflict, NotFound, Refused, Retryable
from fleetwarden.domain.fleet import Fleet, Service
from fleetwarden.domain.identifiers import rfc3339
from fleetwarden.domain.policy.commands import mode_refusal, removal_command
from fleetwarden.domain.rollout_state import Task
from fleetwarden.domain.rollouts.snapshots import Snapshot, snapshot_id
from fleetwarden.domain.rollouts.versions import SNAPSHOT
from fleetwarden.ports.stores import Tx
from fleetwarden.ports.substrates import SnapshotKeeper

__all__ = ["SnapshotOperations"]


class SnapshotOperations:
    """Lists and removes snapshots. Raises Forbidden, Refused, NotFound, Conflict, or Retryable if the engine fails."""

    def __init__(
        self, fleet: Callable[[], Fleet], keeper_of: Callable[[Service], SnapshotKeeper | None], rules: CommandGate
    ) -> None:
        self._fleet, self._keeper_of, self._rules = fleet, keeper_of, rules

    def list(self, caller: Caller, name: str) -> responses.Snapshots:
        service = self._service(caller, name, Role.VIEWER)
        is_container = service.capabilities.stepped and service.capabilities.adopts
        stored = self._keeper(service).snapshots(service) if is_container else ()
        return {"service": name, "items": [_item(each) for each in stored]}

    def by_service(self, caller: Caller, *names: str) -> Mapping[str, Sequence[responses.Snapshot]]:
        """Return the snapshots of these services, or of all. A service whose engine cannot be read is left out."""
        services, found = self._fleet().services, {}
        for name in names or services:
            if name in services and services[name].rollout.snapshot is not None:
                with suppress(Conflict, Forbidden, Retryable):
                    found[name] = self.list(caller, name)["items"]
        return found

    def remove(self, caller: Caller, name: str, snapshot: str) -> responses.Snapshots:
        """Remove a snapshot. The removal is recorded first, so that a crash cannot hide it."""
        service, command = self._service(caller, name, Role.OPERATOR), removal_command(name)
        self._rules.require(caller, command)
        if message := mode_refusal(command, service.mode):
            raise Refused(message, code="observe_only", hint="set mode: live in the registry first")
        keeper = self._keeper(service)
        if (found := next((each for each in keeper.snapshots(service) if each.id == snapshot), None)) is None:
            raise NotFound(f"{name} has no snapshot {snapshot!r}", hint=f"fleetwarden snapshots list {name}")

        def record(tx: Tx) -> None:
            if _is_needed(tx, name, found):
                message = f"a rollout or a requested rollback of {name} needs this snapshot"
                raise Conflict(message, code="target_busy", hint=f"fleetwarden rollout status {name}")
            summary = f"{name}: remove the snapshot {snapshot} of {rfc3339(found.at)}"
            tx.journal.write(topic="snapshot", actor=caller.person, subject=name, summary=summary, detail={})

        self._rules.run("snapshot_removal", caller, lambda _: [command], record)
        keeper.remove_snapshot(service, found)
        return self.list(caller, name)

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


def _is_needed(tx: Tx, name: str, snapshot: Snapshot) -> bool:
    """Whether a rollout or a requested rollback needs this snapshot. Other snapshots may go, to make room."""
    requests = [each.request for each in tx.approvals.open_of(name, Kind.ROLLBACK)]
    if (record := tx.outbox.rollout_of(name)) is not None and record.rollout is not None:
        if snapshot.id in (*record.rollout.spared, *(snapshot_id(record.key, task) for task in Task)):
            return True
        requests.append(record.request)
    return any(each.params.get(SNAPSHOT) == snapshot.id for each in requests)


def _item(snapshot: Snapshot) -> responses.Snapshot:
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
        "unique_writes": snapshot.unique_writes,
    }
