"""Wiring for the autoscaler: its signal provider, definitions and schedule.

An injected provider takes precedence over `signals.yml` and the settings. There is no failover between providers.
"""

import time
from collections.abc import Callable, Mapping, Sequence

from fleetwarden.adapters.signal_sources.usage import UsageSignals
from fleetwarden.app.autoscaling import signal_sources
from fleetwarden.app.autoscaling.intents import Lineages
from fleetwarden.app.autoscaling.shadow import ShadowReports
from fleetwarden.app.autoscaling.signals import Signals
from fleetwarden.app.autoscaling.status import ScalingViews
from fleetwarden.app.autoscaling.surges import SurgePolls
from fleetwarden.app.settings import Settings
from fleetwarden.controllers.admission.preconditions import IntentLimits
from fleetwarden.controllers.autoscaler import demand_poller
from fleetwarden.controllers.autoscaler.intent_writer import IntentWriter
from fleetwarden.controllers.autoscaler.report import AutoscaleEvaluation, ServiceEvaluation
from fleetwarden.controllers.autoscaler.trigger import AUTOSCALER, AutoscaleTrigger
from fleetwarden.controllers.autoscaler.trigger import CADENCE as REACTIVE
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.observation.health import DependencyHealthMonitor
from fleetwarden.controllers.runtime.scheduler import Subscription
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.controllers.signals.ingest import SignalIntake
from fleetwarden.controllers.state.config_snapshots import ConfigSnapshots
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.autoscaling.approval_validity import ApprovalValidity
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.signals import SignalProvider
from fleetwarden.ports.stores import Store
from fleetwarden.ports.substrates import EndpointSource, UsageSource
lazy from fleetwarden.controllers.autoscaler.controller import Autoscaler
lazy from fleetwarden.controllers.autoscaler.proposals import Refusal


def intent_limits(settings: Settings) -> IntentLimits:
    """Read the time limits for accepted intents from the settings."""
    return IntentLimits(
        max_age_s=settings.intent_max_age_s, skew_s=settings.ledger_skew_s, validity=approval_validity_of(settings)
    )


def approval_validity_of(settings: Settings) -> ApprovalValidity:
    """Read the validity limits of pending scale approvals, allowing at least three ticks without data."""
    return ApprovalValidity(
        absent_s=settings.question_absent_s,
        silent_s=max(settings.question_silent_s, 3 * settings.fleet_autoscaler_interval),
        floor_s=settings.question_floor_s,
    )


class Autoscaling:
    """A plane's autoscaler and its supporting parts."""

    def __init__(
        self,
        settings: Settings,
        store: Store,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        supervision: DependencyHealthMonitor,
        wakes: Wakeups,
        texts: ConfigSnapshots,
        injected: SignalProvider | None,
        *,
        refusal: Refusal = lambda _request, _service: None,
        acting: frozenset[str],
        usage: Mapping[str, UsageSource] = {},
        endpoints: Mapping[str, EndpointSource] = {},
    ) -> None:
        self.settings = settings
        supervision.signals_every(settings.fleet_autoscaler_interval)
        self.sources = signal_sources.build(
            settings,
            store,
            injected,
            UsageSignals(configuration, usage),
            lambda: configuration.current().last_good_fleet,
            endpoints,
        )
        self.intent_writer = IntentWriter(
            store, configuration, wakes, texts, skew_s=settings.ledger_skew_s, validity=approval_validity_of(settings)
        )

        def build() -> Autoscaler:
            return Autoscaler(
                store,
                configuration,
                observations,
                supervision,
                self.intent_writer,
                self.sources.provider,
                declared=self.sources.declared,
                acting=acting,
                refusal=refusal,
                actions_max=settings.fleet_reconciler_max_actions,
                max_age_s=settings.intent_max_age_s,
                skew_s=settings.ledger_skew_s,
            )

        self._build = build
        self._built = build() if settings.fleet_autoscaler else None
        self.reactive = AutoscaleTrigger(
            store,
            wakes,
            ticks=lambda: self._built.ticks if self._built else 0,
            retry_at=lambda: self._built.retry_at if self._built else None,
        )
        self._zero = demand_poller.DemandPoller(
            wakes, lambda: self.autoscaler.sleeping, self.sources.poll, time.monotonic
        )
        self._surges = SurgePolls(store, configuration, wakes, self.sources.provider, lambda: self.autoscaler.surges)
        file, document = self.sources.file, self.sources.document
        intake = SignalIntake(store, configuration, document, self.sources.authenticator, taken=self.reactive.pushed)
        self.signals = Signals(intake, store, configuration, document, self.sources.provider)
        self.lineages = Lineages(store)
        self.shadows = ShadowReports(store, configuration, lambda: self._built.shadowing.seen if self._built else 0)
        self.views = ScalingViews(
            on=settings.fleet_autoscaler,
            live=self.evaluation_of,
            problems=lambda: file.problems,
            stays=lambda: file.stays,
            declared=self.sources.declared,
            rejections=lambda: dict(intake.rejections),
        )

    @property
    def autoscaler(self) -> Autoscaler:
        """The controller. With FLEET_AUTOSCALER off, it is built on first use."""
        self._built = self._built or self._build()
        return self._built

    @property
    def last(self) -> AutoscaleEvaluation | None:
        """The result of this plane's last autoscaler tick, or None."""
        return self._built.last if self._built else None

    def operations(self) -> tuple[Signals, Lineages, ShadowReports]:
        """Return the signal, lineage and shadow report operations."""
        return self.signals, self.lineages, self.shadows

    def subscriptions(
        self,
        stopping: Callable[[], bool],
        took_s: Callable[[str], float],
        assigned: Callable[[], LeaseFence | None] | None = None,
        evaluated: Callable[[], None] = lambda: None,
    ) -> Sequence[Subscription]:
        """Return the periodic passes, or none unless FLEET_AUTOSCALER is on.

        `took_s` gives a pass's last duration, and `assigned` the fence of this plane's shards. `evaluated` is called
        after each evaluation.
        """
        if not self.settings.fleet_autoscaler:
            return ()

        def tick(fence: LeaseFence | None) -> AutoscaleEvaluation:
            assert fence is not None
            self.autoscaler.paused = stopping()
            evaluation = self.autoscaler.run(fence)
            evaluated()
            return evaluation

        interval = self.settings.fleet_autoscaler_interval
        return (
            Subscription(name=AUTOSCALER, interval_s=interval, run=tick, assigned=assigned),
            Subscription(
                name=REACTIVE,
                interval_s=1.0,
                run=lambda _: self.reactive.run(took_s(AUTOSCALER)),
                leased=False,
                vital=False,
            ),
            Subscription(
                name=demand_poller.FROM_ZERO,
                interval_s=demand_poller.INTERVAL_S,
                run=lambda _: self._zero.run(),
                leased=False,
                vital=False,
            ),
            Subscription(
                name=demand_poller.SURGES,
                interval_s=demand_poller.INTERVAL_S,
                run=lambda _: self._surges.run(),
                leased=False,
                vital=False,
            ),
        )

    def evaluation_of(self, name: str) -> ServiceEvaluation | None:
        """Return this plane's live evaluation of a service, or None if it has run no tick."""
        return self._built.evaluation_of(name) if self._built and self._built.ticks else None

    def counters(self) -> Mapping[str, int]:
        """Count the service evaluations by reason, over all ticks of this plane."""
        return dict(self._built.counts) if self._built else {}
