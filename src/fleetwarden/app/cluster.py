"""Wiring for several planes on one store: hosts, placements, shards, heartbeats and wake-ups.

Not used on SQLite, where one process owns the file.
"""

import os
from collections.abc import Callable, Sequence
from pathlib import Path

from msgspec.structs import replace

from fleetwarden.app.settings import Settings, evidence_age_s
from fleetwarden.controllers.autoscaler.trigger import NEWS
from fleetwarden.controllers.cluster import agreement, shard_placement, shards
from fleetwarden.controllers.cluster.agreement import HostAgreement
from fleetwarden.controllers.cluster.placement import PlacedConfiguration
from fleetwarden.controllers.cluster.publisher import CADENCE as HOST_OBSERVER
from fleetwarden.controllers.cluster.publisher import Publisher
from fleetwarden.controllers.cluster.shard_placement import ShardPlacement
from fleetwarden.controllers.cluster.shards import ShardMember
from fleetwarden.controllers.observation.collector import Observation, ObservationCollector
from fleetwarden.controllers.reconciler.controller import CADENCE as RECONCILER
from fleetwarden.controllers.runtime.heartbeat import Heartbeat
from fleetwarden.controllers.runtime.scheduler import Subscription
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.controllers.state.hosts import profile_of, profiles_of_present
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.hosts import HostProfile, difference
from fleetwarden.domain.identifiers import SECOND, rfc3339
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.planes import Bell, Host
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.system import Clock
from fleetwarden.store.factory import limit_stalls, open_wakeup_channel
from fleetwarden.store.urls import sqlite_path

FOLDER_FILE = "host.id"
POLL_S = 10.0  # maximum interval between host observations
COMPARE_EVERY_S = 30.0
SHARDED_LEASE_SHARE = 0.8  # of FLEET_LEASE_TTL_S; the rest is left for reassigning a lost plane's shards
SHARD_POLLS_PER_TTL = 20


class ClusterPeers:
    """A plane's cluster membership. `host` and `holder` identify this plane; `by_hand` disables its threads.

    `hung` says whether its controllers are stuck.
    """

    def __init__(
        self,
        settings: Settings,
        clock: Clock,
        store: Store,
        configuration: ConfigurationSource,
        wakes: Wakeups,
        *,
        holder: str,
        by_hand: bool,
        hung: Callable[[], bool] = lambda: False,
    ) -> None:
        self.host = settings.fleet_host
        self.configuration = PlacedConfiguration(
            configuration, store, host=self.host, max_age_s=evidence_age_s(settings)
        )
        self.configuration.learn()
        self.interval_s = min(settings.fleet_reconciler_interval, POLL_S)
        count = settings.fleet_shards
        self.ttl_s = ttl_s = settings.fleet_lease_ttl_s * (SHARDED_LEASE_SHARE if count > 1 else 1.0)
        self.heartbeat = None if by_hand else Heartbeat(store, wakes, holder=holder, ttl_s=ttl_s)
        self.shards = (
            ShardMember(store, wakes, holder=holder, count=count, ttl_s=ttl_s, hung=hung) if count > 1 else None
        )
        if not by_hand:
            limit_stalls(store, ttl_s)
        self._settings = settings
        self._clock = clock
        self._store = store
        self._wakes = wakes
        self._holder = holder
        self._profiles: dict[str, tuple[float, HostProfile | None]] = {}
        self._bell: Bell | None = None if by_hand else open_wakeup_channel(settings.store_address, clock, plane=holder)

    def register(self, fresh_id: str) -> None:
        """Register this host with this data folder. Raises Misconfigured if it has another folder.

        Two planes on one host with different data folders would start duplicate processes.
        """
        own_folder = folder_id(self._settings.fleet_data_dir, fresh_id)
        known = self._store.transact("host", lambda tx: tx.hosts.register(self.host, own_folder, self._holder))
        _require_own(known, own_folder, self._settings)

    def publisher(
        self, observations: ObservationCollector, looked: Callable[[Sequence[Service], Observation], None]
    ) -> Publisher:
        """Build the publisher of this host's observations."""
        return Publisher(
            self._store,
            self.configuration,
            observations,
            self._wakes,
            looked,
            host=self.host,
            holder=self._holder,
            monotonic=self._clock.monotonic,
            fleet_every_s=0.0 if self.shards is None else self.interval_s / 2,  # its reconciler observes too
            url=self._settings.fleet_public_url or "",
            update_first=self._settings.fleet_update_first,
        )

    def subscriptions(self) -> list[Subscription]:
        """Return the pass that compares the hosts, and those that keep and place shards if there are any."""
        member, compare = self.shards, HostAgreement(self._store).run
        comparing = Subscription(name=agreement.CADENCE, interval_s=COMPARE_EVERY_S, run=compare, vital=False)
        if member is None:
            return [comparing]
        placement = ShardPlacement(self._store, self._wakes, count=member.count, ttl_s=self.ttl_s)
        poll_s = self._settings.fleet_lease_ttl_s / SHARD_POLLS_PER_TTL
        return [
            comparing,
            Subscription(name=shards.CADENCE, interval_s=poll_s, run=lambda _: member.run(), leased=False),
            Subscription(name=shard_placement.CADENCE, interval_s=poll_s, run=placement.run, vital=False),
        ]

    def start(self, controllers: Sequence[str]) -> None:
        """Start sending and receiving wake-ups for these controllers."""
        along = {RECONCILER: (HOST_OBSERVER,)}  # reconciling after an action needs a newer observation
        self._wakes.connect(None if self._bell is None else self._bell.ring, along, [*controllers, NEWS])
        if self._bell is not None:
            self._bell.start(self._wakes.heard)

    def close(self) -> None:
        if self._bell is not None:
            self._bell.close()

    def warnings(self) -> list[str]:
        """Warn about blocked moves, and hosts that are silent, cannot observe or differ. Raises StoreUnavailable."""
        now, hosts, profiles = self._store.read(
            lambda tx: (tx.now(), {row.host: row for row in tx.hosts.all()}, profiles_of_present(tx))
        )
        services = self.configuration.current().last_good_fleet.services.values()
        used = {service.host for service in services if service.host is not None} - {"", self.host}
        warnings = self.configuration.warnings()
        for host in sorted(used):
            looked_at = None if host not in hosts else hosts[host].looked_at
            if looked_at is None:
                warnings.append(f"no plane of host {host} has ever registered: its services are unobserved")
            elif now - looked_at > int(evidence_age_s(self._settings) * SECOND):
                warnings.append(
                    f"host {host} has sent no heartbeat since {rfc3339(looked_at)}: its services are unobserved, so "
                    "no action is taken"
                )
            elif host in profiles and profiles[host].problem:
                warnings.append(f"host {host} cannot observe its services: {profiles[host].problem}")
        if differing := difference(profiles):
            warnings.append(f"{differing}: {agreement.CONSEQUENCE}")
        first = self._settings.fleet_update_first
        if first and first not in hosts:
            warnings.append(f"FLEET_UPDATE_FIRST names {first}, which is none of the hosts {', '.join(sorted(hosts))}")
        return warnings

    def profile(self, host: str) -> HostProfile | None:
        """Return what a host has last said about itself. Raises StoreUnavailable.

        A host without a current heartbeat has no known problem. The result is reused for a second, since `status` asks
        once for each service.
        """
        now = self._clock.monotonic()
        if host not in self._profiles or not 0 <= now - self._profiles[host][0] < 1:
            self._profiles[host] = now, self._store.read(lambda tx: self._read_profile(tx, host))
        return self._profiles[host][1]

    def _read_profile(self, tx: Tx, host: str) -> HostProfile | None:
        profile, oldest = profile_of(tx, host), tx.now() - int(evidence_age_s(self._settings) * SECOND)
        is_live = any(row.host == host and (row.looked_at or 0) >= oldest for row in tx.hosts.all())
        return profile if profile is None or is_live else replace(profile, problem="")


