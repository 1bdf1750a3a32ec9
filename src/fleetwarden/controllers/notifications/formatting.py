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
from fleetwarden.ports.notices import Message

__all__ = ["message_of"]

SUMMARY_CHARACTERS_MAX = 1000
TITLE_CHARACTERS_MAX = 200
_TIMESTAMP = re.compile(r"(\d{4}-\d\d-\d\d)T(\d\d:\d\d:\d\d)(?:\.\d+)?Z", re.ASCII)


def message_of(delivery: Delivery, sender: str, link: str = "", *, with_output: bool = True) -> Message:
    """Format a delivery. Without a `link`, the command of the next step takes its place."""
    delivery = delivery if with_output else _without_output(delivery)
    fields, (first, *others) = delivery.fields, delivery.lines
    summary, cause, blocked_by = _readable(first.summary), _readable(fields.cause), _readable(fields.blocked_by)
    output = _readable(fields.output)
    if delivery.subject and fields.kind != NoticeKind.INCIDENT and not summary.startswith(delivery.subject):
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
    at = rfc3339(min(line.at for line in delivery.lines))
    lines.append(f"-- fleetwarden on {sender}, {_readable(at)}, message {delivery.id}")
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


def _without_output(delivery: Delivery) -> Delivery:
    fields = delivery.fields
    return replace(
        delivery,
        fields=replace(
            fields, output="", cause=without_output(fields.cause), blocked_by=without_output(fields.blocked_by)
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
