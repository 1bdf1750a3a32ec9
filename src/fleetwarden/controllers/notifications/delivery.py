"""At-least-once notification delivery, in order, with one thread per target.

A message is claimed in one transaction, sent outside any, and settled in another. After a crash the claim expires and
it is sent again. A failing target gets exponential backoff and does not delay others. Critical messages do not queue
behind non-critical ones.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from threading import Lock

import structlog

from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.errors import Conflict, FleetError
from fleetwarden.domain.identifiers import SECOND, Micros, rfc3339
from fleetwarden.domain.notifications.grouping import ATTEMPTS_MAX, Delivery, DeliveryState, retry_after
from fleetwarden.domain.redaction import redact
from fleetwarden.ports.notices import Channel, Message, NotifySource
from fleetwarden.ports.stores import Store, Tx

__all__ = ["CLAIM", "KEPT", "NotificationSender", "message_of"]

log = structlog.get_logger(__name__)
CLAIM: Micros = 60 * SECOND  # longer than any message may take
KEPT: Micros = 30 * 86_400 * SECOND
PRUNE_EVERY: Micros = 600 * SECOND
AT_ONCE = 50  # messages of one target in one go
LOOKED_AT = 200
ERROR_CHARACTERS_MAX = 500
SUMMARY_CHARACTERS_MAX = 1000


class NotificationSender:
    """Sends due messages. `dispatch` runs a job concurrently, and `sender` is the plane's name in messages."""

    def __init__(
        self,
        store: Store,
        source: NotifySource,
        channel: Channel,
        dispatch: Callable[[Callable[[], None]], None],
        *,
        sender: str,
        link: Callable[[Delivery], str] = lambda _: "",
    ) -> None:
        self._store = store
        self._source = source
        self._channel = channel
        self._dispatch = dispatch
        self._sender = sender
        self._link = link
        self._lock = Lock()
        self._busy: set[str] = set()
        self._pruned_at: Micros | None = None

    def run(self, fence: LeaseFence | None = None) -> int:
        """Start a job for each idle target that has messages, and return the count."""
        if self._source.unreadable:
            return 0
        targets, now = self._store.read(lambda tx: (tx.deliveries.open_targets(), tx.now()))
        started = 0
        for name in targets:
            with self._lock:
                if name in self._busy:
                    continue
                self._busy.add(name)
            started += 1
            try:
                self._dispatch(partial(self._serve, name, fence))
            except RuntimeError:  # shutting down
                self._leave(name)
        self._prune(now)
        return started

    def _prune(self, now: Micros) -> None:
        if self._pruned_at is not None and 0 <= now - self._pruned_at < PRUNE_EVERY:
            return
        self._pruned_at = now
        self._store.transact("prune_messages", lambda tx: tx.deliveries.prune(now - KEPT))

    def _leave(self, name: str) -> None:
        with self._lock:
            self._busy.discard(name)

    def _serve(self, name: str, fence: LeaseFence | None) -> None:
        try:
            for _ in range(AT_ONCE):
                claimed = self._store.transact("claim_message", partial(self._claim, name, fence))
                if claimed is None or not self._send(claimed):
                    return
        except FleetError as error:  # lease lost or store unavailable: the next leader continues
            log.warning("message delivery deferred", target=name, error=str(error))
        finally:
            self._leave(name)

    @staticmethod
    def _claim(name: str, fence: LeaseFence | None, tx: Tx) -> Delivery | None:
        if fence is not None:
            tx.leases.check(fence)
        now = tx.now()
        due = _next(tx.deliveries.open(name, limit=LOOKED_AT), now)
        return None if due is None else tx.deliveries.claim(due.seq, until=now + CLAIM)

    def _send(self, claimed: Delivery) -> bool:
        """Send a claimed message and return whether to continue with the next."""
        target = self._source.current().targets.get(claimed.target)
        if target is None:
            gone = f"{claimed.target} is no longer a target in notify.yml"
            self._store.transact("bury_message", partial(_dead_letter, claimed, gone))
            return True
        error = ""
        try:
            self._channel.send(target, message_of(claimed, self._sender, self._link(claimed)))
        except Exception as raised:  # noqa: BLE001 - may be third-party code
            detail = str(raised) if isinstance(raised, FleetError) else f"{type(raised).__name__}: {raised}"
            error = redact(" ".join(detail.split()))[:ERROR_CHARACTERS_MAX]
            log.warning("message not delivered", target=target.name, message=claimed.id, error=error)
        self._store.transact("settle_message", partial(_settle, claimed, error))
        return not error


def _settle(claimed: Delivery, error: str, tx: Tx) -> None:
    try:
        if not error:
            tx.deliveries.finish(claimed, state=DeliveryState.DELIVERED, not_before=claimed.not_before, error="")
        elif claimed.attempts >= ATTEMPTS_MAX:
            _dead_letter(claimed, f"failed {claimed.attempts} times, most recently: {error}", tx)
        else:
            later = tx.now() + retry_after(claimed.attempts)
            tx.deliveries.finish(claimed, state=DeliveryState.WAITING, not_before=later, error=error)
    except Conflict as conflict:  # the claim expired and another sender took over
        log.warning("message was taken over", message=claimed.id, error=str(conflict))


def _dead_letter(claimed: Delivery, error: str, tx: Tx) -> None:
    """Dead-letter a message. This is journalled but not notified, since that would use the failing targets."""
    tx.deliveries.finish(claimed, state=DeliveryState.DEAD, not_before=claimed.not_before, error=error)
    tx.journal.write(
        topic="notification",
        actor="notifier",
        subject=claimed.subject,
        severity="error",
        summary=f"message {claimed.id} to {claimed.target} was abandoned: {error}",
        detail={"message": claimed.id, "target": claimed.target, "notices": claimed.count},
    )


def _next(waiting: Sequence[Delivery], now: Micros) -> Delivery | None:
    """Return the oldest due message that is not queued behind a retry."""
    blocked: set[bool] = set()  # keyed by criticality: a retry blocks only its own class
    for delivery in waiting:
        claimed = delivery.claimed_until is not None and delivery.claimed_until > now
        if delivery.critical in blocked:
            continue
        if claimed or (delivery.attempts and delivery.not_before > now):
            blocked.add(delivery.critical)
        elif delivery.not_before <= now:
            return delivery
    return None


def message_of(delivery: Delivery, sender: str, link: str = "") -> Message:
    """Format a delivery's title and body."""
    first, *others = delivery.lines
    prefix = f"{delivery.subject}: " if delivery.subject and not first.summary.startswith(delivery.subject) else ""
    more = f" (and {delivery.count - 1} more)" if delivery.count > 1 else ""
    lines = [
        f"{rfc3339(line.at)}  {_short(line.summary)}" + (f"  ({line.count} times)" if line.count > 1 else "")
        for line in (first, *others)
    ]
    beyond = delivery.count - sum(line.count for line in delivery.lines)
    if beyond:
        lines.append(f"and {beyond} more notices: fleetwarden journal list --kind notice")
    if link:
        lines.append(link)
    lines.append(f"-- fleetwarden on {sender}, message {delivery.id}")
    title = f"[{delivery.severity}] {prefix}{_short(first.summary)[:200]}{more}"
    return Message(severity=delivery.severity, title=title, body="\n".join(lines))


def _short(summary: str) -> str:
    return redact(" ".join(summary.split()))[:SUMMARY_CHARACTERS_MAX]
