"""Paginated ledger export for the verifier, with one short read transaction per page.

It holds no snapshot, so a slow export blocks nothing. It covers the seals that existed when it began and lists the rest
as the tail. All state is in the cursor. Rows are exported as stored, even if corrupt.
"""

import re
from collections.abc import Sequence

from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.ledger.rule_texts import kept_text
from fleetwarden.controllers.state.sealed_ranges import exported, sealed_page
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import JsonValue, plain
from fleetwarden.domain.ledger import FORMAT
from fleetwarden.domain.records import Record
from fleetwarden.ports.ledger import CheckpointLog, KeptText, LedgerItem
from fleetwarden.ports.stores import Store, Tx

PAGE = 100  # rows
SCAN = 5_000  # rows scanned per page for missing ledger entries
KINDS = ("decisions", "executions", "journal", "approvals", "votes", "ledger_events")
PHASES = ("retained", "sealed", "tail", *(f"stray-{kind}" for kind in KINDS), "state", "text", "checkpoint")
_NUMBER = "[0-9]{1,18}"
_NUMBERED = "|".join(phase for phase in PHASES if phase != "text")
CURSOR = f"^(?:(?:{_NUMBERED}):{_NUMBER}:{_NUMBER}:{_NUMBER}|text:{_NUMBER}:{_NUMBER}:[0-9a-f]{{0,64}})$"
_CURSOR = re.compile(CURSOR)


class _Place(Record):
    """Export cursor: the phase, the last sealed position at the start, the item count and the last item."""

    phase: str
    sealed_to: int
    items: int
    after: str = "0"

    def shown(self) -> str:
        return f"{self.phase}:{self.sealed_to}:{self.items}:{self.after}"


def _read(cursor: str) -> _Place:
    if not _CURSOR.fullmatch(cursor):
        raise Misconfigured(f"{cursor[:80]!r} is not a valid cursor", hint="pass the 'next' value of the previous page")
    phase, sealed_to, items, after = cursor.split(":")
    return _Place(phase=phase, sealed_to=int(sealed_to), items=int(items), after=after)


class _Page(Record):
    items: Sequence[LedgerItem]
    after: str | None  # None: the phase is over
    start: int = 0  # where the next phase begins


class LedgerExport:
    """Serves export pages to viewers."""

    def __init__(self, store: Store, checkpoints: CheckpointLog | None) -> None:
        self._store = store
        self._checkpoints = checkpoints

    def page(self, caller: Caller, cursor: str | None) -> dict[str, JsonValue]:
        """Return one page of the export, as `{"items": [...], "next": cursor or null}`.

        Raises Forbidden, Misconfigured (invalid cursor) or StoreUnavailable.
        """
        require(caller, Role.VIEWER)
        if cursor is None:
            return self._store.read(_header_page)
        at = _read(cursor)
        page = self._store.read(lambda tx: self._read_phase_page(tx, at))
        place = _following(at, page)
        if place is not None:
            return {"items": page.items, "next": place.shown()}
        last = {"type": "end", "items": at.items + len(page.items) + 1}
        return {"items": [*page.items, last], "next": None}

    def text(self, caller: Caller, digest: str) -> dict[str, JsonValue]:
        """Return a stored configuration text by its digest.

        Raises NotFound, or Forbidden if a caller who is not an administrator requests a registry.
        """
        return kept_text(self._store, caller, digest)

    def _read_phase_page(self, tx: Tx, at: _Place) -> _Page:
        if at.phase == "text":
            return _texts(tx, at.after)
        after = int(at.after)
        if at.phase == "retained":
            return _retained(tx, after)
        if at.phase == "sealed":
            items, upto = sealed_page(tx, after, at.sealed_to, PAGE)
            return _Page(items=items, after=str(upto) if upto < at.sealed_to else None)
        if at.phase == "tail":
            rows = tx.ledger.tail(at.sealed_to, after, PAGE)
            items = [exported("tail", row) for row in rows]
            return _Page(items=items, after=str(rows[-1]["entry"]) if rows else None)
        if at.phase == "state":
            rows = tx.ledger.states(after, PAGE)
            more = str(rows[-1]["approval"]) if len(rows) == PAGE else None
            return _Page(items=[{"type": "state", **row} for row in rows], after=more)
        if at.phase == "checkpoint":
            return self._signed(after)
        kind = at.phase.removeprefix("stray-")
        lost, following = tx.ledger.unchained(kind, after, SCAN)
        items = [{"type": "stray", "kind": kind, "ref": seq} for seq in lost]
        return _Page(items=items, after=None if following is None else str(following))

    def _signed(self, after: int) -> _Page:
        every = [] if self._checkpoints is None else self._checkpoints.all()
        batch = every[after : after + PAGE]
        items = [{"type": "checkpoint", **plain(checkpoint)} for checkpoint in batch]
        return _Page(items=items, after=str(after + PAGE) if after + PAGE < len(every) else None)


def _header_page(tx: Tx) -> dict[str, JsonValue]:
    tip, fleet = tx.ledger.tip(), tx.facts.get("fleet_id")
    header = {"type": "header", "format": FORMAT, "fleet": fleet, "at": tx.now()}
    phase = "sealed" if tx.retention.archived() is None else "retained"
    place = _Place(phase=phase, sealed_to=0 if tip is None else tip.last, items=1)
    return {"items": [header], "next": place.shown()}


def _following(at: _Place, page: _Page) -> _Place | None:
    """Return the next cursor, or None at the end."""
    items = at.items + len(page.items)
    if page.after is not None:
        return _Place(phase=at.phase, sealed_to=at.sealed_to, items=items, after=page.after)
    later = PHASES[PHASES.index(at.phase) + 1 :]
    if not later:
        return None
    after = "" if later[0] == "text" else str(page.start)
    return _Place(phase=later[0], sealed_to=at.sealed_to, items=items, after=after)


def _retained(tx: Tx, after: int) -> _Page:
    """Return the archived entries that are still in the store, and finally the seal at which the archive ends."""
    archived = tx.retention.archived()
    if archived is None:
        return _Page(items=[], after=None)
    items: list[LedgerItem] = []
    while len(items) < PAGE and (first := tx.ledger.next_position(after)) is not None and first <= archived.last:
        upto = min(first + PAGE - 1, archived.last)
        items += [exported("retained", entry) for entry in tx.ledger.entries(after, upto)]
        after = upto
    if len(items) >= PAGE:
        return _Page(items=items, after=str(after))
    return _Page(items=[*items, {"type": "archive", **plain(archived)}], after=None, start=archived.last)


def _texts(tx: Tx, after: str) -> _Page:
    rows = tx.texts.after(f"sha256:{after}", 1)  # one may be large
    items = [{"type": "text", **_exported_text(row)} for row in rows]
    return _Page(items=items, after=rows[-1].digest.removeprefix("sha256:") if rows else None)


def _exported_text(one: KeptText) -> LedgerItem:
    """Serialise a stored text for the export. A registry's body is left out, since it may contain secrets."""
    item = plain(one)
    return item if one.kind == "policy" else {**item, "body": None}
