"""Suspended tokens: those of a restored backup that may have been revoked since. An administrator confirms them."""

from collections.abc import Collection

from fleetwarden.ports.stores import Tx

_FACT = "suspended_tokens"


def suspended(tx: Tx) -> frozenset[str]:
    """Return the secret digests of the suspended tokens."""
    return frozenset(tx.facts.get(_FACT) or ())


def suspend(tx: Tx, digests: Collection[str]) -> None:
    if digests:
        tx.facts.put(_FACT, sorted(suspended(tx).union(digests)))


def confirm(tx: Tx, digests: Collection[str]) -> None:
    if not (before := suspended(tx)).isdisjoint(digests):
        tx.facts.put(_FACT, sorted(before.difference(digests)))
