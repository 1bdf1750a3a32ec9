"""The durable state of a rollout, which is stored with its outbox record, and that of a signal check."""

from collections.abc import Mapping
from enum import IntEnum, StrEnum, auto

from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.lifecycles import CompanionState, DataState, Direction, OldCopy
from fleetwarden.domain.protection.record import Place, Protection
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollout_waits import Wait, WaitReason, WayOut


class Verb(StrEnum):
    """What a step does. Every step is quick, and leaves the waiting to the controller.

    A job belongs to the service, such as its migration. A task is the plane's own work on a snapshot: see `Task`.
    """

    PREPARE = auto()  # begin to fetch what the revision needs, such as its image
    EXAMINE = auto()  # begin to find out what has to be known before anything stops; this changes nothing
    BACK_UP = auto()  # create the backup's run, or start it
    STAND_BY = auto()  # start the helpers that work while the replicas are down; they wait until they are needed
    STOP_ALL = auto()  # stop every replica that is not replaced yet
    STOP_DATABASES = auto()  # stop the application's own database servers, once all its members have stopped
    START_DATABASES = auto()
    RUN_TASK = auto()  # start the `Task` that `Step.job` names
    TIDY = auto()  # remove what a task has left
    START_ALL = auto()  # start the stopped replicas again
    CREATE_JOB = auto()
    START_JOB = auto()
    END_JOB = auto()  # clean up after a job
    RESET_JOBS = auto()  # give the jobs the image of the revision that serves, without running them
    CREATE = auto()  # create the new copy without starting it
    START = auto()
    DRAIN = auto()  # take a copy out of its proxy, or begin its pre-stop hook
    STOP = auto()  # ask a copy to exit
    SWEEP = auto()  # ask the children of an exited copy to exit
    KILL = auto()
    COMMIT = auto()  # the new copy takes the old one's place
    RESTORE = auto()  # put the old copy of a replica back; this touches no data, unlike `Task.RESTORE`


SNAPSHOT_VERBS = frozenset(
    {Verb.STAND_BY, Verb.STOP_ALL, Verb.STOP_DATABASES, Verb.RUN_TASK, Verb.TIDY, Verb.START_DATABASES, Verb.START_ALL}
)


class Task(StrEnum):
    """The work that a helper container does on the data of a snapshot."""

    CHECK = auto()  # that the data can be copied and restored; before a deploy, this is also the first pass of the copy
    COPY = auto()  # copy the data into a new snapshot
    RESTORE = auto()  # put the data of a snapshot back; this is not `Verb.RESTORE`, which puts an old container back


class Stage(IntEnum):
    """The parts of a deploy, in order. The last two undo a deploy that has stopped every replica for a snapshot."""

    PULL = 0
    BACKUP = 10
    CHECK = 15
    READY = 17  # do now whatever would otherwise lengthen the downtime
    STOP = 20
    COPY = 30  # or restore, in a rollback
    JOBS = 40
    REPLACE = 50
    UNDO = 60  # restore the snapshot
    RESUME = 70  # start the stopped replicas again


class JobProgress(StrEnum):
    """How far a job of the release has got."""

    STARTED = auto()  # or may have been
    DONE = auto()
    FAILED = auto()


class Step(Record):
    """One change to one replica, job or task."""

    verb: Verb
    new: bool = False  # a DRAIN, STOP, SWEEP or KILL is for the new copy instead of the old one
    job: str = ""  # the name of the job or task
    replica: str = ""  # of a CREATE that precedes the stop for a snapshot
    expendable: tuple[str, ...] = ()  # the ids of the snapshots that a check or a TIDY may remove, the oldest first

    @property
    def name(self) -> str:
        """The step's key in `Replacement.done_at`, such as `stop` for the old copy and `stop new` for the new copy."""
        return f"{self.verb} new" if self.new else self.verb.value


class Halt(Record):
    """Why a rollout replaces no further replica. `code` becomes that of its outcome."""

    code: str
    reason: Reason


class Rejection(Record):
    """Counts the consecutive failures of one step. `at` and `reason` describe the last failure."""

    step: Step
    count: int
    at: Micros
    reason: str


