"""The console's stored state: browser sessions and chart samples. Neither is part of the ledger."""

from collections.abc import Mapping, Sequence
from typing import Protocol

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.records import Record

type Sample = tuple[float, float | None]  # seconds since the epoch, and the value from then on; None is a gap


class Flash(Record):
    """The result of a session's last form, shown until `until` on the page that the form led to."""

    text: str
    good: bool
    until: Micros
    page: str = "/"


class SignIn(Record):
    """An account at the identity provider, and its mapped groups as of `confirmed_at`.

    `refresh_token` is encrypted, or "" if none was issued. No other recheck may start before `claimed_until`.
    `groups_in_userinfo` says that userinfo has listed the account's groups.
    """

    issuer: str
    client_id: str
    subject: str
    login: str
    groups: tuple[str, ...]
    confirmed_at: Micros
    refresh_token: str = ""
    claimed_until: Micros = 0
    recheck_failed: bool = False
    groups_in_userinfo: bool = False


class ConsoleSession(Record):
    """A browser session. `digest` is that of its id.

    A sign-in has an entry of its own, since votes depend on it after its session has ended. That entry's `digest` is a
    key that matches no id, and is the session's `token_digest`.
    """

    digest: str
    token_digest: str
    ends_at: Micros
    flash: Flash | None = None
    sign_in: SignIn | None = None


class ConsoleSessions(Protocol):
    def add(self, session: ConsoleSession, *, keep: int) -> None:
        """Store a session. Delete those that have ended, and the oldest beyond `keep`."""

    def get(self, digest: str) -> ConsoleSession | None:
        """The session, even if it has ended."""

    def active(self) -> Sequence[ConsoleSession]:
        """The sessions that have not ended."""

    def update(self, session: ConsoleSession) -> None:
        """Replace a session, unless it was deleted."""

    def delete(self, digest: str) -> None: ...


class ChartSegment(Record):
    """Samples of one service by series, oldest first."""

    service: str
    starts_at: Micros
    series: Mapping[str, Sequence[Sample]]


class ChartSegments(Protocol):
    """Segments are only added and deleted, so planes never overwrite each other."""

    def add(self, segment: ChartSegment) -> None:
        """Store a segment, unless its service has one with the same start."""

    def of(self, service: str, since: Micros) -> Sequence[ChartSegment]:
        """The segments that start at `since` or later, oldest first."""

    def prune(self, before: Micros) -> int:
        """Delete the segments that start earlier, and return their number."""
