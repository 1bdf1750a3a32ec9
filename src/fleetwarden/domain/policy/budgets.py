"""Budgets: how often an action may be taken, and on how many targets, within a sliding window.

Budgets are counted from the ledger and from nothing else, so they hold across processes and restarts.  A window of
length W ends now and is open at its start: a use exactly W ago no longer counts.  A use that is dated later than now
counts: a clock that was stepped back must not open a budget.  Nothing here decides what follows from a full budget.
"""

from collections import deque
from collections.abc import Sequence
from itertools import islice
from math import inf
from typing import Protocol, runtime_checkable

from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros, rfc3339
from fleetwarden.domain.records import Record

CHARGED = "charged"  # the code of a decision that uses a budget slot and authorises nothing
ACCOUNT = "budget_of"  # in a decision's numbers: the caller whose own budgets it belongs to
Accounts = tuple[str, ...] | None  # whose uses count: callers by name, "" for the shared budgets, None for all
SHARED: Accounts = ("",)
MAX_USES = 1_000_000
MAX_WINDOW_S = 31_536_000  # 365 days
LISTED = 32  # uses or targets that a finding lists by name; it counts all of them


class Use(Record, gc=False):
    """A used budget slot. `at` is the admission time, or the execution time for a grant."""

    decision_seq: int
    target: str
    at: Micros


class BudgetLedger(Protocol):
    """The ledger queries that budgets need. `since` is exclusive, and results are newest first."""

    def uses(self, kind: str, target: str, since: Micros, *, dry_run: bool, limit: int) -> Sequence[Use]: ...

    def targets(self, kind: str, since: Micros, *, dry_run: bool) -> Sequence[Use] | Wave:
        """The newest use of each distinct target."""


@runtime_checkable
class AccountLedger(Protocol):
    """The record of past actions by caller, for budgets per caller. Its inherited methods serve the shared budgets."""

    def of_accounts(self, accounts: Accounts) -> BudgetLedger: ...


class Wave:
    """The latest use per target, updatable in memory so that many requests share one ledger read."""

    def __init__(self, newest_first: Sequence[Use]) -> None:
        self._uses = {use.target: use for use in reversed(newest_first)}  # oldest first
        self._listed = self._newest_targets()

    def add(self, use: Use) -> None:
        """Add a use, which must be newer than all others."""
        if self._uses.pop(use.target, None) is None:
            self._uses[use.target] = use
            self._listed.appendleft(use.target)
        else:
            self._uses[use.target] = use
            self._listed = self._newest_targets()

    def _newest_targets(self) -> deque[str]:
        """The newest `LISTED + 1` targets, newest first."""
        return deque(islice(reversed(self._uses), LISTED + 1), maxlen=LISTED + 1)

    @property
    def size(self) -> int:
        return len(self._uses)

    def others(self, target: str) -> int:
        """Count the other targets."""
        return len(self._uses) - (target in self._uses)

    def listed(self, target: str) -> tuple[str, ...]:
        """Return up to `LISTED` other targets, newest first."""
        if target in self._uses:
            return tuple(other for other in self._listed if other != target)[:LISTED]
        return tuple(self._listed)[:LISTED]

    def newest(self, target: str, most: int) -> tuple[Use, ...]:
        """Return the uses of up to `most` other targets, newest first."""
        return tuple(islice((use for use in reversed(self._uses.values()) if use.target != target), most))


class RateLimit(Record):
    """At most `max` uses (0 to 1,000,000; 0 = none) of one kind on one target in `window_s` (1 to 31,536,000)."""

    max: int
    window_s: int


class BlastRadius(Record):
    """At most `max_targets` distinct targets of one kind in `window_s` seconds; same ranges as a rate limit."""

    max_targets: int
    window_s: int