class CheckState(Record):
    """What one signal check has found so far. The times are those of the samples."""

    before: float | None = None  # its value before the release
    judged: bool = False  # it has been within bounds, or clearly worse than before
    passed_at: Micros = 0
    failed_polls: int = 0
    failed_at: Micros = 0  # the last poll that was counted
    problem: str = ""  # of the latest value
    shared: bool = False  # the stable replicas have that problem too
    compared: bool = False  # it has passed beside stable replicas


class Order(StrEnum):
    """Whether the new copy of a replica starts before or after the old copy stops."""

    START_FIRST = auto()
    STOP_FIRST = auto()


class Replacement(Record):
    """The progress of the one replica that is being replaced."""

    replica: str
    order: Order = Order.STOP_FIRST
    direction: Direction = Direction.FORWARD
    old: OldCopy = OldCopy.SERVING
    done_at: Mapping[str, Micros] = {}  # when each of its steps was done, by the step's name
    unreachable: bool = False  # no health check reached the new copy when it was last judged
    protected: bool = False  # the new copy is within its start allowance: it may be migrating data
    responds: bool = False  # the new copy passes its health check or listens, although it has yet to prove stable


class Failed(StrEnum):
    """How a task has failed."""

    INTERRUPTED = auto()  # as by a reboot
    NO_SOURCE = auto()  # the snapshot to restore is gone, and the data is untouched
    UNTOUCHED = auto()  # a restore could not set the data aside, so it has not changed the data
    DIFFERS = auto()  # something else has changed the data during a restore
    OTHERWISE = auto()


class Restore(Record):
    """The failures so far in the restore of a snapshot. Empty once the restore has succeeded."""

    retries: int = 0
    failure: str = ""  # why its last run failed
    how: Failed | None = None
    refusal: str = ""  # why its last run, or the stop before it, could not begin


class StoppedContainer(Record, omit_defaults=True):
    """What a rollout needs to start a container as it was before its stop for a snapshot."""

    name: str
    is_companion: bool = False
    was_running: bool = True
    run: Micros = 0  # when its last run before that stop began
    restart_policy: tuple[str, int] | None = None  # with its retries; the stop may suspend it
    addresses: Mapping[str, str] = {}  # by network
    ports: tuple[int, ...] = ()  # on which a server has listened


_RESTORE_BEGUN = (DataState.RESTORING, DataState.RESTORED, DataState.ACCEPTED)
_WRITTEN_SINCE_COPY = (DataState.RESUMED, DataState.IN_USE)


