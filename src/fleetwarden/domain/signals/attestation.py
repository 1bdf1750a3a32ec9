"""Format, validation and signing form of externally supplied samples.

Each sample is validated before it is stored, with a distinct code per rejection. Missing or rejected data never becomes
a number. Signatures cover the canonical form of all fields except the attestation.
"""

import re
from collections.abc import Container
from enum import StrEnum
from functools import lru_cache

import msgspec

from fleetwarden.domain.identifiers import JsonValue, Micros, canonical_json, name_problem, wall_rfc3339
from fleetwarden.domain.records import Record
from fleetwarden.domain.signals.model import AGE_MAX_S, Aggregation, SignalKind
from fleetwarden.domain.signals.validation import age_problem, value_problem

EVIDENCE_MAX = 8
_SOURCE = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.:/-]{0,127}")
_CREDENTIAL = re.compile(
    r"(?i)(password|passwd|secret|token|api[_-]?key|authorization|bearer)\s*[=:]|://[^/\s:@]*:[^/\s@]*@"
)


class Rejection(StrEnum):
    """Why a sample was rejected."""

    MALFORMED = "malformed"
    NOT_FINITE = "not_finite"
    NEGATIVE = "negative"
    TOO_LARGE = "too_large"
    STALE = "stale"
    FUTURE = "future"
    MISSING_TIMESTAMP = "missing_timestamp"
    SCOPE = "scope"  # unknown service, or outside the query's scope
    SOURCE = "source"  # from a source that was not queried
    CREDENTIALS = "credentials"
    UNATTESTED = "unattested"  # there are keys, and the sample has no signature
    ATTESTATION = "attestation"  # invalid signature
    REPLAYED = "replayed"
    GUARD_FULL = "guard_full"
    UNDEFINED = "undefined"  # matches no declared signal


class Attestation(Record):
    """A key id and signature (hex for HMAC-SHA-256, base64 for Ed25519)."""

    key_id: str
    signature: str


class SentSample(Record):
    """A sample as sent by its `source`.

    An empty `scale_unit` means the service's own; `unit` is the value's. `sampled_at` is the measurement time and
    `event_at` the time of the underlying event, in microseconds. `freshness_s` (at most 120) is how long it stays
    usable. `confidence` is 0 to 1, `evidence` holds opaque references, and `sequence` increases with each sample of a
    source.
    """

    source: str
    service: str
    kind: SignalKind
    value: float
    aggregation: Aggregation
    unit: str
    sampled_at: Micros | None = None
    event_at: Micros | None = None
    tenant: str = ""
    scale_unit: str = ""
    freshness_s: float = AGE_MAX_S
    confidence: float = 1.0
    evidence: tuple[str, ...] = ()
    sequence: int | None = None
    attestation: Attestation | None = None


def signed_bytes(sample: SentSample) -> bytes:
    """Return the bytes to sign: all fields except the attestation, in canonical JSON with RFC 3339 UTC times."""
    plain: dict[str, JsonValue] = msgspec.to_builtins(sample)
    del plain["attestation"]
    for name in ("sampled_at", "event_at"):
        plain[name] = None if plain[name] is None else wall_rfc3339(plain[name])
    for name in ("value", "confidence", "freshness_s"):
        plain[name] = float(plain[name])  # one form, whether it was written 12 or 12.0
    return canonical_json(plain)


def judge(sample: SentSample, now: Micros, services: Container[str]) -> tuple[Rejection, str] | None:
    """Validate a sample's content and return any rejection. Attestation and sequence are checked elsewhere."""
    if (reason := _sample_problem(sample)) is not None:
        return Rejection.MALFORMED, reason
    if (invalid := value_problem(sample.value)) is not None:
        return Rejection(invalid[0]), invalid[1]
    if not _opaque(sample.source) or (sample.evidence and not all(map(_opaque, sample.evidence))):
        return Rejection.CREDENTIALS, "source or evidence looks like a credential: give opaque references"
    if sample.sampled_at is None:
        return Rejection.MISSING_TIMESTAMP, "sampled_at is missing: a sample needs a timestamp"
    if sample.service not in services:
        return Rejection.SCOPE, f"no service {sample.service!r} is declared"
    invalid = age_problem(now - sample.sampled_at, sample.freshness_s)
    if invalid is None and sample.event_at is not None and sample.event_at > now:
        invalid = age_problem(now - sample.event_at, sample.freshness_s)
    return None if invalid is None else (Rejection(invalid[0]), invalid[1])


@lru_cache(maxsize=4096)  # few sources send many samples
def _is_source(name: str) -> bool:
    return _SOURCE.fullmatch(name) is not None


@lru_cache(maxsize=4096)
def _opaque(reference: str) -> bool:
    return _CREDENTIAL.search(reference) is None


def source_label(source: str) -> str:
    """Return a source name that is safe to display, replacing free text and likely credentials."""
    fit = _is_source(source) and _opaque(source)
    return source if fit else "malformed"


def _sample_problem(sample: SentSample) -> str | None:
    if not _is_source(sample.source):
        return "source is not a valid name: letters, digits, '_', '.', ':', '/', '-', at most 128"
    if problem := name_problem(sample.service):
        return f"service: {problem}"
    if sample.scale_unit and (problem := name_problem(sample.scale_unit)):
        return f"scale_unit: {problem}"
    if sample.tenant and (problem := name_problem(sample.tenant)):
        return f"tenant: {problem}"
    if not 1 <= len(sample.unit) <= 64:
        return "unit must be text of 1 to 64 characters"
    if not 0 < sample.freshness_s <= AGE_MAX_S:
        return f"freshness_s must be above 0 and at most {AGE_MAX_S:g}"
    if not 0 <= sample.confidence <= 1:
        return "confidence must be from 0 to 1"
    if sample.evidence and (
        len(sample.evidence) > EVIDENCE_MAX or not all(1 <= len(reference) <= 256 for reference in sample.evidence)
    ):
        return f"evidence must be at most {EVIDENCE_MAX} references of 1 to 256 characters"
    if (sample.event_at or 0) < 0:
        return "event_at is before 1970"  # also, times before year 1 cannot be serialised for signing
    if sample.sequence is not None and not 0 <= sample.sequence < 2**63:
        return "sequence must be a whole number of at least 0"
    return None
