"""Sends a message to a target of notify.yml: a webhook, a service that Apprise knows, or a notifier plugin.

Target URLs and signing secrets are read for each message, so that they can be rotated. Logs and errors name only the
target.
"""

import functools
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Final

from fleetwarden._secret_files import read_secret
from fleetwarden.adapters.notifications.apprise_channel import AppriseService
from fleetwarden.adapters.notifications.webhook import Webhook, host_of
from fleetwarden.domain.errors import Misconfigured, Retryable
from fleetwarden.domain.messages.parser import TARGETS_MAX, Target, is_http
from fleetwarden.ports.notices import Message
from fleetwarden.ports.system import Notice, Notifier

_CHAT_HOSTS: Final = ("hooks.slack.com", "discord.com", "discordapp.com", "chat.googleapis.com", "ntfy.sh")


class TargetChannel:
    """Implements `ports.notices.Channel`.

    `folder` is the base for file paths. `plugins` creates a notifier by name or raises Misconfigured.
    """

    def __init__(self, folder: Path, plugins: Callable[[str], Notifier]) -> None:
        self._folder = folder
        self._plugins = plugins
        self._made: dict[str, Notifier] = {}
        self._sessions: dict[str, AppriseService] = {}  # by target: the service whose last message was accepted
        self._lock = threading.Lock()

    def _logged_in(self, name: str, service: Webhook | AppriseService) -> Webhook | AppriseService:
        """Return the target's session in place of this service, unless its URL has changed. A failure ends it."""
        session = self._sessions.pop(name, None)
        return session if session is not None and session.url == service.url else service

    def send(self, target: Target, message: Message) -> str | None:
        if not target.plugin:
            service = self._logged_in(target.name, destination(self._folder, target))
            if message.resolved and isinstance(service, AppriseService) and service.cannot_resolve:
                return f"{target.name} would open a new alert for a resolve"
            service.send(message)
            if isinstance(service, AppriseService) and service.logs_in:
                self._sessions[target.name] = service
            return None
        with self._lock:
            if target.plugin not in self._made:
                self._made[target.plugin] = self._plugins(target.plugin)
            notifier = self._made[target.plugin]
        detail = {**message.fields, "body": message.body}
        notice = Notice(severity=message.severity, subject=target.name, summary=message.title, detail=detail)
        if not notifier.notify(notice):
            raise Retryable(f"the notifier {target.plugin} did not accept the message")
        return None


def destination(folder: Path, target: Target) -> Webhook | AppriseService:
    """Parse a target's URL without contacting it. Raises Misconfigured, with the remedy, if it cannot work."""
    url = _url(folder, target)
    secret = _line(folder / target.secret_file, f"the secret of {target.name}") if target.secret_file else target.secret
    if not is_http(url):
        if secret:
            raise Misconfigured(f"{target.name} has a secret, which only signs http(s):// webhooks: remove it")
        return AppriseService.of(target.name, url)
    host = host_of(target.name, url)
    if not secret and (host in _CHAT_HOSTS or AppriseService.knows(url)):
        return AppriseService.of(target.name, url)
    return Webhook(target.name, url, secret)


def is_quiet(folder: Path, target: Target) -> bool:
    """Whether the target gets the quiet style: by its own setting, or else if it is a push, chat or mail service."""
    if target.quiet is not None:
        return target.quiet
    if target.plugin or target.secret or target.secret_file:
        return False
    try:
        return _is_read_by_people(_url(folder, target))
    except Misconfigured:  # nothing can be sent there yet, and every event is kept for it
        return False


@functools.lru_cache(maxsize=TARGETS_MAX)
def _is_read_by_people(url: str) -> bool:
    service = destination(Path(), Target(name="", url=url))
    return isinstance(service, AppriseService) and service.is_read_by_people


def needs_apprise(folder: Path, target: Target) -> bool:
    """Whether the target can only work with Apprise installed."""
    if target.plugin or target.secret or target.secret_file:
        return False
    try:
        url = _url(folder, target)
        return not is_http(url) or host_of(target.name, url) in _CHAT_HOSTS
    except Misconfigured:
        return False


def _url(folder: Path, target: Target) -> str:
    return target.url or _line(folder / target.url_file, f"the address of {target.name}")


def _line(file: Path, what: str) -> str:
    try:
        return read_secret(file)
    except ValueError as error:
        raise Misconfigured(f"{what}: {error}") from error
