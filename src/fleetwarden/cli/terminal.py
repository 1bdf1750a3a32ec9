"""Terminal output: lines, aligned tables and colour, which never carries information on its own.

External text passes through `clean`, so escape sequences in logs cannot control the terminal. There is no markup. Piped
output is uncoloured and unwrapped; on a terminal the last column wraps instead of being truncated.
"""

import os
import shutil
import sys
import textwrap
import unicodedata
from collections.abc import Mapping, Sequence
from typing import TextIO

_NARROWEST = 24  # minimum width for wrapping the last column
_CODES = {"good": "32", "warn": "33", "bad": "31", "quiet": "2"}


def clean(text: object) -> str:
    """One line of printable text: line ends become blanks, other control characters show as their escapes."""
    raw = str(text)
    if raw.isprintable():
        return raw
    joined = " ".join(part.strip() for part in raw.splitlines()) if "\n" in raw or "\r" in raw else raw
    return "".join(char if char.isprintable() else _escape_character(char) for char in joined)


def _escape_character(character: str) -> str:
    if character == "\t" or unicodedata.category(character) == "Zs":
        return " "
    if character in "\u200c\u200d":  # joiners are part of emoji and of several scripts
        return character
    return character.encode("unicode_escape").decode("ascii")


def width_of(text: str) -> int:
    """Columns that a text takes: wide characters two, combining ones none."""
    if text.isascii():
        return len(text)
    return sum(
        0 if unicodedata.combining(char) else 2 if unicodedata.east_asian_width(char) in "WF" else 1 for char in text
    )


class Screen:
    """Writes lines, wrapped at `width` (None to disable) and optionally in `colour`.

    With `may_go`, losing the terminal is not an error, for a plane that keeps running.
    """

    def __init__(self, out: TextIO, *, width: int | None = None, colour: bool = False) -> None:
        self._out = out
        self.width = width
        self.may_go = False
        self._colour = colour

    @classmethod
    def of_terminal(cls, out: TextIO | None = None) -> Screen:
        """The screen of this process: standard output unless another stream is given."""
        stream = sys.stdout if out is None else out
        terminal = stream.isatty()
        dumb = "NO_COLOR" in os.environ or os.environ.get("TERM") == "dumb"
        width = shutil.get_terminal_size().columns if terminal else None
        return cls(stream, width=width, colour=terminal and not dumb)

    def tone(self, text: str, tone: str) -> str:
        """Colour `text` as good, warn, bad or quiet, if colours are shown. The caller does the padding."""
        code = _CODES.get(tone) if self._colour else None
        return f"\x1b[{code}m{text}\x1b[0m" if code and text.strip() else text

    def line(self, text: str = "", *, indent: int = 0, tone: str = "") -> None:
        """Print a sanitised line, wrapped with a hanging `indent`."""
        for part in self._wrap_to_width(clean(text), indent):
            self._write(self.tone(part, tone))

    def _wrap_to_width(self, text: str, indent: int) -> list[str]:
        room = self.width
        if room is None or width_of(text) <= room or room - indent < _NARROWEST:
            return [text]
        head = text[: len(text) - len(text.lstrip())]
        return textwrap.wrap(
            text.strip(),
            room,
            initial_indent=head,
            subsequent_indent=" " * indent,
            break_long_words=False,
            break_on_hyphens=False,
        ) or [text]

    def _write(self, text: str) -> None:
        try:
            self._out.write(text.rstrip() + "\n")
        except OSError:
            if not self.may_go:
                raise

    def continued(self, head: str, text: str, *, indent: int) -> None:
        """Print a preformatted, possibly coloured prefix, followed by text that wraps at `indent`."""
        first, *rest = self._last_column(clean(text), indent)
        self._write(head + first)
        for more in rest:
            self._write(" " * indent + more)

    def raw(self, text: str) -> None:
        """Print text unchanged. It must already be safe and complete, as JSON is."""
        self._out.write(text + "\n")

    def clear(self) -> None:
        """Clear the screen, if this is a terminal."""
        if self.width is not None:
            self._out.write("\x1b[H\x1b[2J")

    def flush(self) -> None:
        try:
            self._out.flush()
        except OSError:
            if not self.may_go:
                raise

    def table(
        self,
        head: Sequence[str],
        rows: Sequence[Sequence[object]],
        *,
        tones: Mapping[str, str] | None = None,
        indent: int = 0,
    ) -> None:
        """Print a table. Cells whose text is a key of `tones` are coloured, and the last column wraps on a terminal."""
        cells = [[clean(cell) for cell in row] for row in rows]
        shown = [list(head), *cells] if any(head) else cells
        if not shown:
            return
        widths = [max(width_of(row[column]) for row in shown) for column in range(len(head) - 1)]
        start = indent + sum(widths) + 2 * len(widths)
        for row in shown:
            padded = [" " * indent]
            for cell, width in zip(row, widths, strict=False):
                tone = (tones or {}).get(cell, "") if row is not shown[0] or not any(head) else ""
                padded.append(self.tone(cell, tone) + " " * (width - width_of(cell) + 2))
            first, *rest = self._last_column(row[-1], start)
            self._write("".join(padded) + first)
            for more in rest:
                self._write(" " * start + more)

    def _last_column(self, text: str, start: int) -> list[str]:
        room = None if self.width is None else self.width - start
        if room is None or room < _NARROWEST or width_of(text) <= room:
            return [text]
        return textwrap.wrap(text, room, break_long_words=False, break_on_hyphens=False) or [text]
