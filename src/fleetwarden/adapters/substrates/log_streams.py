"""Keep the end of a platform's log stream within a size and a time limit, and split it into timed lines."""

import time
from collections import deque
from collections.abc import Iterable
from typing import NamedTuple

from fleetwarden.domain.errors import Retryable
from fleetwarden.ports.evidence import LOG_BYTES_MAX

READ_S = 30.0


class TimedLines(NamedTuple):
    """See `RawLog`."""

    lines: list[str]
    times: list[str]
    too_large: bool


def timed_lines(chunks: Iterable[bytes]) -> TimedLines:
    """Read a stream in which the platform has put a time and a space before each line. Raises Retryable."""
    kept, size, too_large, deadline = deque[bytes](), 0, False, time.monotonic() + READ_S
    for chunk in chunks:
        if time.monotonic() > deadline:
            raise Retryable(f"it could not be read within {READ_S:g} s", code="deadline")
        kept.append(chunk)
        size += len(chunk)
        while size > LOG_BYTES_MAX:
            size, too_large = size - len(kept.popleft()), True
    text = b"".join(kept).decode(errors="replace")
    found = TimedLines([], [], too_large)
    # A partial first line is dropped: a secret that is cut in two would not be recognised.
    for line in text.removesuffix("\n").split("\n")[too_large:] if text else ():
        stamp, _, rest = line.partition(" ")
        has_time = stamp[:4].isdigit() and stamp[10:11] == "T"
        found.times.append(stamp if has_time else "")
        found.lines.append((rest if has_time else line).removesuffix("\r"))
    return found
