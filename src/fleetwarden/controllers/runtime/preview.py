"""Rehearsals: a transaction's function run for its answer alone, and everything that it wrote taken back.

The same code that acts says what it would do, so that the two can never differ.  Nothing of it is kept, and nothing
that it registered for after the commit ever runs.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from fleetwarden.ports.stores import Store, Tx

__all__ = ["preview_transaction"]

T = TypeVar("T")


class _RolledBack(Exception):
    """Ends a rehearsal."""


def preview_transaction(store: Store, fn: Callable[[Tx], T]) -> T:
    """What `fn` returns in a transaction of which nothing is kept.  Raises as `store.transact`."""
    answers: list[T] = []

    def run(tx: Tx) -> None:
        answers.append(fn(tx))
        raise _RolledBack

    try:
        store.transact("rehearsal", run)
    except _RolledBack:
        return answers[-1]
    raise AssertionError("a rehearsal was kept")
