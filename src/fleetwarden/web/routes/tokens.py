"""Routes for API tokens. A secret is returned once, on creation, and never stored."""

from typing import Annotated

from fastapi import APIRouter, Depends
from pydantic import Field
from starlette.responses import Response

from fleetwarden.app.auth.identity import LIMITED, Role
from fleetwarden.app.auth.rotation import OVERLAP_MAX_S
from fleetwarden.app.responses import core
from fleetwarden.domain.identifiers import name_problem
from fleetwarden.domain.policy.approvers import TEAMS_MAX
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.bodies import ClosedBody, documented, json_body
from fleetwarden.web.api.errors import Malformed
from fleetwarden.web.api.fields import NAME_PATTERN, TEXT_PATTERN, Name
from fleetwarden.web.api.queries import no_query
from fleetwarden.web.api.responses import answer

ROLES_MAX = 20
_GROUP = NAME_PATTERN.removeprefix("^").removesuffix("$")
ROLE_PATTERN = f"^(({'|'.join(Role)})|({'|'.join(sorted(LIMITED))}):{_GROUP})$"
_StoredName = Annotated[str, Field(max_length=63, json_schema_extra={"pattern": TEXT_PATTERN})]

router = APIRouter(tags=["tokens"], dependencies=[Depends(no_query)])


class TokenOrder(ClosedBody):
    """A token request.

    `person` is the identity used in the ledger and for votes, by default the token's name. `for_s` is its lifetime. The
    roles `operator` and `approver` can be limited to a group, as in `approver:web`.
    """

    name: Annotated[str, Field(min_length=1, max_length=63, json_schema_extra={"pattern": NAME_PATTERN})]
    roles: Annotated[
        list[Annotated[str, Field(max_length=80, json_schema_extra={"pattern": ROLE_PATTERN})]],
        Field(min_length=1, max_length=ROLES_MAX),
    ]
    teams: Annotated[
        list[Annotated[str, Field(max_length=63, json_schema_extra={"pattern": NAME_PATTERN})]],
        Field(default_factory=list, max_length=TEAMS_MAX),
    ]
    person: Annotated[str | None, Field(min_length=1, max_length=200, json_schema_extra={"pattern": TEXT_PATTERN})] = (
        None
    )
    for_s: Annotated[float | None, Field(ge=1, le=3660 * 86_400)] = None


@router.get("/tokens", response_model=core.PageOf[core.Token])
def list_tokens(caller: AnyCaller, plane: Plane) -> Response:
    """All tokens, including revoked ones, without secrets.

    Role: admin.
    """
    return answer(plane.administration.tokens(caller))


@router.post("/tokens", response_model=core.TokenWithSecret, status_code=201, openapi_extra=documented(TokenOrder))
def create_token(caller: AnyCaller, plane: Plane, body: Annotated[TokenOrder, json_body(TokenOrder)]) -> Response:
    """Create a token. 201 with the `secret`, shown only once.

    Body: `{name, roles, teams?, person?, for_s?}`. Role: admin.
    """
    token = plane.administration.create_token(
        caller,
        name=_token_name(body.name),
        roles=tuple(body.roles),
        person=body.person or "",
        for_s=body.for_s,
        teams=tuple(body.teams),
    )
    return answer(token, 201)


class Rotation(ClosedBody):
    """A rotation request.

    The old secret stays valid for `overlap_s`. `for_s` is the new secret's lifetime, by default the same as the old
    one's.
    """

    overlap_s: Annotated[float, Field(ge=0, le=OVERLAP_MAX_S)] = 0.0
    for_s: Annotated[float | None, Field(ge=1, le=3660 * 86_400)] = None


class RotatedToken(core.TokenWithSecret):
    old_expires_at: str | None


@router.post("/tokens/{name}/rotate", response_model=RotatedToken, openapi_extra=documented(Rotation))
def rotate_token(
    caller: AnyCaller, plane: Plane, name: Name, body: Annotated[Rotation, json_body(Rotation)]
) -> Response:
    """Issue a new `secret`. The old one remains as `NAME.old` until `old_expires_at`.

    Body: `{overlap_s?, for_s?}`. Role: admin.
    """
    token = plane.administration.rotate_token(caller, _printable(name), overlap_s=body.overlap_s, for_s=body.for_s)
    return answer(token)


class Confirmation(ClosedBody):
    """The suspended tokens to confirm, or null for all."""

    names: Annotated[list[_StoredName] | None, Field(max_length=1000)]


@router.post("/token-confirmations", response_model=core.PageOf[core.Token], openapi_extra=documented(Confirmation))
def confirm_tokens(caller: AnyCaller, plane: Plane, body: Annotated[Confirmation, json_body(Confirmation)]) -> Response:
    """Make tokens valid again that a restore has suspended.

    Body: `{names}`, with null for all. Role: admin.
    """
    return answer(plane.administration.confirm_tokens(caller, body.names))


@router.delete("/tokens/{name}", response_model=core.Token)
def revoke_token(caller: AnyCaller, plane: Plane, name: Name) -> Response:
    """Revoke a token; 409 for the last admin token.

    Role: admin.
    """
    return answer(plane.administration.revoke_token(caller, _printable(name)))


def _printable(given: str) -> str:
    """Validate an existing token's name leniently, as it may not come from this API. Raises Malformed."""
    if len(given) > 63 or not given.isprintable():
        raise Malformed("invalid token name", hint="GET /api/fleet/tokens lists them")
    return given


def _token_name(given: str) -> str:
    """Check that a new token's name is usable in a URL. Raises Malformed."""
    if name_problem(given):
        raise Malformed("invalid token name", hint="1 to 63 letters, digits, '.', '_' or '-'")
    return given
