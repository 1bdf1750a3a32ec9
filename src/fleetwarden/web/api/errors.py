"""Maps errors to `application/problem+json` responses with a stable code and a hint.

An error missing from the status table is logged with its traceback and returns a 500 without details. Responses never
echo the request, so they cannot leak a token.
"""

from collections.abc import Mapping, Sequence
from http import HTTPStatus

import msgspec
import structlog
from starlette.requests import Request
from starlette.responses import Response

from fleetwarden.app.auth.identity import Forbidden, Unauthenticated
from fleetwarden.domain import errors
from fleetwarden.domain.errors import FleetError, Misconfigured, Problem

log = structlog.get_logger(__name__)
MEDIA_TYPE = "application/problem+json"
RETRY_AFTER_S = 1


class Malformed(Misconfigured):
    """The request cannot be read: no JSON, wrong types, unknown fields, bad ids or query values."""

    code = "malformed"


class BodyTooLarge(errors.Refused):
    """A body over the limit; it was not read to its end."""

    code = "too_large"


class BodyTimeout(errors.Retryable):
    """A body that did not arrive in time."""

    code = "body_timeout"


STATUS: tuple[tuple[type[FleetError], int], ...] = (  # first match wins: subclasses first
    (Unauthenticated, 401),
    (Forbidden, 403),
    (errors.NotFound, 404),
    (BodyTooLarge, 413),
    (errors.Refused, 409),
    (errors.Conflict, 409),
    (BodyTimeout, 408),
    (errors.Retryable, 503),
    (errors.OutcomeUnknown, 503),
    (Misconfigured, 400),
)
BY_CODE: Mapping[str, int] = {  # overrides the status of the error class
    "self_approval": 403,  # this person may not, another may
    "not_an_approver": 403,
    "unstorable": 400,
    "malformed_cursor": 400,
    "too_large": 413,
}

TITLES: Mapping[int, str] = {413: "Content Too Large"}  # these phrases differ between Python versions


def status_of(error: FleetError) -> int:
    """The HTTP status of an error."""
    if isinstance(error, errors.Refused) and error.code in BY_CODE:
        return BY_CODE[error.code]
    return next((status for kind, status in STATUS if isinstance(error, kind)), 500)


def problem(
    status: int,
    code: str,
    detail: str,
    *,
    hint: str = "",
    findings: Sequence[Problem] = (),
    headers: Mapping[str, str] | None = None,
) -> Response:
    """Build a problem response. `code` refines `status`, and `findings` locate the errors."""
    body: dict[str, object] = {
        "type": "about:blank",  # the title says no more than the status; the code does
        "title": TITLES.get(status) or HTTPStatus(status).phrase,
        "status": status,
        "detail": detail,
        "code": code,
    }
    if hint:
        body["hint"] = hint
    if findings:
        body["errors"] = [
            {"where": f"{finding.file}:{finding.line}" if finding.line else finding.file, "reason": finding.reason}
            for finding in findings
        ]
    return Response(
        msgspec.json.encode(body), status, headers={**_headers_of(status), **(headers or {})}, media_type=MEDIA_TYPE
    )


def _headers_of(status: int) -> dict[str, str]:
    if status == HTTPStatus.UNAUTHORIZED:
        return {"WWW-Authenticate": 'Bearer realm="fleetwarden"'}
    if status == HTTPStatus.SERVICE_UNAVAILABLE:
        return {"Retry-After": str(RETRY_AFTER_S)}
    return {}


def answer_to_error(request: Request, error: Exception) -> Response:
    """Convert a FleetError to a response. Unmapped errors are internal errors."""
    assert isinstance(error, FleetError)
    status = status_of(error)
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        log.warning("request failed", method=request.method, route=request.url.path, code=error.code, why=str(error))
    if status == HTTPStatus.INTERNAL_SERVER_ERROR:
        return problem(status, "internal", "internal error; see the plane's log")
    findings = error.problems if isinstance(error, Misconfigured) else ()
    return problem(status, error.code, error.message, hint=error.hint, findings=findings)


def answer_to_unexpected(method: str, path: str, error: Exception) -> Response:
    """Log an unexpected exception and return a generic 500."""
    log.error("request broke", method=method, route=path, exc_info=error)
    return problem(500, "internal", "internal error; see the plane's log")
