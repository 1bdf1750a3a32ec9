"""How an action has ended, in the sentences that messages, incidents, the CLI and the console share. Pure.

The detail of its outcome lists every step. These have only the cause, and what a person has to know.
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
    "BYTES_READ",
    "LINES_READ",
    "excerpt",
    "failure_cause",
    "failure_report",
    "has_caveat",
    "leftover_job_note",
    "revert_note",
    "stale_job_note",
    "success_report",
]

LINES_READ, BYTES_READ = 100, 20_000  # of a program's output, for its excerpt
_REVERTED = "the old container of "
_ERROR = re.compile(r"(Error|Exception)\b|\b(ERROR|FATAL)\b|^(error|fatal|panic):")


def excerpt(output: Sequence[str]) -> str:
    """Three distinct lines: the last that names an error if there is one, and the last ones after it."""
    lines = [*dict.fromkeys(clipped(each, 250) for each in reversed(output) if each.strip())][::-1]
    error = max((at for at, line in enumerate(lines) if _ERROR.search(line)), default=None)
    return " | ".join(lines[-3:] if error is None else [lines[error], *lines[error + 1 :][-2:]])


def failure_cause(rollout: Rollout | None, outcome: Outcome) -> str:
    """The text that its release, watch and quarantine keep."""
    if rollout is None or rollout.halt is None:
        return outcome.detail
    return _quoting(rollout, rollout.halt.reason, DATA_STAYS * (DATA_STAYS in rollout.notes))


def failure_report(rollout: Rollout | None, outcome: Outcome) -> str:
    """The cause, and the state that it has left."""
    if rollout is None or rollout.halt is None:
        return outcome.detail
    jobs, count = _jobs(rollout), len(rollout.replaced)
    replaced = f"it had replaced {count} of {max(count, rollout.total)} replicas" * bool(count)
    return _quoting(rollout, rollout.halt.reason, f"{listed(jobs)} had run" * bool(jobs), replaced, *rollout.notes)


def success_report(headline: str, rollout: Rollout) -> str:
    """`headline` says that it is done."""
    snapshot = rollout.evidence.get(SNAPSHOT)
    steps = ["its backup"] * bool(rollout.evidence.get(EXECS)) + [f"the snapshot {snapshot}"] * bool(snapshot)
    steps += _jobs(rollout)
    unchanged = "no replica had to be replaced" * (not rollout.replaced)
    return prose(headline + f", after {listed(steps)}" * bool(steps), unchanged, *rollout.notes)


def revert_note(replica: str, *, alive: bool) -> str:
    return f"{_REVERTED}{replica} was {'kept' if alive else 'restored'}"


def stale_job_note(job: str) -> str:
    return f"Compose may run the later image of {job}: until a fix is deployed, avoid docker compose up"


def leftover_job_note(job: str) -> str:
    return (
        f"its job {job} has left a container with another image: before docker compose up, run docker compose rm {job}"
    )


def has_caveat(rollout: Rollout | None, outcome: Outcome) -> bool:
    """Whether its report has more than the cause that its release keeps, and the state of its replicas."""
    if not outcome.ok and len(split_output(failure_cause(rollout, outcome))[0]) > TEXT_MAX:
        return True
    if rollout is None:
        return outcome.ok
    notes = (each for each in rollout.notes if not each.startswith((_REVERTED, LAST_OUTPUT, DATA_STAYS)))
    return bool(any(notes) or _jobs(rollout) or rollout.evidence.get(SNAPSHOT) or rollout.evidence.get(EXECS))


def _jobs(rollout: Rollout) -> list[str]:
    return [f"the job {name}" for name, progress in rollout.jobs.items() if progress is JobProgress.DONE]


def _quoting(rollout: Rollout, reason: str, *clauses: str) -> str:
    """A program's output comes last, since a target that may not have it gets nothing after it either."""
    output = next(filter(None, (split_output(each)[1] for each in (reason, *rollout.notes))), "")
    return prose(*(split_output(each)[0] for each in (reason, *clauses)), output and f"its {LAST_OUTPUT}{output}")
