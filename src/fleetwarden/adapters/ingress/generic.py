"""Parser for arbitrary JSON objects, using the source's field mapping or else common field names.

A mapping gives a dotted path (`data.host.name`, `items.0.id`) per event field. A missing severity defaults to info. A
missing status is unknown, which makes the event a note.
"""

from collections.abc import Mapping
from typing import Any, Final

from fleetwarden.adapters.ingress.sanitize import (
    clean,
    fingerprint,
    first_text,
    json_text,
    labels_of,
    names_alert,
    one_line,
    reported_time,
    without_secrets,
)
from fleetwarden.domain.events.classification import (
    class_of,
    is_no_data,
    is_notice,
    is_test,
    phase_of,
    severity_of,
    stated_class,
)
from fleetwarden.domain.events.model import EventClass, FleetEvent, Phase, Severity
from fleetwarden.domain.parsing.dotted_paths import value_at

SOURCE: Final = "generic"
FIELDS: Final[Mapping[str, tuple[str, ...]]] = {
    "subject": ("subject", "service", "monitor", "resource", "host", "hostname", "name"),
    "severity": ("severity", "level", "priority"),
    "status": ("status", "state"),
    "summary": ("summary", "message", "msg", "title", "text", "description"),
    "fingerprint": ("fingerprint", "dedup_key", "dedupKey", "incident_key", "alert_id"),
    "starts_at": ("starts_at", "startsAt", "started_at", "timestamp", "time"),
    "ends_at": ("ends_at", "endsAt", "ended_at", "resolved_at"),
    "url": ("url", "link"),
    "labels": ("labels", "tags"),
}
_CLASS_OF_STATUS = frozenset({"down", "offline", "unreachable", "unhealthy"})


def read(
    body: Mapping[str, Any], *, source: str = SOURCE, mapping: Mapping[str, str] | None = None
) -> list[FleetEvent]:
    """Parse a body into one event."""

    def of(field: str) -> Any:
        if mapping and field in mapping:
            try:
                return value_at(body, mapping[field])
            except KeyError:
                return None
        return next((body[key] for key in FIELDS[field] if body.get(key) not in (None, "")), None)

    status = (first_text(of("status")).lower() or "unknown")[:64]
    phase = phase_of(status)
    labels = labels_of(of("labels"))
    for name in ("service", "host", "hostname", "container", "job", "instance", "monitor", "alertname"):
        if name not in labels and isinstance(body.get(name), str) and body[name]:
            labels[name] = clean(body[name])
    summary = one_line(of("summary")) or clean(json_text(without_secrets(body)), 500)
    subject = first_text(of("subject"), labels.get("service")) or "unknown"
    if phase is Phase.FIRING and (is_test(summary) or is_no_data(summary, status)):
        phase = Phase.NOTE
    class_ = EventClass.NONE if phase is Phase.NOTE else class_of(labels.get("alertname", ""), summary)
    if class_ is EventClass.NONE and status in _CLASS_OF_STATUS and not is_notice(summary):
        class_ = EventClass.DOWN
    class_ = stated_class(labels) or class_
    severity = severity_of(of("severity"), Severity.INFO)
    advisory = class_ is EventClass.DOWN and severity_of(of("severity"), Severity.ERROR) in (
        Severity.WARNING,
        Severity.INFO,
    )
    starts_at, ends_at = reported_time(of("starts_at")), reported_time(of("ends_at"))
    identity = names_alert(of("labels"), labels)
    parts = (
        ("generic", source, subject, identity) if phase is not Phase.NOTE else ("note", source, without_secrets(body))
    )
    return [
        FleetEvent(
            source=source,
            severity=Severity.INFO if phase is Phase.RESOLVED else severity,
            status=status,
            phase=phase,
            subject=subject,
            fingerprint=fingerprint(of("fingerprint"), *parts),
            class_=class_,
            labels={**labels, "severity": severity.value} if advisory else labels,
            summary=summary,
            url=clean(of("url")) if isinstance(of("url"), str) else "",
            starts_at=None if phase is Phase.RESOLVED else starts_at,
            ends_at=(ends_at or starts_at) if phase is Phase.RESOLVED else None,
            repeating=True,
        )
    ]
