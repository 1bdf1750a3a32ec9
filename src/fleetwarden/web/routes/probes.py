"""Liveness and readiness probes. They need no token."""

from typing import Literal

from fastapi import APIRouter
from pydantic import BaseModel
from starlette.responses import Response

from fleetwarden.web.api.auth import Plane
from fleetwarden.web.api.probes import liveness, readiness

router = APIRouter(tags=["probes"])


class Alive(BaseModel):
    status: Literal["alive"]


class Ready(BaseModel):
    """Readiness status. `stalled` lists overdue passes, unheld leases and stuck queues."""

    status: Literal["ready", "not ready"]
    stalled: list[str] = []


@router.get("/livez", response_model=Alive)
async def is_alive() -> Response:
    """Liveness probe: the process responds."""
    return liveness()


@router.get("/readyz", response_model=Ready, responses={503: {"model": Ready}})
def is_ready(plane: Plane) -> Response:
    """Readiness probe: the store can be read and written, and the registry is usable."""
    return readiness(plane)
