"""The console's forms.  They work without JavaScript.

A token opens a session, whose random id is kept in an HttpOnly, SameSite cookie. Forms need the session's CSRF secret
and a same-origin request. A form's result or error appears on the next page, which follows a request to its end.
"""

from collections import Counter
from collections.abc import Callable
from typing import NamedTuple
from urllib.parse import parse_qsl, unquote, urlencode

import msgspec
from fastapi import APIRouter, Request
from starlette.concurrency import run_in_threadpool
from starlette.responses import Response

from fleetwarden.app.auth.identity import Caller, Forbidden, Role, SignInEnded, Unauthenticated, require, secret_digest
from fleetwarden.app.auth.sessions import Session
from fleetwarden.app.responses import core
from fleetwarden.domain.errors import Conflict, FleetError, StoreUnavailable
from fleetwarden.domain.incidents.phrases import action_phrase
from fleetwarden.domain.reconciliation.effect import Effect
from fleetwarden.domain.releases.names import named
from fleetwarden.domain.sentences import listed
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
    render_error,
    require_same_origin,
    session_of,
    set_cookie,
)
from fleetwarden.web.console.cards import ALWAYS
from fleetwarden.web.console.frame import FOLLOW
from fleetwarden.web.console.holds import scope_of
from fleetwarden.web.console.requests import action_of, duration_of
from fleetwarden.wording.labels import counted


class Followed(NamedTuple):
    """The id of a request whose progress the next page shows, in place of a message that would go out of date."""

    record: str


type Form = dict[str, str]
type Act = Callable[[Request, Caller, Form], str | Followed]  # handles a form and returns a message
MESSAGES_SHOWN = 3
_TYPED = ("what", "for", "reason")  # the fields that return to a form after a mistake

router = APIRouter(include_in_schema=False)


def _post(path: str, handle: Callable[[Request, Form], Response]) -> None:
    """Serve a same-origin form on a thread. An error becomes a page."""

    async def submit(request: Request) -> Response:
        try:
            require_same_origin(request)
            return await run_in_threadpool(handle, request, await form_of(request))
        except FleetError as error:
            return render_error(request, status_of(error), describe_error(error))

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
    """Return the request's session, if any. Raise Forbidden if the form lacks the session's CSRF secret."""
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
                result, good = act(request, caller_of(request, session), form), True
            except SignInEnded as error:
                return sign_in(error.message)
            except Unauthenticated:
                return sign_in("The token has expired or was revoked")
            except FleetError as error:
                result, good = describe_error(error), False
            return _redirect_with_result(request, session, form, result, good=good)

        _post(path, handle)
        return act

    return register


def _redirect_with_result(
    request: Request, session: Session, form: Form, result: str | Followed, *, good: bool
) -> Response:
    """Redirect to the page that the form came from, and show the result there.

    After a mistake in a form that has a `page` of its own, return to that page.
    """
    back = own_page(form.get("back", ""))
    message, shown_on = "" if isinstance(result, Followed) else result, unquote(back.partition("?")[0])
    if isinstance(result, Followed):
        back = _with(back, {FOLLOW: result.record})
    elif not good and form.get("page"):
        back = shown_on = _with(own_page(form["page"]), {name: form[name] for name in _TYPED if name in form})
    try:
        plane_of(request).sessions.flash(session, message, good=good, page=shown_on)
    except FleetError as error:  # the user still has to learn what was done
        return render_error(request, status_of(error), f"{message or 'The request was made.'} {describe_error(error)}")
    return redirect(request, back)


def _with(page: str, fields: Form) -> str:
    path, _, query = page.partition("?")
    return f"{path}?{urlencode(dict(parse_qsl(query)) | fields)}".removesuffix("?")


