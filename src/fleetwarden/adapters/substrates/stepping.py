"""Run a rollout within one call, for code that uses a built-in actuator directly and so has no rollout controller."""

from threading import Event

from msgspec.structs import replace

from fleetwarden.domain.actions import Outcome
from fleetwarden.domain.errors import NotCalled, Retryable
from fleetwarden.domain.failures import Halted
from fleetwarden.domain.rollouts import settling, steps
from fleetwarden.domain.rollouts.decisions import halted
from fleetwarden.domain.rollouts.outcomes import outcome_of
from fleetwarden.domain.rollouts.views import Situation
from fleetwarden.ports.actuation import ActuationCall, Stepper
from fleetwarden.ports.system import Clock
from fleetwarden.wording.outputs import worded

POLL_S = 0.1


def run_to_end(stepper: Stepper, call: ActuationCall, clock: Clock, *, reserve_s: float = 0.0) -> Outcome:
    """Run every step of a rollout within this call, and return the outcome. Raises NotCalled.

    The rollout halts `reserve_s` before the deadline, which leaves time to restore a replica.
    """
    rollout = steps.begun(call.request)
    while True:
        left_s = call.deadline - clock.monotonic()
        if left_s <= reserve_s and rollout.has_acted:
            rollout = halted(rollout, "timed_out", Halted.DEADLINE_PASSED.of())
        try:
            view = replace(
                stepper.view(call, rollout), has_volume=False, needs_volume=False
            )  # no allowance fits a call
            situation = Situation(now=clock.now(), block=call.service.rollout)
            rollout, step = steps.next_step(rollout, view, situation)
            if step is None and rollout.wait is None:
                return worded(outcome_of(call.request, rollout, view.caveat))
            if left_s <= 0:
                doing = "a replica was being replaced" if rollout.wait is None else rollout.wait.text
                raise NotCalled(f"the deadline passed while {doing}")
            if step is None:
                clock.wait(Event(), POLL_S)
                continue
            outcome = stepper.perform(call, fenced := settling.fenced(rollout, step, clock.now()))
        except (NotCalled, Retryable) as error:
            if not rollout.has_acted:
                raise NotCalled(str(error)) from error
            return Outcome(ok=False, unknown_outcome=True, code="no_response", detail=str(error))
        if outcome.unknown_outcome:
            return outcome
        rollout = settling.settled(fenced, outcome, clock.now())
