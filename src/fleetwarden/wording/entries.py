"""The form of an entry in the catalogue."""

from typing import NamedTuple


class Entry(NamedTuple):
    """The words for one code. `text` and `more` are templates of the reason's arguments.

    `text` can stand alone, as in a title, and `more` explains it. `joint` stands between them in a whole sentence.
    `help` is a heading's anchor in "Why is it waiting?".

    A field may name a format: `{at:time}`, `{at:clock}` for the reader's time of day, `{wait_s:duration}`,
    `{names:list}`, `{notes:sentences}`, `{clause:capitalised}` or `{image:version}`.
    A part in square brackets is left out if one of its fields is empty.
    """

    text: str
    more: str = ""
    help: str = ""
    joint: str = ": "
