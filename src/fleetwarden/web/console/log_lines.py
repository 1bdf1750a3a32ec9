"""Lines of a program's output as HTML. The text is always escaped: only our own colours and marks are markup."""

import re

from markupsafe import Markup, escape

_CODE = re.compile(r"\x1b\[([0-9;]{0,32})m")
_COLOURS = ("grey", "red", "green", "yellow", "blue", "magenta", "cyan", "")
_LEVELS = (
    ("red", re.compile(r"\b(?:FATAL|PANIC|CRITICAL|ERROR|Traceback|\w*Error:|panic:)|level\W{1,3}(?:error|fatal)")),
    ("yellow", re.compile(r"\bWARN(?:ING)?\b|level\W{1,3}warn")),
)
LEVEL_WITHIN = 160  # characters from the start of a line


def level_of(text: str) -> str:
    """The colour of a line that names an error or a warning, or ""."""
    return next((colour for colour, pattern in _LEVELS if pattern.search(text, 0, LEVEL_WITHIN)), "")


def html_of(text: str, coloured: str = "", found: str = "") -> Markup:
    """Mark each occurrence of `found`, or else keep the program's own colours, or else colour the line by its level."""
    if coloured and not found:
        return _ansi_colours_to_html(coloured)
    parts = re.split(f"({re.escape(found)})", text, flags=re.IGNORECASE) if found else [text]
    marked = Markup().join(Markup("<mark>{}</mark>").format(p) if at % 2 else p for at, p in enumerate(parts))
    return _span(level_of(text), marked)


def _ansi_colours_to_html(line: str) -> Markup:
    parts, colour = [], ""
    for place, part in enumerate(_CODE.split(line)):
        if place % 2:
            colour = _colour_after(part, colour)
        elif part:
            parts.append(_span(colour, escape(part)))
    return Markup().join(parts)


def _colour_after(codes: str, colour: str) -> str:
    """Return the text colour that applies after these ANSI codes.

    Only the 16 standard text colours are kept, so that no line can make itself unreadable.
    """
    for code in (int(each or 0) for each in codes.split(";")):
        if code in (38, 48):  # the numbers after it describe one colour
            return "" if code == 38 else colour
        if code in (0, 39):
            colour = ""
        elif 30 <= code <= 37 or 90 <= code <= 97:
            colour = _COLOURS[code % 10]
    return colour


def _span(colour: str, text: Markup) -> Markup:
    return Markup('<span class="{}">{}</span>').format(colour, text) if colour else text
