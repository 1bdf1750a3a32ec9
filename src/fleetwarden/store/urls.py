"""The forms of a store's URL."""

from pathlib import Path

from fleetwarden.domain.errors import Misconfigured

_POSTGRESQL = ("postgresql://", "postgres://")
_SQLITE = "sqlite:///"
_FORMS = "sqlite:///relative/path, sqlite:////absolute/path, a plain path, or postgresql://user@host/database"


def sqlite_path(url: str) -> Path | None:
    """The database file that `url` (or a plain path) names, or None if it names a PostgreSQL database.

    Raises Misconfigured for anything else.
    """
    if url.startswith(_POSTGRESQL):
        return None
    text = url.removeprefix(_SQLITE) if url.startswith(_SQLITE) else url
    if not text or "://" in text or text.startswith(("sqlite:", ":memory:")) or "?" in text or "\0" in text:
        raise Misconfigured(f"{url!r} names no store", hint=_FORMS)
    return Path(text)
