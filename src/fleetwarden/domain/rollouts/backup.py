"""Choose the next step of the backup that runs between the pull of a release and its first replica. Pure."""

from enum import StrEnum, auto

from fleetwarden.domain.failures import Halted
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.versions import BACKUP_FAILED, BACKUP_LATER
from fleetwarden.domain.rollout_state import Halt, Rollout, Step, Verb
from fleetwarden.domain.rollout_waits import Wait, WaitReason, wait_for

EXECS = "backups"  # in a rollout's evidence: the substrate's name of each run
WITHOUT_BACKUP = "it would go without its backup, for which no container is running"  # a risk that a person can accept
LATER_EXIT_CODE = 75  # EX_TEMPFAIL
RUNS_MAX = 3
FRESH_FOR: Micros = 300 * SECOND  # beyond its timeout; a rollout that was held for longer backs up again


class BackupState(StrEnum):
    """The state of a run of the backup command."""

    ABSENT = auto()  # none was created, or the substrate has forgotten it
    CREATED = auto()
    RUNNING = auto()
    ENDED = auto()
    LOST = auto()  # it may still run, and its result will not be known


class Backup(Record):
    """What the substrate shows of the latest run of the backup command."""

    state: BackupState
    timeout_s: float
    exit_code: int | None = None  # None if the command could not be started
    error: str = ""  # why it could not be started, or why its output is unknown
    output: str = ""


def next_of_backup(rollout: Rollout, backup: Backup, now: Micros) -> Step | Halt | Wait | None:
    """Return what the backup needs next: a step that runs it, a wait for its end, or a halt because it has failed.

    Return None once a backup has succeeded and is still fresh. A backup that is no longer fresh is run again.
    """
    elapsed = now - rollout.begun_at.get(Verb.BACK_UP, now)
    timeout = int(backup.timeout_s * SECOND)
    if backup.state is BackupState.RUNNING:
        late = Halted.BACKUP_OVERDUE.of(limit_s=f"{backup.timeout_s:g}")
        return Halt(code=BACKUP_FAILED, reason=late) if elapsed >= timeout else wait_for(WaitReason.BACKUP)
    if backup.state is BackupState.LOST:
        return Halt(code=BACKUP_LATER, reason=Halted.BACKUP_INTERRUPTED.of())
    if backup.state is BackupState.ENDED and backup.exit_code != 0:
        return _halt_for_failure(backup)
    if backup.state is BackupState.ENDED and elapsed < timeout + FRESH_FOR:
        return None
    needs_new_run = backup.state is not BackupState.CREATED
    if needs_new_run and len(rollout.evidence.get(EXECS, ())) >= RUNS_MAX:
        return Halt(code=BACKUP_FAILED, reason=Halted.BACKUP_RESULTS_LOST.of(count=RUNS_MAX))
    return Step(verb=Verb.BACK_UP)


def _halt_for_failure(backup: Backup) -> Halt:
    """Return the halt for a backup command that has failed, or whose exit code requests a later attempt."""
    how = Halted.BACKUP_NOT_RUN if backup.exit_code is None else Halted.BACKUP_EXITED
    reason = how.of(exit_code=backup.exit_code, error=backup.error, output=backup.output)
    return Halt(code=BACKUP_LATER if backup.exit_code == LATER_EXIT_CODE else BACKUP_FAILED, reason=reason)
