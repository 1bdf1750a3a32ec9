"""Routes to query, claim and report externally executed actions, which are proposed with `POST /actions`.

The gate webhook also accepts a token in the body, because its sender may be unable to set headers.
"""

from typing import Annotated, Any

from fastapi import APIRouter, Depends, Path, Request
from pydantic import BaseModel, ConfigDict, Field
from starlette.responses import Response

from fleetwarden.app.actions.external import DETAIL_MAX
from fleetwarden.app.actions.rollout_gates import Hook, token_of
from fleetwarden.app.responses import core
from fleetwarden.domain.policy.external import ExternalState
from fleetwarden.domain.policy.validation import OWN_KIND, PLAIN_TARGET
from fleetwarden.web.api.auth import AnyCaller, Plane, caller_by
from fleetwarden.web.api.bodies import ClosedBody, documented, json_body
from fleetwarden.web.api.fields import TEXT_PATTERN, id_pattern
from fleetwarden.web.api.queries import no_query
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["actions"], dependencies=[Depends(no_query)])
gates = APIRouter(tags=["actions"], dependencies=[Depends(no_query)])
AnyActionId = Annotated[
    str, Path(json_schema_extra={"pattern": id_pattern("X-", "D-", "A-", "action_approval:")}, examples=["D-12"])
]
OutsideId = Annotated[
    str, Path(json_schema_extra={"pattern": id_pattern("D-", "A-", "action_approval:")}, examples=["D-12"])
]


NAMES: dict[str, Any] = {"pattern": TEXT_PATTERN}
_PLAIN: dict[str, Any] = {"anyOf": [{"type": "string", **NAMES}, {"type": ["number", "boolean", "null"]}]}
LATER: dict[str, Any] = {  # unknown fields from newer senders: any value without control characters
    "anyOf": [
        _PLAIN,
        {"type": "array", "items": _PLAIN},
        {"type": "object", "propertyNames": NAMES, "additionalProperties": _PLAIN},
    ]
}
CODE_OF_FAILURES: dict[str, Any] = {
    "anyOf": [{"properties": {"ok": {"const": False}}}, {"properties": {"code": {"type": "null"}}}]
}
METADATA: dict[str, Any] = {
    "propertyNames": NAMES,
    "maxProperties": 32,
    "properties": {
        "kind": {"type": "string", "pattern": f"^{OWN_KIND.pattern}$"},
        "target": {"type": "string", "pattern": f"^{PLAIN_TARGET.pattern}$"},
        "token": {"type": "string", "maxLength": 200, "pattern": "^[A-Za-z0-9_-]*$"},
    },
    "additionalProperties": {"type": "string", "maxLength": 512, "pattern": TEXT_PATTERN},
}


class OutsideAction(BaseModel):
    """An action that its requester executes. If `may_proceed` is true, it can be claimed until `until`."""

    id: str
    action_id: str
    at: str
    kind: str
    target: str
    params: dict[str, Any]
    state: ExternalState
    may_proceed: bool
    until: str | None
    decision: str
    decision_id: str
    approval_id: str | None
    execution_id: str | None
    reason: str
    requested_by: str
    request_reason: str
    digest: str
    claimed_by: str | None
    claimed_at: str | None
    finished_at: str | None
    ok: bool | None
    code: str | None
    detail: str


class Claim(ClosedBody):
    """An empty object. The token identifies the claimant."""


class Result(ClosedBody):
    """The action's result. `code` is a machine-readable code, for failures only."""

    model_config = ConfigDict(json_schema_extra=CODE_OF_FAILURES)

    ok: bool
    detail: Annotated[str, Field(max_length=DETAIL_MAX, json_schema_extra={"pattern": TEXT_PATTERN})] = ""
    code: Annotated[
        str | None, Field(min_length=1, max_length=64, json_schema_extra={"pattern": "^[A-Za-z0-9_.-]+$"})
    ] = None


class FlaggerHook(ClosedBody):
    """A Flagger webhook payload. Unknown fields are ignored.

    `metadata` may set `kind` (default canary_rollout), `target` (default the canary's name) and `token`.
    """

    model_config = ConfigDict(
        extra="ignore",
        strict=True,
        frozen=True,
        json_schema_extra={"propertyNames": NAMES, "additionalProperties": LATER},
    )

    name: Annotated[str, Field(min_length=1, max_length=253, json_schema_extra={"pattern": "^[A-Za-z0-9._-]+$"})]
    namespace: Annotated[str, Field(max_length=253, json_schema_extra={"pattern": "^[A-Za-z0-9._-]*$"})] = ""
    phase: Annotated[str, Field(max_length=64, json_schema_extra={"pattern": TEXT_PATTERN})] = ""
    checksum: Annotated[str, Field(max_length=128, json_schema_extra={"pattern": TEXT_PATTERN})] = ""
    metadata: Annotated[
        dict[str, str] | None,
        Field(json_schema_extra=METADATA),
    ] = None


class GateAnswer(BaseModel):
    """The gate's verdict. `go` is true with status 200 and false with 403."""

    go: bool
    reason: str
    kind: str
    target: str
    decision: str | None
    decision_id: str | None
    approval_id: str | None


@router.get("/actions/{id}", name="get_action", response_model=core.Action | OutsideAction)
def show_action(caller: AnyCaller, plane: Plane, id: AnyActionId) -> Response:  # noqa: A002 - path parameter
    """Get an action by its id (`X-…`), or an external action by its decision id (`D-…`).

    Role: viewer.
    """
    if id.strip()[:1].upper() in ("D", "A"):
        return answer(plane.components.external.show(caller, id))
    return answer(plane.lists.show(caller, "actions", id))


@router.post(
    "/actions/{id}/claim",
    response_model=OutsideAction,
    openapi_extra=documented(Claim),
    dependencies=[json_body(Claim)],
)
def claim_action(caller: AnyCaller, plane: Plane, id: OutsideId) -> Response:  # noqa: A002
    """Claim an external action.

    Body: `{}`. Role: operator.
    """
    return answer(plane.components.external.claim(caller, id))


@router.post("/actions/{id}/result", response_model=OutsideAction, openapi_extra=documented(Result))
def report_action(
    caller: AnyCaller,
    plane: Plane,
    id: OutsideId,  # noqa: A002
    body: Annotated[Result, json_body(Result)],
) -> Response:
    """Report an external action's result and close its approval.

    Body: `{ok, detail?, code?}`. Role: operator.
    """
    outside = plane.components.external
    return answer(outside.report(caller, id, ok=body.ok, detail=body.detail, code=body.code))


@gates.post(
    "/gate/flagger",
    response_model=GateAnswer,
    responses={403: {"model": GateAnswer, "description": "halt"}},
    openapi_extra={**documented(FlaggerHook), "security": [{"token": []}, {}]},
)
def ask_gate(request: Request, plane: Plane, body: Annotated[FlaggerHook, json_body(FlaggerHook)]) -> Response:
    """Flagger webhook: 200 to proceed, 403 to halt.

    Role: operator.
    """
    metadata = body.metadata or {}
    given = request.headers.get("authorization", "")
    caller = caller_by(plane, given or f"Bearer {token_of(metadata)}")
    hook = Hook(name=body.name, namespace=body.namespace, phase=body.phase, checksum=body.checksum, metadata=metadata)
    result = plane.components.gates.ask(caller, hook)
    return answer(result, status=200 if result["go"] else 403)
