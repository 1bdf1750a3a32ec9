"""Delivers notifications through Apprise (chat, email, webhooks and more) or a notifier plugin.

Target URLs are secret: they are read on demand, and logs and errors name only the target. Errors include Apprise's log
output with secrets and URLs removed. Apprise is imported on first use, so it is not needed without `notify.yml`.
"""

from __future__ import annotations

import importlib
import logging
import threading
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, ClassVar, Self

from fleetwarden.domain.errors import Misconfigured, Retryable
from fleetwarden.domain.notifications.parser import Target
from fleetwarden.domain.redaction import redact
from fleetwarden.ports.notices import Message
from fleetwarden.ports.system import Notice, Notifier

__all__ = ["AppriseChannel", "library_problem"]

ADDRESS_BYTES_MAX = 4096
SAID_MAX = 300  # characters of Apprise log output
_TYPES: Mapping[str, str] = {"critical": "failure", "error": "failure", "warning": "warning", "info": "info"}
_LIBRARY = "apprise"


def library_problem() -> str:
    """Why the library cannot be used, or ""."""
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


class AppriseChannel:
    """Implements `ports.notices.Channel`.

    `folder` is the base for `url_file` paths. `plugins` creates a notifier by name or raises Misconfigured.
    """

    def __init__(self, folder: Path, plugins: Callable[[str], Notifier]) -> None:
        self._folder = folder
        self._plugins = plugins
        self._made: dict[str, Notifier] = {}
        self._lock = threading.Lock()

    def send(self, target: Target, message: Message) -> None:
        if target.plugin:
            self._through_plugin(target, message)
            return
        address = self._address(target)
        library = _library()
        with _Listening(library) as captured:
            sender = library.Apprise()
            if not sender.add(address):
                raise Misconfigured(
                    f"the address of {target.name} is not a URL that apprise supports{captured.detail(address)}"
                )
            done = sender.notify(
                title=message.title,
                body=message.body,
                body_format="text",
                notify_type=_TYPES.get(message.severity, "info"),
            )
            if not done:
                raise Retryable(f"{target.name} did not accept the message{captured.detail(address)}")

    def _through_plugin(self, target: Target, message: Message) -> None:
        with self._lock:
            if target.plugin not in self._made:
                self._made[target.plugin] = self._plugins(target.plugin)
            notifier = self._made[target.plugin]
        notice = Notice(
            severity=message.severity, subject=target.name, summary=message.title, detail={"body": message.body}
        )
        if not notifier.notify(notice):
            raise Retryable(f"the notifier {target.plugin} did not accept the message")

    def _address(self, target: Target) -> str:
        """Return the target's URL. Its file is re-read for each message so that it can be rotated."""
        if target.url:
            return target.url
        file = self._folder / target.url_file
        try:
            with file.open("rb") as opened:
                content = opened.read(ADDRESS_BYTES_MAX + 1)
        except OSError as error:
            raise Misconfigured(f"the address of {target.name} cannot be read: {file}: {error.strerror}") from error
        lines = content.decode("utf-8", "replace").strip().splitlines()
        if len(content) > ADDRESS_BYTES_MAX or len(lines) != 1:
            raise Misconfigured(f"the address of {target.name}: {file} must contain exactly one line")
        return lines[0].strip()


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
        return f": {'; '.join(kept)[:SAID_MAX]}" if kept else ""


def _pieces(address: str) -> list[str]:
    """Split a URL into its components, without the scheme."""
    rest = address.partition("://")[2]
    for mark in "/@:?&=,":
        rest = rest.replace(mark, " ")
    return rest.split()
