"""Signed ledger checkpoints, written to a file in the data folder and to the log.

The key is owner-readable and never leaves the data folder. Logging the checkpoints lets them be kept beyond the reach
of someone who tampers with the store. A partial line left by a crash was never acknowledged and is removed before the
next write.
"""

import hashlib
import hmac
import os
from collections.abc import Sequence
from pathlib import Path

import msgspec
import structlog

from fleetwarden.domain.errors import Misconfigured, StoreUnavailable
from fleetwarden.domain.identifiers import Micros, canonical_json
from fleetwarden.domain.ledger import Seal
from fleetwarden.ports.ledger import Checkpoint

log = structlog.get_logger(__name__)
CHECKPOINTS_FILE, KEY_FILE = "ledger-checkpoints.jsonl", "ledger.key"
KEY_BYTES = 32
LINE_BYTES_MAX = 4096
_DECODER = msgspec.json.Decoder(Checkpoint)


class CheckpointFile:
    """Implements `ports.ledger.CheckpointLog` in the data folder.  Nothing is made before the first `write`."""

    def __init__(self, folder: Path) -> None:
        self.file = folder / CHECKPOINTS_FILE
        self.key_file = folder / KEY_FILE
        self._newest: Checkpoint | None = None
        self._looked = False

    def write(self, seal: Seal, at: Micros) -> Checkpoint:
        body = {"at": at, "digest": seal.digest, "number": seal.number}
        signed = hmac.new(self._key(), canonical_json(body), hashlib.sha256).hexdigest()
        checkpoint = Checkpoint(number=seal.number, digest=seal.digest, at=at, signature=f"hmac-sha256:{signed}")
        try:
            self._append(canonical_json(checkpoint) + b"\n")
        except OSError as error:
            raise StoreUnavailable(f"{self.file} cannot be written: {error.strerror}") from error
        self._newest, self._looked = checkpoint, True
        log.info("ledger checkpoint", checkpoint=msgspec.to_builtins(checkpoint))
        return checkpoint

    def newest(self) -> Checkpoint | None:
        if not self._looked:
            self._newest, self._looked = self._read_last_checkpoint(), True
        return self._newest

    def all(self) -> Sequence[Checkpoint]:
        try:
            lines = self.file.read_bytes().splitlines(keepends=True)
        except FileNotFoundError:
            return []
        except OSError as error:
            raise StoreUnavailable(f"{self.file} cannot be read: {error.strerror}") from error
        return [self._decoded(line) for line in lines if line.endswith(b"\n")]

    def set_aside(self, to: Path) -> None:
        """Rename the checkpoint file. Raises StoreUnavailable."""
        try:
            self.file.rename(to)
        except FileNotFoundError:
            pass
        except OSError as error:
            raise StoreUnavailable(f"{self.file} cannot be moved to {to}: {error.strerror}") from error
        self._newest, self._looked = None, True

    def _decoded(self, line: bytes) -> Checkpoint:
        try:
            return _DECODER.decode(line)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise StoreUnavailable(f"{self.file} contains a line that is not a checkpoint: {error}") from error

    def _read_last_checkpoint(self) -> Checkpoint | None:
        try:
            with self.file.open("rb") as opened:
                opened.seek(max(0, os.fstat(opened.fileno()).st_size - LINE_BYTES_MAX))
                lines = opened.read().splitlines(keepends=True)
        except FileNotFoundError:
            return None
        except OSError as error:
            raise StoreUnavailable(f"{self.file} cannot be read: {error.strerror}") from error
        whole = [line for line in lines if line.endswith(b"\n")]
        return self._decoded(whole[-1]) if whole else None

    def _append(self, line: bytes) -> None:
        descriptor = os.open(self.file, os.O_RDWR | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
        try:
            size = os.fstat(descriptor).st_size
            tail = os.pread(descriptor, LINE_BYTES_MAX, max(0, size - LINE_BYTES_MAX))
            if tail and not tail.endswith(b"\n"):
                os.ftruncate(descriptor, size - len(tail) + tail.rfind(b"\n") + 1)
            os.write(descriptor, line)
            os.fsync(descriptor)
        finally:
            os.close(descriptor)

    def _key(self) -> bytes:
        """Load the key, creating it on first use. Raises Misconfigured if it is exposed, empty or unreadable."""
        try:
            self.key_file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            try:
                created = os.open(self.key_file, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
            except FileExistsError:
                return self._read_key_file()
            try:
                fresh = os.urandom(KEY_BYTES).hex().encode()
                os.write(created, fresh + b"\n")
                os.fsync(created)
            finally:
                os.close(created)
        except OSError as error:
            raise Misconfigured(f"{self.key_file} cannot be used: {error.strerror}") from error
        return fresh

    def _read_key_file(self) -> bytes:
        if self.key_file.stat().st_mode & 0o077:
            raise Misconfigured(
                f"{self.key_file} can be read by others: checkpoints signed with it prove nothing",
                hint="chmod 600, or remove it to generate a new key, which cannot verify the old checkpoints",
            )
        found = self.key_file.read_bytes().strip()
        if len(found) < KEY_BYTES:
            raise Misconfigured(f"{self.key_file} contains no key", hint="remove it to generate a new one")
        return found
