"""An alert about the plane itself, delivered without the store or a lease.

Each target has its own thread and backoff. An empty file in the data folder marks each target that may have received
the alert, so that a restarted plane still resolves it. An empty file needs no data block, so it fits on a full disk.
"""

from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from threading import Thread

import structlog
from msgspec.structs import replace

from fleetwarden.adapters.notifications.channel import is_quiet
from fleetwarden.app.settings import Settings
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.identifiers import seconds
from fleetwarden.domain.messages.grouping import ATTEMPTS_MAX, CRITICAL, Delivery, Fields, Line, retry_after
from fleetwarden.domain.notices import NoticeKind
from fleetwarden.domain.secrets.redaction import redact
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.notices import Channel, NotifySource
from fleetwarden.ports.system import Clock, Notice
from fleetwarden.wording.layout import message_of

log = structlog.get_logger(__name__)
NOTIFIER = "@notifier"  # the injected notifier; no target can have this name
BACKOFF_MAX_S = 60.0


@dataclass(frozen=True, slots=True)
class AlertContext:
    """The dependencies of a direct alert. With `inline`, alerts are sent on the caller's thread."""

    settings: Settings
    clock: Clock
    configuration: ConfigurationSource
    inline: bool


@dataclass(slots=True)
class _Progress:
    """The delivery of one message to one target."""

    message: Delivery | None = None
    attempts: int = 0
    not_before: float = 0.0  # monotonic
    sending: bool = False
    done: bool = False


class DirectAlert:
    """One alert with the key `plane:NAME:HOST`. One pass calls all its methods."""

    def __init__(
        self,
        parts: AlertContext,
        routes: NotifySource,
        channel: Channel,
        notify: Callable[[Notice], bool],
        *,
        name: str,
        severity: str,
    ) -> None:
        self._parts = parts
        self._routes = routes
        self._channel = channel
        self._notify = notify
        self._severity = severity
        self._name = f"{name}:{parts.settings.fleet_host}"
        self._folder, self._prefix = parts.settings.fleet_data_dir, f"alert.{name}."
        self._message: Delivery | None = None
        self._targets = {
            file.name.removeprefix(self._prefix): _Progress() for file in self._folder.glob(f"{self._prefix}*")
        }

    def fire(self, summary: str, cause: str = "") -> None:
        """Open the alert, unless it is open."""
        if self._message is None or self._message.fields.resolved:
            self._message = self._compose_message(self._severity, summary, cause, resolved=False)

    def resolve(self, summary: str) -> None:
        """Close the alert, if this plane or its predecessor opened it."""
        if self._targets and (self._message is None or not self._message.fields.resolved):
            self._message = self._compose_message("info", summary, "", resolved=True)

    def deliver(self) -> int:
        """Start the attempts that are due, and return their number."""
        if (message := self._message) is None:
            return 0
        for name in () if message.fields.resolved else self._recipients():
            self._targets.setdefault(name, _Progress())
        started = 0
        for name, previous in list(self._targets.items()):
            if previous.sending:  # a resolve must not overtake its alert
                continue
            progress = self._targets[name] = previous if previous.message is message else _Progress(message)
            if progress.done and message.fields.resolved:
                del self._targets[name]
            elif not progress.done and progress.not_before <= self._parts.clock.monotonic():
                self._start_delivery(name, message, progress)
                started += 1
        return started

    def send_once(self, summary: str, cause: str) -> None:
        """Try once to alert each target that has not been alerted, for a process that is about to exit."""
        message = self._compose_message(self._severity, summary, cause, resolved=False)
        for name in set(self._recipients()) - {NOTIFIER, *self._targets}:
            self._attempt_delivery(name, message, progress := _Progress(message))
            if not progress.done:
                with suppress(OSError):  # so that the next start tries again
                    (self._folder / f"{self._prefix}{name}").unlink()

    def _recipients(self) -> Collection[str]:
        """Return the names of the targets to alert.

        A critical alert stands in for the incidents that cannot be opened, so it also takes their routes.
        """
        services = self._parts.configuration.current().last_good_fleet.services
        groups, routes = {service.group for service in services.values()}, self._routes.current()
        kinds = (NoticeKind.PLANE, NoticeKind.INCIDENT) if self._severity == CRITICAL else (NoticeKind.PLANE,)
        return [NOTIFIER, *(name for kind in kinds for name in routes.recipients(groups, self._severity, kind))]

    def _compose_message(self, severity: str, summary: str, cause: str, *, resolved: bool) -> Delivery:
        now, kind = self._parts.clock.now(), NoticeKind.PLANE.value
        return Delivery(
            at=now,
            target="",
            kind=kind,
            subject="",
            severity=severity,
            lines=(Line(at=now, summary=summary),),
            count=1,
            first_entry=0,
            last_entry=0,
            not_before=now,
            key=f"{kind}:{self._name}",
            fields=Fields(kind=kind, resolved=resolved, cause=cause, command="" if resolved else "fleetwarden doctor"),
        )

    def _start_delivery(self, name: str, message: Delivery, progress: _Progress) -> None:
        progress.sending = True
        if not self._parts.inline:
            with suppress(RuntimeError):  # no thread is left
                Thread(
                    target=self._attempt_delivery, args=(name, message, progress), name="direct-alert", daemon=True
                ).start()
                return
        self._attempt_delivery(name, message, progress)

    def _attempt_delivery(self, name: str, message: Delivery, progress: _Progress) -> None:
        marker = self._folder / f"{self._prefix}{name}"
        with suppress(OSError):  # before sending: an attempt that times out may still arrive
            marker.touch(mode=0o600)
        try:
            self._send(name, message)
            progress.done = True
        except Exception as error:  # noqa: BLE001 - may be third-party code
            progress.attempts += 1
            progress.done = message.fields.resolved and progress.attempts >= ATTEMPTS_MAX
            wait_s = min(seconds(retry_after(progress.attempts)), BACKOFF_MAX_S)
            progress.not_before = self._parts.clock.monotonic() + wait_s
            log.warning("message not delivered", target=name, key=message.key, error=redact(str(error)))
        finally:
            if progress.done and message.fields.resolved:
                with suppress(OSError):
                    marker.unlink()
            progress.sending = False

    def _send(self, name: str, message: Delivery) -> None:
        host = self._parts.settings.fleet_host
        if name == NOTIFIER:
            plain = message_of(message, host).fields
            closed = {"closed": True} if message.fields.resolved else {}
            detail = {"notification": message.kind, "key": message.key, **closed, "cause": plain["cause"]}
            summary = str(plain["summary"])
            if not self._notify(Notice(severity=message.severity, subject="", summary=summary, detail=detail)):
                raise Retryable("the notifier did not accept the notification")
        elif self._routes.unreadable:
            raise Retryable("notify.yml is invalid")
        elif (target := self._routes.current().targets.get(name)) is not None:
            if is_quiet(self._parts.settings.config_dir, target):
                message = replace(message, fields=replace(message.fields, title=message.lines[0].summary))
            self._channel.send(target, message_of(message, host))
