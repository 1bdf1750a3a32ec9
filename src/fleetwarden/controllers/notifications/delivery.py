"""At-least-once notification delivery, with one thread per target.

A message is claimed in one transaction, sent outside any, and settled in another. After a crash the claim expires and
it is sent again. A failing target gets exponential backoff and does not delay others. Messages under one key keep their
order, and no other message waits for a failed one.
"""

from collections.abc import Callable
from functools import partial
from threading import Lock

import structlog

from fleetwarden.controllers.notifications.outdated import still_true
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.errors import Conflict, FleetError, Throttled
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.messages.backoff import TargetBackoff
from fleetwarden.domain.messages.grouping import ATTEMPTS_MAX, Delivery, DeliveryState, retry_after
from fleetwarden.domain.secrets.redaction import redact
from fleetwarden.ports.notices import Channel, MessageRejected, NotifySource
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.wording.layout import message_of

log = structlog.get_logger(__name__)
CLAIM: Micros = 60 * SECOND  # longer than any message may take
KEPT: Micros = 30 * 86_400 * SECOND
PRUNE_EVERY: Micros = 600 * SECOND
AT_ONCE = 50  # messages of one target in one go
LOOKED_AT = 500
REJECTIONS_MAX = 3  # attempts at a message that its target refuses
ERROR_CHARACTERS_MAX = 500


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
        console: str = "",
    ) -> None:
        self._store = store
        self._source = source
        self._channel = channel
        self._dispatch = dispatch
        self._sender = sender
        self._link, self._console = link, console
        self._lock = Lock()
        self._busy: set[str] = set()
        self._backoffs: dict[str, TargetBackoff] = {}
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
                self._backoffs.setdefault(name, TargetBackoff())
            started += 1
            try:
                self._dispatch(partial(self._send_due_messages, name, fence))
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

    def _send_due_messages(self, name: str, fence: LeaseFence | None) -> None:
        try:
            claim = partial(self._claim_next_message, name, fence)
            for _ in range(AT_ONCE):
                claimed = self._store.transact("claim_message", claim)
                if claimed is None:
                    return
                self._send(claimed)
        except FleetError as error:  # lease lost or store unavailable: the next leader continues
            log.warning("message delivery deferred", target=name, error=str(error))
        finally:
            self._leave(name)

    def _claim_next_message(self, name: str, fence: LeaseFence | None, tx: Tx) -> Delivery | None:
        if fence is not None:
            tx.leases.check(fence)
        now = tx.now()
        waiting = list(tx.deliveries.open(name, limit=LOOKED_AT))
        while (due := self._backoffs[name].choose(waiting, now)) is not None:
            claimed, reason = still_true(tx, tx.deliveries.claim(due.seq, until=now + CLAIM))
            if not reason:
                return claimed
            tx.deliveries.finish(claimed, state=DeliveryState.WITHDRAWN, not_before=claimed.not_before, error=reason)
            waiting.remove(due)
        return None

    def _send(self, claimed: Delivery) -> None:
        target = self._source.current().targets.get(claimed.target)
        if target is None:
            gone = f"{claimed.target} is no longer a target in notify.yml"
            self._store.transact("bury_message", partial(_dead_letter, claimed, gone))
            return
        error, rejected, withheld, pause_s = "", False, None, 0.0
        try:
            link = self._link(claimed)
            message = message_of(claimed, self._sender, link, console=self._console, with_output=target.output)
            withheld = self._channel.send(target, message)
        except Exception as raised:  # noqa: BLE001 - may be third-party code
            detail = str(raised) if isinstance(raised, FleetError) else f"{type(raised).__name__}: {raised}"
            error = redact(" ".join(detail.split()))[:ERROR_CHARACTERS_MAX]
            rejected = isinstance(raised, MessageRejected)
            pause_s = raised.retry_after_s if isinstance(raised, Throttled) else 0.0
            log.warning("message not delivered", target=target.name, message=claimed.id, error=error)
        now = self._store.transact(
            "settle_message", partial(_settle, claimed, error, rejected=rejected, withheld=withheld or "")
        )
        if pause_s:
            self._backoffs[claimed.target].paused_until = now + int(pause_s * SECOND)
        elif not error:
            self._backoffs[claimed.target].accepted()
        elif not rejected:
            self._backoffs[claimed.target].failed(claimed, now)


def _settle(claimed: Delivery, error: str, tx: Tx, *, rejected: bool = False, withheld: str = "") -> Micros:
    """Record an attempt's result, and return the time."""
    try:
        if not error:
            state = DeliveryState.WITHDRAWN if withheld else DeliveryState.DELIVERED
            tx.deliveries.finish(claimed, state=state, not_before=claimed.not_before, error=withheld)
        elif claimed.attempts >= (REJECTIONS_MAX if rejected else ATTEMPTS_MAX):
            _dead_letter(claimed, f"failed {claimed.attempts} times, most recently: {error}", tx)
        else:
            later = tx.now() + retry_after(claimed.attempts)
            tx.deliveries.finish(claimed, state=DeliveryState.WAITING, not_before=later, error=error)
    except Conflict as conflict:  # the claim expired and another sender took over
        log.warning("message was taken over", message=claimed.id, error=str(conflict))
    return tx.now()


def _dead_letter(claimed: Delivery, error: str, tx: Tx) -> None:
    """Dead-letter a message. This is journalled but not notified, since that would use the failing targets."""
    tx.deliveries.finish(claimed, state=DeliveryState.DEAD, not_before=claimed.not_before, error=error)
    tx.journal.write(
        topic="notification",
        actor="notifier",
        subject=claimed.subject,
        severity="error",
        summary=f"a message to {claimed.target} was abandoned: {error} ({claimed.id})",
        detail={"message": claimed.id, "target": claimed.target, "notices": claimed.count},
    )
