"""Store epochs, which record restores and copies.

A restored store lacks everything that happened after its backup. It therefore starts frozen, until an authorised
operator releases it and gives a reason.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol

from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.records import Record


class Epoch(Record):
    """One epoch. `freeze_seq` is the freeze active until `released_at`, or None if no history was lost."""

    seq: int
    kind: str  # restored | copied
    at: Micros
    origin: Mapping[str, JsonValue] = {}
    freeze_seq: int | None = None
    released_at: Micros | None = None
    released_by: str = ""
    reason: str = ""

    @property
    def holds(self) -> bool:
        """Whether this epoch's freeze is still active."""
        return self.freeze_seq is not None and self.released_at is None


class Epochs(Protocol):
    """The store's epochs, oldest first. Empty if it was never restored or copied."""

    def jump(self, *, floor: int, leap: int, given: Mapping[str, int]) -> None:
        """Advance sequences and fencing tokens so that the new epoch reuses none from an earlier one.

        New sequence numbers and tokens exceed both `floor` and all existing values. Ids that operators use (approvals,
        freezes, overrides, drift, quarantines) instead resume `leap` above the existing maximum, or above `given`, the
        replaced store's maximum per table. All leases are voided and the moved-away marker is cleared.
        """

    def begin(self, kind: str, origin: Mapping[str, JsonValue], *, freeze_seq: int | None) -> Epoch:
        """Insert a new epoch. Call `jump` first."""

    def unsure(self, horizon_at: Micros) -> int:
        """Treat every authorised or started action as having an unknown outcome, and return their count.

        An authorised action may have run since the backup. It counts as started when it was authorised, and may take
        effect until `horizon_at`. Only an operator can settle it as not executed. The records are left `running` for
        the caller to mark.
        """

    def release(self, seq: int, *, by: str, reason: str) -> Epoch:
        """Lift the epoch's freeze. Raises NotFound, or Conflict if it has no active freeze."""

    def all(self) -> Sequence[Epoch]: ...

    def holding(self) -> Sequence[Epoch]:
        """Return the epochs with an active freeze."""

    def move_away(self, to: str) -> None:
        """Mark this store as superseded by its copy at `to`."""

    def moved_to(self) -> str:
        """Return the destination of this store's copy, or ""."""

    def arriving(self) -> bool:
        """Whether a copy into this store is incomplete."""
