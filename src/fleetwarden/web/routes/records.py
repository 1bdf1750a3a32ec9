"""Routes that list records, newest first, and get one by id."""

from collections.abc import Callable
from enum import StrEnum
from typing import Any, NamedTuple

from fastapi import APIRouter, Depends, Request
from starlette.responses import Response

from fleetwarden.app.listing import TOPICS
from fleetwarden.app.responses import autoscaling, core, events, overrides, rollouts
from fleetwarden.app.responses.notifications import Sent
from fleetwarden.domain.actions import ExecutionState, Verdict
from fleetwarden.domain.events.model import Phase
from fleetwarden.domain.lifecycles import ApprovalState, IntentState, OutboxState, WorkState
from fleetwarden.domain.messages.grouping import DeliveryState
from fleetwarden.domain.reconciliation.overrides import ForeignState
from fleetwarden.domain.watches.watch import WatchStatus
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.fields import short_id
from fleetwarden.web.api.queries import no_query, page_from, query_parameters
from fleetwarden.web.api.responses import answer


class Listed(NamedTuple):
    """A listable resource: its path, list and detail schemas, filters and states."""

    topic: str
    item: Any
    single: Any
    filters: tuple[str, ...]
    states: type[StrEnum] | None

    @property
    def state_names(self) -> tuple[str, ...]:
        return () if self.states is None else tuple(state.value for state in self.states)


_ALL = ("target", "kind", "state")
LISTED = (
    Listed("approvals", core.Approval, core.Approval, (*_ALL, "status"), ApprovalState),
    Listed("intents", autoscaling.Intent, autoscaling.Intent, _ALL, IntentState),
    Listed("decisions", core.Decision, core.DecisionWithRule, _ALL, Verdict),
    Listed("executions", core.Execution, core.ExecutionWithHistory, _ALL, ExecutionState),
    Listed("actions", core.Action, core.Action, _ALL, OutboxState),
    Listed("work", core.Work, core.Work, _ALL, WorkState),
    Listed("events", events.Event, events.Event, _ALL, Phase),
    Listed("reports", core.Report, core.Report, ("kind",), None),
    Listed("freezes", core.Freeze, core.Freeze, (), None),
    Listed("service_overrides", overrides.ServiceOverride, overrides.ServiceOverride, ("target",), None),
    Listed("foreign", overrides.ForeignChange, overrides.ForeignChange, _ALL, ForeignState),
    Listed("watches", rollouts.Watch, rollouts.Watch, _ALL, WatchStatus),
    Listed("quarantines", rollouts.Quarantine, rollouts.Quarantine, ("target",), None),
    Listed("messages", Sent, Sent, _ALL, DeliveryState),
    Listed("journal", core.Journal, core.Journal, ("target", "kind"), None),
)

_ABOUT = {
    "approvals": "Approvals; the filter `status` is an alias of `state`.",
    "intents": "Scale intents; `kind` is scale, rollback or override.",
    "decisions": "Decisions; a single one includes the historical `rule_text`.",
    "work": "Work items.",
    "events": "Events; `target` is the service and `kind` the source. `state=firing` omits alerts that have ended.",
    "reports": "Reports of passes that acted or refused.",
    "freezes": "Current and past freezes.",
    "service_overrides": "Overrides; `ended_how` is cleared, expired or replaced.",
    "foreign": "Drift; `kind` is replicas, version or state.",
    "quarantines": "Versions that failed their watch.",
    "messages": "Notifications; `target` is the recipient.",
    "journal": "Administrative changes and notifications; `target` is the subject and `kind` the topic.",
}

router = APIRouter(tags=["ledger"])


def _list_endpoint(listed: Listed) -> Callable[..., Response]:
    def show_page(request: Request, caller: AnyCaller, plane: Plane) -> Response:
        page = page_from(request, listed.filters, listed.state_names)
        return answer(plane.lists.page(caller, listed.topic, page))

    return show_page


def _detail_endpoint(listed: Listed) -> Callable[..., Response]:
    ids = short_id(TOPICS[listed.topic].prefix)

    def show_one(caller: AnyCaller, plane: Plane, id: str = ids) -> Response:  # noqa: A002 - path parameter
        return answer(plane.lists.show(caller, listed.topic, id))

    return show_one


def _add_routes(listed: Listed) -> None:
    singular = {"watches": "watch"}.get(listed.topic, listed.topic.removesuffix("s"))
    page_model: Any = core.PageOf[listed.item]  # type: ignore[name-defined]
    states = f" ({', '.join(listed.state_names)})" if listed.states else ""
    filters = ", ".join(f"`{name}`{states if name == 'state' else ''}" for name in listed.filters)
    about = _ABOUT.get(listed.topic, f"{listed.topic.capitalize()}.") + (f" Filters: {filters}." if filters else "")
    router.add_api_route(
        f"/{listed.topic}",
        _list_endpoint(listed),
        methods=["GET"],
        name=f"list_{listed.topic}",
        summary=f"List {listed.topic}",
        description=f"{about} Role: viewer.",
        response_model=page_model,
        openapi_extra=query_parameters(listed.filters, listed.state_names),
    )
    if listed.topic == "actions":
        return  # `routes.external` serves the detail route, which also covers external actions
    router.add_api_route(
        f"/{listed.topic}/{{id}}",
        _detail_endpoint(listed),
        methods=["GET"],
        name=f"get_{singular}",
        summary=f"One record of {listed.topic}, by the id that was printed",
        description="One record of that list. Role: viewer.",
        response_model=listed.single,
        dependencies=[Depends(no_query)],
    )


for _listed in LISTED:
    _add_routes(_listed)
