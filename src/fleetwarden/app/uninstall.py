"""Remove a stopped plane from its Docker engine and from a shared store."""

import os
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass

from fleetwarden.adapters.substrates.docker.client.engine import Engine, require_sdk
from fleetwarden.adapters.substrates.docker.leftovers import Leftover as Leftover  # noqa: PLC0414 - for the CLI
from fleetwarden.adapters.substrates.docker.leftovers import Leftovers
from fleetwarden.adapters.substrates.docker.spec import LOCAL, DockerSpec
from fleetwarden.adapters.substrates.docker.workloads.state import EndpointState, state_file
from fleetwarden.adapters.system import SystemClock
from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.cluster import FOLDER_FILE
from fleetwarden.app.settings import Settings
from fleetwarden.app.storage.data_dir import Announcement, database_file, prepare_data_folder, running_plane
from fleetwarden.app.storage.docker_state import import_docker_state
from fleetwarden.app.storage.operations import Storage
from fleetwarden.controllers.cluster.retirement import retire
from fleetwarden.controllers.state.snapshots import unrestored_snapshots
from fleetwarden.domain.errors import Misconfigured, Refused
from fleetwarden.ports.stores import Store


@dataclass(frozen=True, slots=True)
class Installation:
    """The resources of a stopped plane. `store` is None if the plane has no store."""

    settings: Settings
    store: Store | None
    leftovers: Leftovers

    def shared_host(self) -> str:
        """Return this host's name if a shared store knows the host, or ""."""
        if self.store is None or database_file(self.settings) is not None:
            return ""
        hosts = [row.host for row in self.store.read(lambda tx: tx.hosts.all())]
        return self.settings.fleet_host if self.settings.fleet_host in hosts else ""

    def retire(self) -> list[str]:
        """Retire the `shared_host`, and return its services."""
        assert self.store is not None
        file = self.settings.fleet_data_dir / FOLDER_FILE
        folder = file.read_text(encoding="ascii", errors="replace").strip() if file.exists() else ""
        return retire(self.store, self.settings.fleet_host, by=local_admin().person, idle_folder=folder)


@contextmanager
def stopped_installation(settings: Settings, endpoint: str | None, tls: str, image: str) -> Iterator[Installation]:
    """Keep the plane from starting within this block. Raises Refused if it runs, or has left an update unfinished."""
    require_sdk()
    if running_plane(settings) is not None:
        hint = "stop it first: fleetwarden down, or for a plane in a container, docker compose stop"
        raise Refused("the plane is still running", code="plane_runs", hint=hint)
    with ExitStack() as stack:
        file, store = database_file(settings), None
        if file is None:  # a SQLite store takes the lock itself
            prepare_data_folder(settings)
            stack.callback(Announcement(settings, None, SystemClock()).release)
        if file is None or file.exists():
            store = stack.enter_context(closing(Storage(settings, SystemClock()).open()[0]))
            import_docker_state(store, settings.fleet_data_dir)
            _require_no_update(store, settings.fleet_host)
        endpoint = endpoint or LOCAL
        engine = stack.enter_context(closing(Engine({**os.environ, **settings.client_variables}, endpoint, tls)))
        state = EndpointState(state_file(settings.fleet_data_dir / DockerSpec.substrate, endpoint, tls))
        unrestored = None if store is None else store.read(unrestored_snapshots)
        yield Installation(settings, store, Leftovers(engine, state, unrestored, image))


def _require_no_update(store: Store, host: str) -> None:
    is_shared = store.health().dialect == "postgresql"
    for record in store.read(lambda tx: tx.outbox.rollouts()):
        is_own = not is_shared or record.request.identity.get("host", "") in ("", host)
        if is_own and record.rollout is not None and record.rollout.is_at_work:
            hint = "start the plane and let it finish; fleetwarden status shows what it waits for"
            raise Refused(f"an update of {record.request.target} is unfinished", code="unfinished_update", hint=hint)


def retire_host(settings: Settings, host: str) -> list[str]:
    """Retire a host whose plane is gone, and return its services. Other planes may run."""
    if database_file(settings) is not None:
        raise Misconfigured(
            "a SQLite store has no other hosts", hint="run this where FLEET_STORE_URL names the shared store"
        )
    with closing(Storage(settings, SystemClock()).open()[0]) as store:
        return retire(store, host, by=local_admin().person)
