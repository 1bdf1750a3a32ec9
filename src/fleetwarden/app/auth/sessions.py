"""Browser sessions. They are stored, so they survive a restart and work on every plane.

Only digests of the session id and the token are stored. The token is looked up on every request, so its revocation or
expiry ends its sessions immediately.
"""

import hashlib
import hmac

from msgspec.structs import replace

from fleetwarden.app.auth.identity import new_secret, secret_digest
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.records import Record
from fleetwarden.ports.console import ConsoleSession, Flash
from fleetwarden.ports.stores import Store, Tx

SESSIONS_MAX = 1000
LIFETIME_S = 30 * 86_400  # longer than an on-call rotation, so that a page at night needs no token
FLASH_S = 20
FLASH_CHARACTERS_MAX = 4000


class Session(Record):
    """An active session. `form_secret` is its CSRF token, which is derived from its id and never stored."""

    stored: ConsoleSession
    form_secret: str
    flash: Flash | None

    def sent_form(self, form_secret: str) -> bool:
        """Whether a form with this secret came from one of our pages for this session."""
        return hmac.compare_digest(self.form_secret.encode(), form_secret.encode())


class Sessions:
    """The sessions of one fleet. Each method raises StoreUnavailable."""

    def __init__(self, store: Store, fleet_id: str) -> None:
        self._store = store
        # The planes of a fleet share a cookie. Other fleets on the same host do not overwrite it.
        self.cookie_name = f"fleetwarden_{hashlib.sha256(fleet_id.encode()).hexdigest()[:8]}"

    def open(self, token_digest: str, lifetime_s: int | None = None) -> str:
        """Create a session for a token's digest or a sign-in's key and return its id. Evicts the oldest at the cap."""
        session_id = new_secret()

        def add(tx: Tx) -> None:
            ends_at = tx.now() + (lifetime_s or LIFETIME_S) * SECOND
            session = ConsoleSession(digest=secret_digest(session_id), token_digest=token_digest, ends_at=ends_at)
            tx.console_sessions.add(session, keep=SESSIONS_MAX)

        self._store.transact("session_open", add)
        return session_id

    def find(self, session_id: str) -> Session | None:
        """Return the session with this id, or None if it is unknown or has ended."""
        now, stored = self._store.read(lambda tx: (tx.now(), tx.console_sessions.get(secret_digest(session_id))))
        if stored is None or stored.ends_at <= now:
            return None
        return Session(
            stored=stored,
            form_secret=hmac.new(session_id.encode(), b"form", hashlib.sha256).hexdigest(),
            flash=stored.flash if stored.flash is not None and now < stored.flash.until else None,
        )

    def end(self, session: Session) -> None:
        self._store.transact("session_end", lambda tx: tx.console_sessions.delete(session.stored.digest))

    def flash(self, session: Session, text: str, *, good: bool, page: str = "/") -> None:
        """Keep the result of a form for the page at that path, which another plane may serve."""

        def update(tx: Tx) -> None:
            flash = Flash(text=text[:FLASH_CHARACTERS_MAX], good=good, until=tx.now() + FLASH_S * SECOND, page=page)
            tx.console_sessions.update(replace(session.stored, flash=flash))

        self._store.transact("session_flash", update)
