"""Routes for the active policy and runtime rule overrides, which apply from the next decision."""

from typing import Annotated, Any, Literal

from fastapi import APIRouter, Depends
from pydantic import Field
from starlette.responses import Response

from fleetwarden.app.responses import core
from fleetwarden.app.responses.rulings import ExplainedRuling
from fleetwarden.app.responses.suggestions import PolicySuggestions
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.identifiers import name_problem
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.bodies import ClosedBody, documented, json_body, parsed_json
from fleetwarden.web.api.errors import Malformed
from fleetwarden.web.api.fields import TEXT_PATTERN, Name
from fleetwarden.web.api.queries import no_query
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["policy"], dependencies=[Depends(no_query)])


class OverrideOrder(ClosedBody):
    """A rule in policy file syntax, given under `rule`, under `rule_json` (object or JSON string), or inline.

    With `active` false, the rule is stored but not evaluated.
    """

    rule: dict[str, Any] | None = None
    rule_json: dict[str, Any] | str | None = None
    active: bool = True
    type: Literal["governance_rule"] = "governance_rule"
    scope: Literal["action_policy"] = "action_policy"
    kind: Any = None
    target: Any = None
    group: Any = None
    source: Any = None
    substrate: Any = None
    direction: Any = None
    caller: Any = None
    team: Any = None
    tier: Any = None
    rate_limit: Any = None
    blast_radius: Any = None
    maintenance_window: Any = None
    approvers: Any = None
    verified_on: Any = None
    max_pending: Any = None
    final: Any = None

    def written(self) -> dict[str, Any]:
        """Return the rule. Raises Malformed if it is given in more than one form."""
        flat = {name: getattr(self, name) for name in sorted(self.model_fields_set - _ABOUT)}
        places: list[dict[str, Any] | str] = [flat] if flat else []
        places += [form for form in (self.rule, self.rule_json) if form is not None]
        if len(places) > 1:
            raise Malformed("the rule is given in two places", hint="send it under rule, under rule_json, or flat")
        if not places:
            return {}
        [rule] = places
        if isinstance(rule, dict):
            return rule
        read = parsed_json(rule.encode())
        if not isinstance(read, dict):
            raise Malformed("rule_json is not a JSON object")
        return read


_ABOUT = frozenset({"rule", "rule_json", "active", "type", "scope"})  # envelope fields, not part of the rule


@router.get("/policy", response_model=core.Policy)
def get_policy(caller: AnyCaller, plane: Plane) -> Response:
    """The active policy, its overrides and any load errors.

    Role: viewer.
    """
    return answer(plane.fleet.policy(caller))


Word = Annotated[str, Field(max_length=200, json_schema_extra={"pattern": TEXT_PATTERN})]


class ExplainOrder(ClosedBody):
    """A request, as in a policy test case. Without `caller`, a manual request counts as your own."""

    kind: Word
    target: Word
    params: dict[str, Any] | None = None
    source: Word = "operator"
    direction: Word = ""
    caller: Word = ""
    requested_by: Word = ""
    teams: Annotated[list[Word] | None, Field(max_length=100)] = None


@router.post("/policy/explain", response_model=ExplainedRuling, openapi_extra=documented(ExplainOrder))
def explain_ruling(caller: AnyCaller, plane: Plane, body: Annotated[ExplainOrder, json_body(ExplainOrder)]) -> Response:
    """What the gate would answer to a request now, and by which rules. It changes nothing.

    Body: `{kind, target, params?, source?, direction?, caller?, requested_by?, teams?}`. Role: viewer.
    """
    given = {name: value for name, value in body.model_dump().items() if value}
    return answer(plane.rulings.explain(caller, {**given, "kind": body.kind, "target": body.target}))


@router.get("/policy/suggestions", response_model=PolicySuggestions)
def get_suggestions(caller: AnyCaller, plane: Plane) -> Response:
    """The latest rule suggestions. Starts an analysis if they are an hour old or the policy has changed.

    Role: viewer.
    """
    return answer(plane.components.suggestions.latest(caller))


@router.post("/policy/suggestions", response_model=PolicySuggestions)
def refresh_suggestions(caller: AnyCaller, plane: Plane) -> Response:
    """Start an analysis of the ledger, unless one is running. It changes nothing.

    Role: viewer.
    """
    return answer(plane.components.suggestions.latest(caller, refresh=True))


@router.get("/policy/overrides/{id}", response_model=core.Override)
def get_override(caller: AnyCaller, plane: Plane, id: Name) -> Response:  # noqa: A002 - path parameter
    """One runtime rule.

    Role: viewer.
    """
    name = _override_id(id)
    found = [override for override in plane.administration.overrides(caller) if override["id"] == name]
    if not found:
        raise NotFound(f"there is no policy override {name!r}")
    return answer(found[0])


@router.put("/policy/overrides/{id}", response_model=core.Override, openapi_extra=documented(OverrideOrder))
def put_override(
    caller: AnyCaller,
    plane: Plane,
    id: Name,  # noqa: A002 - path parameter
    body: Annotated[OverrideOrder, json_body(OverrideOrder)],
) -> Response:
    """Set a runtime rule.

    Body: `{rule, active?}`. Role: admin.
    """
    return answer(plane.administration.put_override(caller, _override_id(id), body.written(), active=body.active))


@router.delete("/policy/overrides/{id}", status_code=204)
def delete_override(caller: AnyCaller, plane: Plane, id: Name) -> Response:  # noqa: A002 - path parameter
    """Delete a runtime rule; 204.

    Role: admin.
    """
    plane.administration.delete_override(caller, _override_id(id))
    return Response(status_code=204)


def _override_id(given: str) -> str:
    """Validate an override id. Raises Malformed."""
    if name_problem(given):
        raise Malformed("invalid override id", hint="1 to 63 letters, digits, '.', '_' or '-'")
    return given
