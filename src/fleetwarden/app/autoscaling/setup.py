"""Putting the autoscaler together: which provider answers, what its signals are declared as, and when it runs.

One provider answers alone: what was injected, else what `signals.yml` and the settings name.  A failing one is never
silently replaced by the next.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from fleetwarden.adapters.signal_sources.usage import UsageSignals
from fleetwarden.app.autoscaling import signal_sources
from fleetwarden.app.autoscaling.intents import Lineages
from fleetwarden.app.autoscaling.shadow import ShadowReports
from fleetwarden.app.autoscaling.signals import Signals
from fleetwarden.app.autoscaling.status import ScalingViews
from fleetwarden.app.settings import Settings
from fleetwarden.controllers.admission.intent_validation import IntentLimits
from fleetwarden.controllers.autoscaler.controller import CADENCE, Autoscaler
from fleetwarden.controllers.autoscaler.intent_writer import IntentWriter
from fleetwarden.controllers.autoscaler.proposals import Refusal
from fleetwarden.controllers.autoscaler.report import AutoscaleEvaluation, ServiceEvaluation
from fleetwarden.controllers.autoscaler.trigger import CADENCE as REACTIVE
from fleetwarden.controllers.autoscaler.trigger import AutoscaleTrigger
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
from fleetwarden.ports.substrates import UsageSource

__all__ = ["Autoscaling", "approval_validity_of", "intent_limits"]


def intent_limits(settings: Settings) -> IntentLimits:
    """What an accepted intent is held against."""
    return IntentLimits(
        max_age_s=settings.intent_max_age_s, skew_s=settings.ledger_skew_s, patience=approval_validity_of(settings)
    )


def approval_validity_of(settings: Settings) -> ApprovalValidity:
    """How long a question lives without its evidence: three ticks at least, where ticks are rare."""
    return ApprovalValidity(
        absent_s=settings.question_absent_s,
        silent_s=max(settings.question_silent_s, 3 * settings.fleet_autoscaler_interval),
        floor_s=settings.question_floor_s,
    )


class Autoscaling:
    """The autoscaler of one plane with everything around it."""

    def __init__(
        self,
        settings: Settings,
        store: Store,
        configuration: ConfigurationSource,
        sightings: ObservationCollector,
        supervision: DependencyHealthMonitor,
        wakes: Wakeups,
        texts: ConfigSnapshots,
        injected: SignalProvider | None,
        *,
        refusal: Refusal = lambda _request, _service: None,
        acting: frozenset[str],
        usage: Mapping[str, UsageSource] = {},
    ) -> None:
        self.settings = settings
        supervision.signals_every(settings.fleet_autoscaler_interval)
        self.sources = signal_sources.build(settings, store, injected, UsageSignals(configuration, usage))
        self.desk = IntentWriter(
            store, configuration, wakes, texts, skew_s=settings.ledger_skew_s, patience=approval_validity_of(settings)
        )
        self.autoscaler = Autoscaler(
            store,
            configuration,
            sightings,
            supervision,
            self.desk,
            self.sources.provider,
            declared=self.sources.declared,
            acting=acting,
            refusal=refusal,
            actions_max=settings.fleet_reconciler_max_actions,
            max_age_s=settings.intent_max_age_s,
            skew_s=settings.ledger_skew_s,
        )
        self.reactive = AutoscaleTrigger(store, wakes, ticks=lambda: self.autoscaler.ticks)
        file = self.sources.file
        document = self.sources.document
        intake = SignalIntake(store, configuration, document, self.sources.authenticator, taken=self.reactive.pushed)
        self.signals = Signals(intake, store, configuration, document, self.sources.provider)
        self.lineages = Lineages(store)
        self.shadows = ShadowReports(store, configuration, lambda: self.autoscaler.shadowing.seen)
        self.views = ScalingViews(
            on=settings.fleet_autoscaler,
            live=self.standing,
            problems=lambda: file.problems,
            stays=lambda: file.stays,
            declared=self.sources.declared,
            rejections=lambda: dict(intake.rejections),
        )

    def operations(self) -> tuple[Signals, Lineages, ShadowReports]:
        """What people and programs can ask."""
        return self.signals, self.lineages, self.shadows

    def subscriptions(self, stopping: Callable[[], bool], took_s: Callable[[str], float]) -> Sequence[Subscription]:
        """What runs: nothing unless FLEET_AUTOSCALER says so.  `took_s`: how long a pass of that name took last."""
        if not self.settings.fleet_autoscaler:
            return ()

        def tick(fence: LeaseFence | None) -> AutoscaleEvaluation:
            assert fence is not None
            self.autoscaler.paused = stopping()
            return self.autoscaler.run(fence)

        interval = self.settings.fleet_autoscaler_interval
        return (
            Subscription(name=CADENCE, interval_s=interval, run=tick),
            Subscription(
                name=REACTIVE,
                interval_s=1.0,
                run=lambda _: self.reactive.run(took_s(CADENCE)),
                leased=False,
                vital=False,
            ),
        )

    def standing(self, name: str) -> ServiceEvaluation | None:
        """This plane's own evaluation of a service: None while another one ticks, whose row is stored."""
        return self.autoscaler.standing(name) if self.autoscaler.ticks else None

    def counters(self) -> Mapping[str, int]:
        """Services by reason over all ticks of this plane."""
        return dict(self.autoscaler.counts)
