"""Problem responses for requests that reach no route: an unknown path or method, or an invalid parameter."""

from http import HTTPStatus

from fastapi import Request
from fastapi.exceptions import RequestValidationError
from fastapi.routing import iter_route_contexts
from starlette.exceptions import HTTPException
from starlette.responses import Response
from starlette.routing import Match

from fleetwarden.domain.errors import Problem
from fleetwarden.web.api.errors import Malformed, problem


def answer_to_http_exception(request: Request, error: Exception) -> Response:
    """Handle router errors: unknown path or unsupported method."""
    assert isinstance(error, HTTPException)
    if error.status_code == HTTPStatus.NOT_FOUND:
        return problem(404, "no_such_address", "there is nothing at this address")
    if error.status_code == HTTPStatus.METHOD_NOT_ALLOWED:
        allowed = ", ".join(_methods_at(request))
        message = "this address does not allow that method"
        return problem(405, "method_not_allowed", message, hint=f"it takes {allowed}", headers={"Allow": allowed})
    code = HTTPStatus(error.status_code).name.lower()
    return problem(error.status_code, code, str(error.detail), headers=error.headers)


def _methods_at(request: Request) -> list[str]:
    """Return all methods allowed on the path. The router reports only those of the first matching route."""
    matching = [
        route for route in iter_route_contexts(request.app.routes) if route.matches(request.scope)[0] is not Match.NONE
    ]
    # prefer `/approvals/grant` to `/approvals/{id}`
    exact = [route for route in matching if route.path == request.url.path]
    found = {method for route in exact or matching for method in route.methods or ()}
    return sorted(found | ({"HEAD"} if "GET" in found else set()))


def answer_to_invalid_parameter(_: Request, error: Exception) -> Response:
    """Handle FastAPI validation errors."""
    assert isinstance(error, RequestValidationError)
    findings = [Problem(".".join(map(str, detail["loc"])), 0, str(detail["msg"])) for detail in error.errors()]
    return problem(400, Malformed.code, "the request cannot be read", findings=findings)
