"""Salted digests of the secrets that a service's processes were started with.

A log outlives both an edit of a password and the plane. The digests let the next plane recognise an earlier password in
that log, although nothing stores its text.
"""

import hashlib
import os
from collections.abc import Collection, Iterable, Iterator
from functools import cache, partial
from pathlib import Path
from threading import Lock
from typing import NamedTuple

import msgspec
import structlog

from fleetwarden._fsync import atomic_write
from fleetwarden.domain.secrets.search import exact_forms

log = structlog.get_logger(__name__)
EARLIER_MAX = 2048  # digests of one service, besides those of its last start
_HINT_CHARS = 4


class _Digest(NamedTuple):
    hint: int  # one byte of the digest of its first characters, which spares most comparisons
    length: int
    value: bytes


class _File(msgspec.Struct, frozen=True):
    salt: bytes
    digests: tuple[_Digest, ...] = ()  # the newest first


class SecretDigests:
    """One file for each service in `folder`. A failure is logged, and never prevents a start or a capture."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._lock = Lock()

    def add(self, service: str, secrets: Collection[str]) -> None:
        with self._lock:
            stored = self._read(service)
            current = _digests(stored.salt, secrets)
            if current.issubset(stored.digests):
                return
            earlier = [each for each in stored.digests if each not in current][:EARLIER_MAX]
            try:
                self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
                with atomic_write(self._path(service)) as file:
                    file.write(msgspec.json.encode(_File(stored.salt, (*sorted(current), *earlier))))
            except OSError as error:
                log.warning("digests of secrets not stored", service=service, error=str(error))

    def found_in(self, service: str, lines: Iterable[str], known: Collection[str]) -> set[str]:
        """Return the earlier secrets that occur in these lines, except the `known` secrets."""
        stored = self._read(service)
        wanted = set(stored.digests) - _digests(stored.salt, known)
        return set(_find_secrets_by_digest(stored.salt, wanted, set(lines))) if wanted else set()

    def _read(self, service: str) -> _File:
        try:
            return msgspec.json.decode(self._path(service).read_bytes(), type=_File)
        except FileNotFoundError:
            pass
        except (OSError, msgspec.DecodeError) as error:
            log.warning("digests of secrets not read", service=service, error=str(error))
        return _File(os.urandom(16))

    def _path(self, service: str) -> Path:
        return self._folder / f"{service}.json"


def _digests(salt: bytes, secrets: Iterable[str]) -> set[_Digest]:
    forms = (form for secret in secrets for form in exact_forms(secret))
    return {_Digest(_hint(salt, form[:_HINT_CHARS]), len(form), _digest(salt, form)) for form in forms}


def _find_secrets_by_digest(salt: bytes, wanted: Collection[_Digest], lines: Iterable[str]) -> Iterator[str]:
    lengths: dict[int, set[int]] = {}
    for each in wanted:
        lengths.setdefault(each.hint, set()).add(each.length)
    hint_of = cache(partial(_hint, salt))
    for line in lines:
        for start in range(len(line)):
            hint = hint_of(line[start : start + _HINT_CHARS])
            for length in lengths.get(hint, ()):
                text = line[start : start + length]
                if len(text) == length and _Digest(hint, length, _digest(salt, text)) in wanted:
                    yield text


def _hint(salt: bytes, beginning: str) -> int:
    return _digest(salt, beginning)[0]


def _digest(salt: bytes, text: str) -> bytes:
    return hashlib.blake2b(salt + text.encode(errors="replace"), digest_size=8).digest()
