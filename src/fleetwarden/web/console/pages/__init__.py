"""The addresses of the console's pages. Messages link to them, so an address stays when its page changes."""

from collections.abc import Sequence

from fastapi import APIRouter, Request, Response

from fleetwarden.domain.errors import NotFound
from fleetwarden.web.console.browser import own_page, redirect
from fleetwarden.web.console.frame import Reader, page
from fleetwarden.web.console.pages import (
    activity,
    copies,
    fleet,
    inbox,
    logs,
    manual,
    policy,
    preview,
    service,
    updates,
)
from fleetwarden.web.console.visit import Values, Visit

_PAGES: Sequence[tuple[str, str, str, Reader]] = (  # the address, its place in the navigation, its template and reader
    ("/", "/", "fleet.html", fleet.overview),
    ("/services/{name}", "/", "service.html", service.overview),
    ("/services/{name}/logs", "/", "logs.html", logs.window),
    ("/services/{name}/logs/download", "/", "", logs.download),
    ("/services/{name}/activity", "/", "service_activity.html", activity.of_service),
    ("/services/{name}/policy", "/", "service_policy.html", policy.of_service),
    ("/services/{name}/snapshots/{id}", "/", "copy.html", copies.copy),
    ("/services/{name}/snapshots/{id}/download", "/", "", copies.download),
    ("/propose", "/", "propose.html", preview.preview),
    ("/inbox", "/inbox", "inbox.html", inbox.waiting),
    ("/approvals", "/inbox", "approvals.html", inbox.approvals),
    ("/incidents", "/inbox", "incidents.html", inbox.incidents),
    ("/incidents/{id}", "/inbox", "incident.html", inbox.incident),
    ("/incidents/{id}/markdown", "/inbox", "", inbox.incident_as_markdown),
    ("/updates", "/updates", "updates.html", updates.board),
    ("/activity", "/activity", "activity.html", activity.timeline),
    ("/records/{id}", "/activity", "record.html", activity.record),
    ("/policy", "/policy", "policy.html", policy.rules),
    ("/freezes", "/policy", "freezes.html", policy.freezes),
    ("/help", "/help", "help.html", manual.contents),
    ("/help/{entry}", "/help", "help.html", manual.entry),
)
_FIRST_PAGES = {"/login": "/", "/logout": "/", "/services": "/", "/records": "/activity"}
router = APIRouter(include_in_schema=False)
for _path, _place, _template, _read in _PAGES:
    router.add_api_route(_path, page(_place, _template, _read), name=_path)


def _not_found(_: Visit) -> Values:
    raise NotFound("There is no page at this address")


def answer_to_unknown_address(request: Request) -> Response:
    """Redirect a section's address or a trailing slash to its page. For any other address, show an error page."""
    path = request.scope["path"]
    target = _FIRST_PAGES.get(path, path.rstrip("/"))
    if target != path and own_page(target) == target:
        return redirect(request, f"{target}?{request.url.query}".removesuffix("?"))
    return page("", "", _not_found)(request)
