"""Previews: run a transaction function for its result, then roll back.

A preview runs the same code as the real operation, so they cannot diverge. After-commit callbacks never run.
"""

from collections.abc import Callable

from fleetwarden.ports.stores import Store, Tx


class _RolledBack(Exception):
    """Raised to roll back a preview."""


def preview_transaction[T](store: Store, fn: Callable[[Tx], T]) -> T:
    """Run `fn` in a transaction that is rolled back, and return its result. Raises like `store.transact`."""
    results: list[T] = []

    def run(tx: Tx) -> None:
        results.append(fn(tx))
        raise _RolledBack

    try:
        store.transact("rehearsal", run)
    except _RolledBack:
        return results[-1]
    raise AssertionError("a preview transaction was committed")
