"""Routes for services, fleet status and explanations."""

from fastapi import APIRouter, Depends
from starlette.responses import Response

from fleetwarden.app.responses import core
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.fields import Name
from fleetwarden.web.api.queries import no_query
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["fleet"])


@router.get("/services", response_model=core.Services, dependencies=[Depends(no_query)])
def list_services(caller: AnyCaller, plane: Plane) -> Response:
    """All services, by name.

    Role: viewer.
    """
    return answer(plane.fleet.services(caller))


@router.get("/services/{name}", response_model=core.Service, dependencies=[Depends(no_query)])
def get_service(caller: AnyCaller, plane: Plane, name: Name) -> Response:
    """A service's desired and observed state.

    Role: viewer.
    """
    return answer(plane.fleet.service(caller, name))


@router.get("/services/{name}/explain", response_model=core.Explanation, dependencies=[Depends(no_query)])
def explain_service(caller: AnyCaller, plane: Plane, name: Name) -> Response:
    """The reasons for a service's state, and suggested next steps.

    Role: viewer.
    """
    return answer(plane.explaining.explain(caller, name))


@router.get("/status", response_model=core.Status, dependencies=[Depends(no_query)])
def get_status(caller: AnyCaller, plane: Plane) -> Response:
    """Plane status, warnings and all services.

    Role: viewer.
    """
    return answer(plane.fleet.status(caller))
