"""The console's forms.  They work without JavaScript.

A token opens a session, whose random id is kept in an HttpOnly, SameSite cookie. Forms need the session's CSRF secret
and a same-origin request. A form's result or error appears on the next page.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import TypeAlias
from urllib.parse import unquote

from fastapi import APIRouter, Request
from starlette.concurrency import run_in_threadpool
from starlette.responses import Response

from fleetwarden.app.auth.identity import Caller, Forbidden, Role, SignInEnded, Unauthenticated, require, secret_digest
from fleetwarden.app.auth.sessions import Session
from fleetwarden.app.responses import core
from fleetwarden.domain.errors import FleetError, StoreUnavailable
from fleetwarden.domain.incidents.wording import action_phrase
from fleetwarden.domain.parsing.durations import parse_duration
from fleetwarden.domain.policy import freezes
from fleetwarden.domain.rollouts.names import Names, named
from fleetwarden.web.api.auth import SECRET_LENGTH_MAX
from fleetwarden.web.api.bodies import form_of
from fleetwarden.web.api.context import plane_of
from fleetwarden.web.api.errors import Malformed, status_of
from fleetwarden.web.api.fields import REASON_MAX
from fleetwarden.web.console.browser import (
    caller_of,
    describe_error,
    own_page,
    redirect,
    render,
    require_same_origin,
    session_of,
    set_cookie,
)
from fleetwarden.web.console.pages import action_of

__all__ = ["router"]

Form: TypeAlias = dict[str, str]
Act: TypeAlias = Callable[[Request, Caller, Form], str]  # handles a form and returns a message
MESSAGES_SHOWN = 3

router = APIRouter(include_in_schema=False)


def _post(path: str, handle: Callable[[Request, Form], Response]) -> None:
    """Serve a same-origin form on a thread. An error becomes a page."""

    async def submit(request: Request) -> Response:
        try:
            require_same_origin(request)
            return await run_in_threadpool(handle, request, await form_of(request))
        except FleetError as error:
            return render(request, "refused.html", status_of(error), refusal=describe_error(error))

    router.add_api_route(path, submit, methods=["POST"], name=path)


def _log_in(request: Request, form: Form) -> Response:
    """Open a session for a token with read access."""
    secret, back = form.get("token", "").strip(), form.get("back", "")
    try:
        if len(secret) > SECRET_LENGTH_MAX:
            raise Unauthenticated("no valid token")
        require(plane_of(request).recognise(secret_digest(secret)), Role.VIEWER)
        session_id = plane_of(request).sessions.open(secret_digest(secret))
    except Unauthenticated:
        return render(request, "login.html", 401, back=back, refusal="Invalid token.")
    except FleetError as error:
        return render(request, "login.html", status_of(error), back=back, refusal=describe_error(error))
    response = redirect(request, back)
    set_cookie(request, response, session_id)
    return response


def _log_out(request: Request, form: Form) -> Response:
    if (session := _session_of_form(request, form)) is not None:
        plane_of(request).sessions.end(session)
        plane_of(request).sso.sign_out(session.stored.token_digest)
    response = redirect(request)
    set_cookie(request, response, "")
    return response


_post("/login", _log_in)
_post("/logout", _log_out)


def _session_of_form(request: Request, form: Form) -> Session | None:
    """Raises Forbidden if the form lacks the session's CSRF secret."""
    session = session_of(request)
    if session is not None and not session.sent_form(form.get("form_secret", "")):
        raise Forbidden(
            "This form does not belong to this session: nothing was done",
            hint="load the page again and send it from there",
        )
    return session


def _form(path: str) -> Callable[[Act], Act]:
    """Serve a form that needs a session, keeping its result for the next page."""

    def register(act: Act) -> Act:
        def handle(request: Request, form: Form) -> Response:
            def sign_in(why: str) -> Response:
                refusal = f"{why}, so nothing was done. Sign in to return to the page."
                return render(request, "login.html", 401, refusal=refusal, back=form.get("page", form.get("back", "")))

            if (session := _session_of_form(request, form)) is None:
                return sign_in("Your session has ended")
            try:
                message, good = act(request, caller_of(request, session), form), True
            except SignInEnded as error:
                return sign_in(error.message)
            except Unauthenticated:
                return sign_in("The token has expired or was revoked")
            except FleetError as error:
                message, good = describe_error(error), False
            back = own_page(form.get("back", ""))
            try:
                plane_of(request).sessions.flash(session, message, good=good, page=unquote(back.partition("?")[0]))
            except FleetError as error:  # the user still has to learn what was done
                return render(request, "refused.html", status_of(error), refusal=f"{message} {describe_error(error)}")
            return redirect(request, back)

        _post(path, handle)
        return act

    return register


@_form("/page/approvals")
def _answer_approval(request: Request, caller: Caller, form: Form) -> str:
    """Approve or reject exactly the approvals that the `job_id…` fields list.

    One that fails does not stop the others.
    """
    jobs = dict.fromkeys(job for name, value in form.items() if name.startswith("job_id") for job in value.split())
    done, failed, outcomes = [], [], Counter[str]()
    for job in jobs:
        try:
            answer = plane_of(request).approving.answer(
                caller, job, decision=form.get("decision"), reason=form.get("reason", "")
            )
        except FleetError as error:
            failed.append(describe_error(error))
            if isinstance(error, StoreUnavailable):
                break
        else:
            done.append(_answered(answer, plane_of(request).versions.names(caller, [answer["target"]])))
            outcomes["need more votes" if answer["outcome"] == "noted" else answer["outcome"]] += 1
    if len(jobs) > MESSAGES_SHOWN:
        counts = [f"{count} {outcome}" for outcome, count in outcomes.items()]
        done = [f"Of {len(jobs)} requests: {', '.join(counts) or 'none decided'}."]
    if failed[MESSAGES_SHOWN:]:
        failed[MESSAGES_SHOWN:] = [f"{len(failed) - MESSAGES_SHOWN} more failed."]
    if failed or not jobs:
        raise FleetError(" ".join(done + failed).removesuffix(".") or "No approval is selected")
    return " ".join(done)


