"""Bulk signal queries with their digests, page cursors and global size limits.

Every page and cursor carries its query's digest, so that responses cannot be mixed up.  A cursor grants nothing and
needs no key.  A query is stored as evidence and so holds no credentials.  A deployment may tighten the limits; a looser
one is an error.
"""

import base64
import binascii
import math
import re
from collections.abc import Mapping
from enum import StrEnum
from typing import Final

import msgspec

from fleetwarden.domain.errors import Refused
from fleetwarden.domain.identifiers import SECOND, Micros, canonical_json, digest, name_problem
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import described, number, quoted, whole
from fleetwarden.domain.records import Record
from fleetwarden.domain.signals.model import SignalKind


class SignalCaps(Record):
    """Limits on one read.

    `timeout_s` covers all pages. `window_s` is the maximum time range. `page_size` and `items` limit the samples per
    page and per read. `guard_sources` limits the sources tracked for replay protection.
    """

    timeout_s: float = 10.0
    window_s: float = 86_400.0
    page_size: int = 1_000
    items: int = 1_000_000
    guard_sources: int = 65_536


GLOBAL_CAPS: Final = SignalCaps()
_LEAST: Mapping[str, float] = {"timeout_s": 0.1, "window_s": 1, "page_size": 1, "items": 1, "guard_sources": 1}


def read_caps(found: Findings, node: Node | None) -> SignalCaps:
    """Parse a `caps:` block, defaulting to the global limits and recording errors in `found`."""
    if node is None or node.value is None:
        return GLOBAL_CAPS
    if not node.mapping:
        found.problem(node, f"caps: {described(node)}, expected a mapping such as {{page_size: 200}}")
        return GLOBAL_CAPS
    read: dict[str, float | None] = {}
    for name, value in found.keys(node, SignalCaps.__struct_fields__).items():
        limit = getattr(GLOBAL_CAPS, name)
        if type(value.value) in (int, float) and value.value > limit:
            message = f"caps.{name}: {quoted(value)} is above the global cap {limit:,g}"
            found.problem(value, f"{message}: a deployment can tighten a cap, never loosen it")
        elif isinstance(limit, int):
            read[name] = whole(found, f"caps.{name}", value, int(_LEAST[name]), limit)
        else:
            read[name] = number(found, f"caps.{name}", value, _LEAST[name], limit)
    given = {name: value for name, value in read.items() if value is not None}
    return msgspec.structs.replace(GLOBAL_CAPS, **given)


TEXT_BYTES_MAX = 262_144  # of a query: the 16 signals that a service may have, each with two texts of 4,096 bytes
POSITION_MAX = 1_024  # characters of a source's own position, none of them a control character
SNAPSHOT_MAX = 256
CURSOR_MAX = 16_384  # enough for both in any encoding
_NAMES_MAX = 1_000  # services or sources per scope; larger reads leave the scope empty
# A ':' is part of names that recording rules have (job:token:rate5m), so that it counts only before a value.
_CREDENTIALS = re.compile(
    r"""(?ix)
    (?:passw(?:or)?d|passphrase|secret|token|api[_-]?key|access[_-]?key|private[_-]?key|authorization)
        ["']?\s*(?:=|:\s|:["'])
    | ://[^/\s:@]*:[^/\s@]*@
    | \b(?:bearer|basic)\s+[a-z0-9._~+/=-]{8,}
    | \beyj[a-z0-9_-]{8,}\.[a-z0-9_-]{4,}
    | \bfw_[a-z0-9_-]{8,} | \bgh[pousr]_[a-z0-9]{10,} | \bakia[a-z0-9]{10,}
    | -----begin\s
    """
)


class SignalFault(StrEnum):
    """Why a whole read failed. Errors in single samples are `Rejection`s."""

    MALFORMED_QUERY = "malformed_query"
    OVER_CAPS = "over_caps"
    CREDENTIALS = "query_credentials"
    QUERY_DIGEST = "query_digest"  # a page or a cursor of another query
    MALFORMED_CURSOR = "malformed_cursor"
    SNAPSHOT_CHANGED = "snapshot_changed"  # a page or a cursor of another snapshot
    PAGE_TOO_LARGE = "page_too_large"
    PAGE_REPEATS = "page_repeats"  # the source makes no progress
    TIMED_OUT = "timed_out"


