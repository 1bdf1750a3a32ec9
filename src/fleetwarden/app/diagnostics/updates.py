"""`doctor` reports the services that get no updates because of an error."""

from __future__ import annotations

from fleetwarden.app.diagnostics.checks import Finding
from fleetwarden.app.updates.operations import update_problems
from fleetwarden.ports.stores import Tx

__all__ = ["examine_updates"]


def examine_updates(tx: Tx) -> list[Finding]:
    hint = "once that is fixed: fleetwarden updates check"
    return [Finding(check="updates", level="warning", told=line, hint=hint) for line in update_problems(tx)]
