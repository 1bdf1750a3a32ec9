"""Routes for a service's versions, releases and recent logs."""

from fastapi import APIRouter, Depends, Request
from pydantic import BaseModel
from starlette.responses import Response

from fleetwarden.app.responses.fields import Time
from fleetwarden.app.responses.releases import ReleaseEntry
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.fields import Name
from fleetwarden.web.api.queries import log_filter_from, log_parameters, no_query
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["fleet"])


class KnownVersion(BaseModel):
    version: str
    irreversible: bool


class RanVersion(BaseModel):
    """An action that chose a version; `complete` false: it ended before every replica ran it."""

    at: Time
    version: str
    before: str | None
    kind: str
    complete: bool
    action_id: str


class Versions(BaseModel):
    """A service's versions.

    `known` lists the possible targets of a deploy or rollback. `note` explains a difference from the declared version
    that a deploy would not fix.
    """

    service: str
    declared: str | None
    running: list[str]
    known: list[KnownVersion]
    note: str | None
    history: list[RanVersion]
    version_names: dict[str, str] = {}  # the short name of each image


@router.get("/services/{name}/versions", response_model=Versions, dependencies=[Depends(no_query)])
def show_versions(caller: AnyCaller, plane: Plane, name: Name) -> Response:
    """Declared, running and deployable versions, and the last 100 changes.

    Role: viewer.
    """
    return answer(plane.versions.of(caller, name))


class Releases(BaseModel):
    """A service's releases, newest first. `synced_by` is the GitOps controller that owns its workload."""

    service: str
    synced_by: str | None
    items: list[ReleaseEntry]


@router.get("/services/{name}/releases", response_model=Releases, dependencies=[Depends(no_query)])
def show_releases(caller: AnyCaller, plane: Plane, name: Name) -> Response:
    """The last 100 releases by any tool, each with its time, its tool and its masked difference to the one before.

    Role: viewer.
    """
    return answer(plane.versions.changes(caller, name))


class ReplicaOutput(BaseModel):
    """A replica's log tail.

    `ended` describes the process exit ("" while running). `lines` is oldest first, and `cut` means that it was
    truncated. `warnings` are the platform's events about a replica that is not ready.
    """

    id: str
    status: str
    pid: int | None
    version: str
    started_at: Time | None
    ended: str
    lines: list[str]
    cut: bool
    warnings: list[str]


class Output(BaseModel):
    """A service's recent logs. `problem` describes omissions, such as replicas beyond the first 32."""

    service: str
    instances: list[ReplicaOutput]
    problem: str | None


@router.get("/services/{name}/logs", response_model=Output, openapi_extra=log_parameters())
def show_logs(request: Request, caller: AnyCaller, plane: Plane, name: Name) -> Response:
    """Redacted output per replica, up to 100 lines and 16 KiB. 409: `other_host`, `no_output`.

    Filters: `contains`, `since`. They search the last 5,000 lines. Role: viewer.
    """
    contains, since = log_filter_from(request)
    return answer(plane.logs.of(caller, name, contains=contains, since=since))
