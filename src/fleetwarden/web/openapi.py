"""The OpenAPI document, corrected to match actual responses.

It drops FastAPI's 422, which is never sent, and adds the real error responses. It contains no secrets and needs no
token, so clients can be generated first.
"""

from typing import Any

from fastapi import FastAPI
from fastapi.openapi.utils import get_openapi
from pydantic import TypeAdapter

from fleetwarden.app.responses import core
from fleetwarden.web.api.errors import MEDIA_TYPE

SCHEMA = "ProblemDetails"
REFUSALS = {
    "400": "Invalid request: malformed JSON, a wrong type, an unknown field, a bad id or query value.",
    "401": "No valid token.",
    "403": "The token's roles do not allow it.",
    "404": "The object does not exist.",
    "408": "The body did not arrive in time.",
    "409": "Conflict with the current state: already decided, expired, void or in use; see `code`.",
    "413": "The body is over the limit.",
    "500": "Internal error; see the plane's log.",
    "503": "The store is unavailable.",
}
OF_OPEN_ROUTES = frozenset({"500", "503"})
OF_CHANGES = frozenset({"409"})
OF_BODIES = frozenset({"408", "413"})


def document(app: FastAPI) -> dict[str, Any]:
    """The document of all routes that `app` shows."""
    spec = get_openapi(title=app.title, version=app.version, description=app.description, routes=app.routes)
    components = spec.setdefault("components", {}).setdefault("schemas", {})
    for unsent in ("HTTPValidationError", "ValidationError"):
        components.pop(unsent, None)
    for name, schema in components.items():
        if name.startswith("PageOf_"):  # client generators name their classes by title
            schema["title"] = f"PageOf[{name.split('_')[1]}]"
    problem = TypeAdapter(core.ProblemDetails).json_schema(ref_template="#/components/schemas/{model}")
    components.update(problem.pop("$defs", {}))
    components[SCHEMA] = problem
    for path in spec["paths"].values():
        for method, operation in path.items():
            _add_error_responses(method, operation)
    return spec


def _add_error_responses(method: str, operation: dict[str, Any]) -> None:
    responses = operation["responses"]
    responses.pop("422", None)
    unsent = frozenset[str]() if operation.get("security") else frozenset(REFUSALS) - OF_OPEN_ROUTES
    unsent |= OF_CHANGES if method == "get" else frozenset()
    unsent |= frozenset() if "requestBody" in operation else OF_BODIES
    for status, description in REFUSALS.items():
        if status in responses or status not in unsent:
            response = responses.setdefault(status, {"description": description})
            response.setdefault("content", {})[MEDIA_TYPE] = {"schema": {"$ref": f"#/components/schemas/{SCHEMA}"}}
