"""Planted faults for versions, quarantine and rollback."""

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar

from msgspec.structs import replace

from fleetwarden.controllers.execution import settlement
from fleetwarden.controllers.runtime.worker import Step
from fleetwarden.controllers.state import desired, quarantine, watch_finish, watch_start
from fleetwarden.controllers.watches.rollback import RollbackFollowUp
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.releases import rollback
from fleetwarden.domain.releases.rollback import Target
from fleetwarden.domain.watches.watch import OnFail
from tests.histories.protocol.planted import Planted, ignore

if TYPE_CHECKING:
    from tests.histories.protocol.history import History

__all__ = ["VERSIONS"]


class OnVersions(Planted):
    """Enables versions, one of which crashes shortly after its start."""

    bias: ClassVar[Mapping[str, Any]] = {
        "deploys": True,
        "world": 0.2,
        "people": 0.0,
        "people_share": 0.0,
        "crash": 0.0,
        "stall": 0.0,
        "store_fault": 0.0,
        "trouble": 0.1,
        "rough_steps": 625,
    }


class NoQuarantine(OnVersions):
    name = "a version that failed its watch is not set aside"

    def into(self, history: History) -> None:
        self.replace(watch_finish, "quarantine", ignore)


class QuarantinedIsStarted(OnVersions):
    name = "what was set aside is deployed again (proposal and gate)"

    def into(self, history: History) -> None:
        self.replace(quarantine.QuarantineState, "of", lambda *_: {})


class BackToWhatRanBefore(OnVersions):
    name = "a rollback goes to what ran before, whether it was ever seen well or not"

    def into(self, history: History) -> None:
        def before(history: Any, *_: Any) -> Target:
            earlier = history.effective[1:2] or history.effective
            return Target(release=earlier[0], params={"version": earlier[0].revision.version}, reason="it ran before")

        self.replace(rollback, "stable", before)


class RolledBackIsDeployed(OnVersions):
    name = "what people rolled back from is deployed again at once"
    shows_as = "which was rolled back by"

    def into(self, history: History) -> None:
        self.replace(desired, "redeploy_refusal", lambda *_: "")


class RollbacksAreRolledBack(OnVersions):
    name = "a rollback that fails is rolled back"

    def into(self, history: History) -> None:
        def always(draft: Any, _: Any) -> Any:
            return replace(draft, on_fail=OnFail.ROLLBACK) if draft.kind == Kind.ROLLBACK else draft

        self.replace(watch_start, "_of_release", always)


class NoRollback(OnVersions):
    name = "a failed watch leads to nothing"

    def into(self, history: History) -> None:
        self.replace(RollbackFollowUp, "step", lambda *_: Step.done("it will do"))


class NotOnRecord(OnVersions):
    name = "what was rolled out is not put on record"

    def into(self, history: History) -> None:
        self.replace(settlement, "note_version", ignore)


VERSIONS: Sequence[Callable[[], Planted]] = (
    NoQuarantine,
    QuarantinedIsStarted,
    BackToWhatRanBefore,
    RolledBackIsDeployed,
    RollbacksAreRolledBack,
    NoRollback,
    NotOnRecord,
)
