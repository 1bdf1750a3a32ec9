"""The session behind a browser's request, and the rendering of its response."""

from __future__ import annotations

from typing import Any

import jinja2
from fastapi import Request
from starlette.responses import Response

from fleetwarden.app.auth.identity import Caller
from fleetwarden.domain.errors import FleetError
from fleetwarden.presentation import labels
from fleetwarden.web.api.context import plane_of
from fleetwarden.web.console import formatting, records
from fleetwarden.web.console.sessions import Session, Sessions

__all__ = ["caller_of", "cookie_name", "describe_error", "render", "session_of", "sessions_of"]

_TEMPLATES = jinja2.Environment(
    loader=jinja2.PackageLoader("fleetwarden.web"),
    autoescape=True,
    undefined=jinja2.StrictUndefined,
    trim_blocks=True,
    lstrip_blocks=True,
)
_TEMPLATES.globals |= {"fmt": formatting, "labels": labels, "records": records}


def render(template: str, status: int = 200, /, **shown: Any) -> Response:
    return Response(_TEMPLATES.get_template(template).render(**shown), status, media_type="text/html")


def sessions_of(request: Request) -> Sessions:
    found = request.app.state.sessions
    assert isinstance(found, Sessions)
    return found


def cookie_name(request: Request) -> str:
    """Include the port in the cookie name, since cookies would otherwise be shared by planes on one host."""
    server = request.scope.get("server")
    return f"fleetwarden_{server[1] if server else 0}"


def session_of(request: Request) -> Session | None:
    session_id = request.cookies.get(cookie_name(request), "")
    return sessions_of(request).find(session_id) if session_id else None


def caller_of(request: Request, session: Session) -> Caller:
    """Re-authenticate the session's token. Raises Unauthenticated or StoreUnavailable."""
    return plane_of(request).recognise(session.token_digest)


def describe_error(error: FleetError) -> str:
    """Format an error and its hint."""
    return f"{error.message}. Hint: {error.hint}." if error.hint else f"{error.message}."
