"""Names a full disk as the cause of a failure. SQLite often reports it only as an I/O error, without a path."""

import errno
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from fleetwarden.adapters.disk import disk_space
from fleetwarden.app.settings import Settings
from fleetwarden.domain.errors import FleetError, StoreUnavailable
from fleetwarden.store.urls import sqlite_path

FULL_BYTES = 1 << 20


class DiskFull(StoreUnavailable):
    """The file system of the data folder or of the database has no space left."""


@contextmanager
def naming_a_full_disk(settings: Settings) -> Iterator[None]:
    """Raise DiskFull in place of a failed write, if one of the plane's folders is full."""
    try:
        yield
    except DiskFull:
        raise
    except (FleetError, OSError) as error:
        of_sqlite = isinstance(error, StoreUnavailable) and sqlite_path(settings.store_url) is not None
        if not (of_sqlite or _lacked_space(error)) or (folder := _find_full_folder(settings)) is None:
            raise
        raise DiskFull(f"the disk of {folder} is full", hint="free some space there, and try again") from error


def _lacked_space(error: BaseException | None) -> bool:
    if isinstance(error, OSError):
        return error.errno == errno.ENOSPC
    return error is not None and _lacked_space(error.__cause__)


def _find_full_folder(settings: Settings) -> Path | None:
    database = sqlite_path(settings.store_url)
    for folder in filter(None, (settings.fleet_data_dir, database and database.parent)):
        with suppress(OSError):
            space = disk_space(folder)
            if space.free + space.privileged < FULL_BYTES:
                return folder
    return None
