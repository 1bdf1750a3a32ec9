"""`doctor` reports the requests to others that fail: polls of registries, and messages."""

from collections.abc import Sequence

from fleetwarden.app.diagnostics.checks import Finding
from fleetwarden.app.notifications.operations import failing_targets
from fleetwarden.app.updates.operations import update_problems
from fleetwarden.ports.stores import Tx


def examine_deliveries(tx: Tx, failed_tests: Sequence[str] = ()) -> list[Finding]:
    hint = "they are retried; to try it now: fleetwarden notify test TARGET"
    return [
        Finding(check="notify", level="warning", told=line, hint=hint) for line in (*failing_targets(tx), *failed_tests)
    ]


def examine_updates(tx: Tx) -> list[Finding]:
    hint = "once that is fixed: fleetwarden updates check"
    return [Finding(check="updates", level="warning", told=line, hint=hint) for line in update_problems(tx)]
