"""Webhook signature verification: HMAC-SHA-256 over the raw body.

Two keys can be valid at once, for rotation. Key files are read for every request, and an empty or unreadable one
matches nothing. All keys are always tried, and none appears in a message.
"""

import hashlib
import hmac
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from fleetwarden._secret_files import read_key
from fleetwarden.domain.events.parser import EventSource
from fleetwarden.domain.identifiers import SECOND, Micros

AGE_MAX: Final[Micros] = 300 * SECOND  # maximum skew of a signed timestamp
_SIGNATURE_MAX = 256


def signature_problem(
    source: EventSource, folder: Path, headers: Mapping[str, str], body: bytes, now: Micros
) -> str | None:
    """Return why the signature or its timestamp is invalid, or None. Header names are lower-case."""
    given = headers.get(source.signature_header.lower(), "").strip()
    if not given:
        return f"{source.signature_header} is missing"
    if len(given) > _SIGNATURE_MAX:
        return f"{source.signature_header} is not a valid signature"
    signed = body
    if source.timestamp_header:
        stamp = headers.get(source.timestamp_header.lower(), "").strip()
        if not (stamp.isascii() and stamp.isdigit() and len(stamp) <= 12):
            return f"{source.timestamp_header} is missing, or not a number of seconds"
        if abs(int(stamp) * SECOND - now) > AGE_MAX:
            return f"{source.timestamp_header} is more than {AGE_MAX // SECOND} s away from now"
        signed = stamp.encode() + b":" + body
    signature = given.lower().removeprefix("sha256=").encode("utf-8", "replace")
    good = False
    for name in source.hmac_files:
        key = _key(folder / name)
        wanted = hmac.new(key or b"\0", signed, hashlib.sha256).hexdigest().encode()
        good |= hmac.compare_digest(wanted, signature) and bool(key)
    return None if good else "the signature does not match"


def _key(path: Path) -> bytes:
    try:
        return read_key(path)
    except ValueError:  # `validate` gives the cause, which a sender must not learn
        return b""
