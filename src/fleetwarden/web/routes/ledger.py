"""Paginated ledger export, used by `fleetwarden ledger verify` and `ledger export`.

`app.ledger.export` builds each page in one short read. The client verifies it.
"""

from typing import Annotated

from fastapi import APIRouter, Depends, Path, Query, Request
from starlette.responses import Response

from fleetwarden.app.ledger.export import CURSOR
from fleetwarden.app.responses import core
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.queries import known_query, no_query
from fleetwarden.web.api.responses import answer

DIGEST = "^sha256:[0-9a-f]{64}$"
_Digest = Annotated[str, Path(json_schema_extra={"pattern": DIGEST})]


router = APIRouter(tags=["ledger"])
_CursorQuery = Annotated[
    str | None,
    Query(json_schema_extra={"pattern": CURSOR}, description="`next` of the previous page; omit for the first page."),
]


@router.get("/ledger/export", response_model=core.LedgerPage)
def export_ledger(request: Request, caller: AnyCaller, plane: Plane, cursor: _CursorQuery = None) -> Response:
    """One page of the ledger export.

    Role: viewer.
    """
    known_query(request, ("cursor",))
    return answer(plane.ledger.page(caller, cursor))


@router.get("/ledger/texts/{digest}", response_model=core.KeptText, dependencies=[Depends(no_query)])
def get_text(caller: AnyCaller, plane: Plane, digest: _Digest) -> Response:
    """A stored configuration file, by the digest in a decision.

    Role: viewer; of a registry: admin.
    """
    return answer(plane.ledger.text(caller, digest))
