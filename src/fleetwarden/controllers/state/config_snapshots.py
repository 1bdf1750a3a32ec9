"""Stores configuration snapshots no later than the first decision made under them.

A decision cites its policy by digest, so its rule can always be read as it was. Each activation is journalled and
therefore sealed. Unchanged configuration writes nothing.
"""

import hashlib
from collections.abc import Sequence
from threading import Lock

from fleetwarden.ports.configuration import Configuration, SourceText
from fleetwarden.ports.ledger import KeptText
from fleetwarden.ports.stores import Tx

LAST_GOOD_POLICY = "last_good_policy"


class ConfigSnapshots:
    """Tracks which texts this plane has stored. Thread-safe."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._kept: frozenset[tuple[str, str, str]] = frozenset()

    def keep(self, tx: Tx, configuration: Configuration) -> None:
        """Store newly active texts, in the caller's transaction."""
        in_force = {(text.kind, text.name, text.digest): text for text in configuration.texts}
        fresh = [text for key, text in in_force.items() if key not in self._kept]
        for text in fresh:
            _store_text(tx, text)
        if fresh:
            remember_policy(tx, configuration)
            tx.after_commit(lambda: self._remember(frozenset(in_force)))

    def _remember(self, kept: frozenset[tuple[str, str, str]]) -> None:
        """Remember only the active texts, so that reverting to an earlier one is journalled again."""
        with self._lock:
            self._kept = kept


def remember_policy(tx: Tx, configuration: Configuration) -> None:
    """Store the policy in force as the fallback for a restart with an invalid file."""
    for text in configuration.texts:
        if text.kind == "policy" and not configuration.policy_problems:
            tx.facts.put(LAST_GOOD_POLICY, tx.texts.keep(kind=text.kind, name=text.name, body=text.body))


def last_good_policy(tx: Tx) -> KeptText | None:
    digest = tx.facts.get(LAST_GOOD_POLICY)
    return tx.texts.get(digest) if isinstance(digest, str) else None


def remember_registry(tx: Tx, configuration: Configuration, path: str) -> None:
    """Store the registry in force and its override layer.  Several folders may share a store, hence the `path`."""
    if texts := [text for text in configuration.texts if text.kind == "registry"]:
        tx.facts.put(file_fact("registry", path), _digests(tx, texts))
        earlier = [_digests(tx, each) for each in configuration.earlier_texts]
        if earlier != (tx.facts.get(file_fact("entries", path)) or []):
            tx.facts.put(file_fact("entries", path), earlier)


def _digests(tx: Tx, texts: Sequence[SourceText]) -> list[str]:
    return [tx.texts.keep(kind=text.kind, name=text.name, body=text.body) for text in texts]


def last_good_registries(tx: Tx, path: str) -> list[list[str]]:
    """Return the texts of the earlier registries whose entries still apply, then of the last good one.

    Each version includes any override layer.
    """
    versions = [*(tx.facts.get(file_fact("entries", path)) or ()), tx.facts.get(file_fact("registry", path)) or ()]
    bodies = ([text.body for text in map(tx.texts.get, digests) if text is not None] for digests in versions)
    return [each for each in bodies if each]


def file_fact(name: str, path: str) -> str:
    """The key under which the last good version of a file is stored, for the folder whose registry is at `path`."""
    return f"last_good_{name}:{hashlib.sha256(path.encode(errors='replace')).hexdigest()[:16]}"


def _store_text(tx: Tx, text: SourceText) -> None:
    digest = tx.texts.keep(kind=text.kind, name=text.name, body=text.body)
    tx.journal.write(
        topic="configuration",
        actor="plane",
        subject=text.name,
        summary=f"decisions are based on the {text.kind} {text.name} as of {digest}",
        detail={"kind": text.kind, "digest": digest},
    )
