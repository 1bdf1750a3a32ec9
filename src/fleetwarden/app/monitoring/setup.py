"""Schedules the heartbeat and the trace export, if they are configured."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from fleetwarden.app.context import Component, ComponentContext
from fleetwarden.app.monitoring.heartbeat import send_heartbeat
from fleetwarden.controllers.runtime.scheduler import Subscription

if TYPE_CHECKING:
    from fleetwarden.app.monitoring.traces import ActionTraces

__all__ = ["SelfMonitoring"]


class SelfMonitoring(Component):
    def __init__(self, parts: ComponentContext) -> None:
        self._parts = parts
        self._traces: ActionTraces | None = None
        if endpoint := parts.settings.fleet_otel_endpoint:
            from fleetwarden.app.monitoring import traces  # needs the otel extra

            self._traces = traces.ActionTraces(parts.store, endpoint)

    def subscriptions(self) -> Sequence[Subscription]:
        return list(self._subscriptions())

    def _subscriptions(self) -> Iterator[Subscription]:
        settings, traces = self._parts.settings, self._traces
        if secret := settings.fleet_heartbeat_url:
            url = secret.get_secret_value()
            yield Subscription(
                name="outgoing_heartbeat",
                interval_s=settings.fleet_heartbeat_interval,
                run=lambda _: send_heartbeat(url, self._parts.health()),
                leased=False,
                vital=False,
            )
        if traces is not None:
            yield Subscription(name="traces", interval_s=1.0, run=lambda _: traces.run(), vital=False)

    def close(self, *, wait: bool) -> None:
        if self._traces is not None and wait:
            self._traces.close()
