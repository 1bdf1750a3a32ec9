"""Liveness and readiness probes. They need no token and report only status and stalled components."""

from __future__ import annotations

from typing import Literal

from fastapi import APIRouter
from pydantic import BaseModel
from starlette.responses import Response

from fleetwarden.web.api.auth import Plane
from fleetwarden.web.api.responses import answer

__all__ = ["router"]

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
    return answer({"status": "alive"})


@router.get("/readyz", response_model=Ready, responses={503: {"model": Ready}})
def is_ready(plane: Plane) -> Response:
    """Readiness probe: the store, policy and registry are readable."""
    ready = plane.fleet.ready()
    status = "ready" if ready else "not ready"
    return answer({"status": status, "stalled": plane.diagnosis.stalled()}, 200 if ready else 503)
