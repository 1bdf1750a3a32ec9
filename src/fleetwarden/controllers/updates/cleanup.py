"""Tell the substrates when they may move the tags of verified updates and remove old images."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.fleet import Mode, Service
from fleetwarden.domain.lifecycles import OPEN_RECORDS
from fleetwarden.domain.policy.freezes import covers
from fleetwarden.domain.rollouts.versions import ROLLOUTS
from fleetwarden.domain.rollouts.watch import WatchStatus
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.pages import Page
from fleetwarden.ports.stores import Store, Tx

__all__ = ["CADENCE", "ImageCleanup"]

CADENCE = "image_cleanup"


class ImageCleanup:
    """`tidy` gets the services whose latest change has passed its watch, and says whether it has finished."""

    def __init__(
        self, store: Store, configuration: ConfigurationSource, tidy: Callable[[Sequence[Service]], bool]
    ) -> None:
        self._store, self._configuration, self._tidy = store, configuration, tidy
        self._done_at: object = None

    def run(self) -> int:
        """Returns how many services it has handed over. Raises StoreUnavailable."""
        fleet = self._configuration.current().fleet
        followers = [each for name in fleet.index.followers if (each := fleet.services[name]).mode is Mode.LIVE]
        if not followers or self._configuration.freeze_file():
            return 0
        mark, verified = self._store.read(lambda tx: self._verified(tx, followers))
        if verified and self._tidy(verified):
            self._done_at = mark
        return len(verified)

    def _verified(self, tx: Tx, followers: Sequence[Service]) -> tuple[object, list[Service]]:
        """None while an image may be between its pull and its container, or if no watch has ended since."""
        freezes, last = tx.freezes.active(), tx.watches.list(Page(limit=1))
        mark = [each.seq for each in last], tx.watches.count(WatchStatus.RUNNING), len(freezes), len(followers)
        if mark == self._done_at or any(each.request.kind in ROLLOUTS for each in tx.outbox.in_state(*OPEN_RECORDS)):
            return mark, []
        free = (
            service
            for service in followers
            if not any(
                covers(each.scope, each.value, kind=Kind.DEPLOY, target=service.name, group=service.group)
                for each in freezes
            )
        )
        return mark, [each for each in free if (watch := tx.watches.newest_change(each.name)) and watch.proven]
