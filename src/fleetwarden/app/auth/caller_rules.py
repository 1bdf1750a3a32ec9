"""Applies a caller's own policy rules to the commands that change the fleet without proposing an action.

Such a command cannot wait for approval, so it is refused unless the caller's rule for its kind is automatic.
"""

from __future__ import annotations

from fleetwarden.app.auth.identity import Caller, Role
from fleetwarden.controllers.admission.context import PolicyContext, PolicyInputs
from fleetwarden.domain.actions import ActionRequest, Source, Tier
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.policy.rules import Rule
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store

__all__ = ["CallerRules", "own_rule"]


def own_rule(context: PolicyContext, caller: Caller, kind: str, target: str, direction: str = "") -> Rule | None:
    """The strictest of the caller's own rules for this kind and target, which is "" for the whole fleet."""
    service = context.configuration.last_good_fleet.services.get(target)
    request = ActionRequest(
        kind=kind,
        target=target,
        source=Source.OPERATOR,
        requested_by=caller.person,
        key="",
        group="" if service is None else service.group,
        substrate="" if service is None else service.substrate,
        direction=direction,
    )
    request = caller.attribute(request)
    return context.caller_rule(request) if context.account(request) else None


class CallerRules:
    """Without a `configuration` it refuses nothing, which suits the local administrator's offline commands."""

    def __init__(self, store: Store, configuration: ConfigurationSource | None = None) -> None:
        self._store = store
        self._configuration = configuration

    def require(self, caller: Caller, kind: str, target: str = "") -> None:
        """Raises Refused. Administrators are exempt, so that no rule takes the kill switch from them."""
        if self._configuration is None or caller.may(Role.ADMIN):
            return
        inputs = PolicyInputs(self._configuration)
        rule = self._store.read(lambda tx: own_rule(inputs.open(tx, [target] if target else []), caller, kind, target))
        if rule is not None and rule.tier not in (Tier.AUTO, Tier.AUTO_NOTIFY):
            raise Refused(
                f"nothing was changed: {kind} on {target or 'the fleet'} is {rule.tier.value} for {caller.token} "
                f"({rule.where})",
                code="caller_rule",
                hint=f"ask an operator, or add an automatic rule for this caller and the kind {kind}",
            )
