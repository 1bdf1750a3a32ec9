"""Serve a page inside the console's frame. Each is read under the caller's roles, and is whole or else an error."""

from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, tzinfo
from urllib.parse import quote, unquote, urlencode
from zoneinfo import ZoneInfo

from fastapi import Request, Response

from fleetwarden.app.auth.identity import SignInEnded, Unauthenticated
from fleetwarden.app.auth.sessions import Session
from fleetwarden.domain.errors import FleetError, Misconfigured, NotFound
from fleetwarden.web.api.context import plane_of
from fleetwarden.web.api.errors import status_of
from fleetwarden.web.api.fields import problem_of_text
from fleetwarden.web.console import holds, progress
from fleetwarden.web.console.browser import caller_of, describe_error, render, render_error, session_of
from fleetwarden.web.console.inbox import Inbox
from fleetwarden.web.console.visit import Values, Visit

type Reader = Callable[[Visit], Values | Response]
FOLLOW = "follow"  # in an address: the id of the request whose progress the page shows
AFTER = "after"  # in the address of a log's live update: the positions of the lines that the page has
ZONE_COOKIE = "fleetwarden_zone"  # set by `times.js`, so that days begin at the reader's midnight
FREEZES_NAMED = 3


def page(place: str, template: str, read: Reader) -> Callable[[Request], Response]:
    """Return the handler that renders the values of `read`, or sends the download that it returns.

    `place` is the address of the page's entry in the navigation. The value `http_status` sets the response's status.
    """

    def show(request: Request) -> Response:
        here = quote(request.scope["path"])
        filters = {name: value for name, value in request.query_params.items() if name not in (FOLLOW, AFTER)}
        back = f"{here}?{urlencode(filters)}".removesuffix("?")
        account: Values = {}
        try:
            if (session := session_of(request)) is None:
                return render(request, "login.html", refusal="", back=back)
            caller, query = caller_of(request, session), {**request.query_params, **request.path_params}
            account = {"user": caller, "form_secret": session.form_secret, "place": place}
            if problem := problem_of_text("".join(query.values())):
                raise Misconfigured(problem)
            visit = Visit(plane_of(request), caller, query, _zone_of(request))
            if isinstance(values := read(visit), Response):
                return values
            values |= _frame_values(visit, values)
        except SignInEnded as error:
            return render(request, "login.html", refusal=describe_error(error), back=back)
        except Unauthenticated:
            refusal = "The token of this session has expired or was revoked."
            return render(request, "login.html", refusal=refusal, back=back)
        except FleetError as error:
            return render_error(request, status_of(error), describe_error(error), **account)
        values |= {"filters": filters, "here": here, "back": back, "message": _message(session, request, back)}
        return render(request, template, values.pop("http_status", 200), **account, **values)

    return show


def _frame_values(visit: Visit, values: Values) -> Values:
    status, followed = visit.status, None
    if record := visit.text(FOLLOW):
        with suppress(NotFound, Misconfigured):
            followed = progress.followed(visit, record)
    scopes = list(dict.fromkeys(map(holds.scope_of, status["freezes"])))
    return {
        "status": status,
        "now": status["at"],
        "waiting": values["waiting"] if "waiting" in values else len(Inbox(visit)),
        "breaker_is_open": bool(visit.breakers),
        "all_frozen": status["freeze_file"] or any(each["scope"] == "all" for each in status["freezes"]),
        "frozen": ", ".join(scopes[:FREEZES_NAMED]) + " and more" * (len(scopes) > FREEZES_NAMED),
        "followed": followed,
        "declared": visit.plane.fleet.declares,
        "query": visit.query,
        "names": visit.names,
    }


def _message(session: Session, request: Request, back: str) -> object:
    flash = session.flash
    return flash if flash and flash.text and flash.page in (request.scope["path"], back) else None


def _zone_of(request: Request) -> tzinfo:
    try:
        return ZoneInfo(unquote(request.cookies.get(ZONE_COOKIE, "UTC"))[:64])
    except KeyError, ValueError, OSError:
        return UTC


def attachment(name: str) -> dict[str, str]:
    """The header that makes a browser save a response under this name."""
    return {"Content-Disposition": f'attachment; filename="{quote(name)}"'}
