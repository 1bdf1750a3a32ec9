"""Render an entry of the manual as HTML, since a plane may have no other copy of the manual within reach."""

from __future__ import annotations

import posixpath
import re

from markdown_it import MarkdownIt
from markupsafe import Markup

from fleetwarden.presentation.help_entries import Entry

__all__ = ["html_of"]

_LINK = re.compile(r"\[([^]]+)\]\(([^)#]+)[^)]*\)")


def html_of(entry: Entry) -> Markup:
    """Return the entry's body. A link to another page becomes that page's path, since the console does not serve it."""
    text = _LINK.sub(lambda link: f"{link[1]} (`{posixpath.normpath(f'docs/how-to/{link[2]}')}`)", entry.body)
    return Markup(MarkdownIt(options_update={"html": False}).render(text))  # noqa: S704 - our own text, with HTML escaped
