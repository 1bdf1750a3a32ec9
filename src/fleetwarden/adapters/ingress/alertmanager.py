"""Parser for Alertmanager webhooks (version 4, releases 0.2x to 0.34) and compatible formats.

Each alert becomes one event, using its own labels and not the group's. An end time on a firing alert is only its
expiry. Older releases send no fingerprint, so one is derived from the labels.
"""

from collections.abc import Mapping
from typing import Any, Final

from fleetwarden.adapters.ingress.sanitize import (
    SUBJECTS,
    clean,
    fingerprint,
    first_text,
    is_mapping,
    labels_of,
    names_alert,
    one_line,
    reported_time,
)
from fleetwarden.domain.events.classification import class_of, is_no_data, is_test, severity_of, stated_class
from fleetwarden.domain.events.model import EventClass, FleetEvent, Phase, Severity

SOURCE: Final = "alertmanager"
_NOTHING: Mapping[str, Any] = {}


def is_envelope(body: Mapping[str, Any]) -> bool:
    """Whether it has the shape of a group of alerts."""
    return isinstance(body.get("alerts"), list) and (
        "version" in body or "groupKey" in body or "receiver" in body or "groupLabels" in body or "status" in body
    )


def read(body: Mapping[str, Any], source: str = SOURCE) -> list[FleetEvent]:
    """Return one event per alert in the webhook body, skipping alerts that are not JSON objects."""
    left_out = body.get("truncatedAlerts")
    truncated = left_out if isinstance(left_out, int) and not isinstance(left_out, bool) and left_out > 0 else 0
    status, alerts = first_text(body.get("status")), filter(is_mapping, body["alerts"])
    return [event_of(alert, status, source, truncated=min(truncated, 2**31)) for alert in alerts]


def event_of(alert: Mapping[str, Any], group_status: str, source: str, *, truncated: int = 0) -> FleetEvent:
    """Convert one alert of an Alertmanager group into an event."""
    labels, notes = labels_of(alert.get("labels")), labels_of(alert.get("annotations"))
    status = (first_text(alert.get("status")) or group_status).lower() or "firing"
    resolved = status == "resolved"
    name = labels.get("alertname", "")
    given_notes = alert.get("annotations")
    raw = given_notes if is_mapping(given_notes) else _NOTHING
    summary = one_line(raw.get("summary")) or one_line(raw.get("description")) or one_line(raw.get("message"))
    phase, class_ = Phase.RESOLVED if resolved else Phase.FIRING, class_of(name, summary, notes.get("description", ""))
    if phase is Phase.FIRING and (status != "firing" or is_test(name, summary) or is_no_data(name)):
        phase, class_ = Phase.NOTE, EventClass.NONE
        status = "no_data" if is_no_data(name) else "test" if is_test(name, summary) else status
    elif is_no_data(name, summary):
        class_ = EventClass.NONE
    given = labels.get("severity") or labels.get("priority") or labels.get("level")
    severity = Severity.INFO if resolved else severity_of(given, Severity.WARNING)
    return FleetEvent(
        source=source,
        severity=severity,
        status=clean(status, 64),
        phase=phase,
        subject=next((labels[key] for key in SUBJECTS if labels.get(key)), "unknown"),
        fingerprint=fingerprint(alert.get("fingerprint"), names_alert(alert.get("labels"), labels)),
        class_=stated_class(labels) or class_,
        labels=labels,
        annotations=notes,
        summary=summary or clean(name, 500) or "alert",
        url=clean(alert.get("generatorURL")) if isinstance(alert.get("generatorURL"), str) else "",
        starts_at=reported_time(alert.get("startsAt")),
        ends_at=reported_time(alert.get("endsAt")) if resolved else None,
        truncated=truncated,
    )