class SignalQuery(Record):
    """A bulk signal query.

    `text` is the exact query in the source's language. The window is inclusive, in microseconds. `timeout_s` and
    `max_items` cover all pages. `snapshot` selects a state of the source, by default that of the first page. `tenant`,
    `scale_unit`, `services`, `sources` and `kinds` filter the scope; empty matches all.
    """

    text: str
    window_start: Micros
    window_end: Micros
    timeout_s: float = GLOBAL_CAPS.timeout_s
    page_size: int = GLOBAL_CAPS.page_size
    max_items: int = GLOBAL_CAPS.items
    snapshot: str = ""
    tenant: str = ""
    scale_unit: str = ""
    services: tuple[str, ...] = ()
    sources: tuple[str, ...] = ()
    kinds: tuple[SignalKind, ...] = ()

    def digest(self) -> str:
        """The SHA-256 of the whole query in canonical JSON, as `sha256:` and 64 hex digits."""
        return digest(msgspec.to_builtins(self))


class Position(Record):
    """A decoded cursor: the read that it belongs to and where its next page starts."""

    query_digest: str
    snapshot: str
    after: str  # the source's own cursor
    number: int  # of the next page, from 0
    items: int  # samples read so far


def credential_problem(text: str) -> str | None:
    """Return an error, without quoting the text, if it may contain a credential."""
    if _CREDENTIALS.search(text) is None:
        return None
    return "it appears to contain a credential, and query text is stored: give bearer_file or basic to the source"


def query_problem(query: SignalQuery, caps: SignalCaps = GLOBAL_CAPS) -> tuple[SignalFault, str] | None:
    """Return why the query is invalid or exceeds `caps`, or None."""
    if (reason := _query_problem(query)) is not None:
        return SignalFault.MALFORMED_QUERY, reason
    if (reason := credential_problem(query.text)) is not None:
        return SignalFault.CREDENTIALS, f"text: {reason}"
    window = query.window_end - query.window_start
    for name, requested, limit in (
        ("timeout_s", query.timeout_s, caps.timeout_s),
        ("page_size", query.page_size, caps.page_size),
        ("max_items", query.max_items, caps.items),
        ("window", window, int(caps.window_s * SECOND)),
    ):
        if requested > limit:
            unit = " µs" if name == "window" else ""
            return SignalFault.OVER_CAPS, f"{name} {requested:,g}{unit} is above the cap {limit:,g}{unit}"
    return None


def _query_problem(query: SignalQuery) -> str | None:
    if not query.text or len(query.text.encode("utf-8", "replace")) > TEXT_BYTES_MAX:
        return f"text must be 1 to {TEXT_BYTES_MAX:,} bytes"
    if not (math.isfinite(query.timeout_s) and query.timeout_s > 0):
        return "timeout_s must be above 0"
    if not 0 <= query.window_start <= query.window_end:
        return "window_end is before window_start, or before 1970"
    if query.page_size < 1 or query.max_items < 1:
        return "page_size and max_items must be at least 1"
    if len(query.snapshot) > SNAPSHOT_MAX or not query.snapshot.isprintable():
        return f"snapshot must be at most {SNAPSHOT_MAX} printable characters"
    if len(query.services) > _NAMES_MAX or len(query.sources) > _NAMES_MAX:
        return f"services and sources must be at most {_NAMES_MAX:,} names: omit them to select all"
    for name in (*query.services, *filter(None, (query.tenant, query.scale_unit))):
        if problem := name_problem(name):
            return problem
    return None


def cursor_of(position: Position) -> str:
    """Encode a position as an opaque, URL-safe cursor."""
    body = msgspec.to_builtins(position)
    return base64.urlsafe_b64encode(canonical_json([body, digest(body)])).decode().rstrip("=")


def position_of(cursor: str, query_digest: str) -> Position:
    """Decode a cursor.

    Raises Refused with `malformed_cursor` if it is invalid or altered, or `query_digest` if it belongs to another
    query.
    """
    try:
        if len(cursor) > CURSOR_MAX:
            raise ValueError("too long")
        raw = base64.b64decode(cursor + "=" * (-len(cursor) % 4), altchars=b"-_", validate=True)
        body, checksum = msgspec.json.decode(raw, type=tuple[dict[str, str | int], str])
        position = msgspec.convert(body, Position)
        valid = checksum == digest(body) and cursor_of(position) == cursor and position.number >= 0 <= position.items
    except ValueError, UnicodeError, binascii.Error, msgspec.MsgspecError:
        valid, position = False, None
    if not valid or position is None:
        raise Refused(
            "the cursor is invalid or corrupted",
            code=SignalFault.MALFORMED_CURSOR.value,
            hint="pass the cursor of the previous page, or start without one",
        )
    if position.query_digest != query_digest:
        raise Refused(
            "the cursor belongs to another query",
            code=SignalFault.QUERY_DIGEST.value,
            hint="repeat the query of the previous page, or start without a cursor",
        )
    return position
