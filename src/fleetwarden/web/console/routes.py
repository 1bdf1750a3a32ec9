"""The console's forms.  They work without JavaScript.

A token opens a session, whose random id is kept in an HttpOnly, SameSite cookie. Forms need the session's CSRF secret
and a same-origin request. A form's result or error appears on the next page.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import TypeAlias
from urllib.parse import urlsplit

from fastapi import APIRouter, Depends, Request
from starlette.concurrency import run_in_threadpool
from starlette.responses import RedirectResponse, Response

from fleetwarden.app.auth.identity import Caller, Forbidden, Role, Unauthenticated, require, secret_digest
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.parsing.durations import parse_duration
from fleetwarden.domain.policy import freezes
from fleetwarden.web.api.auth import SECRET_LENGTH_MAX
from fleetwarden.web.api.bodies import form_of
from fleetwarden.web.api.context import plane_of
from fleetwarden.web.api.errors import Malformed, status_of
from fleetwarden.web.api.fields import REASON_MAX
from fleetwarden.web.console.browser import caller_of, cookie_name, describe_error, render, session_of, sessions_of
from fleetwarden.web.console.pages import action_of
from fleetwarden.web.console.sessions import Session

__all__ = ["router"]

Act: TypeAlias = Callable[[Request, Caller, dict[str, str]], str]  # handles a form and returns a message

router = APIRouter(include_in_schema=False)


def _back(path: str = "/") -> Response:
    """Redirect to a page of this console (POST/redirect/GET), so that a reload does not resubmit."""
    return RedirectResponse(path if re.fullmatch(r"(/[\w.-]+)+", path, re.ASCII) else "/", 303)


def same_origin(request: Request) -> None:
    """Reject cross-origin form submissions. Raises Forbidden."""
    site, origin = request.headers.get("sec-fetch-site"), request.headers.get("origin")
    cross_origin = site is not None and site not in ("same-origin", "none")
    if origin is not None and urlsplit(origin).netloc != request.headers.get("host", ""):
        cross_origin = True
    if cross_origin:
        raise Forbidden("this form was sent from another page", hint="open the page itself and send it from there")


@router.post("/login", dependencies=[Depends(same_origin)])
async def log_in(request: Request) -> Response:
    """Open a session for a token with read access."""
    form = await form_of(request)
    return await run_in_threadpool(_log_in, request, form.get("token", "").strip(), form.get("back", ""))


def _log_in(request: Request, secret: str, back: str) -> Response:
    try:
        if len(secret) > SECRET_LENGTH_MAX:
            raise Unauthenticated("no valid token")
        caller = plane_of(request).authenticate(secret)
        require(caller, Role.VIEWER)
    except Unauthenticated:
        return render("login.html", 401, back=back, refusal="Invalid token.")
    except FleetError as error:
        return render("login.html", status_of(error), back=back, refusal=describe_error(error))
    session_id = sessions_of(request).open(secret_digest(secret))
    response = _back(back)
    response.set_cookie(
        cookie_name(request), session_id, httponly=True, samesite="strict", secure=request.url.scheme == "https"
    )
    return response


@router.post("/logout", dependencies=[Depends(same_origin)])
async def log_out(request: Request) -> Response:
    """End the session."""
    session = session_of(request)
    if session is not None:
        if not session.sent_form((await form_of(request)).get("form_secret", "")):
            return _invalid_form_secret()
        sessions_of(request).end(request.cookies[cookie_name(request)])
    response = _back()
    response.delete_cookie(cookie_name(request), httponly=True, samesite="strict")
    return response


@router.post("/page/approvals", dependencies=[Depends(same_origin)])
async def answer_approval(request: Request) -> Response:
    """Approve or reject a pending approval."""
    return await _act(request, _answer_approval)


def _answer_approval(request: Request, caller: Caller, form: dict[str, str]) -> str:
    """Answer `job_id` or every ticked approval.  One that fails does not stop the others."""
    messages, failed = [], False
    for job in [value for name, value in form.items() if name.startswith("job_id")]:
        try:
            answer = plane_of(request).approving.answer(
                caller, job, decision=form.get("decision"), reason=form.get("reason", "")
            )
            messages.append(f"{answer['message']}.")
        except FleetError as error:
            messages.append(describe_error(error))
            failed = True
    if failed or not messages:
        raise FleetError(" ".join(messages).removesuffix(".") or "No approval is selected")
    return " ".join(messages)


@router.post("/page/propose", dependencies=[Depends(same_origin)])
async def propose(request: Request) -> Response:
    """Propose the action that was previewed."""
    return await _act(request, _propose)


def _propose(request: Request, caller: Caller, form: dict[str, str]) -> str:
    result = plane_of(request).proposing.propose(
        caller, **action_of(form), reason=form.get("reason", ""), key=form.get("key")
    )
    if result["decision"] == "deny":
        raise FleetError(f"{result['decision_id']}: {result['reason']}")
    if result["action_id"] is None:
        return f"Pending approval: {result['approval_id']}."
    return f"Allowed{' as a dry run' if result['dry_run'] else ''}: {result['action_id']}."


@router.post("/page/service", dependencies=[Depends(same_origin)])
async def change_desired_state(request: Request) -> Response:
    """Clear a service's override, or adopt or revert its drift."""
    return await _act(request, _change_desired_state)


