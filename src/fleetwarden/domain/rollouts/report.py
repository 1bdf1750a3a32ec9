"""Describe how an action has ended, in the sentences that messages, incidents, the CLI and the console share. Pure.

The detail of an outcome lists every step. These sentences have only the cause, and what a person has to know.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from fleetwarden.domain.actions import Outcome
from fleetwarden.domain.redaction import LAST_OUTPUT, split_output
from fleetwarden.domain.rollout_state import JobProgress, Rollout
from fleetwarden.domain.rollouts.backup import EXECS
from fleetwarden.domain.rollouts.progression import TEXT_MAX
from fleetwarden.domain.rollouts.versions import DATA_STAYS, SNAPSHOT
from fleetwarden.domain.sentences import clipped, listed, prose

__all__ = [
    "AFTER_WATCH",
    "BYTES_READ",
    "LINES_READ",
    "OLD_REPLICAS_RUN",
    "TAG_NOT_WRITTEN",
    "TAG_WRITTEN",
    "excerpt",
    "failure_cause",
    "failure_report",
    "has_caveat",
    "is_about_files",
    "leftover_job_note",
    "revert_note",
    "stale_job_note",
    "success_report",
    "warnings_of",
]

LINES_READ, BYTES_READ = 100, 20_000  # of a program's output, for its excerpt
OLD_REPLICAS_RUN = "its old replicas run again"
AFTER_WATCH = "once it has passed its watch, "  # these three begin a note about the Compose files
TAG_WRITTEN = "wrote "
TAG_NOT_WRITTEN = "its tag was not written"
_REVERTED = "the old container of "
_ERROR = re.compile(r"(Error|Exception)\b|\b(ERROR|FATAL)\b|^(error|fatal|panic):")


def excerpt(output: Sequence[str]) -> str:
    """Pick up to three lines of a program's output to quote: its last error if there is one, and its last lines."""
    newest_first = (clipped(each, 250) for each in reversed(output) if each.strip())
    lines = list(dict.fromkeys(newest_first))[::-1]  # of repeated lines, the last one stays
    errors = [at for at, line in enumerate(lines) if _ERROR.search(line)]
    if not errors:
        return " | ".join(lines[-3:])
    error, *after = lines[errors[-1] :]
    return " | ".join([error, *after[-2:]])


def failure_cause(rollout: Rollout | None, outcome: Outcome) -> str:
    """Return the cause of a failed action, as its release, its watch and its quarantine record it."""
    if rollout is None or rollout.halt is None:
        return outcome.detail
    warnings = [DATA_STAYS] if DATA_STAYS in rollout.notes else []
    return _with_output_last(rollout, rollout.halt.reason, *warnings)


def failure_report(rollout: Rollout | None, outcome: Outcome) -> str:
    """Describe a failed action for a person: its cause, and the state that the action has left."""
    if rollout is None or rollout.halt is None:
        return outcome.detail
    done = []
    if jobs := _jobs(rollout):
        done.append(f"{listed(jobs)} had run")
    if count := len(rollout.replaced):
        done.append(f"it had replaced {count} of {max(count, rollout.total)} replicas")
    return _with_output_last(rollout, rollout.halt.reason, *done, *rollout.notes)


def success_report(headline: str, rollout: Rollout) -> str:
    """Extend the headline of a successful rollout with its backup, snapshot and jobs, and with its notes."""
    if precautions := _precautions(rollout):
        headline = f"{headline}, after {listed(precautions)}"
    return prose(headline, "" if rollout.replaced else "no replica had to be replaced", *rollout.notes)


def revert_note(replica: str, *, alive: bool) -> str:
    """Return the note that a replica is back on its old container. `alive` means that this container still ran."""
    return f"{_REVERTED}{replica} was {'kept' if alive else 'restored'}"


def stale_job_note(job: str) -> str:
    """Return the warning that a job still has the image of a release that no replica runs."""
    return f"Compose may run the later image of {job}: until a fix is deployed, avoid docker compose up"


def leftover_job_note(job: str) -> str:
    """Return the warning that a job's container could not be cleaned up."""
    return (
        f"its job {job} has left a container with another image: before docker compose up, run docker compose rm {job}"
    )


def has_caveat(rollout: Rollout | None, outcome: Outcome) -> bool:
    """Whether the report of a deploy has information that an incident about its release would lack.

    If so, the incident's notification cannot stand in for the report, and both are sent.
    """
    cause, _ = split_output(failure_cause(rollout, outcome))
    if not outcome.ok and len(cause) > TEXT_MAX:  # the release keeps only the beginning of the cause
        return True
    if rollout is None:
        return outcome.ok
    routine = (_REVERTED, LAST_OUTPUT, DATA_STAYS)
    has_unusual_note = any(note and not note.startswith(routine) for note in rollout.notes)
    return bool(_precautions(rollout)) or has_unusual_note


def is_about_files(note: str) -> bool:
    """Whether a note says how the user's Compose files follow the release."""
    return note.startswith((AFTER_WATCH, TAG_WRITTEN, TAG_NOT_WRITTEN))


def warnings_of(rollout: Rollout | None) -> list[str]:
    """Return the notes of a rollout that a person should read, such as what has happened to the data."""
    notes = () if rollout is None else rollout.notes
    return [note for note in notes if note and not note.startswith((_REVERTED, OLD_REPLICAS_RUN, LAST_OUTPUT))]


def _precautions(rollout: Rollout) -> list[str]:
    """Name the backup, the snapshot and the jobs that the rollout has made or run."""
    backup = ["its backup"] if rollout.evidence.get(EXECS) else []
    snapshot = [f"the snapshot {rollout.evidence[SNAPSHOT]}"] if rollout.evidence.get(SNAPSHOT) else []
    return [*backup, *snapshot, *_jobs(rollout)]


def _jobs(rollout: Rollout) -> list[str]:
    """Name each job that has run successfully."""
    return [f"the job {name}" for name, progress in rollout.jobs.items() if progress is JobProgress.DONE]


def _with_output_last(rollout: Rollout, reason: str, *clauses: str) -> str:
    """Join the reason and the clauses, and end with the first program output that the reason or a note quotes.

    The output comes last because a notification target that may not receive output gets only the text before it.
    """
    texts = [text for text, _ in map(split_output, (reason, *clauses))]
    outputs = [output for _, output in map(split_output, (reason, *rollout.notes)) if output]
    return prose(*texts, f"its {LAST_OUTPUT}{outputs[0]}") if outputs else prose(*texts)
