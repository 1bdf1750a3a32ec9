"""Delivers notifications to the services that Apprise knows: chat, email, pagers and more.

Errors include Apprise's log output with secrets and URLs removed. Apprise is imported on first use, so it is not needed
without `notify.yml`.
"""

import importlib
import json
import logging
import re
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, ClassVar, Self

from msgspec.structs import replace

from fleetwarden.adapters.notifications import pagers
from fleetwarden.adapters.notifications.markup import renders_markup, without_markup
from fleetwarden.adapters.notifications.posting import REJECTIONS
from fleetwarden.adapters.notifications.tls_choice import DISABLE_TLS, needs_tls
from fleetwarden.domain.errors import Misconfigured, Retryable
from fleetwarden.domain.messages.fitting import fit, without_links
from fleetwarden.domain.messages.grouping import CRITICAL
from fleetwarden.domain.secrets.redaction import redact
from fleetwarden.ports.notices import Message, MessageRejected

SAID_MAX = 300  # characters of Apprise log output
_TYPES: Mapping[str, str] = {"critical": "failure", "error": "failure", "warning": "warning", "info": "info"}
_LIBRARY = "apprise"
_NTFY, _MAIL = "NotifyNtfy", "NotifyEmail"
_COMMON = {  # scheme: module and class
    "discord": ("discord", "NotifyDiscord"),
    "gotify": ("gotify", "NotifyGotify"),
    "mailto": ("email", _MAIL),
    "ntfy": ("ntfy", _NTFY),
    "pover": ("pushover", "NotifyPushover"),
    "slack": ("slack", "NotifySlack"),
    "tgram": ("telegram", "NotifyTelegram"),
}
_PRIORITIES: Mapping[str, Mapping[str, int | str]] = {  # by plugin: its values for a message's priority
    _NTFY: {"low": "low", "normal": "default", "high": "high"},
    "NotifyGotify": {"low": 3, "normal": 5, "high": 8},
    "NotifyPushover": {"low": -1, "normal": 0, "high": 1},
}
_FOR_PROGRAMS = re.compile(r"Notify(JSON|XML|Form|MQTT|Syslog|RSyslog|SNS|IFTTT|AppriseAPI)")
_DISCORD_SILENT, _DISCORD_NO_PREVIEWS = 4096, 4  # flags of a message
_NTFY_BYTES_MAX = 4000  # the server turns a message of 4096 bytes into an attachment
_TITLE_JOINT = 8  # characters that a service puts between title and body
_REJECTED = re.compile(rf"error=(?:{'|'.join(map(str, REJECTIONS))})")


def library_problem() -> str:
    """Return the reason why Apprise cannot be imported, or "" if it can."""
    try:
        _library()
    except Misconfigured as error:
        return str(error)
    return ""


def _library() -> Any:
    try:
        found = importlib.import_module(_LIBRARY)
    except ImportError as error:
        raise Misconfigured(
            f"the library that sends messages is not installed ({error})",
            hint="pip install 'fleetwarden[notify]', then restart the plane",
        ) from error
    logging.getLogger(_LIBRARY).propagate = False  # its log lines contain URLs
    return found


def _parse_alone(library: Any, url: str) -> tuple[dict[str, Any], Any] | None:
    """Return the options and plugin for a valid URL of a common service, or None for any other URL.

    Only that plugin is imported, whereas Apprise would load all of its plugins, 25 MiB in all.
    """
    scheme = url.partition("://")[0]
    if not (known := _COMMON.get(scheme) or _COMMON.get(scheme.removesuffix("s"))):
        return None
    with suppress(Exception):  # Apprise then reports what is wrong
        service = getattr(importlib.import_module(f"{_LIBRARY}.plugins.{known[0]}"), known[1])
        if scheme in service.schemas(service) and service.enabled:
            escaped = url.replace("/#", "/%23")
            return service.parse_url(escaped), service(**service.parse_url(escaped), asset=library.AppriseAsset())
    return None


