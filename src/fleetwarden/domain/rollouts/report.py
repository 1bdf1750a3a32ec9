"""Describe how an action has ended, in the reasons that messages, incidents, the CLI and the console share. Pure.

The detail of an outcome lists every step. These reasons have only the cause, and what a person has to know.
"""

import re
from collections.abc import Iterable, Sequence

from fleetwarden.domain.actions import Outcome
from fleetwarden.domain.failures import Note
from fleetwarden.domain.protection.record import Place, Treatment, by_cause, names_of
from fleetwarden.domain.reasons import Reason, sentences, untyped
from fleetwarden.domain.releases.versions import SNAPSHOT
from fleetwarden.domain.rollout_state import JobProgress, Rollout
from fleetwarden.domain.rollouts.backup import EXECS
from fleetwarden.domain.sentences import clipped

LINES_READ, BYTES_READ = 100, 20_000  # of a program's output, for its excerpt
FILE_NOTES = (Note.TAG_WRITTEN, Note.TAG_NOT_WRITTEN, Note.EDIT_FILE_AFTER_WATCH)  # how Compose files follow a release
_ROUTINE = (Note.OLD_CONTAINER_KEPT, Note.OLD_CONTAINER_RESTORED, Note.OLD_REPLICAS_RUN)
_OF_DATA = (Note.DATA_STAYS, Note.PLACES_STAY)
_ERROR = re.compile(r"(Error|Exception)\b|\b(ERROR|FATAL|PANIC)\b|^(error|fatal|panic):")


def excerpt(output: Sequence[str]) -> str:
    """Pick up to three lines of a program's output to quote: its last error if there is one, and its last lines."""
    newest_first = (clipped(each, 250) for each in reversed(output) if each.strip())
    lines = list(dict.fromkeys(newest_first))[::-1]  # of repeated lines, the last one stays
    errors = [at for at, line in enumerate(lines) if _ERROR.search(line)]
    if not errors:
        return " | ".join(lines[-3:])
    error, *after = lines[errors[-1] :]
    return " | ".join([error, *after[-2:]])


def failure_cause(rollout: Rollout | None, outcome: Outcome) -> Reason:
    """Return the cause of a failed action, as its release, its watch and its quarantine record it."""
    if rollout is None or rollout.halt is None:
        return sentences(untyped(outcome.detail), output=outcome.output)
    return sentences(rollout.halt.reason, *(note for note in rollout.notes if note.code in _OF_DATA))


def failure_report(rollout: Rollout | None, outcome: Outcome) -> Reason:
    """Describe a failed action for a person: its cause, and the state that the action has left."""
    if rollout is None or rollout.halt is None:
        return failure_cause(rollout, outcome)
    done = []
    if jobs := _jobs(rollout):
        done.append(Note.JOBS_HAD_RUN.of(jobs=jobs))
    if count := len(rollout.replaced):
        done.append(Note.HAD_REPLACED.of(count=count, total=max(count, rollout.total)))
    return sentences(rollout.halt.reason, *done, *rollout.notes)


def success_report(rollout: Rollout) -> tuple[tuple[Reason, ...], tuple[Reason, ...]]:
    """Return the backup, snapshot and jobs of a successful rollout, and its notes."""
    unchanged = () if rollout.replaced else (Note.NOTHING_TO_REPLACE.of(),)
    return _precautions(rollout), (*unchanged, *rollout.notes)


def notes_on(places: Iterable[Place]) -> list[Reason]:
    """Name the places that a failed release may have changed, and that nothing has restored or compared."""
    return [
        (Note.PLACES_STAY if alike[0].treatment is Treatment.NONE else Note.PLACES_NOT_COMPARED).of(
            places=names_of(alike), why=cause
        )
        for cause, alike in by_cause(places).items()
    ]


def warnings_of(rollout: Rollout | None) -> list[Reason]:
    """Return the notes of a rollout that a person should read, such as what has happened to the data."""
    return [] if rollout is None else [note for note in rollout.notes if note.code not in _ROUTINE]


def _precautions(rollout: Rollout) -> tuple[Reason, ...]:
    """Name the backup, the snapshot and the jobs that the rollout has made or run."""
    backup = [Note.ITS_BACKUP.of()] if rollout.evidence.get(EXECS) else []
    snapshot = [Note.THE_SNAPSHOT.of(snapshot=rollout.evidence[SNAPSHOT])] if rollout.evidence.get(SNAPSHOT) else []
    return (*backup, *snapshot, *_jobs(rollout))


def _jobs(rollout: Rollout) -> tuple[Reason, ...]:
    """Name each job that has run successfully."""
    return tuple(Note.THE_JOB.of(job=name) for name, progress in rollout.jobs.items() if progress is JobProgress.DONE)
