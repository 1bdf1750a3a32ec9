"""`doctor` reports the policy overrides that lift a prohibition, since the file no longer shows what applies."""

from fleetwarden.app.diagnostics.checks import Finding
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.policy.overlaps import override_warnings
from fleetwarden.domain.policy.parser import read_override
from fleetwarden.ports.configuration import Configuration
from fleetwarden.ports.stores import Tx


def examine_overrides(tx: Tx, configuration: Configuration) -> list[Finding]:
    try:
        rules = [rule for each in tx.overrides.all() if (rule := read_override(each.id, each.rule, active=each.active))]
    except Misconfigured:
        return []  # an unreadable override denies everything
    hint = "narrow or delete the override, or add final: true to the rule"
    return [
        Finding(check="policy", level="warning", told=message, hint=hint)
        for message in override_warnings(configuration.policy, rules, configuration.last_good_fleet)
    ]
