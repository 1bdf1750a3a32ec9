"""Actuator port for changing the fleet. Among the controllers, only the executor and its rollouts import it.

An actuator is called only after commit 1 (the outbox record is `running`), at most once per key unless it raised
NotCalled. It never decides whether to act, retries or touches another target. When unsure, it
reports an unknown outcome.
"""

from collections.abc import Callable, Collection
from typing import Protocol

import msgspec

from fleetwarden.domain.actions import ActionRequest, Outcome
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollouts.views import View

STEP_S = 20.0  # the deadline of a step


class ActuationCall(msgspec.Struct, frozen=True, kw_only=True):
    """Arguments of one actuator call. `observed` is the observation taken just before commit 1.

    `deadline` is on the clock port's monotonic scale. The actuator starts no new side effect at or after it.
    A stepper may call `wake` from any thread, also later, when something has changed that its rollout may wait for.
    """

    key: str
    request: ActionRequest
    service: Service
    observed: ObservedService | None
    deadline: float
    wake: Callable[[], None] | None = None


class FleetActuator(Protocol):
    """Executes actions on one substrate.

    - `lateness_s`: how long after the deadline a side effect may still occur. None means unbounded, in which case only
      an operator can settle an action as not executed.
    - `acknowledged_is_final`: an acknowledged call cannot be redelivered (in-process, or one connection without
      retries).
    - `simulates`: the actuator changes nothing and its outcomes have `dry_run` set.
    - `in_process` (optional, default false): the plane's own process makes every change, so none can occur later than
      `lateness_s` after it has died.

    Calls for different targets run concurrently. Calls for the same target never overlap.
    """

    substrate: str
    kinds: frozenset[str]
    simulates: bool
    lateness_s: float | None
    acknowledged_is_final: bool

    def deadline_s(self, request: ActionRequest, service: Service) -> float:
        """Return the timeout of this call in seconds, at most 600."""

    def refusal(self, request: ActionRequest, service: Service) -> str | None:
        """Return why the request can never run here (unsupported kind, wrong host, self target), or None. No I/O.

        Return an `OnRequestOnly` if an operator could still request it.
        """

    def actuate(self, call: ActuationCall) -> Outcome:
        """Execute or refuse the action.

        Returns success, a definite refusal or failure (no further side effects), or `unknown_outcome`. Raises NotCalled
        if nothing was started, and may then be called again with the same key.
        Any other exception counts as an unknown outcome.
        """


class Stepper(Protocol):
    """Executes the steps of a rollout on a built-in substrate. `call` has the rollout's key and request.

    Every write names one process or container, so one that arrives late cannot hit a successor.
    """

    def view(self, call: ActuationCall, rollout: Rollout) -> View:
        """Read the replicas. Raises Retryable."""

    def keep(self, running: Collection[str]) -> None:
        """Forget what views have shown of any rollout but those with these keys."""

    def perform(self, call: ActuationCall, rollout: Rollout) -> Outcome:
        """Execute `rollout.step` on `rollout.replica`, with outcomes as for `actuate`.

        It completes whatever an interrupted step of the same kind has left undone, and repeats nothing of it.
        Each line of the detail of a success is a note, which the rollout's message repeats.
        """
