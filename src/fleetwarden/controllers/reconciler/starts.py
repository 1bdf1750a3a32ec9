"""Starting a service again: as declared if policy allows all that this changes, or else as it last ran."""

import msgspec

from fleetwarden.controllers.admission.change import change_of
from fleetwarden.controllers.admission.context import PolicyContext
from fleetwarden.domain.actions import ActionRequest, Kind
from fleetwarden.domain.reconciliation.backoff import SPAN, streak_of
from fleetwarden.domain.releases.revisions import AS_BEFORE, states


def starts_for(context: PolicyContext, start: ActionRequest) -> list[ActionRequest]:
    """Return the requests for this start: as declared, or as the service last ran if policy requires.

    Both are returned once starting the service as it last ran has failed.
    """
    tx, name = context.tx, start.target
    service = context.configuration.last_good_fleet.services.get(name)
    if service is None:
        return [start]
    held = [other.kind for other, ruling in context.evaluate(start).implied if not ruling.allows]
    if Kind.DEPLOY not in held and change_of(tx, start, service).irreversible:
        held.append(Kind.DEPLOY)
    if not {Kind.SCALE, Kind.DEPLOY}.intersection(held):
        return [start]
    before, _ = states(start, service, tx.allocations.all([name]).get(name))
    plain = msgspec.structs.replace(
        start,
        key=f"{start.key}-as-before",
        params={"replicas": before.count, AS_BEFORE: True},
        reason=f"{start.reason}; started as it last ran, because policy holds back {' and '.join(held)}",
    )
    return [plain] if streak_of(plain, tx.executions.failing([name], tx.now() - SPAN)) is None else [start, plain]
