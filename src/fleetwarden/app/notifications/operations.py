"""Notification status and test messages."""

from collections.abc import Callable, Sequence
from contextlib import suppress

import msgspec

from fleetwarden.adapters.files.reloading import NOTIFY, NotifyFile
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.config.check import notify_warnings
from fleetwarden.app.notifications.tested import CheckedChannel
from fleetwarden.app.responses.notifications import Sent
from fleetwarden.domain.errors import FleetError, NotFound, StoreUnavailable
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.identifiers import JsonValue, rfc3339
from fleetwarden.domain.messages.grouping import Delivery, Fields, Line
from fleetwarden.domain.secrets.redaction import redact
from fleetwarden.ports.notices import Channel, TargetCount
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.wording.layout import message_of, signature


def failing_targets(tx: Tx) -> list[str]:
    """One line for each target whose oldest undelivered message has failed."""
    oldest = (each for target in tx.deliveries.open_targets() for each in tx.deliveries.open(target, limit=1))
    return [f"messages to {each.target} are not delivered: {each.error}" for each in oldest if each.error]


class NotificationOperations:
    """Notification operations. `sender` is the plane's name in messages."""

    def __init__(
        self, store: Store, file: NotifyFile, channel: Channel, sender: str, fleet: Callable[[], Fleet] = Fleet
    ) -> None:
        self._fleet = fleet
        self._store = store
        self._file = file
        self._channel = channel if isinstance(channel, CheckedChannel) else CheckedChannel(channel)
        self._sender = sender

    def overview(self, caller: Caller) -> dict[str, JsonValue]:
        """Return the active targets and routes, errors in a newer file, and message counts by state."""
        require(caller, Role.VIEWER)
        counts = self.counts()
        document = self._file.current()
        return {
            "targets": sorted(document.targets),
            "routes": [
                {
                    "group": route.group or None,
                    "severity": list(route.severity),
                    "kind": list(route.kind),
                    "to": list(route.to),
                }
                for route in document.routes
            ],
            "problems": [str(problem) for problem in self._file.problems],
            "stays": self._file.stays if self._file.problems else None,
            "messages": [
                {
                    "target": count.target,
                    "state": count.state,
                    "count": count.count,
                    "oldest_at": rfc3339(count.oldest_at),
                }
                for count in counts
            ],
        }

    def warnings(self) -> list[str]:
        """Return warnings about the notification configuration, and the targets that fail."""
        rejections = [f"{NOTIFY} is rejected, {self._file.stays}: {problem}" for problem in self._file.problems]
        with suppress(StoreUnavailable):
            rejections += self._store.read(failing_targets) if self._file.current().targets else ()
        advice = notify_warnings(self._file.current(), self._file.folder, self._fleet())
        return [*rejections, *self.failed_tests(), *advice]

    def failed_tests(self) -> list[str]:
        """One line for each target that has accepted no message since it failed a test."""
        failed, targets = sorted(self._channel.failed_tests.items()), self._file.current().targets
        return [f"the test message to {name} failed: {error}" for name, error in failed if name in targets]

    def counts(self) -> Sequence[TargetCount]:
        """Count messages by target and state.  Raises StoreUnavailable."""
        return self._store.read(lambda tx: tx.deliveries.counts())

    def test(self, caller: Caller, target: str) -> dict[str, JsonValue]:
        """Send one test message immediately. Raises NotFound; a failed delivery is returned, not raised."""
        require(caller, Role.OPERATOR)
        found = self._file.current().targets.get(target)
        if found is None:
            known = ", ".join(sorted(self._file.current().targets)) or "none"
            raise NotFound(f"no target {target!r} in notify.yml", hint=f"known: {known}")
        text = f"A test message from {signature(self._sender)}, requested by {caller.person}."
        now = self._store.read(lambda tx: tx.now())
        test = Delivery(
            at=now,
            target=target,
            kind="test",
            subject="",
            severity="info",
            lines=(Line(at=now, summary=text),),
            count=1,
            first_entry=0,
            last_entry=0,
            not_before=now,
            fields=Fields(kind="test"),
        )
        message = msgspec.structs.replace(message_of(test, self._sender), title="[info] test message", body=text)
        try:
            self._channel.send(found, message)
        except FleetError as error:
            cause = redact(str(error))
        except Exception as error:  # noqa: BLE001 - a plugin's error text may contain secrets
            cause = redact(f"{type(error).__name__}: {error}")
        else:
            return {"target": target, "delivered": True, "error": None}
        self._channel.failed_tests[target] = cause
        return {"target": target, "delivered": False, "error": cause}


def message_view(delivery: Delivery) -> Sent:
    """Serialise a message for lists."""
    return {
        "id": delivery.id,
        "at": rfc3339(delivery.at),
        "target": delivery.target,
        "kind": delivery.kind,
        "route_kind": delivery.fields.kind or None,
        "key": delivery.key or None,
        "resolved": delivery.fields.resolved,
        "subject": delivery.subject or None,
        "severity": delivery.severity,
        "state": delivery.state,
        "notices": delivery.count,
        "attempts": delivery.attempts,
        "next_at": rfc3339(delivery.not_before) if delivery.ended_at is None else None,
        "ended_at": None if delivery.ended_at is None else rfc3339(delivery.ended_at),
        "error": delivery.error or None,
        "lines": [{"at": rfc3339(line.at), "summary": line.summary, "count": line.count} for line in delivery.lines],
    }
