"""The ordered log of a history, used by the auditor, for replays and for the determinism digest."""

import hashlib
from collections import deque
from typing import Any

from tests.histories.protocol.auditor import Event

__all__ = ["Journal"]

KEPT = 120


class Journal:
    """Numbers every event.  `lines` holds the last of them, or all if `whole`."""

    def __init__(self, *, whole: bool) -> None:
        self.lines: deque[str] = deque(maxlen=None if whole else KEPT)
        self.events: list[Event] = []
        self.step = 0
        self._digest = hashlib.sha256()

    def tick(self, line: str) -> int:
        """Advance the step without writing a line."""
        self.step += 1
        self._line(line)
        return self.step

    def event(self, kind: str, /, **data: Any) -> None:
        self.step += 1
        self.events.append(Event(self.step, kind, data))
        self._line(f"{kind} {' '.join(f'{name}={value}' for name, value in data.items())}")

    def line(self, text: str) -> None:
        """Write a line that the auditor does not check."""
        self._line(text)

    def digest(self) -> str:
        return self._digest.hexdigest()

    def _line(self, text: str) -> None:
        self._digest.update(text.encode())
        self.lines.append(f"{self.step:5d}  {text}")
