"""Turn a reason into words."""

import re
from collections.abc import Mapping
from datetime import UTC, tzinfo
from typing import Any

from fleetwarden.domain.identifiers import rfc3339
from fleetwarden.domain.images import abbreviated
from fleetwarden.domain.messages.agenda import local_time
from fleetwarden.domain.notices import Notice
from fleetwarden.domain.reasons import Reason, Untyped
from fleetwarden.domain.sentences import capitalised, listed, prose, sentence
from fleetwarden.wording.catalogue import CATALOGUE
from fleetwarden.wording.entries import Entry
from fleetwarden.wording.times import spelled

FIELD = re.compile(r"\{(\w+)(?::(\w+))?\}")
_PART = re.compile(r"\[([^]]*)\]|([^[]+)")  # optional, or not


def entry_of(reason: Reason) -> Entry:
    """Return a reason's entry. A code that a later release has stored reads as its own words."""
    return CATALOGUE.get(reason.code) or Entry(reason.code.replace("_", " "))


def say(reason: Reason, names: Mapping[str, str] | None = None) -> str:
    """Return the whole sentence of a reason, without its output."""
    return Speaker(names).whole(reason)


def summary_of(notice: Notice, speaker: Speaker | None = None) -> str:
    """Return a notice as one text, which begins with its subject and ends with its record."""
    text = sentence_of(notice, speaker)
    return f"{text} ({notice.ref})" if notice.ref else text


def sentence_of(notice: Notice, speaker: Speaker | None = None) -> str:
    """Return a notice's sentence, after its subject unless its reason names the service."""
    text = (speaker or Speaker()).whole(notice.reason)
    is_named = "service" in notice.reason.args or notice.reason.code == Untyped.TEXT
    return f"{notice.subject}: {text}" if notice.subject and not is_named else text


class Speaker:
    """Fills in templates. `names` has the short name of each version, and `zone` is the reader's.

    With `quotes`, a sentence may contain a program's output.
    """

    def __init__(self, names: Mapping[str, str] | None = None, zone: tzinfo = UTC, *, quotes: bool = False) -> None:
        self._names = names or {}
        self._zone = zone
        self._quotes = quotes

    def whole(self, reason: Reason) -> str:
        text, more, joint = self.text(reason), self.more(reason), entry_of(reason).joint
        return prose(text, more) if joint == ". " else joint.join(filter(None, (text, more)))

    def text(self, reason: Reason) -> str:
        return self.fill(entry_of(reason).text, reason.args)

    def more(self, reason: Reason) -> str:
        return self.fill(entry_of(reason).more, reason.args)

    def fill(self, template: str, args: Mapping[str, object]) -> str:
        """Fill in a template. A missing argument counts as empty, so that a stored reason can always be read."""

        def field(found: re.Match[str]) -> str:
            return self._format_value(args.get(found[1]), found[2])

        parts = []
        for optional, fixed in _PART.findall(template):
            if all(map(field, FIELD.finditer(optional))):
                parts.append(FIELD.sub(field, optional or fixed))
        return "".join(parts)

    def _format_value(self, value: Any, form: str | None) -> str:
        if value is None or value == "":
            return ""
        if isinstance(value, Reason) and value.code == Untyped.QUOTE:
            return value.output if self._quotes else ""
        if isinstance(value, Reason):
            return self.whole(value)
        if isinstance(value, tuple | list):
            items = [self._format_value(each, None) for each in value]
            if form == "sentences":
                return " ".join(sentence(capitalised(each)) for each in dict.fromkeys(items) if each)
            return listed(items) if form == "list" else prose(*items)
        match form:
            case "time":
                return rfc3339(value) or ""
            case "clock":
                return f"{local_time(value, self._zone):%H:%M %Z}"
            case "capitalised":
                return capitalised(value)
            case "duration":
                return spelled(value)
            case "version":
                return self._names.get(value) or abbreviated(value)
        return str(value)
