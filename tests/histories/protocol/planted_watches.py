"""Planted faults for watches."""

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar

import msgspec

from fleetwarden.controllers.execution import settlement
from fleetwarden.controllers.watches import scale_back, watcher
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.watches import watch as rollouts_watch
from fleetwarden.domain.watches.watch import DeployWatch, ProbeResult, WatchStatus, WatchVerdict
from fleetwarden.store.repositories.fleet.watches import StoredWatches
from tests.histories.protocol.planted import Planted
from tests.histories.protocol.planted_intents import RESTLESS, OnLoad

if TYPE_CHECKING:
    from tests.histories.protocol.history import History

__all__ = ["WATCHES"]


class DoneAndNotWatched(Planted):
    name = "what was done is not watched"

    def into(self, history: History) -> None:
        self.replace(settlement, "is_watched", lambda *_, **__: False)


class WindowRestarts(Planted):
    name = "each step gives its watch a new window, as after every restart of a plane"

    def into(self, history: History) -> None:
        change = StoredWatches.change

        def anew(watches: StoredWatches, watch: DeployWatch) -> None:
            moved = watch.made and watch.status is WatchStatus.RUNNING
            change(watches, msgspec.structs.replace(watch, deadline=watch.deadline + 1_000_000) if moved else watch)

        self.replace(StoredWatches, "change", anew)


class SuccessBeforeDeadline(Planted):
    name = "one healthy look ends a watch as a success"

    def into(self, history: History) -> None:
        verdict = rollouts_watch.verdict

        def soon(watch: DeployWatch, now: Micros, checks: Any = ()) -> WatchVerdict | None:
            if watch.last is ProbeResult.HEALTHY:
                return WatchVerdict(status=WatchStatus.SUCCESS, reason="healthy")
            return verdict(watch, now, checks)

        self.replace(watcher, "verdict", soon)


class UnobservedIsSuccess(Planted):
    name = "a watch that saw nothing ends as a success"

    def into(self, history: History) -> None:
        verdict = rollouts_watch.verdict

        def hopeful(watch: DeployWatch, now: Micros, checks: Any = ()) -> WatchVerdict | None:
            told = verdict(watch, now, checks)
            if told is None or told.status is not WatchStatus.UNOBSERVED:
                return told
            return WatchVerdict(status=WatchStatus.SUCCESS, reason=told.reason)

        self.replace(watcher, "verdict", hopeful)


class BackToAnotherCount(OnLoad):
    name = "a failed watch goes back to one more than the count from before"
    bias: ClassVar[Mapping[str, Any]] = {**OnLoad.bias, "world": 0.25, "rough_steps": 400}
    change = RESTLESS  # after a step of one, one more than before is the present count
    acts = ("crash",) * 8  # a count goes back only while no replica is ready

    def weaken(self, history: History) -> None:
        step = scale_back.ScaleBackFollowUp.step

        def more(follow_up: Any, failed: Any, *rest: Any) -> object:
            count = failed.watch.from_replicas
            watch = failed.watch if count is None else _from(failed.watch, count + 1)
            return step(follow_up, msgspec.structs.replace(failed, watch=watch), *rest)

        self.replace(scale_back.ScaleBackFollowUp, "step", more)


def _from(watch: DeployWatch, count: int) -> DeployWatch:
    return msgspec.structs.replace(watch, from_replicas=count)


WATCHES: Sequence[Callable[[], Planted]] = (
    DoneAndNotWatched,
    WindowRestarts,
    SuccessBeforeDeadline,
    UnobservedIsSuccess,
    BackToAnotherCount,
)
