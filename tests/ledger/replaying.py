"""Incremental verification of many mutated copies of one export.

The prefix that a copy shares with the original is verified once, and verification stops at the first fault. Callers
compare the result with full verification on a sample.
"""

import copy
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from fleetwarden.ledger_verifier import Report, Verifier

__all__ = ["Replay", "verified"]


def verified(items: Iterable[Any], key: bytes | None) -> Report:
    """Verify all items, from first to last."""
    verifier = Verifier(key)
    for item in items:
        verifier.take(item)
    return verifier.end()


class Replay:
    """Snapshots a verifier before each of `items`."""

    def __init__(self, items: Sequence[Any], key: bytes | None) -> None:
        self._items = items
        self._before: list[Verifier] = []
        verifier = Verifier(key)
        for item in items:
            self._before.append(copy.deepcopy(verifier))
            verifier.take(item)

    def sound(self, changed: Sequence[Any]) -> bool:
        """Return the equivalent of `verified(changed, key).sound`."""
        pairs = enumerate(zip(self._items, changed, strict=False))
        shared = min(len(self._items), len(changed)) - 1
        first = next((at for at, (item, other) in pairs if item is not other and item != other), shared)
        verifier = _forked(self._before[first])
        if verifier._report.faults:
            return False
        for item in changed[first:]:
            verifier.take(item)
            if verifier._report.faults:
                return False
        return verifier.end().sound


def _forked(verifier: Verifier) -> Verifier:
    """Copy a verifier. Items are immutable and shared; their containers are copied."""
    fork = copy.copy(verifier)
    for name, value in _held(verifier):
        setattr(fork, name, value)
    return fork


def _held(verifier: Verifier) -> Iterator[tuple[str, Any]]:
    for name, value in vars(verifier).items():
        if name == "_votes":
            yield name, {approval: list(votes) for approval, votes in value.items()}
        elif isinstance(value, Report):
            report = copy.copy(value)
            report.told, report.tail = list(value.told), list(value.tail)
            yield name, report
        elif isinstance(value, list | dict) and name not in ("_seal", "_header"):
            yield name, value.copy()
