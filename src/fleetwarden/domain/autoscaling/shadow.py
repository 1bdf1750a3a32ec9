"""Compare shadow recommendations with the counts that another controller set.

Equal consecutive evaluations form one run. The comparison is open-loop: each verdict starts from the other controller's
count, so it shows our next step, not where our own scaling would have ended. Periods without data are counted as such
and never interpolated.
"""

from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import Final

from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.identifiers import Micros, seconds
from fleetwarden.domain.records import Record

UNSEEN: Final = frozenset({Reason.SKIP_UNOBSERVED.code, Reason.SKIP_UNKNOWN.code})  # even the count was unobserved
JUDGED: Final = frozenset(
    reason.code
    for reason in (
        Reason.SCALE_UP,
        Reason.SCALE_DOWN,
        Reason.AT_TARGET,
        Reason.AT_MAX,
        Reason.AT_MIN,
        Reason.DEADBAND,
        Reason.STABILIZING,
        Reason.WINDOW,
        Reason.NOT_PLACED,
        Reason.WARMING,
        Reason.BLOCKED_DOWN,
        Reason.INACTIVE,
        Reason.SKIP_COST,
        Reason.RATE_LIMIT,
    )
)


class ShadowRun(Record):
    """Consecutive evaluations with the same verdict. `until` is None while the run is open.

    `current` is the other controller's count, `desired` our recommendation, `raw` the recommendation before limits, and
    `reason` a reason code.
    """

    service: str
    at: Micros
    current: int
    desired: int
    raw: int
    reason: str
    number: int = 0  # sequence number per service, assigned by the store
    until: Micros | None = None


class Side(Record):
    """Figures for one of the two controllers.

    `under_s` is the time with fewer replicas than the raw recommendation. A reversal is a change of direction.
    """

    replica_hours: float = 0.0
    actions: int = 0
    reversals: int = 0
    under_s: float = 0.0


class Comparison(Record):
    """The result for the period from `since` to `until`.

    `judged_s` is the time with a verdict based on data. `agreement` is the share of that time in which both controllers
    wanted the same count, or None if there is none.
    """

    since: Micros | None
    until: Micros | None
    judged_s: float
    unjudged_s: float
    agreement: float | None
    ours: Side
    theirs: Side
    runs: int


def compare(runs: Sequence[ShadowRun], *, since: Micros, seen: Micros) -> Comparison:
    """Compare one service's runs (oldest first) with the other controller's changes.

    Time before `since` is ignored, and an open run counts until `seen`. A recommendation that differs from the previous
    one counts as our action; a changed count is the other controller's.
    """
    cut = [(run, max(run.at, since), _end(run, seen)) for run in runs]
    kept = [(run, begin, end) for run, begin, end in cut if end > begin]
    spans = [(run, seconds(end - begin)) for run, begin, end in kept]
    judged = [(run, span) for run, span in spans if run.reason in JUDGED]
    judged_s = sum(span for _, span in judged)
    agreed_s = sum(span for run, span in judged if run.desired == run.current)
    return Comparison(
        since=min((begin for _, begin, _ in kept), default=None),
        until=max((end for _, _, end in kept), default=None),
        judged_s=judged_s,
        unjudged_s=sum(span for _, span in spans) - judged_s,
        agreement=agreed_s / judged_s if judged_s else None,
        ours=_side(
            _recommended_changes(run for run, _ in judged),
            hours=sum(run.desired * span for run, span in judged) / 3600.0,
            under_s=sum(span for run, span in judged if run.raw > run.desired),
        ),
        theirs=_side(
            _moves(run.current for run, _ in spans if run.reason not in UNSEEN),
            hours=sum(run.current * span for run, span in judged) / 3600.0,
            under_s=sum(span for run, span in judged if run.raw > run.current),
        ),
        runs=len(kept),
    )


def _end(run: ShadowRun, seen: Micros) -> Micros:
    return max(run.at, seen) if run.until is None else run.until


def _side(moves: Sequence[int], *, hours: float, under_s: float) -> Side:
    turns = sum((before > 0) != (after > 0) for before, after in pairwise(moves))
    return Side(replica_hours=hours, actions=len(moves), reversals=turns, under_s=under_s)


def _moves(counts: Iterable[int]) -> list[int]:
    """Return the signed changes of a count."""
    listed = list(counts)
    return [after - before for before, after in pairwise(listed) if after != before]


def _recommended_changes(runs: Iterable[ShadowRun]) -> list[int]:
    """Return the signed recommended changes. One that persists over several runs counts once."""
    found: list[int] = []
    standing: int | None = None
    for run in runs:
        if run.desired == run.current:
            standing = None
        elif run.desired != standing:
            found.append(run.desired - run.current)
            standing = run.desired
    return found
