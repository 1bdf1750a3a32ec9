"""Routes for voting on pending approvals. The decision must be explicit."""

from typing import Annotated, Literal

from fastapi import APIRouter, Depends
from starlette.responses import Response

from fleetwarden.app.responses import core
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.bodies import ClosedBody, documented, json_body
from fleetwarden.web.api.fields import JobId, Reason
from fleetwarden.web.api.queries import no_query
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["approvals"], dependencies=[Depends(no_query)])


class Rejection(ClosedBody):
    job_id: JobId
    reason: Reason = None


class Answer(ClosedBody):
    job_id: JobId
    decision: Literal["approved", "denied"]
    reason: Reason = None
    always: bool = False


@router.post("/approvals/grant", response_model=core.Answered, openapi_extra=documented(Answer))
def answer_approval(caller: AnyCaller, plane: Plane, body: Annotated[Answer, json_body(Answer)]) -> Response:
    """Vote `approved` or `denied`. Returns `noted` while more votes are needed.

    Body: `{job_id, decision, reason?, always?}`. With `always`, later updates of the service no longer require approval
    for the data that gets no copy in this one. Role: approver.
    """
    if body.always and body.decision == "approved":
        return answer(plane.approving.grant_always(caller, body.job_id, reason=body.reason))
    return answer(plane.approving.answer(caller, body.job_id, decision=body.decision, reason=body.reason))


@router.post("/approvals/reject", response_model=core.Answered, openapi_extra=documented(Rejection))
def reject_approval(caller: AnyCaller, plane: Plane, body: Annotated[Rejection, json_body(Rejection)]) -> Response:
    """Vote `denied`.

    Body: `{job_id, reason?}`. Role: approver.
    """
    return answer(plane.approving.answer(caller, body.job_id, decision="denied", reason=body.reason))
