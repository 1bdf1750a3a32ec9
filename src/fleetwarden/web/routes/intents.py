"""Route for a scale intent's lineage. Intents themselves are listed by `records`."""

from typing import Any

from fastapi import APIRouter, Depends, Path
from pydantic import BaseModel
from starlette.responses import Response

from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.queries import no_query
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["ledger"], dependencies=[Depends(no_query)])
Json = dict[str, Any]
ID = Path(json_schema_extra={"pattern": "^(I-)?[0-9]{1,18}$"}, examples=["I-12"])  # or the intent's own digest


class Lineage(BaseModel):
    """The records that resulted from an intent. Stages not yet reached are null."""

    id: str
    at: str
    intent: Json
    decision: Json | None
    approval: Json | None
    outbox: Json | None
    executions: list[Json]
    observations: Json
    outcome: Json | None
    watch: Json | None
    notifications: list[Json]
    contract: Json
    problems: list[str]


@router.get("/intents/{id}/lineage", response_model=Lineage)
def intent_lineage(
    caller: AnyCaller,
    plane: Plane,
    id: str = ID,  # noqa: A002 - path parameter
) -> Response:
    """All records of an intent (`I-12` or its `intent_id`).

    `outcome.status` is pending, converged, failed or overtaken. `problems` lists where they disagree. Role: viewer.
    """
    return answer(plane.lineages.lineage(caller, id))
