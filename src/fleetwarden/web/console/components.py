"""The values behind the console's components. Pages decide what they contain, and `parts.html` only draws them."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple
from urllib.parse import urlencode

USUAL_REASON = "requested in the console"  # where an operation records a reason, and nobody needs one


class Badge(NamedTuple):
    """A coloured status label with an icon.

    `tone` is good, warn, bad, info, busy or quiet. It gives the colour, and the icon unless `icon` is set.
    """

    tone: str
    label: str
    icon: str = ""


class Choice(NamedTuple):
    """An option of a list."""

    value: str
    label: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Button:
    """A link to `page`, or a button that posts `fields` to `form`. Only a form acts.

    `about` tells it from others with the same label. With `confirm`, it first opens that text and a field for a reason.
    `opens` is "dialog" or "download" for a link that does not leave the page.
    """

    label: str
    page: str = ""
    opens: str = ""
    form: str = ""
    fields: Mapping[str, str] = field(default_factory=dict)
    icon: str = ""
    style: str = ""
    about: str = ""
    confirm: str = ""
    needs_reason: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Card:
    """One item of a list: what it is about, and what a person can do.

    `lines` and `facts` are the plane's sentences. `quote` is a person's own text, which is never reworded. `more` are
    the buttons in its menu, and `folded` is a list that opens on request, with its summary first.
    """

    id: str
    tone: str = "quiet"
    icon: str = ""
    title: str = ""
    page: str = ""
    aside: str = ""
    notes: str = ""
    at: str | None = None
    lines: Sequence[str | None] = ()
    quote: str = ""
    facts: Sequence[tuple[str, str]] = ()
    folded: Sequence[str] = ()
    command: str = ""
    refusal: str = ""
    help_for: Sequence[object] = ()
    buttons: Sequence[Button] = ()
    more: Sequence[Button] = ()
    steps: Sequence[Any] = ()
    output: Mapping[str, Any] | None = None


def address(path: str, /, **query: object) -> str:
    """Build a URL from the path and the query parameters that have a value."""
    return f"{path}?{urlencode({name: value for name, value in query.items() if value not in ('', None)})}".rstrip("?")


def preview_button(
    label: str, kind: str, target: str, params: Mapping[str, object] | None = None, *, icon: str = "", style: str = ""
) -> Button:
    """A link to the preview of an action."""
    page = address("/propose", kind=kind, target=target, **(params or {}))
    return Button(label=f"{label}…", page=page, opens="dialog", icon=icon, style=style, about=target)
