"""Signal checks, as a rollout and the watch after it both apply them. Pure.

A signal that is averaged over time still includes the errors of the previous version. So a value out of bounds counts
only once the signal has been within bounds, or is clearly worse than before the release.
"""

from collections.abc import Collection, Mapping, Sequence

from msgspec.structs import replace

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.images import names_of_version
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollout_state import CheckState
from fleetwarden.domain.signals.model import Reading, Sample
from fleetwarden.domain.specs.watch import SignalCheck

WORSE_FACTOR = 1.5  # allows for noise, and for errors between the last sample and the deploy
_NEW = CheckState()


class Poll(Record):
    """How the readings of one poll are judged.

    Samples taken up to `since` are ignored. `version` is the judged version, and `stable` has the versions that still
    run beside it. A check's failure counts at most once in the interval `spacing`, and never if the poll is `excused`.

    `inherits_all` is set after a rollback, when a signal may still show the errors of the failed release. A value out
    of bounds is then ignored until the signal has been within bounds.
    """

    since: Micros
    version: str = ""
    stable: Collection[str] = ()
    spacing: Micros = 0
    excused: bool = False
    inherits_all: bool = False


def polled(
    states: Mapping[str, CheckState], checks: Sequence[SignalCheck], readings: Mapping[str, Reading], poll: Poll
) -> dict[str, CheckState]:
    """Return the state of each check after these readings, by signal."""
    after = {}
    for check in checks:
        state, reading = states.get(check.signal, _NEW), readings.get(check.signal)
        if state.failed_polls <= check.failure_limit:  # beyond its limit, a check has failed for good
            state = replace(state, problem="", shared=False)
            if isinstance(reading, Sample) and reading.observed_at > poll.since:
                state = _judged(state, check, reading, poll)
        after[check.signal] = state
    return after


def violation(states: Mapping[str, CheckState], checks: Sequence[SignalCheck]) -> str:
    """Return the problem of a check that has failed more polls than it tolerates, or "" if none has."""
    for check in checks:
        state = states.get(check.signal, _NEW)
        if state.failed_polls > check.failure_limit:
            return state.problem + (f" ({state.failed_polls} failed polls)" if check.failure_limit else "")
    return ""


def _judged(state: CheckState, check: SignalCheck, sample: Sample, poll: Poll) -> CheckState:
    """Return the check's state after a sample.

    A value out of bounds counts as a failed poll, unless the stable replicas have the same problem, or the signal had
    that problem before the release.
    """
    value, stable = sample.value, None
    if check.compare:
        own = _part(sample, [poll.version])
        stable = _part(sample, [version for version in poll.stable if version != poll.version])
        if own is None and stable is not None:  # the new replicas have reported nothing yet
            return state
        value = value if own is None else own
    excess = check.excess(value)
    if not excess:  # the value is within bounds
        compared = state.compared or stable is not None
        return replace(state, judged=True, passed_at=sample.observed_at, compared=compared)
    problem = check.problem(value)
    if stable is None and state.compared:
        return replace(state, problem=f"{problem}, with no stable replica left to compare", shared=True)
    if stable is not None and excess <= WORSE_FACTOR * check.excess(stable):
        return replace(state, problem=f"{problem}, and the stable replicas have {stable:g}", shared=True)
    # The value from before the release is an excuse only if there are no stable replicas to compare with.
    excess_before = 0.0 if state.before is None or stable is not None else check.excess(state.before)
    is_inherited = poll.inherits_all or excess <= WORSE_FACTOR * excess_before
    if is_inherited and not state.judged:
        return state
    problem += "" if stable is None else f"; the stable replicas have {stable:g}"
    state = replace(state, judged=True, problem=problem)
    counted_recently = state.failed_polls and sample.observed_at <= state.failed_at + poll.spacing
    if poll.excused or counted_recently:
        return state
    return replace(state, failed_polls=state.failed_polls + 1, failed_at=sample.observed_at)


def _part(sample: Sample, versions: Collection[str]) -> float | None:
    """Return the sample's mean value for these versions, or None. A source may name an image by its tag alone."""
    names = {name for version in versions for name in names_of_version(version) if name}
    values = [value for name, value in sample.by_version.items() if name in names]
    return sum(values) / len(values) if values else None