def _answered(answer: core.Answered, names: Names) -> str:
    """The result of a vote, with the service first and the approval's id last."""
    action = named(f"the {action_phrase(answer['kind'], answer['params'])}", names)
    return f"{answer['target']}: {answer['message'].replace(answer['short_id'], action, 1)} ({answer['short_id']})."


def _reason(form: Form) -> str:
    """The reason given, or else the incident whose step this is."""
    given = form.get("reason", "")
    return given if given.strip() or not form.get("incident") else f"next step of {form['incident']}"


@_form("/page/breaker")
def _clear_breaker(request: Request, caller: Caller, form: Form) -> str:
    plane_of(request).components.storms.clear(caller, reason=_reason(form))
    return "The circuit breaker is cleared. Repairs resume."


@_form("/page/updates")
def _check_updates(request: Request, caller: Caller, _: Form) -> str:
    plane_of(request).components.updates.operations.check(caller)
    return "The registries are being asked."


@_form("/page/update")
def _choose_update(request: Request, caller: Caller, form: Form) -> str:
    """Skip a service's available update, or pause or resume its updates."""
    choices, name = plane_of(request).components.updates.choices, form.get("target", "")
    match form.get("choice"):
        case "skip":
            return f"{choices.skip(caller, name, image=form.get('image', ''))['message']}."
        case "pause":
            return f"{choices.pause(caller, name)['message']}."
        case "resume":
            return f"{choices.resume(caller, name)['message']}."
    raise Malformed("the form names no choice", hint="nothing was changed")


@_form("/page/quarantine")
def _clear_quarantine(request: Request, caller: Caller, form: Form) -> str:
    name = form.get("target", "")
    cleared = plane_of(request).components.quarantining.clear(caller, name, reason=_reason(form))["items"]
    return f"{name} {', '.join(each['version'] for each in cleared)} is no longer in quarantine."


@_form("/page/propose")
def _propose(request: Request, caller: Caller, form: Form) -> str:
    """Propose the action that was previewed. With `approve`, also cast the caller's vote on it."""
    result = plane_of(request).proposing.propose(
        caller,
        **action_of(form),
        reason=form.get("reason", ""),
        key=form.get("key"),
        break_glass=form.get("break_glass") == "yes",
    )
    if result["decision"] == "deny":
        raise FleetError(f"Nothing was done: {result['reason']} ({result['decision_id']})")
    if result["action_id"] is None:
        waits = f"The request waits for approval ({result['approval_id']})."
        if form.get("approve") != "yes":
            return waits
        approving, reason = plane_of(request).approving, form.get("reason", "")
        try:
            names = plane_of(request).versions.names(caller, [action_of(form)["target"]])
            answer = approving.answer(caller, str(result["approval_id"]), decision="approved", reason=reason)
            return _answered(answer, names)
        except FleetError as error:
            raise FleetError(f"The request was made, but not approved: {error.message}", hint=error.hint) from error
    return f"The request is allowed{' as a dry run' if result['dry_run'] else ''} ({result['action_id']})."


@_form("/page/service")
def _change_desired_state(request: Request, caller: Caller, form: Form) -> str:
    """Clear a service's override, or adopt or revert its drift."""
    overrides, name, reason = plane_of(request).wishes, form.get("target", ""), _reason(form)
    match form.get("change"):
        case "clear":
            return f"Override {overrides.clear_override(caller, name, reason=reason)['id']} is cleared."
        case "adopt":
            return f"{overrides.adopt(caller, name, reason=reason)['message']}."
        case "revert":
            return f"{overrides.reassert(caller, name, reason=reason)['message']}."
    raise Malformed("the form names no change", hint="nothing was changed")


@_form("/page/rollout")
def _command_rollout(request: Request, caller: Caller, form: Form) -> str:
    """Pause, resume, promote, abort or accept a rollout."""
    control, reason = plane_of(request).components.rollout_control, _reason(form)[:REASON_MAX]
    return f"{control.command(caller, form.get('target', ''), form.get('command', ''), reason=reason)['message']}."


@_form("/page/settle")
def _settle(request: Request, caller: Caller, form: Form) -> str:
    """Settle an unknown outcome."""
    action, outcome = form.get("action", ""), form.get("outcome", "")
    plane_of(request).administration.settle(caller, action, outcome=outcome, reason=form.get("reason", "")[:REASON_MAX])
    return f"{action} is settled as {outcome}."


@_form("/page/freeze")
def _set_freeze(request: Request, caller: Caller, form: Form) -> str:
    """Set or lift a freeze."""
    administration, reason = plane_of(request).administration, _reason(form)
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
    left = administration.thaw(caller, reason=reason, scope=scope, value=value, freeze_id=form.get("id", ""))
    if left["freeze_file"]:
        return f"Still frozen by the file {left['freeze_file']}."
    if any(freeze["owner"] == "restore" for freeze in left["freezes"]):
        return "Still frozen: an administrator has to release the restored store."
    parts = [f"{freezes.describe_freeze(each['scope'], each['value'])} by {each['owner']}" for each in left["freezes"]]
    return "The freeze is lifted." + (f" Still frozen: {', '.join(parts)}." if parts else "")
