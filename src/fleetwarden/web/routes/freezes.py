"""Routes for freezes (the kill switch) and for settling unknown outcomes."""

from itertools import combinations
from typing import Annotated, Literal

from fastapi import APIRouter, Depends
from pydantic import ConfigDict, Field
from starlette.responses import Response

from fleetwarden.app.responses import core
from fleetwarden.domain.errors import Problem
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.policy.validation import OWN_KIND
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.bodies import ClosedBody, documented, json_body
from fleetwarden.web.api.errors import Malformed
from fleetwarden.web.api.fields import TEXT_PATTERN, ActionId, Reason, RequiredReason, id_pattern
from fleetwarden.web.api.queries import no_query
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["freeze and recovery"], dependencies=[Depends(no_query)])


Scope = Annotated[str | None, Field(min_length=1, max_length=200, json_schema_extra={"pattern": TEXT_PATTERN})]


SCOPED = ("group", "kind", "service")
_CHOICES = (*SCOPED, "id")


def _both(first: str, second: str) -> dict[str, JsonValue]:
    """Return a JSON schema that matches a request with both fields."""
    return {"required": [first, second], "properties": {first: {"type": "string"}, second: {"type": "string"}}}


def _every(scope: str) -> dict[str, JsonValue]:
    """Return a JSON schema that matches a request with both `all` and a scope."""
    return {"required": ["all", scope], "properties": {"all": {"const": True}, scope: {"type": "string"}}}


class FreezeOrder(ClosedBody):
    """Sets a freeze (`on` true), optionally for `for_s` seconds, or lifts it (`on` false).

    At most one of `group`, `kind` and `service` sets the scope. Without one, only the fleet-wide freeze is affected.
    Lifting ends the caller's own freezes of that scope. Instead of a scope, `id` names one freeze of any user, and
    `all` ends every freeze.
    """

    model_config = ConfigDict(
        json_schema_extra={
            "if": {"properties": {"on": {"const": False}}},
            "then": {"properties": {"for_s": {"type": "null"}}},
            "else": {"properties": {"all": {"const": False}, "id": {"type": "null"}}},
            "not": {"anyOf": [*(_both(*pair) for pair in combinations(_CHOICES, 2)), *map(_every, _CHOICES)]},
        }
    )
    on: bool
    reason: Reason = None
    for_s: Annotated[float | None, Field(ge=1, le=366 * 86_400)] = None
    group: Scope = None
    kind: Annotated[str | None, Field(max_length=200, json_schema_extra={"pattern": f"^{OWN_KIND.pattern}$"})] = None
    service: Scope = None
    id: Annotated[str | None, Field(min_length=1, max_length=24, json_schema_extra={"pattern": id_pattern("F-")})] = (
        None
    )
    all: bool = False

    def scope(self) -> tuple[str, str]:
        """Return the freeze's scope and its name, or ("", "") without one. Raise Malformed for several."""
        given = [(name, value) for name in SCOPED if (value := getattr(self, name)) is not None]
        if len(given) > 1:
            problems = [Problem(name, 0, "only one of group, kind and service") for name, _ in given]
            raise Malformed("a freeze has one scope; create a separate freeze for each", problems)
        return given[0] if given else ("", "")


class Settlement(ClosedBody):
    outcome: Annotated[Literal["succeeded", "failed"], Field(alias="as")]
    reason: RequiredReason


@router.get("/freeze", response_model=core.FreezeStatus)
def show_freeze(caller: AnyCaller, plane: Plane) -> Response:
    """Active freezes and actions in flight.

    Role: viewer.
    """
    return answer(plane.administration.freeze_status(caller))


@router.post("/freeze", response_model=core.FreezeStatus, openapi_extra=documented(FreezeOrder))
def set_freeze(caller: AnyCaller, plane: Plane, body: Annotated[FreezeOrder, json_body(FreezeOrder)]) -> Response:
    """Set or lift a freeze.

    Add `group`, `kind` or `service` to scope it. Lifting ends your own freezes of that scope, the freeze `id`, or with
    `all: true` every freeze. `for_s` is 1 s to 366 days. Body: `{on, reason?, for_s?}`. Role: operator.
    """
    scope, value = body.scope()
    reason = body.reason or ""
    if body.all and (body.on or scope):
        raise Malformed("all goes with on: false alone", [Problem("all", 0, "it ends every freeze")])
    if body.id is not None and (body.on or body.all or scope):
        raise Malformed("id goes with on: false alone", [Problem("id", 0, "it names the freeze to lift")])
    if body.on:
        frozen = plane.administration.freeze(caller, reason=reason, for_s=body.for_s, scope=scope or "all", value=value)
        return answer(frozen)
    if body.for_s is not None:
        raise Malformed("for_s goes with on: true", [Problem("for_s", 0, "nothing is frozen by this request")])
    whole = "" if body.all else "all"
    return answer(
        plane.administration.thaw(caller, reason=reason, scope=scope or whole, value=value, freeze_id=body.id or "")
    )


@router.get("/recover", response_model=core.PageOf[core.Action])
def list_unknown_outcomes(caller: AnyCaller, plane: Plane) -> Response:
    """Actions with an unknown outcome.

    Role: viewer.
    """
    return answer(plane.administration.unknown(caller))


@router.post("/recover/{id}", response_model=core.Action, openapi_extra=documented(Settlement))
def settle_outcome(
    caller: AnyCaller,
    plane: Plane,
    id: ActionId,  # noqa: A002 - path parameter
    body: Annotated[Settlement, json_body(Settlement)],
) -> Response:
    """Settle an unknown outcome as `succeeded` or `failed`.

    Body: `{as, reason}`. Role: operator.
    """
    return answer(plane.administration.settle(caller, id, outcome=body.outcome, reason=body.reason))
