"""Routes for reading signals and pushing samples. A batch is accepted or rejected as a whole."""

from datetime import datetime
from typing import Annotated, Any

from fastapi import APIRouter, Depends, Request
from pydantic import BaseModel, Field
from starlette.responses import JSONResponse, Response

from fleetwarden.app.autoscaling.signals import SAMPLES_MAX
from fleetwarden.domain.identifiers import Micros, instant
from fleetwarden.domain.signals.attestation import Attestation, SentSample
from fleetwarden.domain.signals.model import Aggregation, SignalKind
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.bodies import ClosedBody, documented, json_body
from fleetwarden.web.api.fields import TEXT_PATTERN
from fleetwarden.web.api.queries import no_query, signal_page_from, signal_page_parameters
from fleetwarden.web.api.responses import answer

Time = Annotated[str | None, Field(max_length=64, json_schema_extra={"format": "date-time"})]
router = APIRouter(tags=["signals"])


SEQUENCE = Field(
    json_schema_extra={"anyOf": [{"type": "integer", "minimum": 0, "maximum": 2**63 - 1}, {"type": "null"}]}
)


def _text(low: int, high: int) -> Any:
    return Field(min_length=low, max_length=high, json_schema_extra={"pattern": TEXT_PATTERN})


class PushedAttestation(ClosedBody):
    """`signature`: hex of an HMAC-SHA-256, or base64 of an Ed25519 signature, of the sample's canonical form."""

    key_id: Annotated[str, _text(1, 128)]
    signature: Annotated[str, _text(1, 512)]


class PushedSample(ClosedBody):
    """One sample; see the reference of signals for every field."""

    source: Annotated[str, _text(1, 128)]
    service: Annotated[str, _text(1, 63)]
    kind: Annotated[str, Field(json_schema_extra={"enum": [choice.value for choice in SignalKind]})]
    value: float | int
    aggregation: Annotated[str, Field(json_schema_extra={"enum": [choice.value for choice in Aggregation]})]
    unit: Annotated[str, _text(1, 64)]
    sampled_at: Time = None
    event_at: Time = None
    tenant: Annotated[str, _text(0, 63)] = ""
    scale_unit: Annotated[str, _text(0, 63)] = ""
    freshness_s: float | int = 120.0
    confidence: float | int = 1.0
    evidence: Annotated[list[Annotated[str, _text(1, 256)]], Field(max_length=8, default_factory=list)]
    sequence: Annotated[int | float | None, SEQUENCE] = None
    attestation: PushedAttestation | None = None


class PushedBatch(ClosedBody):
    samples: Annotated[list[PushedSample], Field(min_length=1, max_length=SAMPLES_MAX)]


class Taken(BaseModel):
    """The number of accepted samples."""

    accepted: int


class RefusedSample(BaseModel):
    index: int
    code: str
    reason: str


class RefusedBatch(BaseModel):
    """Errors in a rejected batch. No sample was stored."""

    errors: list[RefusedSample]


class SignalReading(BaseModel):
    """The current value of a service's signal. It is usable if `fault` is null."""

    signal: str
    service: str
    value: float | None
    unit: str | None
    age_s: float | None
    fault: str | None
    reason: str


class SignalReadings(BaseModel):
    """A page of readings. `snapshot` identifies the configuration and is the same on every page."""

    items: list[SignalReading]
    next: str | None
    snapshot: str


@router.get("/signals", response_model=SignalReadings, openapi_extra=signal_page_parameters())
def check_signals(request: Request, caller: AnyCaller, plane: Plane) -> Response:
    """Query all signals now.

    `limit` is up to 1,000, default 500. 409 `snapshot_changed` if definitions change between pages. Role: viewer.
    """
    limit, cursor = signal_page_from(request)
    return answer(plane.signals.readings(caller, limit=limit, cursor=cursor))


@router.post(
    "/signals",
    status_code=202,
    dependencies=[Depends(no_query)],
    response_model=Taken,
    responses={409: {"model": RefusedBatch}},
    openapi_extra=documented(PushedBatch),
)
def push_signals(caller: AnyCaller, plane: Plane, body: Annotated[PushedBatch, json_body(PushedBatch)]) -> Response:
    """Push samples. 202, or 409 with `errors`.

    Body: `{samples}`. Role: ingest.
    """
    refused: list[dict[str, object]] = []
    samples: list[SentSample] = []
    for index, item in enumerate(body.samples):
        try:
            samples.append(_to_sent_sample(item))
        except ValueError as error:
            refused.append({"index": index, "code": "malformed", "reason": str(error)})
    if not refused:
        refused = [
            {"index": rejection.index, "code": rejection.code.value, "reason": rejection.reason}
            for rejection in plane.signals.push(caller, samples)
        ]
    if refused:
        return JSONResponse({"errors": refused}, status_code=409)
    return answer({"accepted": len(samples)}, status=202)


def _to_sent_sample(pushed: PushedSample) -> SentSample:
    """Convert a pushed sample to its domain record. Raise ValueError, naming the invalid field."""
    if pushed.kind not in list(SignalKind):
        raise ValueError(f"kind: none of {', '.join(SignalKind)}")
    if pushed.aggregation not in list(Aggregation):
        raise ValueError(f"aggregation: none of {', '.join(Aggregation)}")
    attestation = pushed.attestation
    return SentSample(
        source=pushed.source,
        service=pushed.service,
        kind=SignalKind(pushed.kind),
        value=float(pushed.value),
        aggregation=Aggregation(pushed.aggregation),
        unit=pushed.unit,
        sampled_at=_parse_time("sampled_at", pushed.sampled_at),
        event_at=_parse_time("event_at", pushed.event_at),
        tenant=pushed.tenant,
        scale_unit=pushed.scale_unit,
        freshness_s=float(pushed.freshness_s),
        confidence=float(pushed.confidence),
        evidence=tuple(pushed.evidence),
        sequence=_whole(pushed.sequence),
        attestation=None
        if attestation is None
        else Attestation(key_id=attestation.key_id, signature=attestation.signature),
    )


def _whole(value: float | None) -> int | None:
    """Accept a whole-valued float such as 3.0, since JSON has only one number type."""
    if value is None:
        return None
    if value != int(value):
        raise ValueError("sequence: expected a whole number")
    return int(value)


def _parse_time(field: str, text: str | None) -> Micros | None:
    if text is None:
        return None
    try:
        return instant(datetime.fromisoformat(text))
    except ValueError:
        raise ValueError(f"{field}: no time such as 2027-01-31T12:00:00Z") from None
