"""Judge the stop of an application's own databases, which is a part of its deploy or rollback."""

from collections.abc import Mapping

from msgspec.structs import replace

from fleetwarden.controllers.admission.context import PolicyContext
from fleetwarden.domain.actions import ActionRequest, Kind
from fleetwarden.domain.fleet import Mode
from fleetwarden.domain.policy.difference import restated
from fleetwarden.domain.reconciliation.planner import identity


def off_limits(context: PolicyContext, request: ActionRequest, databases: Mapping[str, str]) -> tuple[str, ...]:
    """Return the selectors of the databases that a freeze, a forbidding rule or their mode keeps from being stopped.

    `databases` has, by selector, the name that each would have as a service. One in the registry has its own name.
    """
    if not databases:
        return ()
    services = ((identity(each), each) for each in context.configuration.fleet.services.values())
    declared = {own.get("selector"): each for own, each in services if own.get("host") == request.identity.get("host")}
    found = []
    for selector, name in databases.items():
        service = declared.get(selector)
        target, group = (name, request.group) if service is None else (service.name, service.group)
        on_database = replace(request, target=target, group=group)
        stops = [restated(on_database, kind, {}) for kind in (Kind.STOP, Kind.RESTART)]
        is_live = service is None or service.mode is Mode.LIVE
        if not is_live or any(context.forbidden_by_rule(each) or context.is_frozen(each) for each in stops):
            found.append(selector)
    return tuple(sorted(found))
