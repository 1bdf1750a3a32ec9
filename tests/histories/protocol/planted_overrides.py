"""Planted faults for overrides and drift."""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from fleetwarden.controllers.admission import context, drift
from fleetwarden.controllers.execution import executor, settlement
from fleetwarden.controllers.reconciler import controller
from tests.histories.protocol.planted import Planted, ignore

if TYPE_CHECKING:
    from fleetwarden.ports.configuration import Configuration
    from fleetwarden.ports.stores import Tx
    from tests.histories.protocol.history import History

__all__ = ["OVERRIDES"]


def only_files(_: Tx, configuration: Configuration, _about: object = None) -> Configuration:
    return configuration


class OverridesIgnored(Planted):
    name = "overrides and held changes count for nothing"

    def into(self, history: History) -> None:
        for owner in (executor, controller, context):
            self.replace(owner, "effective_configuration", only_files)


class OwnChangeIsDrift(Planted):
    name = "what our own actions do counts as somebody else's doing"

    def into(self, history: History) -> None:
        self.replace(settlement, "record_baseline", ignore)
        self.replace(drift, "may_still_land", ignore)


OVERRIDES: Sequence[Callable[[], Planted]] = (OverridesIgnored, OwnChangeIsDrift)
