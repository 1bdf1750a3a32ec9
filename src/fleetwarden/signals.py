"""Public API for scaling signals: the provider protocol and its records.

Pass a custom provider to `fleetwarden.wiring.set_scaling_signal_provider`, or to `Plane(…, signals=…)`.
"""

from fleetwarden.app.plugins.injection import set_scaling_signal_provider
from fleetwarden.controllers.signals.gauges import LocalGauges
from fleetwarden.domain.signals.model import (
    Aggregation,
    Definition,
    NoSample,
    Pair,
    Reading,
    Sample,
    SampleFault,
    SignalKind,
    SignalScope,
)
from fleetwarden.ports.signals import ScalingSignalProvider, SingleSignalProvider

__all__ = [
    "Aggregation",
    "Definition",
    "LocalGauges",
    "NoSample",
    "Pair",
    "Reading",
    "Sample",
    "SampleFault",
    "ScalingSignalProvider",
    "SignalKind",
    "SignalScope",
    "SingleSignalProvider",
    "set_scaling_signal_provider",
]
