"""Routes for notification status and test messages."""

from typing import Annotated

from fastapi import APIRouter, Depends
from pydantic import Field
from starlette.responses import Response

from fleetwarden.app.responses.notifications import Notify, TestSent
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.bodies import ClosedBody, documented, json_body
from fleetwarden.web.api.fields import TEXT_PATTERN
from fleetwarden.web.api.queries import no_query
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["fleet"])


class TestMessage(ClosedBody):
    """A test message request. `target` is a name in notify.yml."""

    target: Annotated[str, Field(min_length=1, max_length=63, json_schema_extra={"pattern": TEXT_PATTERN})]


@router.get("/notify", response_model=Notify, dependencies=[Depends(no_query)])
def show_notify(caller: AnyCaller, plane: Plane) -> Response:
    """Notification targets, routes, errors and queues, without URLs.

    Role: viewer.
    """
    return answer(plane.messages.overview(caller))


@router.post(
    "/notify/test",
    response_model=TestSent,
    dependencies=[Depends(no_query)],
    openapi_extra=documented(TestMessage),
)
def send_test(caller: AnyCaller, plane: Plane, body: Annotated[TestMessage, json_body(TestMessage)]) -> Response:
    """Send a test notification, without retries.

    Body: `{target}`. Role: operator.
    """
    return answer(plane.messages.test(caller, body.target))
