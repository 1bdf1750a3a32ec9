"""Read from the state files of 0.6.0 and earlier what the store now holds: stopped databases, locks and restores."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import msgspec
from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.workloads.state import EndpointState
from fleetwarden.domain.actions import OutboxRecord
from fleetwarden.domain.lifecycles import CompanionState
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.rollout_state import Rollout, StoppedContainer, Task, Verb
from fleetwarden.domain.rollouts.snapshots import snapshot_id
from fleetwarden.domain.rollouts.stops import companions_of


class _Companion(msgspec.Struct):
    release: str  # the id of its application's release, or the key of the action
    ports: tuple[int, ...] = ()
    paused: bool = False
    stays_stopped: bool = False
    addresses: Mapping[str, str] = {}


class _History(msgspec.Struct):
    companion: _Companion | None = None


class _Copy(msgspec.Struct):
    unrestored: bool = False
    locked: tuple[str, ...] = ()


class EarlierState(msgspec.Struct):
    """The parts of an older state file that the store now keeps."""

    containers: dict[str, _History] = {}
    copies: dict[str, dict[str, _Copy]] = {}  # by selector and the id of a snapshot

    @property
    def _copies(self) -> dict[str, _Copy]:
        return {snapshot: facts for own in self.copies.values() for snapshot, facts in own.items()}

    @property
    def is_empty(self) -> bool:
        has_companions = any(each.companion for each in self.containers.values())
        return not (has_companions or any(each.unrestored or each.locked for each in self._copies.values()))

    @property
    def unrestored(self) -> list[str]:
        """The ids of the snapshots whose restore has begun and not succeeded."""
        return [snapshot for snapshot, facts in self._copies.items() if facts.unrestored]

    def added_to(self, record: OutboxRecord, rollout: Rollout) -> Rollout:
        """Return the action's rollout with the containers that it has locked, and the databases that it has stopped."""
        restores = (snapshot_id(key, Task.RESTORE) for key in (record.key, f"{record.key} back"))
        locked = {each for snapshot in restores for each in self._copies.get(snapshot, _Copy()).locked}
        rollout = replace(rollout, locked=tuple(sorted({*rollout.locked, *locked})))
        if Verb.STOP_DATABASES not in rollout.begun_at or companions_of(rollout):
            return rollout
        application = application_of(record.request)
        release = record.key if application is None else application.id
        found = ((container, history.companion) for container, history in self.containers.items())
        own = {container: each for container, each in found if each is not None and each.release == release}
        companions = {
            container: StoppedContainer(
                name=container[:12],
                is_companion=True,
                was_running=not each.stays_stopped,
                addresses=each.addresses,
                ports=each.ports,
            )
            for container, each in own.items()
        }
        state = CompanionState.STOPPED if any(each.paused for each in own.values()) else CompanionState.RUNNING
        return replace(rollout, containers={**rollout.containers, **companions}, companions=state)


@contextmanager
def taken_from(file: Path) -> Iterator[EarlierState]:
    """Yield those parts of a file, and then save the file without them. A file that cannot be read has none."""
    try:
        earlier = msgspec.json.decode(file.read_bytes(), type=EarlierState)
    except OSError, ValueError, msgspec.DecodeError:
        earlier = EarlierState()
    yield earlier
    if not earlier.is_empty:
        EndpointState(file).rewrite()
