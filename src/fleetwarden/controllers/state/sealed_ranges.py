"""Reads the sealed part of the ledger as export items, page by page."""

from fleetwarden.domain.errors import Conflict
from fleetwarden.domain.identifiers import plain
from fleetwarden.ports.ledger import LedgerItem
from fleetwarden.ports.stores import Tx


def sealed_page(tx: Tx, after: int, sealed_to: int, size: int) -> tuple[list[LedgerItem], int]:
    """Return the entries past position `after`, each seal following its last entry, and the position reached.

    Gaps in positions are skipped. Raises Conflict if the range has been archived since the caller began.
    """
    archived = tx.retention.archived()
    if archived is not None and archived.last > min(after, sealed_to):
        raise Conflict("part of the ledger was archived while it was being read", hint="run the command again")
    first = tx.ledger.next_position(after)
    upto = sealed_to if first is None or first > sealed_to else min(first + size - 1, sealed_to)
    seals = list(tx.ledger.seals(after, upto))
    items: list[LedgerItem] = []
    for entry in tx.ledger.entries(after, upto):
        while seals and seals[0].last < entry["position"]:
            items.append({"type": "seal", **plain(seals.pop(0))})
        items.append(exported("entry", entry))
    items += [{"type": "seal", **plain(seal)} for seal in seals]
    return items, upto


def exported(item_type: str, entry: LedgerItem) -> LedgerItem:
    """Convert a ledger entry to an export item, without the store's own id for the entry."""
    return {"type": item_type, **{key: value for key, value in entry.items() if key != "entry"}}
