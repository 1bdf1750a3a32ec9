"""The console's routes for single sign-on. Both are GET requests, tied to one browser by the attempt's cookie."""

import hashlib
import re

import structlog
from fastapi import APIRouter, Request
from starlette.responses import RedirectResponse, Response

from fleetwarden.app.auth.sso.sign_in import ATTEMPT_S, CALLBACK
from fleetwarden.domain.errors import FleetError, Retryable
from fleetwarden.web.api.context import plane_of, root_of
from fleetwarden.web.console.browser import describe_error, redirect, render, session_of, set_cookie

ATTEMPTS_MAX = 4  # cookies of one browser; each tab has its own
log = structlog.get_logger(__name__)
router = APIRouter(include_in_schema=False)


@router.get("/sso/start")
def start(request: Request) -> Response:
    back = request.query_params.get("back", "/")
    try:
        url, state, cookie = plane_of(request).sso.flow.begin(back, other_account="other" in request.query_params)
    except FleetError as error:
        return _refusal(request, error, back)
    response = RedirectResponse(url, 303)
    earlier = [name for name in request.cookies if re.fullmatch(_prefix(request) + "[0-9a-f]{8}", name)]
    for name in earlier[: 1 - ATTEMPTS_MAX]:
        _set_attempt(request, response, name, "")
    _set_attempt(request, response, _cookie_name(request, state), cookie)
    return response


@router.get(CALLBACK)
def callback(request: Request) -> Response:
    plane, state, back = plane_of(request), request.query_params.get("state", ""), "/"
    name = _cookie_name(request, state)
    if name not in request.cookies and (session := session_of(request)) is not None:  # as after the Back button
        plane.sessions.flash(session, "You are already signed in. To use another account, sign out first.", good=True)
        return redirect(request)
    try:
        attempt = plane.sso.flow.resume(request.cookies.get(name, ""), state)
        back = attempt.back
        session_id = plane.sessions.open(*plane.sso.flow.finish(attempt, request.query_params))
    except FleetError as error:
        response = _refusal(request, error, back)
    else:
        response = redirect(request, back)
        set_cookie(request, response, session_id, public=True)
    _set_attempt(request, response, name, "")
    return response


def _refusal(request: Request, error: FleetError, back: str) -> Response:
    log.warning("sign-in failed", reason=error.message)
    status = 503 if isinstance(error, Retryable) else 403
    return render(request, "login.html", status, back=back, refusal=f"Sign-in failed: {describe_error(error)}")


def _prefix(request: Request) -> str:
    return f"{plane_of(request).sessions.cookie_name}_sso_"


def _cookie_name(request: Request, state: str) -> str:
    return _prefix(request) + hashlib.sha256(state.encode()).hexdigest()[:8]


def _set_attempt(request: Request, response: Response, name: str, value: str) -> None:
    plane = plane_of(request)
    response.set_cookie(
        name,
        value,
        max_age=ATTEMPT_S if value else 0,
        path=f"{root_of(plane)}/sso",
        httponly=True,
        samesite="lax",  # the provider's redirect must carry it
        secure=plane.public_url.lower().startswith("https:"),
    )
