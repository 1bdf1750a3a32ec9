"""The durable state of a rollout, which is stored with its outbox record, and that of a signal check."""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum, StrEnum, auto

from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.records import Record

__all__ = [
    "SNAPSHOT_VERBS",
    "CheckState",
    "Halt",
    "JobProgress",
    "Rejection",
    "Rollout",
    "Stage",
    "Step",
    "Task",
    "Verb",
]


class Verb(StrEnum):
    """What a step does. Each is quick, and leaves the waiting to the controller."""

    PREPARE = auto()  # begin to fetch what the revision needs, such as its image
    BACK_UP = auto()  # create the backup's run, or start it
    STOP_ALL = auto()  # every replica that it has not replaced
    RUN_TASK = auto()
    TIDY = auto()  # after a task
    START_ALL = auto()  # those replicas again
    CREATE_JOB = auto()
    START_JOB = auto()
    END_JOB = auto()  # clean up after it
    RESET_JOBS = auto()  # give them the image of the revision that serves, without running them
    CREATE = auto()  # create the new copy without starting it
    START = auto()
    DRAIN = auto()  # take a copy out of its proxy, or begin its pre-stop hook
    STOP = auto()  # ask it to exit
    SWEEP = auto()  # ask the children that have outlived it
    KILL = auto()
    COMMIT = auto()  # the new copy takes the old one's place
    RESTORE = auto()  # the old copy takes its place again


SNAPSHOT_VERBS = frozenset({Verb.STOP_ALL, Verb.RUN_TASK, Verb.TIDY, Verb.START_ALL})


class Task(StrEnum):
    """On the data of a snapshot."""

    CHECK = auto()  # of its size and the free space
    COPY = auto()
    RESTORE = auto()


class Stage(IntEnum):
    """The parts of a deploy, in their order. The last two take back one that has stopped every replica."""

    PULL = 0
    BACKUP = 10
    CHECK = 15
    STOP = 20
    COPY = 30  # or restore, in a rollback
    JOBS = 40
    REPLACE = 50
    UNDO = 60
    RESUME = 70


class JobProgress(StrEnum):
    STARTED = auto()  # or may have been
    DONE = auto()
    FAILED = auto()


class Step(Record):
    """One change to one replica, job or task. `new` selects the copy that a DRAIN, STOP, SWEEP or KILL is for."""

    verb: Verb
    new: bool = False
    job: str = ""  # or task

    @property
    def name(self) -> str:
        return f"{self.verb} new" if self.new else self.verb.value


class Halt(Record):
    """Why a rollout replaces no further replica."""

    code: str
    reason: str


class Rejection(Record):
    """The failures in a row of one step. `at` and `reason` are those of the last."""

    step: Step
    count: int
    at: Micros
    reason: str


class CheckState(Record):
    """What one signal check has found. Its times are those of samples."""

    before: float | None = None  # its value before the release
    judged: bool = False  # it has been within bounds, or clearly worse than before
    passed_at: Micros = 0
    failed_polls: int = 0
    failed_at: Micros = 0  # the last poll that was counted
    problem: str = ""  # of the latest value
    shared: bool = False  # the stable replicas have that problem too
    compared: bool = False  # it has passed beside stable replicas


