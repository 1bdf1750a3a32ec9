from msgspec.structs import replace

from fleetwarden.domain.actions import Kind, Outcome
from fleetwarden.domain.failures import Note
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.rollout_state import Rollout, Verb
from fleetwarden.domain.rollouts.settling import settled
from fleetwarden.domain.rollouts.steps import next_step
from fleetwarden.domain.rollouts.views import Situation, View


def test_a_reset_that_fails_is_retried_then_reported_and_does_not_fail_its_rollback():
    view = View(stale_jobs=True)
    rollout, step = next_step(Rollout(kind=Kind.ROLLBACK, total=1, replaced=("web-1",)), view, Situation(now=1))
    for now in range(0, 660 * SECOND, 15 * SECOND):
        assert step.verb is Verb.RESET_JOBS
        rollout = settled(replace(rollout, step=step), Outcome(ok=False, code="denied"), now)
        assert next_step(rollout, view, Situation(now=now))[1] is None
        rollout, step = next_step(rollout, view, Situation(now=now + 15 * SECOND))
    assert (step, rollout.halt, rollout.wait) == (None, None, None)
    assert [note.code for note in rollout.notes] == [Note.JOB_HAS_LATER_IMAGE]