def require_own_name(settings: Settings, store: Store, fresh_id: str) -> None:
    """Raise Misconfigured if this plane's host name is registered with another data folder.

    Call this before the plane writes its host's workloads, which would replace those of the other machine.
    """
    for known in store.read(lambda tx: tx.hosts.all()):
        if known.host == settings.fleet_host and store.health().dialect == "postgresql":
            _require_own(known, folder_id(settings.fleet_data_dir, fresh_id), settings)


def _require_own(known: Host, own_folder: str, settings: Settings) -> None:
    if known.folder != own_folder:
        raise Misconfigured(
            f"host {known.host} is managed from a different data folder than {settings.fleet_data_dir}: two "
            "planes with separate folders would start everything twice",
            hint="on another machine, choose another host name (FLEET_HOST); on the same one, give this plane that "
            "folder (FLEET_DATA_DIR); if that folder is lost, end any processes that its plane has started, and write "
            f"{known.folder} into {settings.fleet_data_dir / FOLDER_FILE}",
        )


def cluster_peers_of(
    settings: Settings,
    clock: Clock,
    store: Store,
    configuration: ConfigurationSource,
    wakes: Wakeups,
    *,
    holder: str,
    by_hand: bool,
    hung: Callable[[], bool] = lambda: False,
) -> ClusterPeers | None:
    """Return the cluster membership for a shared store, or None for SQLite."""
    if store.health().dialect != "postgresql":
        return None
    return ClusterPeers(settings, clock, store, configuration, wakes, holder=holder, by_hand=by_hand, hung=hung)


def require_shardable(settings: Settings, store: Store | None) -> None:
    """Raise Misconfigured if FLEET_SHARDS could have no effect. `store` is an injected one, if any."""
    if settings.fleet_shards == 1:
        return
    address = settings.store_address
    on_sqlite = isinstance(address, str) and sqlite_path(address) is not None
    if on_sqlite if store is None else store.health().dialect != "postgresql":
        raise Misconfigured(
            f"FLEET_SHARDS is {settings.fleet_shards}, but only one plane can use a SQLite store",
            hint="set FLEET_STORE_URL to a PostgreSQL database, or unset FLEET_SHARDS",
        )
    if not settings.fleet_reconciler:
        raise Misconfigured(
            f"FLEET_SHARDS is {settings.fleet_shards}, but the reconciler is off",
            hint="set FLEET_RECONCILER=1, or unset FLEET_SHARDS",
        )


def folder_id(folder: Path, fresh: str) -> str:
    """Return the data folder's id, initialising it to `fresh` if it has none. Raises Misconfigured."""
    file = folder / FOLDER_FILE
    own = file.with_name(f"{file.name}.{fresh}.new")
    try:
        own.write_text(f"{fresh}\n", encoding="ascii")
        try:
            os.link(own, file)  # atomic, and fails if the file exists
        except FileExistsError:
            pass
        finally:
            own.unlink(missing_ok=True)
        found = file.read_text(encoding="ascii").strip()
    except (OSError, UnicodeDecodeError) as error:
        raise Misconfigured(f"{file} cannot be used: {error}", hint="set FLEET_DATA_DIR to another folder") from error
    if not found:
        raise Misconfigured(
            f"{file} is empty", hint="restore it from a backup, or give the host a new name (FLEET_HOST)"
        )
    return found
