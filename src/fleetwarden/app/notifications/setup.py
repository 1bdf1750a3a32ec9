"""Wiring for notifications: the injected notifier and the targets of `notify.yml`.

Each target is served on its own thread, so one that fails or hangs blocks neither a pass nor other targets.
"""

import os
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from fleetwarden.adapters.deadlines import DeadlineChannel, DeadlineNotifier
from fleetwarden.adapters.files.reloading import NotifyFile
from fleetwarden.adapters.notifications.channel import TargetChannel, is_quiet
from fleetwarden.adapters.time_zone import local_zone
from fleetwarden.app.context import Component, ComponentContext
from fleetwarden.app.notifications.operations import NotificationOperations
from fleetwarden.app.notifications.reach import why_unusable
from fleetwarden.app.notifications.tested import CheckedChannel
from fleetwarden.app.plugins import discovery
from fleetwarden.controllers.notifications.delivery import NotificationSender
from fleetwarden.controllers.notifications.records import Surroundings
from fleetwarden.controllers.notifications.relay import BATCH_MAX, CADENCE, NotificationRelay
from fleetwarden.controllers.notifications.routing import NotificationRouter
from fleetwarden.controllers.runtime.scheduler import Subscription
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.messages.grouping import Delivery
from fleetwarden.domain.messages.parser import TARGETS_MAX
from fleetwarden.ports.notices import Channel

MESSAGES = "messages"
EVERY_S = 5.0


class Notifications(Component):
    """A plane's notification component. With a manual clock, everything runs on the caller's thread."""

    def __init__(self, parts: ComponentContext) -> None:
        self._parts = parts
        self._pool: ThreadPoolExecutor | None = None
        by_hand = parts.by_hand
        self.file = NotifyFile(parts.settings.config_dir, why_unusable=partial(why_unusable, parts.settings.config_dir))
        plain: Channel = TargetChannel(parts.settings.config_dir, discovery.notifier)
        self.channel = CheckedChannel(plain if by_hand else DeadlineChannel(parts.clock, plain))
        self.notifier = parts.notifier if by_hand else DeadlineNotifier(parts.clock, parts.notifier)
        self.messenger = NotificationRelay(parts.store, self.notifier)
        quiet = partial(is_quiet, parts.settings.config_dir)
        surroundings = Surroundings(self._service_of, parts.observations.last_of, local_zone(os.environ), quiet)
        self.router = NotificationRouter(parts.store, self.file, surroundings)
        self.sender = NotificationSender(
            parts.store,
            self.file,
            self.channel,
            self._dispatch,
            sender=parts.settings.fleet_host,
            link=self._console_link,
            console=parts.settings.fleet_public_url or "",
        )
        self.views = NotificationOperations(
            parts.store,
            self.file,
            self.channel,
            parts.settings.fleet_host,
            lambda: parts.configuration.current().last_good_fleet,
        )

    def subscriptions(self) -> Sequence[Subscription]:
        return [
            Subscription(name=CADENCE, interval_s=EVERY_S, run=self._relay, vital=False, rests=True),
            Subscription(name=MESSAGES, interval_s=1.0, run=self._messages, vital=False, rests=True),
        ]

    def warnings(self) -> Sequence[str]:
        return self.views.warnings()

    def refresh(self) -> None:
        self.file.refresh()

    def _relay(self, fence: LeaseFence | None) -> int:
        delivered = self.messenger.run(fence)
        if delivered == BATCH_MAX:  # more may be waiting
            self._parts.wakes.wake(CADENCE)
        return delivered

    def _messages(self, fence: LeaseFence | None) -> int:
        return self.router.run(fence) + self.sender.run(fence)

    def close(self, *, wait: bool) -> None:
        """Let in-flight messages finish. The next leader sends the queued ones."""
        if self._pool is not None:
            self._pool.shutdown(wait=wait, cancel_futures=True)

    def _service_of(self, subject: str) -> Service | None:
        return self._parts.configuration.current().last_good_fleet.services.get(subject)

    def _console_link(self, delivery: Delivery) -> str:
        """Return the console URL for a message: the page it names, else its service's, else the fleet page."""
        base = self._parts.settings.fleet_public_url
        known = delivery.subject in self._parts.configuration.current().last_good_fleet.services
        path = delivery.fields.link or (f"/services/{delivery.subject}" if known else "/")
        return base.rstrip("/") + path if base else ""

    def _dispatch(self, job: Callable[[], None]) -> None:
        if self._parts.by_hand:
            job()
            return
        if self._pool is None:
            self._pool = ThreadPoolExecutor(TARGETS_MAX, thread_name_prefix="message")
        self._pool.submit(job)
