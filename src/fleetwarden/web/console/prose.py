"""Turn the plane's sentences into HTML: readable times and sizes, and links in place of record ids."""

import re
from functools import partial

from markupsafe import Markup

from fleetwarden.domain.releases.names import Names, short
from fleetwarden.wording import times

RECORD_TOPICS = {
    "A": "approvals", "C": "foreign", "D": "decisions", "E": "events", "F": "freezes", "I": "intents", "N": "journal",
    "O": "service_overrides", "Q": "quarantines", "V": "watches", "X": "actions",
}  # fmt: skip
_NOUNS = {
    "A": "the request", "C": "the change", "D": "the decision", "E": "the alert", "F": "the freeze",
    "I": "the recommendation", "N": "the journal entry", "O": "the override", "Q": "the quarantine", "V": "the watch",
    "X": "the action",
}  # fmt: skip
_ID = rf"(?:INC|[{''.join(RECORD_TOPICS)}])-[0-9]{{1,18}}(?![\w-])"
_NOUN = "approval|override|watch|freeze|quarantine|incident|intent|alert|action|change|drift"
_MARKED = re.compile(
    rf"`(?P<code>[^`\n]+)`|(?<!outside )\b(?P<command>fleetwarden(?: [a-z-]+){{1,3}} {_ID})"
    rf"|(?<![\w-])(?:(?P<noun>{_NOUN}) )?(?P<id>{_ID})|{times.STAMP.pattern}|(?<![\w.,])(?P<seconds>[0-9]{{3,9}}) s\b"
    r"|(?<![\w.,])(?P<bytes>[0-9]{1,3}(?:,[0-9]{3}){2,5}|[0-9]{7,18}|[0-9](?:\.[0-9]+)?e\+[01][0-9]) bytes\b"
)
_RULE_LINE = r"(?:[\w./-]{0,200}policy[\w.-]{0,60}\.ya?ml:\d+|shipped default)"
_DETAIL = re.compile(rf" \((?:{_ID}(?:, {_ID})*|{_RULE_LINE}|fleetwarden [a-z][^()]*)\)")
_BY_RULE = re.compile(rf"\bby {_RULE_LINE}")
_WATCH_VERB = re.compile(rf"\b(failed|passed) (?=watch {_ID})")  # without its id, the noun needs a determiner
_KIND = re.compile(r"\b(restart|scale|start|stop|deploy|rollback)_service\b(?!\S*\.\.\.)")


def clock_time(at: str, form: str = "") -> Markup:
    """A time in UTC, which `times.js` rewrites in the reader's zone. The form "time" or "seconds" has no date."""
    shown = {"time": at[11:16], "seconds": at[11:19]}.get(form) or f"{at[:10]} {at[11:19]} UTC"
    return Markup('<time datetime="{}" data-clock="{}">{}</time>').format(at, form, shown)


def megabytes(size_bytes: float) -> str:
    return f"{size_bytes / 1e6:,.{0 if size_bytes >= 1e7 else 1}f} MB"


def sentence(text: str) -> str:
    """End the text with a full stop. Its first letter stays, since it may begin a service's name."""
    return text if not text or text.endswith((".", "?", "!", "…")) else f"{text}."


def plain(text: object, root: str | None = "", names: Names | None = None) -> Markup:
    """Escape the text, and leave out the record ids, rule lines and commands in brackets that belong in its details.

    A record that the text speaks of links to its page below `root`, unless that is None.
    """
    shown = _BY_RULE.sub("by policy", _DETAIL.sub("", short(str(text), names or {})))
    shown = _WATCH_VERB.sub(r"\1 its ", shown)
    return _replace_matches(_KIND.sub(r"\1", shown), partial(_match_to_html, root=root, with_ids=False))


def exact(text: object, root: str | None = "", names: Names | None = None) -> Markup:
    """Like `plain`, for details and errors: nothing is left out."""
    return _replace_matches(short(str(text), names or {}), partial(_match_to_html, root=root, with_ids=True))


def _replace_matches(text: str, mark: partial[str]) -> Markup:
    parts, end = [], 0
    for found in _MARKED.finditer(text):
        parts += [text[end : found.start()], mark(found)]
        end = found.end()
    return Markup().join([*parts, text[end:]])


def _match_to_html(found: re.Match[str], *, root: str | None, with_ids: bool) -> str:
    if record := found["id"]:
        prefix = record.partition("-")[0]
        # A bare INC-7 stays, since people write their own tickets that way in a reason.
        label = found[0] if with_ids else found["noun"] or _NOUNS.get(prefix, record)
        topic = "incidents" if prefix == "INC" else "records"
        return label if root is None else Markup('<a href="{}/{}/{}">{}</a>').format(root, topic, record, label)
    if found["date"]:
        return clock_time(stamp) if times.parsed(stamp := f"{found['date']}T{found['time']}Z") else found[0]
    if code := found["code"] or found["command"]:
        return Markup("<code>{}</code>").format(code)
    if found["seconds"]:
        return times.spelled(int(found["seconds"]))
    return megabytes(float(found["bytes"].replace(",", "")))
