"""The session behind a browser's request, and the rendering of its response."""

import re
from collections.abc import Callable
from typing import Any
from urllib.parse import urlsplit

import jinja2
from fastapi import Request
from starlette.responses import RedirectResponse, Response

from fleetwarden.app.auth.identity import Caller, Forbidden
from fleetwarden.app.auth.sessions import LIFETIME_S, Session
from fleetwarden.domain.errors import FleetError
from fleetwarden.web.api.context import plane_of, root_of
from fleetwarden.web.console import assets, components, formatting, log_lines, prose, records, rules, states
from fleetwarden.wording import labels, snapshots
from fleetwarden.wording.help_entries import entries_for


class _Loader(jinja2.PackageLoader):
    """Templates are indented for their readers, which a page need not carry."""

    def get_source(self, environment: jinja2.Environment, template: str) -> tuple[str, str, Callable[[], bool] | None]:
        source, path, is_current = super().get_source(environment, template)
        return re.sub(r"(?m)^ +", "", source), path, is_current


_TEMPLATES = jinja2.Environment(
    loader=_Loader("fleetwarden.web"),
    autoescape=True,
    undefined=jinja2.StrictUndefined,
    auto_reload=False,
)
_TEMPLATES.globals |= {
    "assets": assets,
    "components": components,
    "copies": snapshots,
    "fmt": formatting,
    "help_for": entries_for,
    "labels": labels,
    "log_lines": log_lines,
    "policy_words": rules,
    "prose": prose,
    "records": records,
    "states": states,
}
_WITHOUT_DATA: dict[str, object] = {  # the frame of a page whose reads have failed
    "user": None,
    "place": "",
    "here": "",
    "back": "/",
    "waiting": 0,
    "status": None,
    "message": None,
    "followed": None,
    "names": {},
}
_PAGE = re.compile(r"(/|(/[\w%~-][\w.%~-]*)+)(\?[\w.%~+=&-]*)?", re.ASCII)
_DIRECTION_CONTROL = re.compile(r"[\u202a-\u202e\u2066-\u2069]")  # in users' text, these could reverse what follows
_BELOW_ROOT = "_path"  # ends the name of a cookie that is limited to the public path


def render(request: Request, template: str, status: int = 200, /, **shown: Any) -> Response:
    plane = plane_of(request)
    if template == "login.html":
        shown |= {"provider": plane.sso.provider_name, "public_url": plane.public_url.rstrip("/")}
    page = _TEMPLATES.get_template(template).render(root=root_of(plane), **shown)
    return Response(_DIRECTION_CONTROL.sub("�", page), status, media_type="text/html")


def render_error(request: Request, status: int, refusal: str, **account: Any) -> Response:
    """Render an error page with the navigation, without using the store."""
    return render(request, "refused.html", status, **_WITHOUT_DATA | account, refusal=refusal, http_status=status)


def own_page(page: str) -> str:
    """Return `page` if it is an address within this console, and otherwise "/"."""
    return page if _PAGE.fullmatch(page) else "/"


def redirect(request: Request, page: str = "/") -> Response:
    """Redirect to a page of this console and nowhere else. After a form, this keeps a reload from resubmitting it."""
    return RedirectResponse(root_of(plane_of(request)) + own_page(page), 303)


def _from_public_url(request: Request) -> bool:
    public = urlsplit(plane_of(request).public_url.lower())
    host = public.netloc.rpartition("@")[2].removesuffix(":443" if public.scheme == "https" else ":80")
    return bool(host) and request.headers.get("origin") == f"{public.scheme}://{host}"


def require_same_origin(request: Request) -> None:
    """Raise Forbidden unless a form comes from the address in its Host header or from the public URL."""
    site, origin, host = (request.headers.get(name) for name in ("sec-fetch-site", "origin", "host"))
    if site not in (None, "same-origin", "none") or origin == "null":
        raise Forbidden(
            "Nothing was done: this form was sent from another page", hint="open the page itself and send it from there"
        )
    if origin is not None and origin.partition("://")[2] != host and not _from_public_url(request):
        raise Forbidden(
            f"Nothing was done: the form came from {origin[:200]}, but its Host header is {str(host)[:200]}",
            hint="if that is your proxy, set FLEET_PUBLIC_URL to the console's address, or pass the header on with "
            "its port (in nginx: proxy_set_header Host $http_host)",
        )


def set_cookie(request: Request, response: Response, session_id: str, *, public: bool = False) -> None:
    """Set the session's cookie, or delete it if `session_id` is "". Other paths of a shared proxy do not get it.

    `public` says that the request came by the public URL, although it names no origin.
    """
    plane, public = plane_of(request), public or _from_public_url(request)
    path = root_of(plane) if public else ""
    response.set_cookie(
        plane.sessions.cookie_name + (_BELOW_ROOT if path else ""),
        session_id,
        max_age=LIFETIME_S if session_id else 0,
        path=path or "/",
        httponly=True,
        samesite="lax",  # links from a chat or mail carry it; forms from other sites do not
        secure=request.url.scheme == "https" or (public and plane.public_url.lower().startswith("https:")),
    )


def session_of(request: Request) -> Session | None:
    """Return the session that the request's cookies name, or None. May raise StoreUnavailable."""
    sessions = plane_of(request).sessions
    session_ids = filter(None, (request.cookies.get(sessions.cookie_name + end) for end in (_BELOW_ROOT, "")))
    return next(filter(None, map(sessions.find, session_ids)), None)


def caller_of(request: Request, session: Session) -> Caller:
    """Re-authenticate the session's token or sign-in. Raises Unauthenticated or StoreUnavailable."""
    return plane_of(request).recognise(session.stored.token_digest)


def describe_error(error: FleetError) -> str:
    """Format an error and its hint."""
    return f"{error.message}. Hint: {error.hint}." if error.hint else f"{error.message}."
