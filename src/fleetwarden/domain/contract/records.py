"""Declared contract records: pools, workloads, units, failure domains and controller registrations.

Each record is deeply immutable and validates itself, raising ValueError that names the field. Cross-record checks are
in `authority`. One replica uses one unit of capacity.
"""

import re
from enum import StrEnum

from fleetwarden.domain.contract.lifecycle import SCHEMA_VERSION
from fleetwarden.domain.records import Record

UNITS_MAX = 1_000_000_000
REPLICAS_MAX = 100_000
NAME = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9._-]{0,61}[A-Za-z0-9])?")


class Cadence(StrEnum):
    """The four control loop cadences, each with its own controller, interval and lease.

    `engine_local` is in-process (admission, write batching, back-pressure) and has no intents. The other three write
    lifecycle records.
    """

    ENGINE_LOCAL = "engine_local"
    SHARD_PLACEMENT = "shard_placement"
    SERVICE_REPLICA = "service_replica"
    AGENT_TOPOLOGY = "agent_topology"


LIFECYCLE_CADENCES = frozenset({Cadence.SHARD_PLACEMENT, Cadence.SERVICE_REPLICA, Cadence.AGENT_TOPOLOGY})


class OfflineRecovery(StrEnum):
    """Handling of a unit whose failure domain is offline.

    `hold` blocks all changes. `failover` and `shed` allow only new revisions from a placement policy.
    """

    HOLD = "hold"
    FAILOVER = "failover"
    SHED = "shed"


class OutsideWindow(StrEnum):
    """Whether a change outside the maintenance window is queued or denied."""

    QUEUE = "queue"
    DENY = "deny"


class RollbackPolicy(StrEnum):
    """Whether a failed change is rolled back automatically or only by an operator."""

    PREVIOUS = "previous"
    MANUAL = "manual"


class RegistrationMode(StrEnum):
    """Owner of the replica count: the plane, or an external controller that it only observes."""

    NATIVE = "native"
    DELEGATED = "delegated"


class DelegatedController(StrEnum):
    HPA = "hpa"
    KEDA = "keda"


class FailureDomain(Record):
    """Resources that fail together. `offline` is declared by operators, not detected."""

    schema_version: str = SCHEMA_VERSION
    name: str
    offline: bool = False

    def __post_init__(self) -> None:
        _version(self.schema_version)
        _named("name", self.name)


class ResourcePool(Record):
    """A pool with a total `capacity`.

    `allocated` is the usage when the record was written; live figures are in the store. `headroom` is reserved. `quota`
    caps the combined usage; its maximum and default is `capacity - headroom`.
    """

    schema_version: str = SCHEMA_VERSION
    name: str
    capacity: int
    allocated: int = 0
    headroom: int = 0
    quota: int | None = None
    failure_domain: str
    offline_recovery: OfflineRecovery = OfflineRecovery.HOLD

    def __post_init__(self) -> None:
        _version(self.schema_version)
        _named("name", self.name)
        _named("failure_domain", self.failure_domain)
        _within("capacity", self.capacity, 0, UNITS_MAX)
        _within("allocated", self.allocated, 0, self.capacity)
        _within("headroom", self.headroom, 0, self.capacity)
        if self.quota is not None:
            _within("quota", self.quota, 0, self.usable)

    @property
    def usable(self) -> int:
        """Units that may be allocated: capacity less reserved headroom."""
        return self.capacity - self.headroom

    @property
    def limit(self) -> int:
        """The maximum combined allocation in this pool."""
        return self.usable if self.quota is None else self.quota


class UnitQuota(Record):
    """A hard limit on replicas and concurrency. `burst_units` is reserved within `max_units`, not added to it."""

    max_units: int
    burst_units: int = 0

    def __post_init__(self) -> None:
        _within("max_units", self.max_units, 0, UNITS_MAX)
        _within("burst_units", self.burst_units, 0, self.max_units)


class WorkloadClass(Record):
    """Units of one kind and tenant.  `concurrency`: how many of its changes may be open at once."""

    schema_version: str = SCHEMA_VERSION
    name: str
    tenant: str
    workload: str
    cadence: Cadence = Cadence.SERVICE_REPLICA
    concurrency: int
    quota: UnitQuota
    pool: str

    def __post_init__(self) -> None:
        _version(self.schema_version)
        for field in ("name", "tenant", "workload", "pool"):
            _named(field, getattr(self, field))
        _within("concurrency", self.concurrency, 1, self.quota.max_units or 1)
        if self.cadence not in LIFECYCLE_CADENCES:
            raise ValueError(f"cadence: {self.cadence.value} has no lifecycle, so it cannot have workloads")


class UnitMaintenance(Record):
    """A unit's maintenance window.

    It is open during `hours` ("22:00-04:00") in `zone` on `days` (mon … sun; empty means daily), apart from
    `except_dates`. `outside` deliberately has no default.
    """

    hours: str
    zone: str = "UTC"
    days: tuple[str, ...] = ()
    except_dates: tuple[str, ...] = ()
    outside: OutsideWindow


class ScaleUnit(Record):
    """The elastic unit of one service.

    `min_replicas` ≤ count ≤ `max_replicas` (0 to 100,000); `headroom`: units kept free beside its maximum; `quota`:
    the tenant's; `depends_on`: units that have to be there before it grows.
    """

    schema_version: str = SCHEMA_VERSION
    name: str
    service: str
    workload: str
    min_replicas: int
    max_replicas: int
    headroom: int = 0
    quota: UnitQuota
    failure_domain: str
    maintenance: UnitMaintenance | None = None
    rollback: RollbackPolicy = RollbackPolicy.PREVIOUS
    depends_on: tuple[str, ...] = ()
    controller_mode: str = "native"

    def __post_init__(self) -> None:
        _version(self.schema_version)
        for field in ("name", "service", "workload", "failure_domain"):
            _named(field, getattr(self, field))
        _within("max_replicas", self.max_replicas, 0, REPLICAS_MAX)
        _within("min_replicas", self.min_replicas, 0, self.max_replicas)
        _within("headroom", self.headroom, 0, UNITS_MAX)
        if self.controller_mode not in ("native", "external_hpa", "external_keda"):
            raise ValueError(
                f"controller_mode: {self.controller_mode!r} is not one of native, external_hpa, external_keda"
            )


class ControllerRegistration(Record):
    """A controller of one unit. Exactly one per unit has `writes_replicas`; the others only observe."""

    schema_version: str = SCHEMA_VERSION
    unit: str
    controller: str
    mode: RegistrationMode
    delegate: DelegatedController | None = None
    writes_replicas: bool

    def __post_init__(self) -> None:
        _version(self.schema_version)
        _named("unit", self.unit)
        _named("controller", self.controller)
        if (self.mode is RegistrationMode.DELEGATED) != (self.delegate is not None):
            raise ValueError("delegate: must be hpa or keda for a delegated registration, and unset for a native one")


def _version(found: str) -> None:
    if found != SCHEMA_VERSION:
        raise ValueError(f"schema_version: {found!r} is not known, this release reads {SCHEMA_VERSION!r}")


def _named(field: str, value: str) -> None:
    if not NAME.fullmatch(value):
        raise ValueError(f"{field}: {value[:80]!r} is not a valid name: 1 to 63 letters, digits, '.', '_' or '-'")


def _within(field: str, value: int, low: int, high: int) -> None:
    if not low <= value <= high:
        raise ValueError(f"{field}: {value} is not from {low} to {high}")
