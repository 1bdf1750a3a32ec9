"""Escalation of repeated failures, for embedding code that counts its own.

The plane does this automatically for events. An escalation is only a proposal.
"""

from typing import Protocol

from fleetwarden.controllers.admission.context import Lock, PolicyInputs
from fleetwarden.controllers.admission.escalation import escalate_for_approval
from fleetwarden.domain.actions import ActionRequest, Evidence, Kind, Source
from fleetwarden.domain.errors import Misconfigured, NotFound
from fleetwarden.domain.playbooks.model import FAILURES_MAX
from fleetwarden.ports.stores import Tx
lazy from fleetwarden.controllers.admission.gate import Gate
lazy from fleetwarden.ports.configuration import ConfigurationSource
lazy from fleetwarden.ports.stores import Store
lazy from fleetwarden.ports.system import IdSource


class Parts(Protocol):
    """The attributes of a `Plane` that an escalation uses."""

    ids: IdSource
    store: Store
    configuration: ConfigurationSource
    gate: Gate


def escalate_repeated_failure(plane: Parts, service: str, *, failures: int, reason: str, source: str) -> str | None:
    """Request an investigation of a failing service, once. Return the approval id, or None below three failures.

    `failures` counts consecutive failures and `source` names the reporter. Raises NotFound (unknown service),
    Misconfigured (no reason) or StoreUnavailable.
    """
    if failures < FAILURES_MAX:
        return None
    if not reason.strip() or not source.strip():
        raise Misconfigured("a repeated failure needs a reason and a source")
    inputs = PolicyInputs(plane.configuration)
    declared = plane.configuration.current().last_good_fleet.services.get(service)
    if declared is None:
        raise NotFound(f"no service {service!r} in the registry")
    request = ActionRequest(
        kind=Kind.FAILURE_GAP,
        target=service,
        source=Source.PLAYBOOK,
        requested_by=source,
        reason=f"{service} failed {failures} times in a row: {reason}",
        key=f"failure_gap:{plane.ids.new()}",
        group=declared.group,
        evidence=Evidence(reason=reason, facts={"failures": failures}),
    )

    def run(tx: Tx) -> str:
        context = inputs.open(tx, [service], lock=Lock.EXCLUSIVE)
        return escalate_for_approval(context, plane.gate.texts, request, request.reason).approval

    return plane.store.transact("repeated_failure", run) or None
