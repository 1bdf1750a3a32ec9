"""Wires up the process substrate: one supervisor shared by an observer and an actuator.

The spawner and signaller are injectable, so tests can crash the plane between a side effect and its record without a
hook in the product.
"""

import os
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from pathlib import Path

import msgspec

from fleetwarden.adapters.substrates.process.actuator import ProcessActuator
from fleetwarden.adapters.substrates.process.capture import ProcessEvidence
from fleetwarden.adapters.substrates.process.departures import Departures
from fleetwarden.adapters.substrates.process.endpoints import ProcessEndpoints
from fleetwarden.adapters.substrates.process.launcher import Launcher
from fleetwarden.adapters.substrates.process.logs import Logs
from fleetwarden.adapters.substrates.process.observer import ProcessObserver
from fleetwarden.adapters.substrates.process.port_probes import PortProbes
from fleetwarden.adapters.substrates.process.revisions import settings_of
from fleetwarden.adapters.substrates.process.secret_digests import SecretDigests
from fleetwarden.adapters.substrates.process.secrets import ProcessSecrets
from fleetwarden.adapters.substrates.process.signalling import PosixSignaller, Signaller
from fleetwarden.adapters.substrates.process.spawning import PosixSpawner, Spawner, child_environment
from fleetwarden.adapters.substrates.process.supervisor import Supervisor
from fleetwarden.adapters.substrates.process.termination import Terminator
from fleetwarden.adapters.substrates.process.upstream import Upstreams
from fleetwarden.adapters.substrates.process.usage import ProcessUsage
from fleetwarden.domain.actions import OutboxRecord, Revision
from fleetwarden.domain.fleet import ObservedService, ProcessSpec, Service
from fleetwarden.domain.reconciliation import recovery
from fleetwarden.domain.releases.differences import RevisionSettings
from fleetwarden.domain.releases.versions import ROLLOUTS
from fleetwarden.ports.evidence import LogQuery, RawLog
from fleetwarden.ports.substrates import Usage
from fleetwarden.ports.system import Clock


class ProcessSubstrate:
    """The `observer`, `actuator` and `evidence` for one fleet's local processes on `host`.

    The `fleet` id must be stable across restarts. Slots go to `processes/` and output to `logs/` under `data`. Children
    inherit `environment` (default: this process's) without the plane's settings. See Supervisor for `on_exit`, and Logs
    for `log_bytes_max` and `logs_kept`. With `pidfds` false, exits are polled five times a second. Raises Misconfigured
    without Linux's /proc.
    """

    def __init__(
        self,
        clock: Clock,
        *,
        fleet: str,
        host: str,
        data: Path,
        environment: Mapping[str, str] | None = None,
        on_exit: Callable[[str], None] | None = None,
        spawner: Spawner | None = None,
        signaller: Signaller | None = None,
        log_bytes_max: int = 10 * 1024 * 1024,
        logs_kept: int = 5,
        probes_max: int = 32,
        pidfds: bool = True,
        acting: bool = True,
    ) -> None:
        inherited = dict(os.environ) if environment is None else dict(environment)
        self.supervisor = Supervisor(clock, fleet=fleet, host=host, data=data, on_exit=on_exit, pidfds=pidfds)
        self.logs = Logs(
            clock, data / "logs", bytes_max=log_bytes_max, kept=logs_kept, writers=self.supervisor.exits.running
        )
        if self.logs.folder.is_dir():  # adopted processes write there, too
            self.logs.watch()
        public = child_environment(inherited, ProcessSpec(command=()), {}, None)
        self._upstreams = Upstreams(self.supervisor, public, on_exit or (lambda _: None), acting=acting)
        self._ports = PortProbes(self.supervisor.slots, on_exit or (lambda _: None))
        terminator = Terminator(self.supervisor, signaller or PosixSignaller())
        self._departures = Departures(self.supervisor, terminator)
        self.observer = ProcessObserver(
            self.supervisor,
            inherited,
            probes_max=probes_max,
            upstreams=self._upstreams,
            ports=self._ports if acting else None,
            on_leaving=self._departures.watch if acting else lambda _: None,
        )
        self.usage = ProcessUsage(self.supervisor, self.observer.starting).measure
        self.endpoints = ProcessEndpoints(self.supervisor, self.observer.starting, inherited).endpoints
        self._console_usage = ProcessUsage(self.supervisor, self.observer.starting)
        secrets = ProcessSecrets(public, SecretDigests(data / "secret-digests"))
        self.evidence = ProcessEvidence(self.supervisor, self.logs, secrets)
        launcher = Launcher(self.supervisor, spawner or PosixSpawner(), self.logs, inherited, secrets)
        self.actuator = ProcessActuator(self.supervisor, launcher, terminator, self.observer, self._departures)
        self.stepper = self.actuator.stepper

    def judge(self, record: OutboxRecord, observed: ObservedService) -> recovery.Judgement:
        """See `Substrate`.  Surplus processes of a slot (id `SLOT/PID`) are no part of a rollout."""
        if record.request.kind in ROLLOUTS:
            slots = tuple(instance for instance in observed.instances if instance.id.isdigit())
            observed = msgspec.structs.replace(observed, instances=slots)
        return recovery.judge(record, observed, ProcessSpec.capabilities)

    def unmanaged(self, known: Collection[str]) -> dict[str, int]:
        """Count the live instances of services that are not in `known`."""
        others = [name for name in self.supervisor.slots.services() if name not in known]
        if not others:
            return {}
        taken = self.supervisor.inventories(others)
        alive = {name: sum(slot.leader is not None for slot in inventory.slots) for name, inventory in taken.items()}
        return {name: count for name, count in alive.items() if count}

    def probe_ports(self, service: Service) -> bool:
        return self._ports.ask(service)

    def settings_of(self, service: Service, revisions: Collection[Revision]) -> Mapping[Revision, RevisionSettings]:
        stored = settings_of(self.supervisor.inventory(service.name))
        return {each: stored[each] for each in revisions if each in stored}

    def replica_usage(self, services: Sequence[Service]) -> Mapping[str, Usage]:
        return self._console_usage.measure(services)

    def read_logs(self, service: Service, query: LogQuery) -> Iterator[RawLog]:
        return self.evidence.read_logs(service, query)

    def close(self) -> None:
        """Stop watching, probing and rotating. Instances keep running."""
        self._departures.close()
        self._upstreams.close()
        self._ports.close()
        self.observer.close()
        self.logs.close()
        self.supervisor.close()
