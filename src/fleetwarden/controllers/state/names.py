"""Read the short names of services' versions."""

from __future__ import annotations

from collections.abc import Collection

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.lifecycles import OPEN_APPROVALS
from fleetwarden.domain.rollouts.names import Names, names_of
from fleetwarden.ports.stores import Tx

__all__ = ["version_names"]


def version_names(tx: Tx, services: Collection[str]) -> dict[str, Names]:
    """By service. Three reads, however many there are."""
    if not services:
        return {}
    updates, histories = tx.updates.all(), tx.releases.these(list(services))
    requested: dict[str, list[str]] = {}
    for request in (each.request for each in tx.approvals.in_state(*OPEN_APPROVALS)):
        if request.kind == Kind.DEPLOY:
            requested.setdefault(request.target, []).append(str(request.params.get("version", "")))
    return {
        name: names_of(history, updates[name].labels if name in updates else {}, requested.get(name, ()))
        for name, history in histories.items()
    }
