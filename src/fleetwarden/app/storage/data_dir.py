"""The data folder: discovery of the running plane, and the admin token file.

The kernel lock, not a file's existence, shows whether a plane is running. The folder is created with mode 0700, and
secrets are written atomically with mode 0600.
"""

import contextlib
import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from urllib.parse import urlsplit

from fleetwarden._fsync import atomic_write
from fleetwarden._ready import ADDRESS_FILE
from fleetwarden.adapters.system import SystemClock
from fleetwarden.app.settings import Settings
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.records import Record
from fleetwarden.ports.system import Clock
from fleetwarden.store.sqlite.lock import Ownership, lock_holder
from fleetwarden.store.urls import sqlite_path
lazy from fleetwarden.adapters.files.checkpoints import KEY_FILE

TOKEN_FILE = "admin.token"  # noqa: S105  a file's name
TOKEN_BYTES_MAX = 4096


class RunningPlane(Record):
    """The process that holds the data folder.

    `url` is empty while a plane starts or if the holder is a command. `config` is its configuration folder, if
    recorded.
    """

    pid: int
    url: str
    host: str
    since: Micros
    config: str = ""


def system_clock() -> Clock:
    """This machine's clock, for commands that wait."""
    return SystemClock()


def database_file(settings: Settings) -> Path | None:
    """The SQLite file of these settings; None where the store is a server."""
    return sqlite_path(settings.store_url)


def _lock_of(settings: Settings) -> Path:
    """Return the path to lock: the SQLite file, or else a name in the data folder."""
    return database_file(settings) or settings.fleet_data_dir / "plane"


def running_plane(settings: Settings) -> RunningPlane | None:
    """Return the current holder of the data folder's lock, or None. Takes no lock. Raises Misconfigured."""
    holder = lock_holder(_lock_of(settings))
    if holder is None or not holder.held:
        return None
    return RunningPlane(pid=holder.pid, url=holder.url, host=holder.host, since=holder.since, config=holder.config)


def refuse_another_folder(settings: Settings, running: RunningPlane) -> None:
    """Raise Misconfigured if the running plane uses a different configuration folder.

    This applies only to the default data folder, which all configuration folders share.
    """
    sources = settings.sources
    if "FLEET_DATA_DIR" in sources or (database_file(settings) is not None and "FLEET_STORE_URL" in sources):
        return
    if running.config and Path(running.config) != settings.config_dir.resolve():
        raise Misconfigured(
            f"the plane that holds {settings.fleet_data_dir} runs the folder {running.config}, "
            f"not {settings.config_dir}",
            hint=f"set this folder's FLEET_DATA_DIR, in {settings.config_dir / '.env'} or in the environment; or "
            f"select that plane: --config {running.config}",
        )


class Announcement:
    """Publishes a plane's URL in the data folder, for commands to find.

    SQLite uses the store's lock file. With a database server, a separate lock is taken. `taken` is false if another
    plane holds it, and commands then keep finding that plane.
    """

    def __init__(self, settings: Settings, store: object, clock: Clock) -> None:
        self._config, self._address = str(settings.config_dir.resolve()), settings.fleet_data_dir / ADDRESS_FILE
        self._announce: Callable[[str, str], None] | None = getattr(store, "announce", None)
        self._ownership: Ownership | None = None
        if self._announce is not None:
            return
        try:
            self._ownership = Ownership(_lock_of(settings), clock.now())
        except Misconfigured:
            if running_plane(settings) is None:
                raise
        else:
            self._announce = self._ownership.announce

    @property
    def taken(self) -> bool:
        return self._announce is not None

    def announce(self, url: str) -> None:
        if self._announce is not None:
            self._announce(url, self._config)
            with contextlib.suppress(Misconfigured):  # as on a full disk
                write_secret(self._address, url)

    def release(self) -> None:
        """Release the separate lock, if any. The store releases its own."""
        if self._ownership is not None:
            self._ownership.release()
            self._ownership = None


def prepare_data_folder(settings: Settings) -> Path:
    """Make the data folder, readable by its owner only; an existing one keeps its mode.  Raises Misconfigured."""
    folder = settings.fleet_data_dir
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise Misconfigured(
            f"the data folder {folder} cannot be created: {error.strerror}", hint="set FLEET_DATA_DIR to another folder"
        ) from error
    if not os.access(folder, os.W_OK | os.X_OK):
        raise Misconfigured(f"the data folder {folder} is not writable", hint="set FLEET_DATA_DIR to another folder")
    if not settings.config_dir.resolve().is_relative_to(folder.resolve()):  # the configuration belongs in git
        with contextlib.suppress(OSError), (folder / ".gitignore").open("x") as ignore:
            ignore.write("*\n")  # keeps the admin token and the ledger key out of `git add .`
    return folder


def keep_self_signed(settings: Settings, clock: Clock) -> str:
    """Make or renew the self-signed certificate, if one is wanted, and return its fingerprint."""
    if not settings.fleet_http_tls_self_signed:
        return ""
    hosts = filter(None, (urlsplit(settings.fleet_public_url or "").hostname, "localhost", "127.0.0.1"))
    program = sys.executable, "-P", "-m", "fleetwarden.adapters.files.certificate"
    command = [*program, str(settings.certificate_file), str(clock.now()), *hosts]
    done = subprocess.run(command, input="", capture_output=True, text=True, check=False)  # noqa: S603 -- our own
    if done.returncode:
        reason = done.stderr.strip().rpartition("\n")[2] or f"exit code {done.returncode}"
        raise Misconfigured(f"the self-signed certificate cannot be made: {reason}")
    return done.stdout


def ledger_key_file(settings: Settings) -> Path:
    """Return the path of the ledger's checkpoint signing key."""
    return settings.fleet_data_dir / KEY_FILE


def token_file(settings: Settings) -> Path:
    return settings.fleet_data_dir / TOKEN_FILE


def kept_token(settings: Settings) -> str | None:
    """Read the admin token from the data folder, or return None. Raises Misconfigured if it is unreadable."""
    file = token_file(settings)
    try:
        with file.open("rb") as opened:
            content = opened.read(TOKEN_BYTES_MAX)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise Misconfigured(
            f"{file} cannot be read: {error.strerror}", hint="run as the plane's user, or give --token"
        ) from error
    return content.decode("ascii", errors="replace").strip() or None


def keep_token(settings: Settings, secret: str) -> Path:
    """Write the admin token, atomically and 0600.  Raises Misconfigured."""
    return write_secret(token_file(settings), secret)


def write_secret(file: Path, secret: str) -> Path:
    """Atomically replace `file` with a one-line secret, mode 0600. Raises Misconfigured."""
    try:
        with atomic_write(file, concurrent=True) as output:
            output.write(f"{secret}\n".encode())
    except OSError as error:
        raise Misconfigured(f"{file} cannot be written: {error.strerror}") from error
    return file


def forget_token(settings: Settings) -> None:
    """Delete the admin token file if it exists."""
    token_file(settings).unlink(missing_ok=True)
