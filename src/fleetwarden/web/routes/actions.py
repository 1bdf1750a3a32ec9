"""Routes for proposing and previewing an action. The response is the policy verdict, even if it is a denial."""

from typing import Annotated, Any

from fastapi import APIRouter, Depends
from pydantic import Field
from starlette.responses import Response

from fleetwarden.app.actions.idempotency import KEY_MAX
from fleetwarden.app.responses.core import Preview, Proposed
from fleetwarden.domain.actions import ACTUATED_KINDS
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.policy.validation import OWN_KIND, PLAIN_TARGET
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.bodies import ClosedBody, documented, json_body
from fleetwarden.web.api.fields import TEXT_PATTERN, RequiredReason
from fleetwarden.web.api.queries import no_query
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["actions"], dependencies=[Depends(no_query)])


PARAMS: dict[str, JsonValue] = {  # policy validates these per kind and records a denial
    "maxProperties": 20,
    "propertyNames": {"pattern": "^[a-z_]{1,64}$"},
    "additionalProperties": {
        "anyOf": [
            {"type": "integer", "minimum": -(2**53), "maximum": 2**53},  # the schema holds its bounds as floats
            {"type": "boolean"},
            {"type": "string", "maxLength": 512, "pattern": TEXT_PATTERN},
        ]
    },
}


Target = Annotated[str, Field(json_schema_extra={"pattern": f"^{PLAIN_TARGET.pattern}$"})]
BuiltInParams = Annotated[dict[str, Any], Field(default_factory=dict, json_schema_extra=PARAMS)]


class PlannedAction(ClosedBody):
    """An action of a built-in `kind` on a service."""

    kind: Annotated[str, Field(max_length=64, json_schema_extra={"enum": [*sorted(map(str, ACTUATED_KINDS))]})]
    target: Target
    params: BuiltInParams


class Proposal(ClosedBody):
    """An action request: a built-in `kind` on a service, or a custom kind on an external target.

    A built-in kind has its own `params`. Those of a custom kind may be any JSON without control characters.

    `idempotency_key` deduplicates retries. `break_glass` (role admin) passes freezes, maintenance windows and
    rate limits above 0.
    """

    kind: Annotated[str, Field(max_length=64, json_schema_extra={"pattern": f"^{OWN_KIND.pattern}$"})]
    target: Target
    params: dict[str, Any] = Field(default_factory=dict)
    reason: RequiredReason
    idempotency_key: Annotated[
        str | None, Field(min_length=1, max_length=KEY_MAX, json_schema_extra={"pattern": TEXT_PATTERN})
    ] = None
    break_glass: bool = False


@router.post("/actions", response_model=Proposed, openapi_extra=documented(Proposal))
def propose_action(caller: AnyCaller, plane: Plane, body: Annotated[Proposal, json_body(Proposal)]) -> Response:
    """Propose an action.

    Body: `{kind, target, params?, reason, idempotency_key?, break_glass?}`. Role: operator, `break_glass` admin.
    A deploy with the param `update: true` begins the available update of the target's whole application.
    """
    proposer = plane.proposing if body.kind in ACTUATED_KINDS else plane.components.external
    proposed = proposer.propose(
        caller,
        kind=body.kind,
        target=body.target,
        params=body.params,
        reason=body.reason,
        key=body.idempotency_key,
        break_glass=body.break_glass,
    )
    return answer(proposed)


@router.post("/actions/preview", response_model=Preview, openapi_extra=documented(PlannedAction))
def preview_action(
    caller: AnyCaller, plane: Plane, body: Annotated[PlannedAction, json_body(PlannedAction)]
) -> Response:
    """The verdict, impact and lasting effect that a built-in action would have. Nothing is proposed or recorded.

    Body: `{kind, target, params?}`. Role: viewer.
    """
    preview = plane.proposing.preview(caller, kind=body.kind, target=body.target, params=body.params)
    return answer({name: preview[name] for name in Preview.__annotations__})
