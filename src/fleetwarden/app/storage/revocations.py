"""Carries the revocations of tokens across a restore, which would otherwise make them valid again.

The data folder keeps a record of every token. A restored token that neither this record nor the replaced store knows
may have been revoked, so it is suspended.
"""

import contextlib
from collections.abc import Mapping
from threading import Lock

import msgspec
import structlog

from fleetwarden._fsync import atomic_write
from fleetwarden.app.auth.identity import secret_digest
from fleetwarden.app.auth.rotation import OLD
from fleetwarden.app.auth.suspension import suspend, suspended
from fleetwarden.app.settings import Settings
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.records import Record
from fleetwarden.ports.stores import Store, Tx
lazy from fleetwarden.app.storage.data_dir import forget_token, kept_token

log = structlog.get_logger(__name__)
FILE = "tokens.json"
_LOCK = Lock()  # requests update the record concurrently


class Fate(Record):
    """What has become of a token. `valid_until` is the end of a rotation's overlap."""

    revoked: bool = False
    valid_until: Micros | None = None


class Restored(Record):
    """The names of the restored tokens that were revoked again, and of those that were suspended."""

    revoked: tuple[str, ...] = ()
    suspended: tuple[str, ...] = ()


def fates_in(tx: Tx) -> dict[str, Fate]:
    """Return the fate of each token, by the digest of its secret.

    A token that is still suspended is left out, because the store knows nothing certain about it.
    """
    unconfirmed = suspended(tx)
    return {
        token.secret_digest: Fate(
            revoked=token.revoked_at is not None, valid_until=token.expires_at if token.name.endswith(OLD) else None
        )
        for token in tx.tokens.all()
        if token.revoked_at is not None or token.secret_digest not in unconfirmed
    }


def merged(first: Mapping[str, Fate], second: Mapping[str, Fate]) -> dict[str, Fate]:
    """Merge two sets of token fates. Where they differ, the earlier end of a token applies."""
    both = {**first, **second}
    for digest in first.keys() & second.keys():
        fates = (first[digest], second[digest])
        ends = [each.valid_until for each in fates if each.valid_until is not None]
        both[digest] = Fate(revoked=any(each.revoked for each in fates), valid_until=min(ends, default=None))
    return both


def apply_fates(tx: Tx, fates: Mapping[str, Fate]) -> Restored:
    """End or suspend the valid tokens of a store that has just been restored."""
    valid = [token for token in tx.tokens.all() if tx.tokens.by_digest(token.secret_digest) is not None]
    unknown = [token for token in valid if token.secret_digest not in fates]
    suspend(tx, [token.secret_digest for token in unknown])
    revoked = []
    for token in valid:
        fate = fates.get(token.secret_digest, Fate())
        if fate.revoked or (fate.valid_until is not None and fate.valid_until <= tx.now()):
            revoked.append(tx.tokens.revoke(token.name).name)
        elif fate.valid_until is not None:
            tx.tokens.retire(token.name, as_name=token.name, until=fate.valid_until)
    restored = Restored(revoked=tuple(revoked), suspended=tuple(token.name for token in unknown))
    for names, what in ((restored.revoked, "revoked again"), (restored.suspended, "suspended until confirmed")):
        if names:
            summary = f"after the restore, these tokens are {what}: {', '.join(names)}"
            tx.journal.write(topic="token", actor="plane", subject="store", severity="warning", summary=summary)
    return restored


class TokenRecord:
    """The record in the data folder. It has digests, and no secrets."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._file = settings.fleet_data_dir / FILE

    def read(self) -> dict[str, Fate]:
        """Read the recorded token fates. A missing or damaged file gives {}, so that a restore suspends the tokens."""
        with contextlib.suppress(OSError, msgspec.DecodeError):
            return msgspec.json.decode(self._file.read_bytes(), type=dict[str, Fate])
        return {}

    def update(self, store: Store) -> None:
        """Add what the store knows. A failure is logged, and the next update makes up for it."""
        try:
            with _LOCK:
                before = self.read()
                if (after := merged(before, store.read(fates_in))) != before:
                    with atomic_write(self._file, concurrent=True) as file:
                        file.write(msgspec.json.encode(after))
        except (OSError, FleetError) as error:
            log.warning("tokens not recorded", file=str(self._file), error=str(error))

    def forget_unusable_secret(self, fates: Mapping[str, Fate]) -> None:
        """Delete `admin.token` after a restore unless its secret is known to be valid. The next start makes another."""
        if (kept := kept_token(self._settings)) is not None and fates.get(secret_digest(kept)) != Fate():
            forget_token(self._settings)
