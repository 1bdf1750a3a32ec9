"""Ports for the sealed ledger (audit log), the configuration texts it cites, and its checkpoints.

The store adds each ledger entry in the transaction that writes the row, so callers cannot omit it. Sealing happens
later and changes no row. Exports read short pages and hold no long-lived snapshot.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol

from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.ledger import Seal
from fleetwarden.domain.records import Record

LedgerItem = Mapping[str, JsonValue]


class Ledger(Protocol):
    """Entries of the ledger in the order of their positions, and the seals over them."""

    def due(self) -> bool:
        """Whether any unsealed entry is older than every open transaction."""

    def seal(self, most: int) -> Seal | None:
        """Seal the next range of up to `most` entries, or return None if none is due.

        Raises Conflict, rolling back the transaction, if another plane sealed the range concurrently.
        """

    def tip(self) -> Seal | None:
        """The newest seal."""

    def entries(self, after: int, upto: int) -> Sequence[LedgerItem]:
        """Entries with `after` < position ≤ `upto`, in order, each with its row (null if that is gone)."""

    def next_position(self, after: int) -> int | None:
        """The lowest position > `after` that an entry has."""

    def seals(self, after: int, upto: int) -> Sequence[Seal]:
        """Seals with `after` < last ≤ `upto`, in order."""

    def tail(self, sealed_to: int, after: int, limit: int) -> Sequence[LedgerItem]:
        """Return the entries with `entry` > `after` that were unsealed when seals ended at `sealed_to`.

        An entry that a seal covers by now is returned without its position.
        """

    def kinds(self) -> Sequence[str]:
        """The tables whose rows belong to the ledger."""

    def unchained(self, kind: str, after: int, limit: int) -> tuple[Sequence[int], int | None]:
        """Scan the next `limit` rows for any without a ledger entry. Also return the cursor, None at the end."""

    def states(self, after: int, limit: int) -> Sequence[LedgerItem]:
        """Return each approval's current state, last event and last vote, for cross-checking."""


class KeptText(Record):
    """A configuration snapshot. `kind` is policy or registry, `name` is as in findings, `at` is its first use."""

    digest: str
    kind: str
    name: str
    body: str
    at: Micros


class Texts(Protocol):
    """Content-addressed configuration texts."""

    def keep(self, *, kind: str, name: str, body: str) -> str:
        """Store a text if it is new, and return its digest."""

    def get(self, digest: str) -> KeptText | None: ...

    def after(self, digest: str, limit: int) -> Sequence[KeptText]:
        """Return up to `limit` texts whose digest sorts after `digest`, in digest order."""


class Checkpoint(Record):
    """A seal as it was signed at `at`.  `signature`: `hmac-sha256:` and 64 hex digits over the rest."""

    number: int
    digest: str
    at: Micros
    signature: str


class CheckpointLog(Protocol):
    """Log of signed seals, kept outside the store."""

    def write(self, seal: Seal, at: Micros) -> Checkpoint:
        """Sign a checkpoint for the seal and append it to the log.

        Raise StoreUnavailable if the checkpoint cannot be made durable, or Misconfigured for a bad key.
        """

    def newest(self) -> Checkpoint | None:
        """Return the latest checkpoint."""

    def all(self) -> Sequence[Checkpoint]:
        """Return all checkpoints, oldest first. Raises StoreUnavailable if the log is unreadable or malformed."""
