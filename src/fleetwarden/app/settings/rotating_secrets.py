"""Secret files that a running plane re-reads, so that rotation needs no restart.

An unreadable file is reported by name, never by content, and the last valid secret stays in use.
"""

from collections.abc import Callable
from pathlib import Path

import structlog

from fleetwarden._secret_files import read_secret
from fleetwarden.domain.errors import FleetError

log = structlog.get_logger(__name__)


class StoreAddress:
    """Re-reads the store URL for each new connection, accepting it only if it names the same database.

    `first` is the URL at startup. `normal` normalises a URL, and `place` returns its database without the password.
    """

    def __init__(self, file: Path, first: str, *, normal: Callable[[str], str], place: Callable[[str], str]) -> None:
        self._file = file
        self._known = first
        self._normal = normal
        self._place = place

    def __call__(self) -> str:
        try:
            fresh = self._normal(read_secret(self._file))
            same = self._place(fresh) == self._place(self._known)
        except (ValueError, FleetError) as error:
            log.warning("the store's address cannot be read again, the last one is used", reason=str(error))
            return self._known
        if not same:
            log.error(
                "the store's address names another database now: restart the plane for that", file=str(self._file)
            )
            return self._known
        self._known = fresh
        return fresh


class AdminTokenFile:
    """Watches the admin token file. `apply` activates a secret, and `first` is the current one."""

    def __init__(self, file: Path, first: str, apply: Callable[[str], object]) -> None:
        self._file = file
        self._known = first
        self._apply = apply
        self._reported = ""

    def refresh(self) -> bool:
        """Apply the secret if it changed, and return whether it did. If `apply` raises, the next call retries."""
        try:
            fresh = read_secret(self._file)
        except ValueError as error:
            if str(error) != self._reported:
                log.warning("the admin token cannot be read again, the last one stays valid", reason=str(error))
            self._reported = str(error)
            return False
        self._reported = ""
        if fresh == self._known:
            return False
        self._apply(fresh)
        self._known = fresh
        log.info("the admin token was exchanged", file=str(self._file))
        return True
