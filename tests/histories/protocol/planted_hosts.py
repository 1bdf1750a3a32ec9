"""Planted faults for host ownership."""

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar

from fleetwarden.controllers.cluster.placement import PlacedConfiguration
from fleetwarden.controllers.cluster.publisher import Publisher
from fleetwarden.controllers.execution import recovery
from fleetwarden.domain.actions import Tier
from tests.histories.protocol.hosts import LocalProcesses
from tests.histories.protocol.planted import Planted, ignore

if TYPE_CHECKING:
    from tests.histories.protocol.history import History
    from tests.histories.protocol.plane import SimPlane

__all__ = ["OWNERSHIP"]


class OnHosts(Planted):
    bias: ClassVar[Mapping[str, Any]] = {"hosts": True, "tier": Tier.AUTO, "stall": 0.02, "trouble": 0.6}


class AnyHostExecutes(OnHosts):
    name = "an executor takes the records of other hosts, and its actuator does not refuse them"

    def into(self, history: History) -> None:
        self.replace(LocalProcesses, "refusal", ignore)

    def into_plane(self, plane: SimPlane) -> None:
        self.replace(plane.executor, "_host", "")


class NobodyClaims(OnHosts):
    name = "the first authorisation of a service does not place it"

    def into(self, history: History) -> None:
        self.replace(PlacedConfiguration, "claim", ignore)


class AnyHostSettles(OnHosts):
    name = "a plane settles what another host began"

    def into(self, history: History) -> None:
        self.replace(recovery.Recovery, "_ours", lambda *_: True)


class LiveHostsMarked(OnHosts):
    name = "what another host carries out is marked unknown while its lease lives"

    def into(self, history: History) -> None:
        self.replace(recovery, "_lapsed", lambda *_: True)


class NothingIsPublished(OnHosts):
    name = "the leader never hears what another host sees"

    def into(self, history: History) -> None:
        self.replace(Publisher, "_publish", lambda *_: False)


OWNERSHIP: Sequence[Callable[[], Planted]] = (
    AnyHostExecutes,
    NobodyClaims,
    AnyHostSettles,
    LiveHostsMarked,
    NothingIsPublished,
)
