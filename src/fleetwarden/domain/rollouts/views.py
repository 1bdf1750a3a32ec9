"""The inputs of a rollout's next step: the substrate's view of the replicas, and the situation around them."""

from collections.abc import Collection, Mapping
from enum import StrEnum, auto

from fleetwarden.domain.availability.allowance import allowance_s
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.protection.record import Protection
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.turns import Proceed
from fleetwarden.domain.rollout_state import Halt, Rollout
from fleetwarden.domain.rollouts.backup import Backup
from fleetwarden.domain.rollouts.jobs import Job, JobState
from fleetwarden.domain.rollouts.snapshots import Data
from fleetwarden.domain.specs.rollout import RolloutBlock


class Life(StrEnum):
    """The state of one process or container."""

    PENDING = auto()  # created, and its start is not complete
    STARTING = auto()
    READY = auto()
    UNHEALTHY = auto()
    ORPHANED = auto()  # its main process has exited, and its children await a signal of their own
    EXITED = auto()


class Copy(Record):
    """One process or container of a replica. During its replacement, a replica has an old and a new copy."""

    life: Life
    identity: str = ""  # changes with every restart
    detail: str = ""
    output: str = ""  # see `ObservedInstance`
    checked: bool = False  # it has a health check
    failing: bool = False  # its latest probe failed, although it may still count as ready
    drains: bool = False  # it has a proxy or a hook to notify before it stops
    busy: bool = False  # a hook or a stop is running
    never_ready: bool = False  # it lives, and has not passed its health check since it started
    unreachable: bool = False  # its health check cannot reach it, as while it is paused
    returned: bool = False  # the platform has started it again since this rollout stopped it, as in a reboot
    denied: bool = False  # its stop was denied after that step had ended, and has had no effect
    crashes: int = 0  # how often the platform has restarted it; set only for the new copy that the rollout awaits
    ran_s: float = 0.0  # its longest known run; also set only for that new copy
    awaits_port: bool = False  # it has yet to listen as its predecessor did, which `detail` says
    listened: bool = False  # that new copy has been seen to listen on a port


class Replica(Record):
    """One replica of the service, with the copies that it has now."""

    id: str
    old: Copy | None = None
    new: Copy | None = None  # the copy that this rollout has made
    current: bool = False  # its newest copy has the wanted revision
    creates: bool = False  # its new copy needs a CREATE step, which a restart in place does not
    leftover: bool = False  # an earlier action left it with two copies

    @property
    def newest(self) -> Copy | None:
        """The new copy if there is one, or else the old copy."""
        return self.new or self.old


class Precheck(StrEnum):
    """A check that runs before anything stops. Each value describes the check in progress."""

    PORTS = "probing its ports"
    FILES = "reading its Compose files"
    DATABASES = "looking for its databases"
    LAYER = "searching its container for data outside volumes"


class View(Record):
    """What the substrate shows of a service that is being rolled out, and the times that the substrate allows."""

    replicas: tuple[Replica, ...] = ()
    ordered: bool = False  # the replicas are replaced in this order; otherwise the failed ones go first
    failure: Halt | None = None
    prepared: bool = True  # the substrate has what the revision needs, such as its image
    preparing: str = ""  # the progress of a PREPARE
    prechecks: Mapping[Precheck, JobState] = {}  # those that apply; an EXAMINE step begins the ABSENT ones
    wakes: bool = False  # the substrate calls `ActuationCall.wake` at each change, so the view need not be polled
    start_first: bool = False
    stop_grace_s: float = 0.0
    drain_s: float = 0.0
    ready_within_s: float = 0.0
    stable_s: float = 0.0  # how long a copy without a health check must run to count as ready
    caveat: str = ""  # for the outcome
    risks: tuple[str, ...] = ()  # to the data, for a person to accept before the first replica
    backup: Backup | None = None  # shown until the first replica
    jobs: tuple[Job, ...] = ()  # shown until the first replica
    stale_jobs: bool = False  # a job has the image of a release that no replica runs
    data: Data | None = None  # shown if the rollout stops every replica for a snapshot
    protection: Protection | None = None  # shown by a substrate that can copy data, in a deploy or rollback
    companions: Mapping[str, str] = {}  # the names, by selector, of all that would stop too if the policy allows it
    has_volume: bool = False  # see `ObservedService`
    needs_volume: bool = False

    @property
    def stopping(self) -> tuple[str, ...]:
        """The selectors of the companions that the rollout stops."""
        companions = () if self.protection is None else self.protection.companions
        return tuple(selector for each in companions for selector in each.selectors)


class Situation(Record):
    """A rollout's context apart from its replicas: the policy, its dependencies and its application."""

    now: Micros
    block: RolloutBlock = RolloutBlock()
    held: str = ""  # why nothing may begin now, such as a freeze
    outage: str = ""  # describes a dependency that is down
    unawaited_outage: str = ""  # the same, if the rollout has stopped every replica and so must not wait for it
    occupied: str = ""  # describes another action on a workload that the rollout needs for itself
    unapproved: str = ""  # why the next replica requires an approval that the rollout does not have
    accepted: Collection[str] | None = None  # the places that may go without a copy; None if any may
    needed: Collection[str] = ()  # the ids of the snapshots that must stay; given if the view shows the stored ones
    forbidden: bool = False  # the policy forbids a halted rollout that has stopped every replica
    revert_needs_approval: bool = False  # a rule forbids its rollback, or its failure may be its database's
    application: Proceed = Proceed()  # what its application lets it do


def is_in(copy: Copy | None, *lives: Life) -> bool:
    """Whether the copy exists and is in one of these states."""
    return copy is not None and copy.life in lives


def pending_replicas(rollout: Rollout, view: View) -> list[Replica]:
    """Return the replicas that the rollout has yet to replace, including the one in progress."""
    return [each for each in view.replicas if each.id not in rollout.replaced and _needs_replacing(rollout, each)]


def _needs_replacing(rollout: Rollout, replica: Replica) -> bool:
    """Whether the replica is being replaced, is due a restart, is down, has two copies, or runs another revision."""
    if replica.id == rollout.replica or replica.id in rollout.restarts or is_in(replica.new, Life.PENDING):
        return True
    is_down = is_in(replica.old, Life.EXITED, Life.ORPHANED, Life.PENDING)
    return is_down or replica.leftover or not replica.current


def start_allowance_s(view: View, situation: Situation, *, release: bool) -> float:
    """Return how long a starting copy is left alone because it may be migrating data; 0 if the service has no data."""
    return allowance_s(situation.block, has_volume=view.has_volume, needs_volume=view.needs_volume, release=release)
