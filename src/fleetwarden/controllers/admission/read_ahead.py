"""Per-target reads for a list of requests, with one query for all targets instead of one for each.

Handling a request changes only rows of its own target and key, so the rows of the others stay current. A target or key
that occurs more than once is not read ahead. An instance must not outlive its transaction.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence

from fleetwarden.ports.stores import Tx


class _Lookup[Row]:
    """Reads all `names` with `each` at first use, and any other name with `one`."""

    def __init__(
        self,
        names: frozenset[str],
        each: Callable[[Sequence[str]], Mapping[str, Row]],
        one: Callable[[str], Row | None],
    ) -> None:
        self._names, self._each, self._one = names, each, one
        self._rows: Mapping[str, Row] | None = None

    def __call__(self, name: str) -> Row | None:
        if name not in self._names:
            return self._one(name)
        if self._rows is None:
            self._rows = self._each(sorted(self._names))
        return self._rows.get(name)


class ReadAhead:
    """Lookups by target, and `decision` by idempotency key. `targets` are those that are read ahead."""

    def __init__(self, tx: Tx, names: Iterable[str], request_keys: Iterable[str] = ()) -> None:
        targets, keys = _unique(names), _unique(request_keys)
        self.targets = sorted(targets)
        self.decision = _Lookup(keys, tx.decisions.by_keys, tx.decisions.by_key)
        self.open_record = _Lookup(targets, tx.outbox.open_of_each, tx.outbox.open_of)
        self.rollout = _Lookup(
            targets, lambda _: {each.request.target: each for each in tx.outbox.rollouts()}, tx.outbox.rollout_of
        )
        self.open_approvals = _Lookup(targets, tx.approvals.open_of_each, tx.approvals.open_of)
        self.last_called = _Lookup(targets, tx.outbox.last_called_of_each, tx.outbox.last_called)
        self.last_execution = _Lookup(targets, tx.executions.latest_by_target, tx.executions.latest_of_target)
        self.last_scale = _Lookup(
            targets, tx.cooldowns.last_scales, lambda one: tx.cooldowns.last_scales([one]).get(one)
        )


def _unique(names: Iterable[str]) -> frozenset[str]:
    """Return the names that occur once, or none if there is only one, for which the single query is cheaper."""
    once = frozenset(name for name, count in Counter(names).items() if count == 1)
    return once if len(once) > 1 else frozenset()
