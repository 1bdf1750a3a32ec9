"""Route for listing custom and built-in playbooks."""

from typing import Any

from fastapi import APIRouter, Depends
from pydantic import BaseModel, Field
from starlette.responses import Response

from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.queries import no_query
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["events"], dependencies=[Depends(no_query)])


class PlaybookItem(BaseModel):
    """A playbook. `on` holds `source` or `source:severity` keys. `steps` is empty for built-in and Python playbooks.

    `runs` counts its stored runs, and `resolved` those after which the alert resolved in time.
    """

    id: str
    name: str
    on: list[str]
    class_: str | None = Field(alias="class")
    services: list[str]
    alerts: list[str]
    labels: dict[str, str]
    steps: list[dict[str, Any]]
    where: str
    runs: int
    resolved: int


class PlaybookList(BaseModel):
    """The active playbooks. `problems` lists errors in a rejected playbooks.yml; the last valid file stays active."""

    items: list[PlaybookItem]
    problems: list[str]


@router.get("/playbooks", response_model=PlaybookList)
def list_playbooks(caller: AnyCaller, plane: Plane) -> Response:
    """Playbooks and their configuration errors.

    Role: viewer.
    """
    return answer(plane.components.playbooks.listed(caller))