class RateUse(Record, gc=False):
    """Usage of a rate limit. `used` is capped at the limit.

    `next_slot_at` is set when the limit is reached, except for a limit of 0, which never frees a slot.
    """

    limit: RateLimit
    used: int
    used_at: tuple[Micros, ...]
    next_slot_at: Micros | None

    @property
    def full(self) -> bool:
        return self.used >= self.limit.max

    @property
    def tightness(self) -> tuple[bool, float]:
        """Sort key that puts the most restrictive limit first."""
        if not self.full:
            return True, self.limit.max - self.used
        return False, -inf if self.next_slot_at is None else -self.next_slot_at

    def numbers(self, source: str) -> dict[str, JsonValue]:
        """Return the rate limit's figures and its `source` as JSON values.

        `used_at` lists the newest 32 uses, and `used_at_omitted` counts the rest.
        """
        figures: dict[str, JsonValue] = {
            "used": self.used,
            "max": self.limit.max,
            "window_s": self.limit.window_s,
            "used_at": list(map(rfc3339, self.used_at[:LISTED])),
            "next_slot_at": rfc3339(self.next_slot_at),
            "source": source,
        }
        if len(self.used_at) > LISTED:
            figures["used_at_omitted"] = len(self.used_at) - LISTED
        return figures


class BlastUse(Record, gc=False):
    """Usage of a blast radius limit. `targets` counts distinct targets, including the requested one.

    `used` counts the requested target only if it has a use already.
    """

    limit: BlastRadius
    targets: int
    used: int
    others: tuple[str, ...]  # newest first, 32 at most
    next_slot_at: Micros | None

    @property
    def exceeded(self) -> bool:
        return self.targets > self.limit.max_targets

    @property
    def tightness(self) -> tuple[bool, float]:
        """Sort key that puts the most restrictive limit first."""
        if not self.exceeded:
            return True, self.limit.max_targets - self.targets
        return False, -inf if self.next_slot_at is None else -self.next_slot_at

    def numbers(self, source: str) -> dict[str, JsonValue]:
        """Return the blast radius's figures and its `source` as JSON values.

        `other_targets` lists up to 32 targets, and `other_targets_omitted` counts the rest.
        """
        figures: dict[str, JsonValue] = {
            "targets": self.targets,
            "used": self.used,
            "max": self.limit.max_targets,
            "window_s": self.limit.window_s,
            "other_targets": list(self.others),
            "next_slot_at": rfc3339(self.next_slot_at),
            "source": source,
        }
        if omitted := self.targets - 1 - len(self.others):
            figures["other_targets_omitted"] = omitted
        return figures


def rate(
    limit: RateLimit,
    ledger: BudgetLedger,
    now: Micros,
    *,
    kind: str,
    target: str,
    dry_run: bool,
    exclude_decision: int | None = None,
) -> RateUse:
    """Count the uses of kind+target against `limit`.

    The decision `exclude_decision` is not counted: a re-check right before the side effect must not count itself.
    """
    window = limit.window_s * SECOND
    fetch = limit.max + (exclude_decision is not None)
    found = ledger.uses(kind, target, now - window, dry_run=dry_run, limit=fetch) if fetch else ()
    times = tuple(use.at for use in found if use.decision_seq != exclude_decision)[: limit.max]
    full = len(times) >= limit.max
    opens = times[-1] + window if full and times else None  # newest first: once this one leaves, max - 1 remain
    return RateUse(limit=limit, used=len(times), used_at=times, next_slot_at=opens)


def blast(
    limit: BlastRadius,
    ledger: BudgetLedger,
    now: Micros,
    *,
    kind: str,
    target: str,
    dry_run: bool,
) -> BlastUse:
    """Count the distinct targets of `kind` against `limit`, `target` included.

    A re-check needs no exclusion here: its own use is on `target`, which is counted once in any case.
    """
    window = limit.window_s * SECOND
    found = ledger.targets(kind, now - window, dry_run=dry_run)
    wave = found if isinstance(found, Wave) else Wave(found)
    count = wave.others(target) + 1
    opens = None
    if count > limit.max_targets > 0:
        opens = wave.newest(target, limit.max_targets)[-1].at + window  # once this one leaves, max - 1 others remain
    return BlastUse(limit=limit, targets=count, used=wave.size, others=wave.listed(target), next_slot_at=opens)
