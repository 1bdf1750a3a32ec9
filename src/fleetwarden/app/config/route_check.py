"""Finds routes of `notify.yml` that are valid but can never match, and the targets that a page would go to."""

from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.globs import Glob
from fleetwarden.domain.messages.parser import NotifyDocument, Route
from fleetwarden.domain.notices import NoticeKind
from fleetwarden.domain.parsing.values import close


def unmatched_routes(document: NotifyDocument, fleet: Fleet) -> list[tuple[Route, str]]:
    """Return each route whose group does not exist, with a warning. Empty while the registry is unknown."""
    grouped = [route for route in document.routes if route.group]
    if not grouped or fleet.error or not (fleet.services or fleet.selectors or fleet.groups):
        return []
    services = (*fleet.services.values(), *(selector.template for selector in fleet.selectors))
    groups = {*fleet.groups, *(service.group for service in services)} - {""}
    unmatched = []
    for route in grouped:
        if not any(map(Glob(route.group).matches, groups)):
            cause = f"{route.group!r} matches no group of this fleet{close(route.group, groups)}"
            unmatched.append((route, f"the route to {', '.join(route.to)} notifies nobody: {cause}"))
    return unmatched


def paged_targets(document: NotifyDocument, fleet: Fleet) -> set[str]:
    """The names of the targets that some route selects for a critical incident."""
    unmatched = [route for route, _ in unmatched_routes(document, fleet)]
    return {
        name
        for route in document.routes
        if route not in unmatched
        if "critical" in (route.severity or ("critical",)) and NoticeKind.INCIDENT in (route.kind or NoticeKind)
        for name in route.to
    }
