"""The entries of the manual's page "Why is it waiting?", and the ones that explain a given message.

The page itself is the table: each entry quotes its messages, with "…" for the parts that vary. A match only chooses a
link for people, so no decision may depend on one.
"""

import functools
import re
from dataclasses import dataclass
from pathlib import Path

PAGE = "why-is-it-waiting"
MATCHES_MAX = 3
_PACKAGE = Path(__file__).parents[1]
_FOLDERS = (_PACKAGE / "data/how-to", _PACKAGE.parents[1] / "docs/how-to")  # in a wheel, and in a checkout
_ENTRY = re.compile(r"^### (.+)\n((?:(?!#).*\n)*)", re.MULTILINE)
_QUOTE = re.compile(r"^> (.+)", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Entry:
    """One entry. `body` is Markdown, and each of `quotes` has the fixed parts of one message, in their order."""

    title: str
    body: str
    quotes: tuple[tuple[str, ...], ...]

    @property
    def anchor(self) -> str:
        """The fragment of its heading, which also names the entry in the console and the CLI."""
        return re.sub(r"[^\w -]", "", self.title).lower().replace(" ", "-")

    @property
    def command(self) -> str:
        return f"fleetwarden docs {self.anchor}"


@functools.cache
def page_text() -> str:
    """Return the page as Markdown, or "" if the installation lacks it. A message must go out even then."""
    files = (folder / f"{PAGE}.md" for folder in _FOLDERS)
    return next((file.read_text(encoding="utf-8") for file in files if file.is_file()), "")


@functools.cache
def entries() -> dict[str, Entry]:
    """Return the entries by their anchors."""
    found = (
        Entry(title, body.strip(), tuple(tuple(filter(None, quote.split("…"))) for quote in _QUOTE.findall(body)))
        for title, body in _ENTRY.findall(page_text())
    )
    return {entry.anchor: entry for entry in found}


def entries_for(*texts: object) -> list[Entry]:
    """Return the entries that quote one of these texts, those of the first text first. Empty values are ignored."""
    found = (
        entry
        for text in (str(each).lower() for each in texts if each)
        for entry in entries().values()
        if any(_contains(text, parts) for parts in entry.quotes)
    )
    return list(dict.fromkeys(found))[:MATCHES_MAX]


def help_commands(*texts: object) -> str:
    """Return the commands that print the entries for these texts, or ""."""
    return "; ".join(entry.command for entry in entries_for(*texts))


def _contains(text: str, parts: tuple[str, ...]) -> bool:
    """Whether a text in lower case has these parts in their order."""
    for part in parts:
        _, found, text = text.partition(part.lower())
        if not found:
            return False
    return True
