"""Arrange a queued message for its target: what happened, where to act on it, and then why."""

import re

from msgspec.structs import replace

from fleetwarden.domain.identifiers import JsonValue, rfc3339
from fleetwarden.domain.images import abbreviated
from fleetwarden.domain.messages.fitting import fit
from fleetwarden.domain.messages.grouping import CRITICAL, Delivery, Line
from fleetwarden.domain.notices import NoticeKind
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.secrets.redaction import redact
from fleetwarden.ports.notices import Message
from fleetwarden.wording.earlier_texts import masked
from fleetwarden.wording.help_entries import entries, entries_for
from fleetwarden.wording.speaker import entry_of

PRODUCT = "fleetwarden"
SUMMARY_CHARACTERS_MAX = 1000
TITLE_CHARACTERS_MAX = 200
_TIMESTAMP = re.compile(r"(\d{4}-\d\d-\d\d)T(\d\d:\d\d:\d\d)(?:\.\d+)?Z", re.ASCII)


def message_of(
    delivery: Delivery,
    sender: str,
    link: str = "",
    *,
    console: str = "",
    with_output: bool = True,
) -> Message:
    """Format a delivery. Without a `link`, the command of the next step takes its place.

    `console` is the console's public URL, for the link to the manual's entry.
    """
    delivery = delivery if with_output else _without_output(delivery)
    message = _plain(delivery, sender, link, console)
    return _quiet(message, delivery, sender) if delivery.fields.title else message


def _plain(delivery: Delivery, sender: str, link: str, console: str) -> Message:
    """Format a delivery with its severity in the title, and a body that stands alone."""
    fields, (first, *others) = delivery.fields, delivery.lines
    summary, cause, blocked_by = _readable(first.summary), _readable(fields.cause), _readable(fields.blocked_by)
    output = _on_one_line(fields.output)
    names_service = fields.kind == NoticeKind.INCIDENT or summary.startswith(delivery.subject)
    if delivery.subject and not (names_service or fields.title):
        summary = f"{delivery.subject}: {summary}"
    action = link or ("" if fields.command in summary else fields.command)
    lines = [f"{summary}{_repeats(first)}" + (f": {action}" if action else "")]
    facts = {"Host": _other_host(delivery, sender), "Cause": cause, "Last output": output, "Blocked by": blocked_by}
    lines += [f"{label}: {text}" for label, text in facts.items() if text]
    lines += ["Earlier: " * (line.at < first.at) + _readable(line.summary) + _repeats(line) for line in others]
    if beyond := delivery.count - sum(line.count for line in delivery.lines):
        lines.append(f"and {beyond} more notices: fleetwarden journal list --kind notice")
    lines += _help(delivery, console)
    at = rfc3339(min(line.at for line in delivery.lines))
    lines.append(f"-- {signature(sender)}, {_readable(at)}, message {delivery.id}")
    progresses = others and fields.kind == NoticeKind.ACTION and delivery.severity == "info"
    title = _readable(others[-1].summary) if progresses else summary.removeprefix("Resolved: ")  # its latest state
    more = f" (and {delivery.count - 1} more)" if delivery.count > 1 else ""
    label = "resolved" if fields.resolved else delivery.severity
    body, key = "\n".join(lines), _key(delivery)
    payload: dict[str, JsonValue] = {
        "kind": fields.kind or NoticeKind.OTHER.value,
        "code": fields.code or None,
        "severity": delivery.severity,
        "service": delivery.subject or None,
        "summary": summary,
        "key": key,
        "resolved": fields.resolved,
        "link": link or None,
        "incident": fields.incident or None,
        "approval": fields.approval or None,
        "command": fields.command or None,
        "cause": cause or None,
        "output": output or None,
        "blocked_by": blocked_by or None,
        "count": delivery.count,
        "time": at,
        "message": delivery.id,
    }
    return Message(
        severity=delivery.severity,
        title=f"[{label}] {fit(title, TITLE_CHARACTERS_MAX)}{more}",
        body=body,
        id=f"msg_{delivery.at}_{delivery.seq}",
        key=key,
        resolved=fields.resolved,
        link=link,
        action=action,
        fields=payload,
    )


def _other_host(delivery: Delivery, sender: str) -> str:
    """Return the host of the message's service, unless the signature names that host."""
    return "" if delivery.fields.host == sender else delivery.fields.host


def _help(delivery: Delivery, console: str) -> list[str]:
    """Return the line that leads to the manual's entry for a delivery, or no line if the manual has no such entry."""
    fields = delivery.fields
    texts = (*(line.summary for line in delivery.lines), fields.blocked_by, fields.cause)
    named = entries().get(entry_of(Reason(code=fields.code)).help)
    found = [] if fields.resolved else [named] if named else entries_for(*texts)
    return [
        f"Help: {console.rstrip('/')}/help/{each.anchor}" if console else f"Help: {each.command}" for each in found[:1]
    ]


def signature(sender: str) -> str:
    """Name the product and the host that it runs on."""
    return PRODUCT if sender == PRODUCT else f"{PRODUCT} on {sender}"


def _quiet(message: Message, delivery: Delivery, sender: str) -> Message:
    """Give a message the quiet style: a title that stands alone, a body that adds to it, and ids in the last line.

    It has no line for help, since it has to stay short, and the page behind its link has that help.
    """
    fields, first = delivery.fields, delivery.lines[0]
    title, details, ids = (
        fields.title + _repeats(first),
        fields.details,
        (fields.incident, fields.approval, fields.record),
    )
    if host := _other_host(delivery, sender):
        details = (*details, f"It runs on {host}.")
    action = message.link or fields.command
    step = ": ".join(filter(None, (fields.step, "" if any(action in line for line in details) else action)))
    footer = [signature(sender), _readable(rfc3339(first.at)), *dict.fromkeys(ids), f"message {delivery.id}"]
    lines = [_readable(fields.cause), _on_one_line(fields.output), *map(_readable, (*details, step))]
    lines.append(f"-- {', '.join(filter(None, footer))}")
    priority = {CRITICAL: "high", "info": "normal" if fields.resolved else "low"}.get(delivery.severity, "normal")
    title, body = fit(_readable(title), TITLE_CHARACTERS_MAX), "\n".join(filter(None, lines))
    return replace(message, title=title, body=body, action=action, priority=priority)


def _without_output(delivery: Delivery) -> Delivery:
    fields = delivery.fields
    return replace(
        delivery,
        fields=replace(
            fields,
            output="",
            cause=masked(fields.cause),
            blocked_by=masked(fields.blocked_by),
            details=tuple(map(masked, fields.details)),
        ),
        lines=tuple(replace(line, summary=masked(line.summary)) for line in delivery.lines),
    )


def _key(delivery: Delivery) -> str:
    """Return the key by which a pager deduplicates: the same for repeats of an error and for retries."""
    if delivery.key:
        return delivery.key
    if delivery.severity in (CRITICAL, "error"):
        return f"{delivery.fields.kind or delivery.kind}:{delivery.subject}"
    return f"message:{delivery.at}:{delivery.seq}"


def _repeats(line: Line) -> str:
    return f" ({line.count} times)" if line.count > 1 else ""


def _readable(text: str) -> str:
    """Return our own words with short digests and plain times. A service's output keeps those."""
    return _on_one_line(_TIMESTAMP.sub(r"\1 \2 UTC", abbreviated(text)))


def _on_one_line(text: str) -> str:
    return fit(redact(" ".join(text.split())), SUMMARY_CHARACTERS_MAX)
