"""Per-transaction cache of budget uses.

A batch is decided under the admission lock, so uses change only through the batch's own decisions, which are added to
the cache. It must not outlive its transaction.
"""

from collections.abc import Callable, Sequence

from fleetwarden.domain.actions import ActionRequest, Verdict
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.policy.budgets import ACCOUNT, Accounts, Use, Wave
from fleetwarden.ports.stores import DecisionDraft, Tx

NOT_NUMBERED = 0  # placeholder for a decision of this transaction that has no number yet
EXCLUDED_MAX = 1000
_USES = frozenset({Verdict.ALLOW, Verdict.ALLOW_NOTIFY})


class _AccountUses:
    """The uses of some accounts. Callers' requests are decided one at a time, so nothing is cached."""

    def __init__(self, tx: Tx, accounts: Accounts) -> None:
        self._tx = tx
        self._accounts = accounts

    def of_accounts(self, accounts: Accounts) -> _AccountUses:
        return _AccountUses(self._tx, accounts)

    def uses(self, kind: str, target: str, since: Micros, *, dry_run: bool, limit: int) -> Sequence[Use]:
        return self._tx.decisions.uses(kind, target, since, dry_run=dry_run, limit=limit, accounts=self._accounts)

    def targets(self, kind: str, since: Micros, *, dry_run: bool) -> Wave:
        return Wave(self._tx.decisions.targets(kind, since, dry_run=dry_run, accounts=self._accounts))


class BudgetCache:
    """The shared budgets as a `BudgetLedger` for one transaction. The uses of `targets` are read together."""

    def __init__(self, tx: Tx, targets: Sequence[str]) -> None:
        self._tx = tx
        self._batch = frozenset(targets)
        self._uses: dict[tuple[str, Micros, bool, int], dict[str, list[Use]]] = {}
        self._waves: dict[tuple[str, Micros, bool], Wave] = {}
        self._at_most: dict[tuple[str, Micros, bool], int] = {}

    def uses(self, kind: str, target: str, since: Micros, *, dry_run: bool, limit: int) -> Sequence[Use]:
        if target not in self._batch:
            return self._tx.decisions.uses(kind, target, since, dry_run=dry_run, limit=limit)
        key = (kind, since, dry_run, limit)
        if (known := self._uses.get(key)) is None:
            found = self._tx.decisions.uses_of_each(kind, sorted(self._batch), since, dry_run=dry_run, limit=limit)
            known = self._uses[key] = {name: list(uses) for name, uses in found.items()}
        return known.get(target, ())

    def targets(self, kind: str, since: Micros, *, dry_run: bool) -> Wave:
        key = (kind, since, dry_run)
        if (wave := self._waves.get(key)) is None:
            found = self._tx.decisions.targets(kind, since, dry_run=dry_run)
            wave = self._waves[key] = found if isinstance(found, Wave) else Wave(found)
        return wave

    def of_accounts(self, accounts: Accounts) -> _AccountUses:
        return _AccountUses(self._tx, accounts)

    def targets_at_most(self, request: ActionRequest, since: Micros) -> int:
        """Return an upper bound on the number of targets in the request's wave."""
        key = (request.kind, since, request.dry_run)
        if key not in self._at_most:
            self._at_most[key] = self._tx.decisions.targets_at_most(request.kind, since, dry_run=request.dry_run)
        return self._at_most[key]

    def forget_uses(self) -> None:
        """Drop cached budget uses after a decision retook its slot. The upper bound already includes it."""
        self._uses.clear()
        self._waves.clear()

    def note(self, decision: DecisionDraft) -> None:
        """Count a decision of this transaction. An abandoned authorisation may stay counted briefly."""
        request = decision.request
        if decision.verdict not in _USES or decision.approval_seq is not None:
            return
        self._at_most = {key: count + 1 for key, count in self._at_most.items()}
        if ACCOUNT in decision.numbers:
            return
        use = Use(decision_seq=NOT_NUMBERED, target=request.target, at=self._tx.now())
        for (kind, _, dry_run, limit), known in self._uses.items():
            if (kind, dry_run) == (request.kind, request.dry_run):
                known[request.target] = [use, *known.get(request.target, ())][:limit]
        for (kind, _, dry_run), wave in self._waves.items():
            if (kind, dry_run) == (request.kind, request.dry_run):
                wave.add(use)


class WithUses:
    """A view of budgets in which these further uses count towards a blast radius."""

    def __init__(self, budgets: BudgetCache, further: Sequence[Use]) -> None:
        self._budgets, self._further = budgets, further
        self.uses = budgets.uses

    def targets(self, kind: str, since: Micros, *, dry_run: bool) -> Wave:
        earlier = self._budgets.targets(kind, since, dry_run=dry_run)
        wave = Wave(earlier.newest("", earlier.others("")))
        for use in self._further:
            wave.add(use)
        return wave


class ExcludingUses:
    """A view of budgets in which the uses that `excluded` selects do not count towards a rate limit."""

    def __init__(self, budgets: BudgetCache | _AccountUses, excluded: Callable[[Use], bool]) -> None:
        self._budgets = budgets
        self._excluded = excluded
        self.targets = budgets.targets

    def of_accounts(self, accounts: Accounts) -> ExcludingUses:
        return ExcludingUses(self._budgets.of_accounts(accounts), self._excluded)

    def uses(self, kind: str, target: str, since: Micros, *, dry_run: bool, limit: int) -> Sequence[Use]:
        found = self._budgets.uses(kind, target, since, dry_run=dry_run, limit=limit + EXCLUDED_MAX)
        if len(found) == limit + EXCLUDED_MAX:  # older ones were not read
            return found[:limit]
        return [use for use in found if not self._excluded(use)][:limit]
