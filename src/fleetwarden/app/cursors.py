"""Numeric cursors that name their list, so that another list refuses them instead of showing a wrong page.

A cursor is a three-digit tag of the list followed by a 13-digit position.  It stays an integer that JavaScript reads
exactly.
"""

from zlib import crc32

from fleetwarden.domain.errors import Refused

POSITIONS = 10**13
TAGS = range(100, 900)


def cursor_at(name: str, position: int) -> int:
    """The cursor for a position in the list `name`."""
    return TAGS[crc32(name.encode()) % len(TAGS)] * POSITIONS + position


def position_in(name: str, cursor: int | None) -> int | None:
    """The position of a cursor.  Raises Refused (`malformed_cursor`) unless this list issued it."""
    if cursor is None:
        return None
    if cursor != cursor_at(name, cursor % POSITIONS):
        raise Refused(
            f"cursor {cursor} does not belong to the list {name}",
            code="malformed_cursor",
            hint="pass the 'next' value of this list's previous page, or start without a cursor",
        )
    return cursor % POSITIONS
