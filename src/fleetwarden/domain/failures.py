"""The codes of what goes wrong with a replica or a rollout, and of what a rollout has to report."""

from enum import auto

from fleetwarden.domain.reasons import Code, Reason, Untyped, untyped


class Failing(Code):
    """Why a replica, a release or a service fails."""

    STATE_WITH_OUTPUT = auto()
    NOT_HEALTHY_IN_TIME = auto()
    RESTARTED_BY_PLATFORM = auto()
    IMAGE_NOT_PULLED = auto()
    ROLLBACK_FAILED_TOO = auto()
    CAUSE_ON_SERVICE = auto()
    PLATFORM_WARNING = auto()


class Halted(Code):
    """Why a rollout has halted. The `code` of its `Halt` says what follows from that."""

    # Its replicas
    ENDED_DURING_START = auto()
    DID_NOT_COME_UP = auto()
    FAILED_IN_OUTAGE = auto()
    FAILED_AFTER_REPLACEMENT = auto()
    REPLACEMENT_INCOMPLETE = auto()
    SURVIVED_SIGKILL = auto()
    CHECK_HAS_FAILED = auto()
    IMAGE_IS_MISSING = auto()
    # Its backup, jobs and snapshot
    BACKUP_OVERDUE = auto()
    BACKUP_INTERRUPTED = auto()
    BACKUP_RESULTS_LOST = auto()
    BACKUP_NOT_RUN = auto()
    BACKUP_EXITED = auto()
    JOB_NOT_CREATED = auto()
    JOB_HAS_FAILED = auto()
    JOB_WAS_REMOVED = auto()
    FOUND_UNPROTECTED = auto()
    SERVER_REJECTED_DATA = auto()
    SNAPSHOT_REFUSED = auto()
    WRITER_STARTED = auto()
    WRITER_IS_RUNNING = auto()
    TASK_OVERDUE = auto()
    DATA_NOT_COPIED = auto()
    DATA_NOT_RESTORED = auto()
    # People and other tools
    ABORTED_BY_PERSON = auto()
    REPLICA_REMOVED = auto()
    REPLICA_RECREATED = auto()
    REPLICA_STOPPED = auto()
    REPLICA_TAKEN_OVER = auto()
    REPLICA_HAS_OTHER_REVISION = auto()
    # The plane
    SUPERSEDED_BY_ACTION = auto()
    NO_LONGER_MANAGED = auto()
    NOW_DECLARED_STOPPED = auto()
    OTHER_VERSION_DECLARED = auto()
    OTHER_DEFINITION_DECLARED = auto()
    NO_LONGER_OFFERED = auto()
    OTHER_IMAGE_OFFERED = auto()
    DEADLINE_PASSED = auto()
    # Another member of its application
    MEMBER_HAS_FAILED = auto()
    MEMBER_ROLLED_BACK = auto()
    MEMBER_ENDED = auto()
    MEMBER_ENDED_UNREADY = auto()
    MEMBER_NOT_BEGUN = auto()


class Note(Code):
    """Message codes for what a rollout has done, and for what an operator should know afterwards."""

    # Its work
    ITS_BACKUP = auto()
    THE_SNAPSHOT = auto()
    THE_JOB = auto()
    JOBS_HAD_RUN = auto()
    HAD_REPLACED = auto()
    NOTHING_TO_REPLACE = auto()
    # Its replicas and jobs
    OLD_CONTAINER_KEPT = auto()
    OLD_CONTAINER_RESTORED = auto()
    OLD_REPLICAS_RUN = auto()
    START_LEFT_TO_REPAIR = auto()
    OLD_CONTAINER_LEFT_TO_REPAIR = auto()
    JOB_HAS_LATER_IMAGE = auto()
    JOB_LEFT_CONTAINER = auto()
    # Its data
    DATA_STAYS = auto()
    WORK_NOT_AWAITED = auto()
    DATA_RESTORED = auto()
    NEWER_FILES_KEPT = auto()
    DATA_EQUALLED_SNAPSHOT = auto()
    DATA_UNCHANGED = auto()
    DATA_NOT_COVERED = auto()  # only in stored records
    PLACES_STAY = auto()
    PLACES_NOT_COMPARED = auto()
    PLACES_CHANGED = auto()
    PLACES_SPARED = auto()
    PLACES_KEPT = auto()
    FIX_RUNS_ON_ITS_DATA = auto()
    SNAPSHOT_GONE = auto()
    STARTED_AFTER_COPY = auto()
    RESTORE_REPEATED = auto()
    RESTORE_ENDED_BY_PERSON = auto()
    STARTED_ON_OTHER_DATA = auto()
    # The user's Compose files
    TAG_WRITTEN = auto()
    TAG_NOT_WRITTEN = auto()
    EDIT_FILE_AFTER_WATCH = auto()
    EDIT_FILE = auto()


def as_observed(state: str, output: str = "") -> Reason:
    """Return the state of a replica in its observer's words, with the output of its failed health check."""
    return (
        Failing.STATE_WITH_OUTPUT.of(state=state, quote=Untyped.QUOTE.of(output=output)) if output else untyped(state)
    )
