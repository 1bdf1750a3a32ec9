"""Structured logging to a JSON Lines file in the data folder, never to the terminal.

The file is rotated by size and readable only by its owner. Secret-like fields, tokens and URL passwords are masked,
including in other libraries' logs. Repeated warnings and errors are rate-limited, and so is the one line on stderr
that reports an unwritable file.
"""

import logging
import os
import re
import sys
import warnings
from collections import Counter
from collections.abc import Mapping, MutableMapping
from contextlib import suppress
from logging.handlers import RotatingFileHandler
from pathlib import Path
from typing import Any

import structlog

from fleetwarden.app.settings import Settings
from fleetwarden.domain.errors import Misconfigured

LOG_FILE = "plane.log"
BYTES_MAX = 10 * 1024 * 1024
KEPT = 5
WINDOW_S = 60.0
REPEATS_MAX = 3  # of one warning or error in a window
DISTINCT_MAX = 1_000  # in a window; further lines count as repeats if only their values differ
MASK = "***"
_SECRET_KEY = re.compile(r"secret|password|passwd|authorization|cookie|(?:^|_)tokens?$", re.IGNORECASE)
_TOKEN = re.compile(r"fw_[A-Za-z0-9_-]{8,}")
_JWT = re.compile(r"(?<![\w-])eyJ[\w-]{8,}\.[\w-]+\.[\w-]*")
_BEARER = re.compile(r"(?i)\b(bearer|basic)\s+[A-Za-z0-9._~+/=-]{8,}")
_IN_ADDRESS = re.compile(r"(?P<scheme>[a-z][a-z0-9+.-]*://)(?P<user>[^\s/@:]*):(?P<password>[^\s/@]+)@", re.IGNORECASE)
_DEPTH_MAX = 6
_COLOURED = frozenset({"color_message"})  # uvicorn's coloured copy of a message


class _OwnersFile(RotatingFileHandler):
    """A rotating log file created with mode 0600, which drops and counts excess repeats."""

    def __init__(self, path: Path) -> None:
        super().__init__(path, mode="a", maxBytes=BYTES_MAX, backupCount=KEPT, encoding="utf-8")
        self._window_start = 0.0
        self._counts: Counter[tuple[str, str]] = Counter()
        self._failure_reported = False

    def emit(self, record: logging.LogRecord) -> None:
        if abs(record.created - self._window_start) >= WINDOW_S:
            self._start_window(record.created)
        if record.levelno >= logging.WARNING:
            fields = record.msg if isinstance(record.msg, dict) else {"event": record.msg, "args": record.args}
            key = str(fields.get("event")), repr(({**fields, "at": ""}, record.exc_info and record.exc_info[1]))
            if key not in self._counts and len(self._counts) >= DISTINCT_MAX:
                key = key[0], ""
            self._counts[key] += 1
            if self._counts[key] > REPEATS_MAX:
                return
        super().emit(record)

    def _start_window(self, now: float) -> None:
        dropped: Counter[str] = Counter()
        for (event, _), count in self._counts.items():
            dropped[event] += max(0, count - REPEATS_MAX)
        self._window_start, self._counts, self._failure_reported = now, Counter(), False
        if counts := dict(+dropped):
            summary = {"name": __name__, "levelname": "WARNING", "msg": "repeated lines dropped", "counts": counts}
            super().emit(logging.makeLogRecord(summary))

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802 - the name is logging's
        """Report an unwritable log file once. The default prints a traceback for every refused line."""
        if not isinstance(error := sys.exception(), OSError):
            super().handleError(record)
        elif not self._failure_reported:
            self._failure_reported = True
            with suppress(OSError):
                sys.stderr.write(f"the log file {self.baseFilename} cannot be written: {error.strerror}\n")

    def _open(self) -> Any:
        descriptor = os.open(self.baseFilename, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
        return os.fdopen(descriptor, self.mode, encoding=self.encoding, errors=self.errors)


def start_logging(settings: Settings) -> Path:
    """Send the logs of this process to the data folder, from the level of the settings up; returns the file.

    Raises Misconfigured if the file cannot be opened.
    """
    path = settings.fleet_data_dir / LOG_FILE
    shared: list[Any] = [
        structlog.contextvars.merge_contextvars,
        structlog.stdlib.add_log_level,
        structlog.stdlib.add_logger_name,
        structlog.processors.TimeStamper(fmt="iso", utc=True, key="at"),
        structlog.processors.format_exc_info,
    ]
    try:
        handler = _OwnersFile(path)
    except OSError as error:
        raise Misconfigured(f"the log file {path} cannot be opened: {error.strerror}") from error
    handler.setFormatter(
        structlog.stdlib.ProcessorFormatter(
            foreign_pre_chain=[*shared, structlog.stdlib.ExtraAdder()],
            processors=[
                structlog.stdlib.ProcessorFormatter.remove_processors_meta,
                _mask,
                structlog.processors.JSONRenderer(default=str, ensure_ascii=False),
            ],
        )
    )
    root = logging.getLogger()
    stop_logging()
    root.addHandler(handler)
    root.setLevel(settings.fleet_log_level.upper())
    logging.getLogger("httpx2").setLevel(logging.WARNING)  # it logs every URL, and some are secrets
    logging.captureWarnings(True)
    structlog.configure(
        processors=[
            structlog.stdlib.filter_by_level,
            *shared,
            structlog.stdlib.PositionalArgumentsFormatter(),
            structlog.stdlib.ProcessorFormatter.wrap_for_formatter,
        ],
        logger_factory=structlog.stdlib.LoggerFactory(),
        wrapper_class=structlog.stdlib.BoundLogger,
        cache_logger_on_first_use=False,  # loggers are made at import, before the settings are known
    )
    warnings.simplefilter("default")
    return path


def stop_logging() -> None:
    """Close the file."""
    root = logging.getLogger()
    for handler in [candidate for candidate in root.handlers if isinstance(candidate, _OwnersFile)]:
        root.removeHandler(handler)
        with suppress(OSError):  # the disk is full
            handler.close()


def _mask(_: Any, __: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
    return {key: masked(key, value) for key, value in event.items() if key not in _COLOURED}


def masked(key: str, value: Any, depth: int = 0) -> Any:
    """Mask secrets in a log value, recursively up to a depth limit."""
    if _SECRET_KEY.search(key) and value not in (None, "", True, False):
        return MASK
    if isinstance(value, bytes):
        value = value.decode("utf-8", errors="replace")
    if isinstance(value, str):
        return _clean(value)
    if depth >= _DEPTH_MAX:
        return _clean(str(value))
    if isinstance(value, Mapping):
        return {str(name): masked(str(name), item, depth + 1) for name, item in value.items()}
    if isinstance(value, (list, tuple, set, frozenset)):
        return [masked("", item, depth + 1) for item in value]
    if value is None or isinstance(value, (bool, int, float)):
        return value
    return _clean(str(value))


def _clean(text: str) -> str:
    text = _TOKEN.sub(f"fw_{MASK}", _JWT.sub(MASK, text))
    text = _BEARER.sub(rf"\1 {MASK}", text)
    return _IN_ADDRESS.sub(rf"\g<scheme>\g<user>:{MASK}@", text)
