"""Column encoding and decoding.

An oversized value is never truncated: it aborts the transaction with an error naming the field and limit. Rows are
type-checked on read and an invalid one raises, because an unreadable rule must not look like an absent rule.
"""

from collections.abc import Callable
from functools import wraps
from typing import Any

import msgspec

from fleetwarden.domain.errors import Refused, StoreUnavailable
from fleetwarden.domain.identifiers import canonical_json
from fleetwarden.domain.reasons import Reason
from fleetwarden.store.sql.statements import Row

TEXT_BYTES_MAX = 4 * 1024  # names, rules, reasons
PROSE_BYTES_MAX = 64 * 1024  # fields that may quote program output: details, errors, notes, notices
JSON_BYTES_MAX = 256 * 1024

_DECODE_ANY = msgspec.json.Decoder()
_REASON = msgspec.json.Decoder(Reason)


def text(field: str, value: str, limit: int = TEXT_BYTES_MAX) -> str:
    """Validate a text value. Raises Refused if it is too long or contains unstorable characters."""
    try:
        size = len(value) if value.isascii() else len(value.encode())
    except UnicodeEncodeError as error:
        raise Refused(f"{field} is not Unicode text: {error}", code="unstorable") from error
    if size > limit:
        raise Refused(f"{field} is {size} bytes long, its limit is {limit}", code="too_large")
    if "\0" in value:
        raise Refused(f"{field} contains a NUL character, which cannot be stored", code="unstorable")
    return value


def prose(field: str, value: str) -> str:
    """Validate text that may quote program output, with a larger limit."""
    return text(field, value, PROSE_BYTES_MAX)


def document(field: str, value: Any) -> str:
    """Encode `value` as canonical JSON text. Raise Refused if it is too large or cannot be encoded."""
    try:
        body = canonical_json(value)
    except (TypeError, ValueError, OverflowError, RecursionError) as error:
        raise Refused(f"{field} cannot be written as JSON: {error}", code="unstorable") from error
    if len(body) > JSON_BYTES_MAX:
        raise Refused(f"{field} is {len(body)} bytes of JSON, its limit is {JSON_BYTES_MAX}", code="too_large")
    return body.decode()


def reason_or_null(field: str, reason: Reason | None) -> str | None:
    """Encode an optional reason."""
    return None if reason is None else document(field, reason)


def reason_in(stored: str | None) -> Reason | None:
    """Decode an optional reason."""
    return None if stored is None else _REASON.decode(stored)


def plain_json(stored: str) -> Any:
    """Stored JSON as plain values."""
    return _DECODE_ANY.decode(stored)


def reading[R](what: str) -> Callable[[Callable[[Row], R]], Callable[[Row], R]]:
    """Decorate a row decoder so that an invalid row raises StoreUnavailable."""

    def decorate(build: Callable[[Row], R]) -> Callable[[Row], R]:
        @wraps(build)
        def checked(row: Row) -> R:
            try:
                return build(row)
            except (msgspec.MsgspecError, ValueError, TypeError) as error:
                raise StoreUnavailable(
                    f"{what} {row[0]} in the database cannot be read: {error}",
                    hint="it was changed by something else, or is damaged; restore it from a backup",
                ) from error

        return checked

    return decorate
