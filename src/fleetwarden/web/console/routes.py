"""Console routes: fleet status, pending approvals and the freeze button, without JavaScript.

A token opens a session, whose random id is kept in an HttpOnly, SameSite cookie. Forms need the session's CSRF secret
and a same-origin request. A form's result or error appears on the next page. If data cannot be read, the page reports
that instead of showing a partial view.
"""

from __future__ import annotations

from collections.abc import Callable
from importlib.resources import files
from typing import Any, TypeAlias
from urllib.parse import urlsplit

import jinja2
from fastapi import APIRouter, Depends, Request
from starlette.concurrency import run_in_threadpool
from starlette.responses import RedirectResponse, Response

from fleetwarden.app.auth.identity import Caller, Forbidden, Role, Unauthenticated, require, secret_digest
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.policy import freezes
from fleetwarden.web.api.auth import SECRET_LENGTH_MAX
from fleetwarden.web.api.bodies import form_of
from fleetwarden.web.api.context import plane_of
from fleetwarden.web.api.errors import Malformed, status_of
from fleetwarden.web.api.fields import REASON_MAX
from fleetwarden.web.console.sessions import Session, Sessions
from fleetwarden.web.console.view_models import read_page

__all__ = ["router"]

Act: TypeAlias = Callable[[Request, Caller, dict[str, str]], str]  # handles a form and returns a message
_TEMPLATES = jinja2.Environment(
    loader=jinja2.PackageLoader("fleetwarden.web"),
    autoescape=True,
    undefined=jinja2.StrictUndefined,
    trim_blocks=True,
    lstrip_blocks=True,
)
_STYLE = files("fleetwarden.web").joinpath("static/page.css").read_bytes()

router = APIRouter(include_in_schema=False)


def _html(template: str, status: int = 200, **shown: Any) -> Response:
    return Response(_TEMPLATES.get_template(template).render(**shown), status, media_type="text/html")


def _sessions(request: Request) -> Sessions:
    found = request.app.state.sessions
    assert isinstance(found, Sessions)
    return found


def _cookie_name(request: Request) -> str:
    """Include the port in the cookie name, since cookies would otherwise be shared by planes on one host."""
    server = request.scope.get("server")
    return f"fleetwarden_{server[1] if server else 0}"


def _session(request: Request) -> Session | None:
    session_id = request.cookies.get(_cookie_name(request), "")
    return _sessions(request).find(session_id) if session_id else None


def _caller(request: Request, session: Session) -> Caller:
    """Re-authenticate the session's token. Raises Unauthenticated or StoreUnavailable."""
    return plane_of(request).recognise(session.token_digest)


def _back() -> Response:
    """Redirect to the page (POST/redirect/GET), so that a reload does not resubmit."""
    return RedirectResponse("/", 303)


def same_origin(request: Request) -> None:
    """Reject cross-origin form submissions. Raises Forbidden."""
    site, origin = request.headers.get("sec-fetch-site"), request.headers.get("origin")
    cross_origin = site is not None and site not in ("same-origin", "none")
    if origin is not None and urlsplit(origin).netloc != request.headers.get("host", ""):
        cross_origin = True
    if cross_origin:
        raise Forbidden("this form was sent from another page", hint="open the page itself and send it from there")


@router.get("/")
def show_page(request: Request) -> Response:
    """Show the fleet page or the login form."""
    session = _session(request)
    if session is None:
        return _html("login.html", refusal="")
    try:
        caller = _caller(request, session)
        still = {"0": False, "1": True}.get(request.query_params.get("still", ""))
        shown = read_page(plane_of(request), caller, still=still)
    except Unauthenticated:
        return _html("login.html", refusal="The token of this session has ended.")
    except FleetError as error:
        return _html("refused.html", status_of(error), refusal=_told(error))
    message = _sessions(request).message_of(session)
    return _html("fleet.html", page=shown, form_secret=session.form_secret, message=message)


@router.post("/login", dependencies=[Depends(same_origin)])
async def log_in(request: Request) -> Response:
    """Open a session for a token with read access."""
    form = await form_of(request)
    return await run_in_threadpool(_log_in, request, form.get("token", "").strip())


