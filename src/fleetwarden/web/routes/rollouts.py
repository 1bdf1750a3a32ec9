"""Routes to follow and steer a service's rollout."""

from typing import Annotated, Literal

from fastapi import APIRouter, Depends
from pydantic import BaseModel, StrictBool
from starlette.responses import Response

from fleetwarden.app.responses import rollouts
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.bodies import ClosedBody, documented, json_body
from fleetwarden.web.api.fields import Name, Reason
from fleetwarden.web.api.queries import no_query
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["fleet"], dependencies=[Depends(no_query)])


class RolloutCommand(ClosedBody):
    reason: Reason = None
    full: StrictBool = False


class Commanded(BaseModel):
    service: str
    message: str


@router.get("/services/{name}/rollout", response_model=rollouts.Rollout)
def show_rollout(caller: AnyCaller, plane: Plane, name: Name) -> Response:
    """The latest rollout, whoever made it, with the replicas of each revision.

    Role: viewer.
    """
    return answer(plane.components.rollout_progress.of(caller, name))


@router.post("/services/{name}/rollout/{command}", response_model=Commanded, openapi_extra=documented(RolloutCommand))
def command_rollout(
    caller: AnyCaller,
    plane: Plane,
    name: Name,
    command: Literal["pause", "resume", "promote", "abort", "accept"],
    body: Annotated[RolloutCommand, json_body(RolloutCommand)],
) -> Response:
    """`pause`, `resume`, `promote` or `abort` a rollout, or `accept` a partial rollback.

    409: `no_rollout`, `not_paused`, `no_steps`. Body: `{reason?, full?}`. Role: operator.
    """
    return answer(
        plane.components.rollout_control.command(caller, name, command, reason=body.reason or "", full=body.full)
    )
