"""Routes that list and show incidents, and list the other concerns."""

from typing import Annotated

from fastapi import APIRouter, Depends, Request
from starlette.responses import Response

from fleetwarden.app.responses import concerns, core, incidents
from fleetwarden.domain.incidents.model import PREFIX
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.fields import short_id
from fleetwarden.web.api.queries import no_query, page_from, query_parameters
from fleetwarden.web.api.responses import answer
from fleetwarden.wording.postmortem import markdown

router = APIRouter(tags=["fleet"])
_FILTERS, _STATES = ("target", "state"), ("open", "resolved")
IncidentId = Annotated[str, short_id(PREFIX)]


class Markdown(Response):
    media_type = "text/markdown"


@router.get(
    "/incidents", response_model=core.PageOf[incidents.Incident], openapi_extra=query_parameters(_FILTERS, _STATES)
)
def list_incidents(caller: AnyCaller, plane: Plane, request: Request) -> Response:
    """Incidents, newest first; `target` is the service that is the root cause.

    Role: viewer.
    """
    return answer(plane.components.incidents.views.page(caller, page_from(request, _FILTERS, _STATES)))


@router.get("/concerns", response_model=concerns.Concerns, dependencies=[Depends(no_query)])
def list_concerns(caller: AnyCaller, plane: Plane) -> Response:
    """Active warnings that are not incidents, oldest first, each with its next step. Role: viewer."""
    return answer(plane.components.incidents.views.concerns(caller))


@router.get("/incidents/{id}", response_model=incidents.IncidentDetail, dependencies=[Depends(no_query)])
def show_incident(caller: AnyCaller, plane: Plane, id: IncidentId) -> Response:  # noqa: A002 - path parameter
    """An incident with its services, the failing replica's last output, and its timeline.

    Role: viewer.
    """
    return answer(plane.components.incidents.views.show(caller, id))


@router.get("/incidents/{id}/markdown", response_class=Markdown, dependencies=[Depends(no_query)])
def export_incident(caller: AnyCaller, plane: Plane, id: IncidentId) -> Response:  # noqa: A002 - path parameter
    """An incident as Markdown, for a post-mortem. Role: viewer."""
    return Markdown(markdown(plane.components.incidents.views.show(caller, id)))