class Rollout(Record):
    """The progress of a deploy, rollback or rolling restart. A replica is named by its id."""

    release: bool = False  # it brings a new revision, which checks and `steps` apply to
    returns: bool = False  # to the stable revision, so it never pauses
    waives: tuple[str, ...] = ()  # checks of the policy that have begun to require approval, and were approved since
    approvers: Mapping[str, tuple[str, ...]] = {}  # of its next promotion so far, with their teams
    skippers: tuple[str, ...] = ()  # those of them who have voted to skip all its pauses
    restarts: tuple[str, ...] = ()  # to be replaced even if they run the revision
    ready_before: tuple[str, ...] = ()
    unconfirmed: tuple[str, ...] = ()  # the risks to its data that it waits for a person to accept
    confirmed: tuple[str, ...] = ()
    stage: Stage = Stage.PULL  # that it works on, or waits to begin
    jobs: Mapping[str, JobProgress] = {}  # by name, with those that other members of its application have run
    ran_job: bool = False  # itself
    untidy: tuple[str, ...] = ()  # the jobs that could not be cleaned up, and "" for its tasks
    tried_job_reset: bool = False
    tasks: tuple[Task, ...] = ()  # that it has completed
    paths: tuple[str, ...] = ()  # of their data
    uncovered: bool = False  # see `Data`
    stopped: tuple[str, ...] = ()  # the replicas that it has stopped for a snapshot, and has to leave running
    stopped_at: Micros = 0
    quiet_until: Micros = 0  # that stop is no outage until then
    watched_at: Micros = 0  # roughly when its replicas were last viewed since then
    resumed: bool = False  # a replica has run since the copy, and may have served without having been ready
    spared: tuple[str, ...] = ()  # the snapshots that a rollback still needs, which count towards no limit
    refused: str = ""  # why its last task or stop could not begin
    restoring: bool = False  # its data may be half restored
    restored: bool = False  # by its task, or by a person
    replacing: bool = False  # it has begun its first replica
    replica: str = ""  # the one that is being replaced
    start_first: bool = False  # of that replica
    persists: bool = False  # it is a rollback, or a job has run, so a halt leaves replicas that may not work
    one_way: bool = False  # its stopped replicas no longer fit its data, so even a halt replaces them
    overruled: bool = False  # a person lets them start anyway
    done_at: Mapping[str, Micros] = {}  # its steps, by name
    drained_old: bool = False  # a step may have drained its old copy
    stopped_old: bool = False  # a step may have stopped its old copy
    reverting: bool = False  # a step may have begun to retire its new copy
    step: Step | None = None  # fenced, and not settled yet
    steps: int = 0  # how many were fenced
    unanswered: int = 0  # consecutive steps with an unknown outcome
    rejection: Rejection | None = None  # of its last step, which is retried
    replaced: Mapping[str, str] = {}  # the identity of each new copy that was seen ready, else ""
    replaced_at: Micros = 0
    updated: int = 0
    total: int = 0
    promoted: int = 0  # it does not pause until more replicas than this are updated
    paused: bool = False  # it has reached one of its timed pauses
    paused_by: str = ""  # an operator
    excused_at: Micros = 0  # when new replicas last failed in an outage that they share, or were restarted on request
    excused: tuple[str, ...] = ()  # the identities of the new copies in that outage
    unapproved: bool = False  # its next replica waits for an approval
    retries: int = 0  # replacements that were taken back because of such an outage
    checks: Mapping[str, CheckState] = {}
    halt: Halt | None = None
    waiting: str = ""  # for what
    until: Micros | None = None  # the end of a timed pause
    needs_person: bool = False  # the wait has no end of its own
    notified: tuple[int, str] | None = None  # `steps` and `waiting` when such a wait was last notified
    protected: bool = False  # its new copy is within its start allowance
    blind: bool = False  # no health check reaches its new copy
    log: tuple[str, ...] = ()  # routine steps, which only its outcome lists
    notes: tuple[str, ...] = ()  # for a person to read
    evidence: Mapping[str, JsonValue] = {}

    @property
    def has_served(self) -> bool:
        """Whether a replica may have written to its data since its snapshot."""
        return bool(self.replaced) or self.resumed

    @property
    def has_new_copy(self) -> bool:
        return bool(self.replica) and not self.reverting

    @property
    def owns_data(self) -> bool:
        """Whether the data now belongs to its revision, so that only another action can take it back."""
        if self.release:
            return bool(self.replaced) or (self.resumed and self.has_new_copy)
        return bool(self.stopped_at) and (self.restoring or self.restored or self.replacing)

    @property
    def is_stuck_one_way(self) -> bool:
        """Whether it has halted, and can neither replace its stopped replicas nor start them."""
        starts = self.rejection is not None and self.rejection.step.verb is Verb.START  # which a repair takes over
        unreplaced = self.replica not in ("", *self.replaced) and not starts
        return self.one_way and self.halt is not None and self.needs_person and unreplaced

    @property
    def restore_stalled(self) -> bool:
        """Whether its restore, or the stop before it, waits for a person."""
        return self.needs_person and (self.restoring or bool(self.refused))

    @property
    def stalled_by(self) -> Rejection | None:
        """The rejection whose retries have lasted long enough to need a person."""
        return self.rejection if self.needs_person else None

    @property
    def runs_job(self) -> bool:
        return JobProgress.STARTED in self.jobs.values()

    @property
    def is_at_work(self) -> bool:
        """Whether it is in the middle of a replica, a job or a snapshot."""
        return bool(self.replica or self.stopped) or self.runs_job
