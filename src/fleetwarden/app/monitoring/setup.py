"""Schedules the checks of the store and the disk and, if they are configured, the heartbeat and the trace export."""

from collections.abc import Iterator, Sequence
from functools import partial

from fleetwarden.app.context import Component, ComponentContext
from fleetwarden.app.monitoring.alert_rules import DiskRule, PassRule, StoreRule
from fleetwarden.app.monitoring.clock_steps import StepNotifier, step_warning
from fleetwarden.app.monitoring.direct_alert import AlertContext, DirectAlert
from fleetwarden.app.monitoring.heartbeat import send_heartbeat
from fleetwarden.app.monitoring.store_probe import StoreProbe
from fleetwarden.app.notifications.reach import why_nobody_is_paged
from fleetwarden.app.notifications.setup import Notifications
from fleetwarden.controllers.runtime.scheduler import Subscription
from fleetwarden.store.timekeeper import timekeeper_of
lazy from fleetwarden.app.monitoring.traces import ActionTraces  # needs the otel extra

CHECK_INTERVAL_S = 5.0


class SelfMonitoring(Component):
    def __init__(self, parts: ComponentContext, notifications: Notifications) -> None:
        host, folder = parts.settings.fleet_host, parts.settings.fleet_data_dir
        context = AlertContext(parts.settings, parts.clock, parts.configuration, inline=parts.by_hand)
        alert = partial(DirectAlert, context, notifications.file, notifications.channel, notifications.notifier.notify)
        self._probe = StoreProbe(parts.clock, parts.store)
        self._store_rule = StoreRule(
            self._probe, alert(name="store", severity="critical"), host, parts.stopped_services
        )
        self._pass_rule = PassRule(
            parts.clock, parts.passes, self._probe, alert(name="passes", severity="critical"), host
        )
        self._disk_rule = DiskRule(parts.clock, folder, alert(name="disk", severity="warning"), host)
        self._time = timekeeper_of(parts.store, parts.clock)
        self._step_notifier = StepNotifier(parts.store, self._time)
        self._parts = parts
        self._routes = notifications.file
        self._unpaged = ""  # why the last heartbeat was withheld, if nobody could be paged
        self._traces: ActionTraces | None = None
        if endpoint := parts.settings.fleet_otel_endpoint:
            self._traces = ActionTraces(parts.store, endpoint)

    def store_failure(self) -> str:
        """Why the store is not writable, or ""."""
        return self._probe.failure()[0]

    def stale(self) -> str:
        """Why the status may be out of date, or ""."""
        if failure := self.store_failure():
            return f"the store is not writable, so no action is taken: {failure}"
        return self._pass_rule.failure

    def warnings(self) -> Sequence[str]:
        withheld = self._unpaged and f"the heartbeat has stopped, since nobody can be paged: {self._unpaged}"
        return list(filter(None, (self._disk_rule.warning, step_warning(self._time), withheld)))

    def subscriptions(self) -> Sequence[Subscription]:
        return list(self._subscriptions())

    def _subscriptions(self) -> Iterator[Subscription]:
        settings, traces = self._parts.settings, self._traces
        check = partial(Subscription, interval_s=CHECK_INTERVAL_S, leased=False, vital=False)
        yield check(name="store_probe", run=lambda _: self._check_store())
        yield check(name="store_alert", run=lambda _: self._store_rule.run() + self._pass_rule.run())
        yield check(name="disk_alert", run=lambda _: self._disk_rule.run())
        if secret := settings.fleet_heartbeat_url:
            url = secret.get_secret_value()
            yield Subscription(
                name="outgoing_heartbeat",
                interval_s=settings.fleet_heartbeat_interval,
                run=lambda _: self._send_heartbeat(url),
                leased=False,
                vital=False,
            )
        if traces is not None:
            yield Subscription(name="traces", interval_s=1.0, run=lambda _: traces.run(), vital=False)

    def _send_heartbeat(self, url: str) -> bool:
        """Send the heartbeat, unless the plane cannot act or cannot page.

        The outside monitor then alerts in the plane's place.
        """
        fleet = self._parts.configuration.current().last_good_fleet
        self._unpaged = why_nobody_is_paged(self._routes, self._parts.store, fleet)
        return not (self._unpaged or self.stale()) and send_heartbeat(url, self._parts.health())

    def _check_store(self) -> bool:
        if writable := self._probe.run():
            self._step_notifier.run()
        return writable

    def close(self, *, wait: bool) -> None:
        if self._traces is not None and wait:
            self._traces.close()
