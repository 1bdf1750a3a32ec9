"""In-memory browser sessions, limited in number and lifetime and lost on restart.

Only digests of the session id and token are kept. The token is looked up on every request, so revocation or expiry ends
its sessions immediately.
"""

from __future__ import annotations

import hmac
from collections.abc import Callable
from dataclasses import dataclass
from threading import Lock

from fleetwarden.app.auth.identity import new_secret, secret_digest
from fleetwarden.ports.system import Clock

__all__ = ["Message", "Session", "Sessions"]

SESSIONS_MAX = 1000
LIFETIME_S = 12 * 3600.0
MESSAGE_S = 20.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Message:
    """A flash message with the result of the last form. `until` is monotonic time."""

    text: str
    good: bool
    until: float


@dataclass(slots=True, kw_only=True)
class Session:
    """A browser session. `form_secret` is its CSRF token."""

    token_digest: str
    form_secret: str
    ends_at: float  # on the clock's monotonic scale
    message: Message | None = None

    def sent_form(self, form_secret: str) -> bool:
        """Whether a form with this secret came from one of our pages for this session."""
        return hmac.compare_digest(self.form_secret.encode(), form_secret.encode())


class Sessions:
    """All sessions of one plane.  Safe to call from several threads.  `new_id` makes unguessable ids."""

    def __init__(self, clock: Clock, new_id: Callable[[], str] = new_secret) -> None:
        self._clock = clock
        self._new_id = new_id
        self._lock = Lock()
        self._open: dict[str, Session] = {}

    def open(self, token_digest: str) -> str:
        """Create a session and return its id, evicting the oldest at the limit."""
        session_id = self._new_id()
        session = Session(
            token_digest=token_digest, form_secret=self._new_id(), ends_at=self._clock.monotonic() + LIFETIME_S
        )
        with self._lock:
            self._drop_ended()
            while len(self._open) >= SESSIONS_MAX:
                del self._open[next(iter(self._open))]
            self._open[secret_digest(session_id)] = session
        return session_id

    def find(self, session_id: str) -> Session | None:
        """The session of that id, unless it has ended."""
        with self._lock:
            found = self._open.get(secret_digest(session_id))
            return found if found is not None and self._clock.monotonic() < found.ends_at else None

    def end(self, session_id: str) -> None:
        """End a session if it exists."""
        with self._lock:
            self._open.pop(secret_digest(session_id), None)

    def flash(self, session: Session, text: str, *, good: bool) -> None:
        """Set the session's flash message."""
        session.message = Message(text=text, good=good, until=self._clock.monotonic() + MESSAGE_S)

    def message_of(self, session: Session) -> Message | None:
        """Return the flash message unless it has expired."""
        message = session.message
        return message if message is not None and self._clock.monotonic() < message.until else None

    def _drop_ended(self) -> None:
        now = self._clock.monotonic()
        for key in [key for key, session in self._open.items() if session.ends_at <= now]:
            del self._open[key]
