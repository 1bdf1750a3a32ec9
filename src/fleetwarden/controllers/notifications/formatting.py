"""The text and fields of an outgoing message: what happened, where to act on it, and then why."""

from __future__ import annotations

import re

from msgspec.structs import replace

from fleetwarden.domain.identifiers import JsonValue, rfc3339
from fleetwarden.domain.images import abbreviated
from fleetwarden.domain.notifications.fitting import fit
from fleetwarden.domain.notifications.grouping import CRITICAL, Delivery, Line
from fleetwarden.domain.notifications.kinds import NoticeKind
from fleetwarden.domain.redaction import redact, without_output
from fleetwarden.domain.sentences import capitalised
from fleetwarden.ports.notices import Message
from fleetwarden.presentation.help_entries import entries_for

__all__ = ["message_of", "signature"]

PRODUCT = "fleetwarden"
SUMMARY_CHARACTERS_MAX = 1000
TITLE_CHARACTERS_MAX = 200
_IDS = re.compile(r" \((?:watch )?([A-Z]{1,3}-\d+)\)")
_FIRST_CLAUSE_END = re.compile(r"[:.;] ")
_TIMESTAMP = re.compile(r"(\d{4}-\d\d-\d\d)T(\d\d:\d\d:\d\d)(?:\.\d+)?Z", re.ASCII)


def message_of(
    delivery: Delivery,
    sender: str,
    link: str = "",
    *,
    console: str = "",
    with_output: bool = True,
    quiet: bool = False,
) -> Message:
    """Format a delivery. Without a `link`, the command of the next step takes its place.

    `console` is the console's public URL, for the link to the manual's entry.
    """
    delivery = delivery if with_output else _without_output(delivery)
    message = _plain(delivery, sender, link, console)
    return _quiet(message, delivery, sender) if quiet or delivery.fields.title else message


def _plain(delivery: Delivery, sender: str, link: str, console: str) -> Message:
    """Format a delivery with its severity in the title, and a body that stands alone."""
    fields, (first, *others) = delivery.fields, delivery.lines
    summary, cause, blocked_by = _readable(first.summary), _readable(fields.cause), _readable(fields.blocked_by)
    output = _readable(fields.output)
    names_service = fields.kind == NoticeKind.INCIDENT or summary.startswith(delivery.subject)
    if delivery.subject and not (names_service or fields.title):
        summary = f"{delivery.subject}: {summary}"
    action = link or ("" if fields.command in summary else fields.command)
    lines = [f"{summary}{_repeats(first)}" + (f": {action}" if action else "")]
    facts = {"Cause": cause, "Last output": output, "Blocked by": blocked_by}
    if fields.kind == NoticeKind.INCIDENT:
        facts["In quarantine"] = next((each for each in first.reports if each.startswith("Q-")), "")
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


def _help(delivery: Delivery, console: str) -> list[str]:
    """Return the line that leads to the manual's entry for a delivery, or no line if the manual has no such entry."""
    fields = delivery.fields
    texts = (*(line.summary for line in delivery.lines), fields.blocked_by, fields.cause)
    found = [] if fields.resolved else entries_for(*texts)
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
    fields, (first, *others) = delivery.fields, delivery.lines
    ids = [fields.incident, fields.approval]
    if fields.title:
        title, details = fields.title, list(fields.details)
    else:
        summary = str(message.fields["summary"])
        ids += _IDS.findall(summary)
        title, rest = _headline(_IDS.sub("", summary), delivery)
        details = [rest + _repeats(first), *(line.summary + _repeats(line) for line in others)]
        if beyond := delivery.count - sum(line.count for line in delivery.lines):
            details.append(f"and {beyond} more notices: fleetwarden journal list --kind notice")
    action = message.link or fields.command
    step = ": ".join(filter(None, (fields.step, "" if any(action in line for line in details) else action)))
    footer = [signature(sender), _readable(rfc3339(first.at)), *dict.fromkeys(ids), f"message {delivery.id}"]
    lines = [*map(_readable, (fields.cause, fields.output, *details, step)), f"-- {', '.join(filter(None, footer))}"]
    priority = {CRITICAL: "high", "info": "normal" if fields.resolved else "low"}.get(delivery.severity, "normal")
    title, body = fit(_readable(title), TITLE_CHARACTERS_MAX), "\n".join(filter(None, lines))
    return replace(message, title=title, body=body, action=action, priority=priority)


def _headline(summary: str, delivery: Delivery) -> tuple[str, str]:
    """Split the text of a notice into a title and the rest. The title says whether the service serves."""
    name, fields = delivery.subject, delivery.fields
    event, *rest = _FIRST_CLAUSE_END.split(summary.removeprefix(f"{name}: "), maxsplit=1)
    if not name or event.startswith(name):
        title = f"{event} ({fields.condition.replace(name, 'it', 1)})" if fields.condition else event
    else:
        title = f"{fields.condition or name}: {event}"
    call = ". Action needed" if delivery.severity in (CRITICAL, "error") else ""
    return title + call, capitalised("".join(rest))


def _without_output(delivery: Delivery) -> Delivery:
    fields = delivery.fields
    return replace(
        delivery,
        fields=replace(
            fields,
            output="",
            cause=without_output(fields.cause),
            blocked_by=without_output(fields.blocked_by),
            details=tuple(map(without_output, fields.details)),
        ),
        lines=tuple(replace(line, summary=without_output(line.summary)) for line in delivery.lines),
    )


def _key(delivery: Delivery) -> str:
    """The key by which a pager deduplicates. Repeats of an error share one, and retries of any message do."""
    if delivery.key:
        return delivery.key
    if delivery.severity in (CRITICAL, "error"):
        return f"{delivery.fields.kind or delivery.kind}:{delivery.subject}"
    return f"message:{delivery.at}:{delivery.seq}"


def _repeats(line: Line) -> str:
    return f" ({line.count} times)" if line.count > 1 else ""


def _readable(text: str) -> str:
    return fit(_TIMESTAMP.sub(r"\1 \2 UTC", redact(abbreviated(" ".join(text.split())))), SUMMARY_CHARACTERS_MAX)