class Rollout(Record):
    """The progress of a deploy, rollback or rolling restart.

    Replicas are named by their ids. In the comments on the fields, "it" is the rollout.
    """

    # What it is for
    kind: str = ""  # of its action
    release: bool = False  # it brings a new revision, so the service's checks and `steps` apply
    returns: bool = False  # it goes back to the stable revision, so it never pauses
    restarts: tuple[str, ...] = ()  # the replicas to replace even if they run the revision
    ready_before: tuple[str, ...] = ()  # the replicas that were ready when it began

    # Where it stands
    stage: Stage = Stage.PULL  # the one that it works on, or waits to begin
    halt: Halt | None = None
    wait: Wait | None = None  # a stalled wait also lasts through the retry of its step
    waiting_since: Mapping[WaitReason, Micros] = {}  # for waits with a time limit, until a replacement ends

    # Its steps
    step: Step | None = None  # fenced, and not settled yet
    steps: int = 0  # how many were fenced
    examinations: int = 0  # how many of those were EXAMINE
    unanswered: int = 0  # consecutive steps with an unknown outcome
    rejection: Rejection | None = None  # of its last step, which is retried
    begun_at: Mapping[Verb, Micros] = {}  # when its backup, job, task, new copy, or stop or start of all last began

    # Its jobs
    jobs: Mapping[str, JobProgress] = {}  # by name, including those that other members of its application have run
    ran_job: bool = False  # this member has run a job itself
    untidy: tuple[str, ...] = ()  # the jobs that could not be cleaned up; "" stands for its tasks
    tried_job_reset: bool = False

    # Its data
    data: DataState = DataState.UNCHANGED
    tasks: tuple[Task, ...] = ()  # those that have ended
    paths: tuple[str, ...] = ()  # that its snapshot covers
    off_limits: tuple[str, ...] = ()  # the selectors of its companions that it may not stop
    reserved: tuple[str, ...] = ()  # the selectors of the companions that it stops; see `reservations`
    protection: Protection | None = None  # as it stood when the rollout began to copy or to change anything
    left: tuple[str, ...] = ()  # the places that its restore has not proved to be as they were
    stopped: tuple[str, ...] = ()  # the replicas that it has stopped for a snapshot, and has to leave running
    stopped_at: Micros = 0
    quiet_until: Micros = 0  # until then, that stop does not count as an outage
    watched_at: Micros = 0  # roughly when its replicas were last viewed since that stop
    containers: Mapping[str, StoppedContainer] = {}  # by id: its replicas and companions, stored before their stop
    companions: CompanionState = CompanionState.RUNNING
    locked: tuple[str, ...] = ()  # the ids of the containers that its restore keeps from starting
    restore: Restore = Restore()

    # Its replicas
    replacing: bool = False  # it has begun its first replacement
    replacement: Replacement | None = None
    replaced: Mapping[str, str] = {}  # by replica: the identity of its new copy if that was seen ready, else ""
    replaced_at: Micros = 0  # when the latest replacement was committed
    updated: int = 0
    total: int = 0
    checks: Mapping[str, CheckState] = {}
    excused_at: Micros = 0  # when new replicas last failed in an outage that they share, or were restarted on request
    excused: tuple[str, ...] = ()  # the identities of the new copies in that outage
    retries: int = 0  # replacements that were reverted because of such an outage

    # What people have decided
    promoted: int = 0  # a count of replicas: it does not pause until more than this many are updated
    paused: bool = False  # it has reached one of its timed pauses
    paused_by: str = ""  # an operator
    confirmed: tuple[str, ...] = ()  # the risks to its data that a person has accepted
    waives: tuple[str, ...] = ()  # checks of the policy that have begun to require approval, and were approved since
    approvers: Mapping[str, tuple[str, ...]] = {}  # who has approved its next promotion so far, with their teams
    skippers: tuple[str, ...] = ()  # those approvers who have voted to skip all its pauses

    # For its report
    log: tuple[str, ...] = ()  # routine steps, which only its outcome lists
    notes: tuple[Reason, ...] = ()  # for a person to read
    evidence: Mapping[str, JsonValue] = {}

    @property
    def replica(self) -> str:
        """The id of the replica that is being replaced, or ""."""
        return "" if self.replacement is None else self.replacement.replica

    @property
    def start_first(self) -> bool:
        """Whether the replacement in progress starts its new copy beside the old copy."""
        return self.replacement is not None and self.replacement.order is Order.START_FIRST

    @property
    def stopped_old(self) -> bool:
        """Whether a step may have stopped the old copy of the replica that is being replaced."""
        return self.replacement is not None and self.replacement.old is OldCopy.STOPPED

    @property
    def has_new_copy(self) -> bool:
        """Whether a replacement is in progress, and is not being reverted. Its new copy need not be created yet."""
        return self.replacement is not None and self.replacement.direction is Direction.FORWARD

    @property
    def has_started_new_copy(self) -> bool:
        """Whether the replacement in progress has done its START step."""
        return self.replacement is not None and Verb.START in self.replacement.done_at

    @property
    def runs_job(self) -> bool:
        """Whether a job has been started, and its result is not recorded yet."""
        return JobProgress.STARTED in self.jobs.values()

    @property
    def has_acted(self) -> bool:
        """Whether the rollout has taken a step other than an examination."""
        return self.steps > self.examinations

    @property
    def is_changing_replicas(self) -> bool:
        """Whether it is replacing a replica, has replicas stopped for a snapshot, or has got ready for that stop."""
        is_ready = Verb.CREATE in self.begun_at and not self.stopped_at
        return bool(self.replica or self.stopped) or is_ready

    @property
    def is_at_work(self) -> bool:
        """Whether the rollout is replacing a replica, runs a job, or has replicas stopped for a snapshot."""
        return bool(self.replica or self.stopped) or self.runs_job

    @property
    def responds_again(self) -> bool:
        """Whether each replica that it has stopped for a snapshot has a new copy that responds."""
        responding = {name for name, identity in self.replaced.items() if identity}
        if self.replacement is not None and self.replacement.responds:
            responding.add(self.replica)
        return self.halt is None and bool(self.stopped) and responding.issuperset(self.stopped)

    @property
    def keeps_writes(self) -> bool:
        """Whether a replica may have written to the data during this rollout, so that a halt cannot undo everything.

        That is assumed once a replica is replaced. A release may know it earlier from its data state.
        """
        return bool(self.replaced) or (self.release and self.data in _WRITTEN_SINCE_COPY)

    @property
    def has_begun_restore(self) -> bool:
        """Whether the rollout is a rollback that has begun to put the earlier data back."""
        return not self.release and self.data in _RESTORE_BEGUN

    @property
    def is_one_way(self) -> bool:
        """Whether the replicas that are stopped for a snapshot no longer fit the data.

        Their old copies must then not start again, so even a halted rollout replaces them. A release is one-way once a
        new replica may have served. A rollback is one-way once its restore has begun.
        """
        if not self.stopped:
            return False
        if self.release:
            return self.data is DataState.IN_USE
        return self.has_begun_restore

    def awaits_restore(self, of_application: DataState) -> bool:
        """Whether the rollout is a rollback that has to go through, since another member's restore has begun."""
        is_before_own_restore = not self.release and bool(self.stopped) and self.data is DataState.IN_USE
        return is_before_own_restore and of_application is DataState.RESTORING

    @property
    def gaps(self) -> tuple[Place, ...]:
        """The places that its release can change, and that have no copy."""
        return () if self.protection is None else self.protection.gaps

    @property
    def has_run_release(self) -> bool:
        """Whether a job or a new copy may have run on the data."""
        return bool(self.jobs or self.replaced) or Verb.START in self.begun_at

    @property
    def leaves_migrated_data(self) -> bool:
        """Whether a halt leaves all the old replicas running on data that a job of the release may have changed."""
        if not self.jobs or self.replaced:
            return False
        snapshot_covers_all_data = bool(self.stopped_at) and not (self.gaps or self.left)
        if not snapshot_covers_all_data:
            return True
        # The snapshot undoes the job, unless the snapshot is gone, or restoring it would lose later writes.
        return self.data in (DataState.NOT_RESTORED, DataState.OVERRULED) or self.keeps_writes

    @property
    def needs_person(self) -> bool:
        """Whether the rollout is stalled: it is in a wait that may never end unless a person acts."""
        return self.wait is not None and self.wait.way_out is not None

    @property
    def until(self) -> Micros | None:
        """The end of the timed pause that the rollout is in, if any."""
        return None if self.wait is None else self.wait.until

    @property
    def unconfirmed(self) -> tuple[str, ...]:
        """The risks to the service's data that a person has to accept before the rollout goes on."""
        return self.wait.detail if self.wait is not None and self.wait.reason is WaitReason.RISKS else ()

    @property
    def awaits_approval(self) -> bool:
        """Whether the rollout waits for a person's approval before its next replica."""
        return self.wait is not None and self.wait.way_out is WayOut.APPROVE

    @property
    def restore_stalled(self) -> bool:
        """Whether the restore of the data, or the stop of the replicas before that restore, waits for a person."""
        return self.wait is not None and self.wait.way_out is WayOut.ACCEPT

    @property
    def stalled_by(self) -> Rejection | None:
        """The failure of the step that is being retried, if the rollout is stalled. Otherwise None."""
        return self.rejection if self.needs_person else None

    @property
    def is_stuck_one_way(self) -> bool:
        """Whether a halted rollout can neither replace its stopped replicas, nor start their old copies on the data."""
        if not (self.is_one_way and self.halt is not None and self.needs_person):
            return False
        start_has_failed = self.rejection is not None and self.rejection.step.verb is Verb.START
        if start_has_failed:  # the new copy exists, so a repair can start it
            return False
        return self.replacement is not None and self.replica not in self.replaced  # it is stalled before the commit

    def may_be_aborted(self, of_application: DataState) -> bool:
        """Whether an abort would change what the rollout does. It would not if the rollout has halted already.

        A rollback is completed in any case once a restore has begun. Only if that rollback stalls after the restore
        may it be aborted, as the first step towards starting the stopped replicas anyway.
        """
        if self.halt is not None:
            return False
        if self.release or not (self.is_one_way or self.awaits_restore(of_application)):
            return True
        return self.needs_person and not self.restore_stalled
