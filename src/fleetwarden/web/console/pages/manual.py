"""The manual's entries on why something waits, since a plane may have no other copy of the manual within reach."""

import posixpath
import re

from markdown_it import MarkdownIt
from markupsafe import Markup

from fleetwarden.domain.errors import NotFound
from fleetwarden.web.console.visit import Values, Visit
from fleetwarden.wording.help_entries import entries

_LINK = re.compile(r"\[([^]]+)\]\(([^)#]+)[^)]*\)")


def contents(_: Visit) -> Values:
    return {"title": "Help", "body": "", "entries": list(entries().values())}


def entry(visit: Visit) -> Values:
    """Return the values for the page of one help entry.

    A link to another page of the manual becomes that page's path, since the console does not serve the page.
    """
    if (found := entries().get(visit.query["entry"])) is None:
        raise NotFound(f"unknown help entry {visit.query['entry'][:40]!r}")
    text = _LINK.sub(lambda link: f"{link[1]} (`{posixpath.normpath(f'docs/how-to/{link[2]}')}`)", found.body)
    body = Markup(MarkdownIt(options_update={"html": False}).render(text))  # noqa: S704 - our own text, HTML escaped
    return {"title": found.title, "body": body, "entries": []}
