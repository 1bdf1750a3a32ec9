"""Public API for external sample sources: batch queries, paging, authentication and stored evidence.

A custom source implements `SignalPageSource` and is read by a `SignalReader`; a `SignalAuthenticator` verifies the
origin of its samples. To scale on it, pass `PagedSignals` to `fleetwarden.wiring.set_scaling_signal_provider`.
"""

from fleetwarden.adapters.signal_sources.attestation import KeyedAuthenticator, OpaqueReferenceAuthenticator
from fleetwarden.controllers.signals.paged import PagedSignals
from fleetwarden.controllers.signals.reader import SignalReader
from fleetwarden.domain.signals.attestation import Attestation, Rejection, SentSample, signed_bytes
from fleetwarden.domain.signals.pages import (
    PageRejection,
    ReplayGuard,
    SignalDecisionEvidence,
    SignalPage,
    SignalSummary,
    Summing,
)
from fleetwarden.domain.signals.parser import AttestationKey, SignalsDocument
from fleetwarden.domain.signals.query import GLOBAL_CAPS, SignalCaps, SignalFault, SignalQuery
from fleetwarden.ports.attestation import SignalAuthenticator
from fleetwarden.ports.signal_pages import SignalPageSource, SourcePage

__all__ = [
    "GLOBAL_CAPS",
    "Attestation",
    "AttestationKey",
    "KeyedAuthenticator",
    "OpaqueReferenceAuthenticator",
    "PageRejection",
    "PagedSignals",
    "Rejection",
    "ReplayGuard",
    "SentSample",
    "SignalAuthenticator",
    "SignalCaps",
    "SignalDecisionEvidence",
    "SignalFault",
    "SignalPage",
    "SignalPageSource",
    "SignalQuery",
    "SignalReader",
    "SignalSummary",
    "SignalsDocument",
    "SourcePage",
    "Summing",
    "signed_bytes",
]