def _log_in(request: Request, secret: str) -> Response:
    try:
        if len(secret) > SECRET_LENGTH_MAX:
            raise Unauthenticated("no valid token")
        caller = plane_of(request).authenticate(secret)
        require(caller, Role.VIEWER)
    except Unauthenticated:
        return _html("login.html", 401, refusal="That is no valid token.")
    except FleetError as error:
        return _html("login.html", status_of(error), refusal=_told(error))
    session_id = _sessions(request).open(secret_digest(secret))
    response = _back()
    response.set_cookie(
        _cookie_name(request), session_id, httponly=True, samesite="strict", secure=request.url.scheme == "https"
    )
    return response


@router.post("/logout", dependencies=[Depends(same_origin)])
async def log_out(request: Request) -> Response:
    """End the session."""
    session = _session(request)
    if session is not None:
        if not session.sent_form((await form_of(request)).get("form_secret", "")):
            return _foreign_form()
        _sessions(request).end(request.cookies[_cookie_name(request)])
    response = _back()
    response.delete_cookie(_cookie_name(request), httponly=True, samesite="strict")
    return response


@router.post("/page/approvals", dependencies=[Depends(same_origin)])
async def answer_approval(request: Request) -> Response:
    """Approve or reject a pending approval."""
    return await _act(request, _answer_approval)


def _answer_approval(request: Request, caller: Caller, form: dict[str, str]) -> str:
    answered = plane_of(request).approving.answer(
        caller, form.get("job_id", ""), decision=form.get("decision"), reason=form.get("reason", "")
    )
    return str(answered["message"])


@router.post("/page/freeze", dependencies=[Depends(same_origin)])
async def set_freeze(request: Request) -> Response:
    """Set or lift the fleet-wide freeze."""
    return await _act(request, _set_freeze)


def _set_freeze(request: Request, caller: Caller, form: dict[str, str]) -> str:
    administration, reason = plane_of(request).administration, form.get("reason", "")
    if len(reason) > REASON_MAX:
        raise Malformed(f"a reason is text of at most {REASON_MAX} characters")
    if form.get("on") == "yes":
        in_flight = administration.freeze(caller, reason=reason, for_s=None)["in_flight"]
        return "Frozen: nothing further begins." + (f" In flight: {', '.join(in_flight)}." if in_flight else "")
    if form.get("on") != "no":
        raise Malformed("the form says neither freeze nor lift", hint="nothing was changed")
    left = administration.thaw(caller, reason=reason, scope="all")
    if left["freeze_file"]:
        return f"Still frozen by the file {left['freeze_file']}."
    parts = [
        freezes.describe_freeze(freeze["scope"], freeze["value"])
        for freeze in left["freezes"]
        if freeze["scope"] != "all"
    ]
    if len(parts) < len(left["freezes"]):
        return "Still frozen: an administrator has to release the restored store."
    return "The freeze is lifted." + (f" Still frozen: {', '.join(parts)}." if parts else "")


async def _act(request: Request, act: Act) -> Response:
    """Validate and handle a form, keeping its result for the next page."""
    session = _session(request)
    if session is None:
        return _back()
    form = await form_of(request)
    if not session.sent_form(form.get("form_secret", "")):
        return _foreign_form()
    return await run_in_threadpool(_told_act, request, session, form, act)


def _told_act(request: Request, session: Session, form: dict[str, str], act: Act) -> Response:
    try:
        message, good = act(request, _caller(request, session), form), True
    except Unauthenticated:
        return _html("login.html", 401, refusal="The token of this session has ended; nothing was done.")
    except FleetError as error:
        message, good = _told(error), False
    _sessions(request).tell(session, message, good=good)
    return _back()


def _foreign_form() -> Response:
    message = "This form does not belong to this session: nothing was done. Load the page again and send it from there."
    return _html("refused.html", 403, refusal=message)


def _told(error: FleetError) -> str:
    """Format an error and its hint."""
    return f"{error.message}. What would help: {error.hint}." if error.hint else f"{error.message}."


@router.get("/static/page.css")
def show_style() -> Response:
    """Serve the style sheet."""
    return Response(_STYLE, media_type="text/css")
