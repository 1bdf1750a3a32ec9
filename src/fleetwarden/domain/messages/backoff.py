"""Chooses a target's next message, so that a failing message delays no other and a failing target gets few requests.

Many services do not say whether they refuse one message or all of them. First attempts and retries therefore back off
separately: a message that keeps failing slows only the retries, and first attempts slow down once they fail too.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.messages.grouping import Delivery, retry_after
from fleetwarden.domain.notices import NoticeKind

_FREE_FAILURES: Final = 2  # first attempts that may fail in a row before the next one waits


@dataclass(slots=True)
class TargetBackoff:
    """A target's failures since it last accepted a message."""

    first_failures: int = 0
    first_at: Micros = 0
    retry_failures: int = 0
    retry_at: Micros = 0
    newest_critical: int = 0
    paused_until: Micros = 0  # at the target's own request, which binds critical messages too

    def accepted(self) -> None:
        self.first_failures = self.first_at = self.retry_failures = self.retry_at = 0

    def failed(self, delivery: Delivery, now: Micros) -> None:
        """Count a failed attempt of the claimed message."""
        if delivery.attempts > 1:
            self.retry_failures += 1
            self.retry_at = now + retry_after(self.retry_failures + 1)
            return
        self.first_failures += 1
        if self.first_failures > _FREE_FAILURES:
            self.first_at = now + retry_after(self.first_failures - _FREE_FAILURES)

    def choose(self, waiting: Sequence[Delivery], now: Micros) -> Delivery | None:
        """Choose which of the target's open messages to send now, or return None.

        A new critical message ends the current backoff.
        """
        if now < self.paused_until:
            return None
        newest = max((delivery.seq for delivery in waiting if delivery.critical), default=0)
        if newest > self.newest_critical:
            self.newest_critical, self.first_at, self.retry_at = newest, 0, 0
        due = list(_due_messages(waiting, now))
        new = [delivery for delivery in due if not delivery.attempts and self.first_at <= now]
        failed = [delivery for delivery in due if delivery.attempts and self.retry_at <= now]
        heads = (
            min(new, key=lambda delivery: (not self._urgent(delivery), delivery.seq), default=None),
            min(failed, key=lambda delivery: (delivery.not_before, delivery.seq), default=None),  # in turns
        )
        return min(filter(None, heads), key=lambda delivery: delivery.seq, default=None)

    def _urgent(self, delivery: Delivery) -> bool:
        return delivery.fields.kind == NoticeKind.INCIDENT or (delivery.critical and self.first_failures > 0)


def _due_messages(waiting: Sequence[Delivery], now: Micros) -> Iterator[Delivery]:
    """Yield the unclaimed messages that are due and are the oldest under their key."""
    keys = set[str]()
    for delivery in waiting:
        if delivery.key in keys:
            continue
        if delivery.key:
            keys.add(delivery.key)
        if delivery.not_before <= now and (delivery.claimed_until is None or delivery.claimed_until <= now):
            yield delivery