@_form("/page/approvals")
def _answer_approval(request: Request, caller: Caller, form: Form) -> str | Followed:
    """Approve or reject the approval in `answer`, or else exactly those that the `job_id…` fields list.

    Each approval takes the reason on its own card, or else the common reason. A vote that fails does not stop the
    others.
    """
    plane, (decision, _, only) = plane_of(request), form.get("answer", "").partition(" ")
    named_jobs = (job for name, value in form.items() if name.startswith("job_id") for job in value.split())
    jobs, answers, failed = [only] if only else list(dict.fromkeys(named_jobs)), [], []
    for job in jobs:
        reason = form.get(f"reason-{job}", "").strip() or form.get("reason", "")
        try:
            if (vote := decision or form.get("decision")) == ALWAYS:
                answers.append(plane.approving.grant_always(caller, job, reason=reason))
            else:
                answers.append(plane.approving.answer(caller, job, decision=vote, reason=reason))
        except FleetError as error:
            failed.append(describe_error(error))
            if isinstance(error, StoreUnavailable):
                break
    if len(jobs) == len(answers) == 1 and answers[0]["outcome"] != "rejected":
        return Followed(answers[0]["short_id"])
    done = _describe_votes(request, caller, answers, len(jobs))
    if failed[MESSAGES_SHOWN:]:
        failed[MESSAGES_SHOWN:] = [f"{len(failed) - MESSAGES_SHOWN} more failed."]
    if failed or not jobs:
        raise FleetError(" ".join([done, *failed]).strip().removesuffix(".") or "No approval is selected")
    return done


def _describe_votes(request: Request, caller: Caller, answers: list[core.Answered], total: int) -> str:
    """Describe the result of the votes, in words that stay true as the requests move on."""
    plane, words = plane_of(request), {"granted": "approved", "rejected": "rejected", "noted": "given your vote"}
    if total > MESSAGES_SHOWN:
        counts = Counter(words[each["outcome"]] for each in answers)
        parts = [f"Of {total} requests: {', '.join(f'{n} {word}' for word, n in counts.items()) or 'none decided'}."]
    else:
        names = plane.versions.names(caller, [each["target"] for each in answers])
        phrases = [(each, named(action_phrase(each["kind"], each["params"]), names)) for each in answers]
        parts = [f"{each['target']}: the {phrase} was {words[each['outcome']]}." for each, phrase in phrases]
    granted = {each["short_id"] for each in answers if each["outcome"] == "granted"}
    if held := granted and granted & {each.approval["short_id"] for each in plane.stories.held_grants(caller)}:
        parts.append(f"{counted(len(held), 'request')} could not begin yet: see the Inbox.")
    return " ".join(parts)


def _reason(form: Form) -> str:
    """Return the reason that the person gave, or else the form's default reason, if it has one."""
    given = form.get("reason", "")
    return given if given.strip() else form.get("usual_reason", "")


@_form("/page/breaker")
def _clear_breaker(request: Request, caller: Caller, form: Form) -> str:
    plane_of(request).components.storms.clear(caller, reason=_reason(form))
    return "The circuit breaker was cleared."


@_form("/page/updates")
def _check_updates(request: Request, caller: Caller, _: Form) -> str:
    plane_of(request).components.updates.operations.check(caller)
    return "A check of the registries was started."


@_form("/page/unprotected")
def _accept_unprotected(request: Request, caller: Caller, form: Form) -> str:
    """Answer "always" for exactly the places that the page has shown."""
    try:
        shown = msgspec.json.decode(form.get("places", ""), type=dict[str, list[str]])
    except msgspec.DecodeError as error:
        raise Malformed("the form names no places", hint="nothing was changed") from error
    plane_of(request).components.protection.store_answers(caller, shown)
    return f"The updates of {listed(list(shown))} now go ahead without those copies."


@_form("/page/update")
def _choose_update(request: Request, caller: Caller, form: Form) -> str:
    """Skip a service's available update, pause or resume its updates, or lift its holds."""
    choices, name = plane_of(request).components.updates.choices, form.get("target", "")
    match form.get("choice"):
        case "skip":
            return f"{choices.skip(caller, name, image=form.get('image', ''))['message']}."
        case "pause":
            return f"{choices.pause(caller, name)['message']}."
        case "resume":
            return f"{choices.resume(caller, name)['message']}."
        case "unhold":
            shown = form.get("causes", "").split() or None
            return f"{choices.unhold(caller, name, only=shown)['message']}."
    raise Malformed("the form names no choice", hint="nothing was changed")


@_form("/page/quarantine")
def _clear_quarantine(request: Request, caller: Caller, form: Form) -> str:
    name = form.get("target", "")
    cleared = plane_of(request).components.quarantining.clear(caller, name, reason=_reason(form))["items"]
    versions = named(", ".join(each["version"] for each in cleared), plane_of(request).versions.names(caller, [name]))
    return f"The quarantine of {name} {versions} was cleared."