def _change_desired_state(request: Request, caller: Caller, form: dict[str, str]) -> str:
    overrides, name, reason = plane_of(request).wishes, form.get("target", ""), form.get("reason", "")
    match form.get("change"):
        case "clear":
            return f"Override {overrides.clear_override(caller, name, reason=reason)['id']} is cleared."
        case "adopt":
            return f"{overrides.adopt(caller, name, reason=reason)['message']}."
        case "revert":
            return f"{overrides.reassert(caller, name, reason=reason)['message']}."
    raise Malformed("the form names no change", hint="nothing was changed")


@router.post("/page/rollout", dependencies=[Depends(same_origin)])
async def command_rollout(request: Request) -> Response:
    """Pause, resume, promote or abort a rollout."""
    return await _act(request, _command_rollout)


def _command_rollout(request: Request, caller: Caller, form: dict[str, str]) -> str:
    control, reason = plane_of(request).remedies.rollout_control, form.get("reason", "")[:REASON_MAX]
    return f"{control.command(caller, form.get('target', ''), form.get('command', ''), reason=reason)['message']}."


@router.post("/page/settle", dependencies=[Depends(same_origin)])
async def settle(request: Request) -> Response:
    """Settle an unknown outcome."""
    return await _act(request, _settle)


def _settle(request: Request, caller: Caller, form: dict[str, str]) -> str:
    action, outcome = form.get("action", ""), form.get("outcome", "")
    plane_of(request).administration.settle(caller, action, outcome=outcome, reason=form.get("reason", "")[:REASON_MAX])
    return f"{action} is settled as {outcome}."


@router.post("/page/freeze", dependencies=[Depends(same_origin)])
async def set_freeze(request: Request) -> Response:
    """Set or lift a freeze."""
    return await _act(request, _set_freeze)


def _set_freeze(request: Request, caller: Caller, form: dict[str, str]) -> str:
    administration, reason = plane_of(request).administration, form.get("reason", "")
    if len(reason) > REASON_MAX:
        raise Malformed(f"a reason must be text of at most {REASON_MAX} characters")
    scope, value = form.get("scope") or "all", form.get("value", "").strip()
    if form.get("on") == "yes":
        for_s = parse_duration(form.get("for", ""))
        if form.get("for") and for_s is None:
            raise Malformed("invalid duration", hint="use a form such as 2h")
        in_flight = administration.freeze(caller, reason=reason, for_s=for_s, scope=scope, value=value)["in_flight"]
        return f"Frozen: {freezes.describe_freeze(scope, value)}." + (
            f" In flight: {', '.join(in_flight)}." if in_flight else ""
        )
    if form.get("on") != "no":
        raise Malformed("the form says neither freeze nor lift", hint="nothing was changed")
    left = administration.thaw(caller, reason=reason, scope=scope, value=value)
    if left["freeze_file"]:
        return f"Still frozen by the file {left['freeze_file']}."
    parts = [
        freezes.describe_freeze(freeze["scope"], freeze["value"])
        for freeze in left["freezes"]
        if freeze["scope"] != "all" or scope != "all"
    ]
    if len(parts) < len(left["freezes"]):
        return "Still frozen: an administrator has to release the restored store."
    return "The freeze is lifted." + (f" Still frozen: {', '.join(parts)}." if parts else "")


async def _act(request: Request, act: Act) -> Response:
    """Validate and handle a form, keeping its result for the next page."""
    session = session_of(request)
    if session is None:
        return _back()
    form = await form_of(request)
    if not session.sent_form(form.get("form_secret", "")):
        return _invalid_form_secret()
    return await run_in_threadpool(_handle, request, session, form, act)


def _handle(request: Request, session: Session, form: dict[str, str], act: Act) -> Response:
    try:
        message, good = act(request, caller_of(request, session), form), True
    except Unauthenticated:
        return render("login.html", 401, refusal="The token has expired or was revoked; nothing was done.")
    except FleetError as error:
        message, good = describe_error(error), False
    sessions_of(request).flash(session, message, good=good)
    return _back(form.get("back", ""))


def _invalid_form_secret() -> Response:
    message = "This form does not belong to this session: nothing was done. Load the page again and send it from there."
    return render("refused.html", 403, refusal=message)
