"""Whether a replica that its platform keeps restarting is in a crash loop. Pure.

Such a replica may look ready in every run. So a run counts as down until it has outlasted those before it.
"""

from collections.abc import Sequence
from statistics import median

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.records import Record

RUNS_JUDGED = 3
SHORT_RUN: Micros = 200 * SECOND  # shorter ones make three restarts in ten minutes
LONG_RUN: Micros = 86_400 * SECOND
RECYCLED_AFTER: Micros = 10 * SECOND  # a worker that has served and exits with 0 after this long may do so by design


class EndedRun(Record):
    """A run of a replica that ended although nobody had stopped it.

    It is `clean` if it exited with code 0, and either had been ready or has no health check.
    """

    length: Micros
    clean: bool = False

    @property
    def is_short(self) -> bool:
        return self.length < SHORT_RUN

    @property
    def recycled(self) -> bool:
        return self.clean and self.length >= RECYCLED_AFTER

    @property
    def crashed_early(self) -> bool:
        return self.is_short and not self.recycled


def typical_s(runs: Sequence[EndedRun]) -> float | None:
    return median(run.length for run in runs) / SECOND if runs else None


def outlasts(age: Micros, crashed_after_s: float | None) -> bool:
    """Whether a run has got clearly further than those that crashed, as once the database that they lacked is up."""
    return crashed_after_s is not None and age > (1.5 * crashed_after_s + 2) * SECOND


def crashes_often(crashes: int, crashed_after_s: float | None, age: Micros) -> bool:
    """Whether it keeps crashing, after runs that are too long for a crash loop."""
    often = crashes >= RUNS_JUDGED and SHORT_RUN <= (crashed_after_s or 0) * SECOND < LONG_RUN
    return often and not outlasts(age, crashed_after_s)


def is_crash_loop(earlier: Sequence[EndedRun], age: Micros) -> bool:
    """Whether the replica's recent runs show a crash loop that its current run has not outlasted.

    `earlier` has the runs directly before the current run, the latest first. A passed health check overrules the
    result.
    """
    last = earlier[:RUNS_JUDGED]
    repeated = len(last) == RUNS_JUDGED and last[0].crashed_early and all(run.is_short for run in last)
    return repeated and not outlasts(age, typical_s(last))
