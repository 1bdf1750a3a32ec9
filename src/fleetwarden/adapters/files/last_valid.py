"""Copies of the last valid optional files, in the data folder.

They serve where the store cannot: for a file with credentials, which must stay out of the store's backups, and for one
that is too large for it.
"""

from pathlib import Path

import structlog

from fleetwarden._fsync import atomic_write
from fleetwarden.domain.identifiers import digest

FOLDER = "last-valid"
log = structlog.get_logger(__name__)


class LastValidCopies:
    """The copies of one configuration folder's files. Only the plane's user can read them."""

    def __init__(self, data_dir: Path, config_dir: Path) -> None:
        self._folder = data_dir / FOLDER / digest(str(config_dir.absolute()))[-16:]

    def get(self, name: str) -> str | None:
        try:
            return (self._folder / name).read_bytes().decode()
        except OSError, UnicodeDecodeError:
            return None

    def put(self, name: str, text: str | None) -> bool:
        """Replace the copy, or remove it if `text` is None. Returns whether that worked."""
        try:
            if text is None:
                (self._folder / name).unlink(missing_ok=True)
            else:
                self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
                with atomic_write(self._folder / name) as file:
                    file.write(text.encode())
        except OSError as error:
            log.warning("the last valid content cannot be saved", file=name, reason=str(error))
            return False
        return True
