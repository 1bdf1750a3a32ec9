import pytest
from msgspec.structs import replace

from fleetwarden.domain.actions import Kind, Outcome
from fleetwarden.domain.rollout_state import Rollout, Step, Verb
from fleetwarden.domain.rollouts.retries import A_MINUTE, TEN_MINUTES, rejection_to_retry

PLAIN, ROLLBACK = Rollout(release=True), Rollout(kind=Kind.ROLLBACK)
STOPPED = replace(PLAIN, stopped=("web-1",))


def retries(rollout, step, code):
    while rejection := rejection_to_retry(rollout, step, Outcome(ok=False, code=code), 0):
        rollout = replace(rollout, rejection=rejection)
    return rollout.rejection.count if rollout.rejection else 0


@pytest.mark.parametrize(
    ("rollout", "step", "after_error", "after_denial"),
    [
        (PLAIN, Step(verb=Verb.START), 0, 0),
        (PLAIN, Step(verb=Verb.COMMIT), TEN_MINUTES, 0),
        (PLAIN, Step(verb=Verb.RESTORE), TEN_MINUTES, 0),
        (PLAIN, Step(verb=Verb.STOP, new=True), TEN_MINUTES, 0),
        (ROLLBACK, Step(verb=Verb.START), A_MINUTE, 0),
        (ROLLBACK, Step(verb=Verb.RESET_JOBS), TEN_MINUTES, TEN_MINUTES),
        (STOPPED, Step(verb=Verb.START_ALL), TEN_MINUTES, TEN_MINUTES),
    ],
)
def test_a_denial_is_retried_only_where_data_is_at_stake(rollout, step, after_error, after_denial):
    assert [retries(rollout, step, code) for code in ("engine_error", "denied")] == [after_error, after_denial]
