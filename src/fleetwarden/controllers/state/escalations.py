"""Hand a service to people, in the transaction that gives up on it. Its incident then sends the page."""

from fleetwarden.ports.notices import BlockedRow
from fleetwarden.ports.stores import Tx


def escalate_service(tx: Tx, service: str, code: str, reason: str) -> None:
    tx.blocked.put(BlockedRow(service=service, since=tx.now(), code=code, reason=reason[:2000]))
