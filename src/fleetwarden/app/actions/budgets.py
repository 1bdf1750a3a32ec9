"""The shared budgets that recent actions have used, with what is left of each. Callers' own budgets are left out."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.domain.actions import ACTUATED_KINDS
from fleetwarden.domain.identifiers import SECOND, rfc3339
from fleetwarden.domain.policy import budgets
from fleetwarden.domain.policy.document import Policy, general_rule
from fleetwarden.domain.policy.parser import read_override
from fleetwarden.domain.policy.rules import Rule
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx

TARGETS_MAX = 13  # for each kind, those with the most uses


class Budget(NamedTuple):
    """A rate limit counts actions on `target`. A blast radius has no target, and counts services."""

    kind: str
    target: str
    left: int
    limit: int
    window_s: int
    next_slot_at: str | None


class Budgets:
    def __init__(self, store: Store, configuration: ConfigurationSource) -> None:
        self._store = store
        self._configuration = configuration

    def in_use(self, caller: Caller, service: str = "") -> list[Budget]:
        """Return the budgets in use by one service or by all, with the least left first.

        Raises Forbidden or StoreUnavailable.
        """
        require(caller, Role.VIEWER)
        policy = self._configuration.current().policy

        def read(tx: Tx) -> list[Budget]:
            stored = (read_override(each.id, each.rule, active=each.active) for each in tx.overrides.all())
            overrides = [rule for rule in stored if rule is not None]
            return [
                each
                for kind in sorted(ACTUATED_KINDS)
                for each in _budgets_of_kind(tx, policy, overrides, kind, service)
            ]

        return sorted(dict.fromkeys(self._store.read(read)), key=lambda budget: budget.left)


def _budgets_of_kind(tx: Tx, policy: Policy, overrides: Sequence[Rule], kind: str, service: str) -> Iterator[Budget]:
    """Yield the rate and blast-radius budgets that actions of this kind have used.

    Each target's budgets are those of the rule that would decide its latest request again.
    """
    defaults, now = policy.defaults, tx.now()
    rules = [rule for rule in (*overrides, *policy.rules) if rule.kind_glob.matches(kind)]
    limits = [limit for rule in rules for limit in (rule.rate_limit, rule.blast_radius) if limit]
    limits += [defaults.rate_limit, defaults.blast_radius]
    since = now - max(each.window_s for each in limits) * SECOND
    targets = [service] if service else tx.decisions.most_used(kind, since, limit=TARGETS_MAX)
    reached: dict[budgets.BlastRadius, int] = {}
    for use in (each for name in targets for each in tx.decisions.uses(kind, name, since, dry_run=False, limit=1)):
        rule = general_rule(policy, overrides, tx.decisions.get(use.decision_seq).request)
        limit = (rule and rule.rate_limit) or defaults.rate_limit
        rate = budgets.rate(limit, tx.decisions, now, kind=kind, target=use.target, dry_run=False)
        if rate.used:
            yield Budget(kind, use.target, limit.max - rate.used, limit.max, limit.window_s, rfc3339(rate.next_slot_at))
        blast = (rule and rule.blast_radius) or defaults.blast_radius
        if blast not in reached:
            reached[blast] = budgets.blast(blast, tx.decisions, now, kind=kind, target=use.target, dry_run=False).used
        if reached[blast]:
            yield Budget(kind, "", max(0, blast.max_targets - reached[blast]), blast.max_targets, blast.window_s, None)
