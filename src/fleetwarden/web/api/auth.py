"""Bearer token authentication, checked on every request.

A stored token or a CI job's OIDC token is required, even on loopback. Query string tokens are rejected because URLs end
up in logs and histories. The console's session cookie is not accepted, which prevents CSRF against the API.
"""

from base64 import b64decode
from contextlib import suppress
from typing import Annotated

from fastapi import Depends, Request
from fastapi.security import HTTPAuthorizationCredentials, HTTPBearer
from fastapi.security.utils import get_authorization_scheme_param

from fleetwarden.app.auth.identity import Caller, Unauthenticated
from fleetwarden.web.api.context import ServedPlane, plane_of

SECRET_LENGTH_MAX = 16_384  # a CI job's OIDC token can have several kilobytes
_bearer = HTTPBearer(auto_error=False, scheme_name="token", description="A token: `Authorization: Bearer fw_…`")


def caller_of(request: Request, given: Annotated[HTTPAuthorizationCredentials | None, Depends(_bearer)]) -> Caller:
    """Authenticate the request. Raises Unauthenticated or Retryable."""
    return _known(plane_of(request), "" if given is None else given.credentials.strip())


def caller_by(plane: ServedPlane, header: str) -> Caller:
    """Authenticate a raw `Authorization` header, for routes where a token is not always required."""
    scheme, secret = get_authorization_scheme_param(header)
    return _known(plane, secret.strip() if scheme.lower() == "bearer" else "")


def basic_as_bearer(request: Request) -> str:
    """The Authorization header, with a Basic password read as the token, for senders that only take a URL.

    Browsers resend Basic credentials by themselves, so they do not count on a request that has an Origin.
    """
    header = request.headers.get("authorization", "")
    scheme, encoded = get_authorization_scheme_param(header)
    if scheme.lower() == "basic" and "origin" not in request.headers:
        with suppress(ValueError):
            return f"Bearer {b64decode(encoded, validate=True).decode('ascii').partition(':')[2]}"
    return header


def _known(plane: ServedPlane, secret: str) -> Caller:
    if len(secret) > SECRET_LENGTH_MAX:
        raise Unauthenticated("no valid token")
    return plane.authenticate(secret)


async def _served(request: Request) -> ServedPlane:
    """Return the plane. Async, because FastAPI would run a plain function in a worker thread."""
    return plane_of(request)


AnyCaller = Annotated[Caller, Depends(caller_of)]
Plane = Annotated[ServedPlane, Depends(_served)]