@_form("/page/propose")
def _propose(request: Request, caller: Caller, form: Form) -> Followed:
    """Propose the action that was previewed. With `approve`, also cast the caller's vote on it."""
    plane, action, break_glass = plane_of(request), action_of(form), form.get("break_glass") == "yes"
    if form.get("as_default") == "yes":
        previewed = {name: value for name, value in action["params"].items() if name != "data"}
        action["params"] = {name: value for name, value in action["params"].items() if name == "data"}
        now = plane.proposing.preview(caller, **action, break_glass=break_glass)["params"]
        if {name: value for name, value in now.items() if value} != previewed:
            raise Conflict("Nothing was done: the rollback would now go elsewhere", hint="read its preview again")
    try:
        shown = msgspec.json.decode(form.get("shown", "null"), type=Effect | None)
    except msgspec.DecodeError as error:
        raise Malformed("the form names no effect", hint="nothing was changed") from error
    result = plane.proposing.propose(
        caller, **action, reason=_reason(form), key=form.get("key"), break_glass=break_glass, shown=shown
    )
    if result["decision"] == "deny":
        raise FleetError(f"Nothing was done: {result['reason']}")
    if result["action_id"] is None and form.get("approve") == "yes":
        try:
            plane.approving.answer(caller, result["approval_id"], decision="approved", reason=form.get("reason", ""))
        except FleetError as error:
            raise FleetError(f"The request was made, but not approved: {error.message}", hint=error.hint) from error
    return Followed(result["action_id"] or result["approval_id"])


@_form("/page/service")
def _change_desired_state(request: Request, caller: Caller, form: Form) -> str:
    """Clear a service's override, adopt or revert its drift, or dismiss its alerts."""
    plane, name, reason = plane_of(request), form.get("target", ""), _reason(form)
    match form.get("change"):
        case "clear":
            plane.overrides.clear_override(caller, name, reason=reason, only=form.get("override", ""))
            return f"The override of {name} was cleared."
        case "adopt":
            return f"{plane.overrides.adopt(caller, name, reason=reason)['message']}."
        case "revert":
            return f"{plane.overrides.reassert(caller, name, reason=reason)['message']}."
        case "dismiss":
            return f"Dismissed: {', '.join(plane.components.events.dismissal.dismiss(caller, name, reason=reason))}."
    raise Malformed("the form names no change", hint="nothing was changed")


@_form("/page/snapshot")
def _change_snapshots(request: Request, caller: Caller, form: Form) -> str:
    """Remove the copy in `remove`, or else begin a new one."""
    snapshots, name = plane_of(request).components.snapshots, form.get("target", "")
    if snapshot := form.get("remove"):
        snapshots.remove(caller, name, snapshot)
        return f"The copy of {name} was removed."
    snapshots.take(caller, name)
    return f"A copy of {name} was started. Its page lists the copy."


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
    return f"The outcome was settled as {outcome}."


@_form("/page/freeze")
def _set_freeze(request: Request, caller: Caller, form: Form) -> str:
    """Set or lift a freeze."""
    administration, reason = plane_of(request).administration, _reason(form)
    scope, _, value = form.get("what", "all").partition(":")
    if form.get("on") == "yes":
        frozen = administration.freeze(caller, reason=reason, for_s=duration_of(form), scope=scope, value=value)
        running = len(frozen["in_flight"])
        begun = f" {counted(running, 'action')} had already begun." if running else ""
        return f"You froze {scope_of({'scope': scope, 'value': value})}.{begun}"
    if form.get("on") != "no":
        raise Malformed("the form says neither freeze nor lift", hint="nothing was changed")
    left = administration.thaw(
        caller, reason=reason[:REASON_MAX], scope=scope, value=value, freeze_id=form.get("id", "")
    )
    if left["freeze_file"]:
        return f"Still frozen by the file {left['freeze_file']}."
    if any(freeze["owner"] == "restore" for freeze in left["freezes"]):
        return "Still frozen: an administrator has to release the restored store."
    parts = [f"{scope_of(each)} by {each['owner']}" for each in left["freezes"]]
    return "The freeze was lifted." + (f" Still frozen: {', '.join(parts)}." if parts else "")
