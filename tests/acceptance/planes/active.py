"""Active planes over a shared simulated fleet, with database triggers that audit who owned and wrote what."""

import bisect
import sys
from collections import Counter, defaultdict
from pathlib import Path

import psycopg

from fleetwarden.domain.sharding import lease_name, shard_of
from tests.acceptance.planes import shared_fleet
from tests.acceptance.planes.world import TOKEN, Hosts

ROOT = str(Path(__file__).parents[3])
SCALING = f"{{min: 1, max: 3, cooldown_s: 1, signal: queue, target: {shared_fleet.TARGET}}}"
POLICY = """\
version: 1
rules:
  - {kind: "*_service", target: "*", tier: auto, rate_limit: {max: 50, window_s: 3600},
     blast_radius: {max_targets: %d, window_s: 3600}}
"""
AUDIT = """
CREATE TABLE audit_owners AS SELECT shard, holder, clock_timestamp() AS at FROM leases
    WHERE cadence = 'service_replica';
CREATE TABLE audit_writers (target text, host text, at timestamptz);
CREATE FUNCTION audit_owner() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO audit_owners VALUES (NEW.shard, NEW.holder, clock_timestamp()); RETURN NULL; END $$;
CREATE FUNCTION audit_writer() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO audit_writers VALUES (NEW.target, current_setting('application_name'), clock_timestamp());
    RETURN NULL; END $$;
CREATE TRIGGER audit AFTER UPDATE ON leases FOR EACH ROW
    WHEN (NEW.cadence = 'service_replica' AND NEW.holder <> OLD.holder) EXECUTE FUNCTION audit_owner();
CREATE TRIGGER audit AFTER INSERT ON decisions FOR EACH ROW
    WHEN (NEW.source IN ('reconciler', 'autoscaler')) EXECUTE FUNCTION audit_writer();
"""


class ActivePlanes(Hosts):
    """`size` services, of which every tenth is autoscaled. Policy allows actions on `budget` of them."""

    def __init__(self, folder, url, *, size, shards, within, budget=None, call_s=0.1, **settings):
        self.names = [f"s{number}" for number in range(size)]
        self.scaled = set(self.names[::10])
        lines = [f"  - {{name: {name}{f', scaling: {SCALING}' * (name in self.scaled)}}}\n" for name in self.names]
        super().__init__(folder, url, registry="version: 1\nservices:\n" + "".join(lines), within=within)
        self.shards = shards
        self.events = folder / "events"
        self.events.touch()
        self._call_s = call_s
        self._within = within
        self.write("policy.yml", POLICY % (budget or size))
        settings = {
            "FLEET_SHARDS": shards,
            "FLEET_RECONCILER": 1,
            "FLEET_AUTOSCALER": 1,
            "FLEET_RECONCILER_INTERVAL": 1,
            "FLEET_AUTOSCALER_INTERVAL": 1,
            "FLEET_RECONCILER_MAX_ACTIONS": 200,
            "FLEET_STORM_MIN": size + 1,
            "FLEET_LEASE_TTL_S": 6,
            "FLEET_FENCE_GAP_MAX_S": 4,
            "FLEET_HTTP_PORT": 0,
            "FLEET_ADMIN_TOKEN": TOKEN,
        } | settings
        self.write(".env", "".join(f"{name}={value}\n" for name, value in settings.items()))

    def start(self, host, *, until="Console ", **env):
        command = [sys.executable, "-m", shared_fleet.__name__, str(self.events), str(self._call_s), "up"]
        env |= {"FLEET_STORE_URL": f"{self.url}?application_name={host.name}", "PYTHONPATH": ROOT}
        return host.world.start([*self._within[host.name], *command], until=until, **env)

    def owners(self):
        """The number of live shard leases by host."""
        rows = self.rows(
            "SELECT holder FROM leases WHERE cadence = 'service_replica' AND holder <> '' "
            "AND expires_at > extract(epoch FROM clock_timestamp()) * 1000000 AND shard LIKE %s",
            [f"%/{self.shards}"],
        )
        return Counter(holder.partition(":")[0] for (holder,) in rows)

    def balanced(self, hosts):
        owners = self.owners()
        counts = [owners[host.name] for host in hosts]
        return sum(counts) == self.shards and max(counts) - min(counts) <= 1

    def incident(self, *names):
        """Double the load of the autoscaled services, and crash the others."""
        events = [("load" if name in self.scaled else "crash", name, 2, "", "") for name in names]
        shared_fleet.append(self.events, *events)

    def calls(self):
        return shared_fleet.calls(self.events)

    def called(self):
        return Counter(service for _, service, *_ in self.calls())

    def settled(self):
        return self.rows("SELECT 1 FROM outbox WHERE state IN ('prepared', 'running', 'recovery_pending')") == []

    def begin_audit(self):
        with psycopg.connect(self.url) as connection:
            connection.execute("LOCK leases, decisions IN SHARE ROW EXCLUSIVE MODE;" + AUDIT)

    def foreign_writes(self):
        """The decisions written by a plane that did not own their shard at that moment."""
        history = defaultdict(list)
        for shard, holder, at in self.rows("SELECT shard, holder, at FROM audit_owners ORDER BY at"):
            history[shard].append((at, holder.partition(":")[0]))
        writes = self.rows("SELECT target, host, at FROM audit_writers")
        assert writes

        def owner(target, at):
            changes = history[lease_name(shard_of(target, self.shards), self.shards)]
            return changes[bisect.bisect(changes, at, key=lambda change: change[0]) - 1][1]

        return [(target, host, at) for target, host, at in writes if owner(target, at) != host]
