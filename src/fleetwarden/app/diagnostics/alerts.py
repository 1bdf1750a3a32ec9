"""`doctor` counts the recent alerts that matched no service, since no playbook can handle them."""

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.ports.stores import Tx
from fleetwarden.wording.labels import counted

RECENT: Micros = 86_400 * SECOND
READ_MAX = 1_000
NAMED_MAX = 3


def unmatched_alerts(tx: Tx) -> str:
    """Return a sentence about the unmatched alerts of the last day, or "" if there are none."""
    events = tx.events.unmatched(tx.now() - RECENT, limit=READ_MAX)
    if not events:
        return ""
    newest = {stored.event.alert: stored for stored in reversed(events)}.values()
    examples = sorted(newest, key=lambda stored: stored.seq, reverse=True)[:NAMED_MAX]
    named = ", ".join(f"{stored.event.name} ({stored.id})" for stored in examples)
    at_least = "at least " if len(events) == READ_MAX else ""
    return f"{at_least}{counted(len(newest), 'alert')} of the last 24 hours matched no service, such as {named}"