class AppriseService:
    """A target's URL, parsed by Apprise into `options` and a `plugin`. It sends one message, unless it `logs_in`."""

    def __init__(self, name: str, url: str, options: dict[str, Any], plugin: Any, advice: str = "") -> None:
        self._advice = advice  # for a message that the service has not accepted
        self._name = name
        self.url = url
        self._options = options
        self._plugin = plugin
        self._service = type(plugin).__name__

    @staticmethod
    def knows(url: str) -> bool:
        """Whether Apprise is installed and recognises the URL as that of a service."""
        return not library_problem() and _library().plugins.url_to_dict(url) is not None

    @classmethod
    def of(cls, name: str, url: str) -> Self:
        """Create the service for a URL, switching to TLS where the URL needs it.

        Raises Misconfigured if Apprise is missing or cannot use the URL.
        """
        service = cls._as_written(name, url)
        if not service.lacks_tls:
            return service
        advice = f" (it is sent with TLS: if that server has none, add {DISABLE_TLS}=yes to the URL's options)"
        return cls._as_written(name, url.replace("://", "s://", 1), advice)

    @classmethod
    def _as_written(cls, name: str, url: str, advice: str = "") -> Self:
        library = _library()
        with _Listening(library) as captured:
            options, plugin = _parse_alone(library, url) or (None, library.Apprise.instantiate(url))
            if plugin is None:
                raise Misconfigured(
                    f"the address of {name} is not a URL that apprise supports{captured.detail(url)}; write it as "
                    "Apprise documents for that service, or as https://HOST/PATH for a webhook"
                )
        options = options or library.plugins.url_to_dict(url)
        return cls(name, url, {**options, "tags": library.utils.parse.parse_list(options.get("tags"))}, plugin, advice)

    @property
    def lacks_tls(self) -> bool:
        """Whether its scheme would send in clear text what needs TLS, and has a twin with TLS.

        A feed for programs names its protocol, as a webhook does. So does mail with the option `mode`.
        """
        plugin, options = self._plugin, self._options["qsd"]
        twins = _library().utils.parse.parse_list(plugin.secure_protocol)
        if plugin.secure or not plugin.host or f"{self.url.partition('://')[0].lower()}s" not in twins:
            return False
        if _FOR_PROGRAMS.fullmatch(self._service) or (self._service == _MAIL and "mode" in options):
            return False
        has_credential = plugin.url(privacy=True) != plugin.url()
        return needs_tls(plugin.host.strip("[]").lower(), plugin.port, options, has_credential=has_credential)

    @property
    def overridden(self) -> list[str]:
        """The URL's options that have no effect, because each alert is opened and closed under its own key."""
        return [name for name in pagers.overridden_options(self._plugin) if self._options.get(name)]

    @property
    def is_pager(self) -> bool:
        return pagers.is_pager(self._plugin)

    @property
    def is_read_by_people(self) -> bool:
        """Whether it is a push, chat or mail service, and neither a pager nor a feed for programs."""
        return not (self.is_pager or _FOR_PROGRAMS.fullmatch(self._service))

    @property
    def logs_in(self) -> bool:
        """Whether its first message makes a login that later ones should use, since servers allow few logins."""
        return self._service == "NotifyMatrix"

    @property
    def cannot_resolve(self) -> bool:
        return pagers.is_keyless(self._plugin)

    def send(self, message: Message) -> None:
        if self._service in pagers.SENDERS:
            pagers.SENDERS[self._service](self._name, self._options, self._plugin, message)
            return
        pagers.set_key(self._plugin, message)
        if self._service == _NTFY:
            self._plugin.click = self._plugin.click or message.link or None
        pages_ntfy = self._service == _NTFY and message.severity == CRITICAL
        self._set_priority("high" if pages_ntfy else message.priority)
        library = _library()
        title, body = self._fit_title_and_body(without_markup(message) if renders_markup(self._plugin) else message)
        with _Listening(library) as captured:
            notify_type = "success" if message.resolved else _TYPES.get(message.severity, "info")
            if library.Apprise(self._plugin).notify(
                title=title, body=body, body_format="text", notify_type=notify_type
            ):
                return
            detail = captured.detail(self.url)
        failure = MessageRejected if _REJECTED.search(detail) else Retryable
        raise failure(f"{self._name} did not accept the message{detail}{self._advice}")

    def _set_priority(self, priority: str) -> None:
        """Tell the service how loudly to announce the message, unless the URL does."""
        if priority and self._service in _PRIORITIES and not self._options.get("priority"):
            self._plugin.priority = _PRIORITIES[self._service][priority]
        if self._service == "NotifyTelegram" and "silent" not in self._options["qsd"]:
            self._plugin.silent = priority == "low"
        if priority and self._service == "NotifyDiscord" and "flags" not in self._options["qsd"]:
            is_text = self._options["qsd"].get("format") != "markdown"  # with that, the message itself is an embed
            self._plugin.flags = _DISCORD_SILENT * (priority == "low") | _DISCORD_NO_PREVIEWS * is_text

    def _fit_title_and_body(self, message: Message) -> tuple[str, str]:
        """Return the title and body, shortened to the service's limits."""
        plugin = self._plugin
        if message.priority and not plugin.title_maxlen:  # the service has no title, and this body lacks the title
            message = replace(message, body=f"{message.title}\n{message.body}")
        shared = plugin.overflow_amalgamate_title  # the title counts towards the body's limit
        title = fit(message.title, min(plugin.title_maxlen, plugin.body_maxlen // 4) if shared else plugin.title_maxlen)
        if self._service == _NTFY:
            return title, _body_within(message, _NTFY_BYTES_MAX, lambda text: len(json.dumps(text)))
        if plugin.overflow_mode == "split":
            return title, message.body
        room = plugin.body_maxlen - (self._size(title) + _TITLE_JOINT if shared and title else 0)
        return title, _body_within(message, room, self._size)

    def _size(self, text: str) -> int:
        """The length in UTF-16 units, after Apprise has escaped the text for the service's format."""
        converted: str = _library().conversion.convert_between("text", self._plugin.notify_format, text)
        return len(converted.encode("utf-16-le", "replace")) // 2


def _body_within(message: Message, limit: int, size: Callable[[str], int]) -> str:
    """Shorten the body to the limit. A report loses its links to release notes before it loses a line."""
    is_long_report = message.priority == "low" and size(message.body) > limit
    body = without_links(message.body, message.action) if is_long_report else message.body
    return fit(body, limit, keep=message.action, size=size)


class _Listening(logging.Handler):
    """Captures Apprise's log output, since sending returns only a boolean.

    Apprise uses its own threads, so output from concurrent sends cannot be attributed. It is then discarded, because it
    could contain another target's URL.
    """

    _lock = threading.Lock()
    _present: ClassVar[set[_Listening]] = set()

    def __init__(self, library: Any) -> None:
        super().__init__(logging.WARNING)
        self._logger = logging.getLogger(library.__name__)
        self._said: list[str] = []
        self.alone = True

    def __enter__(self) -> Self:
        with self._lock:
            self._present.add(self)
            if len(self._present) > 1:
                for listener in self._present:
                    listener.alone = False
        self._logger.addHandler(self)
        return self

    def __exit__(self, *_: object) -> None:
        self._logger.removeHandler(self)
        with self._lock:
            self._present.discard(self)

    def emit(self, record: logging.LogRecord) -> None:
        self._said.append(record.getMessage())

    def detail(self, address: str) -> str:
        """Format the captured output as a message suffix, omitting anything that contains part of the URL."""
        if not self.alone:
            return ""
        pieces = [piece for piece in _pieces(address) if len(piece) >= 6]
        kept = [redact(line) for line in self._said if not any(piece.lower() in line.lower() for piece in pieces)]
        if not kept and any("connection error" in line.lower() for line in self._said):
            return ": cannot connect to its host"
        return f": {'; '.join(kept)[:SAID_MAX]}" if kept else ""


def _pieces(address: str) -> list[str]:
    """Split a URL into its components, without the scheme."""
    rest = address.partition("://")[2]
    for mark in "/@:?&=,":
        rest = rest.replace(mark, " ")
    return rest.split()
