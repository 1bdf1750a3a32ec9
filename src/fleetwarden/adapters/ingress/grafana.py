"""Parser for Grafana unified alerting (version 1) and legacy alerts from before Grafana 8.

Unified alerting extends the Alertmanager format and yields one event per alert. A legacy rule is a single alert without
a time or series. No-data and data source errors are not outages.
"""

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from fleetwarden.adapters.ingress import alertmanager
from fleetwarden.adapters.ingress.sanitize import SUBJECTS, clean, fingerprint, first_text, labels_of, one_line
from fleetwarden.domain.events.classification import class_of, is_no_data, is_test, severity_of
from fleetwarden.domain.events.model import EventClass, FleetEvent, Phase, Severity

SOURCE: Final = "grafana"
_OF_ALERTS = ("silenceURL", "dashboardURL", "panelURL", "valueString")
_REASON: Final = "grafana_state_reason"
_NOT_MEASURED: Final = frozenset({"nodata", "error"})
_MISSING_SERIES: Final = "missingseries"
_PHASES: Final = {"alerting": Phase.FIRING, "ok": Phase.RESOLVED}


def is_unified(body: Mapping[str, Any]) -> bool:
    """Whether a group of alerts is Grafana's own."""
    if str(body.get("version")) == "1" and ("orgId" in body or "state" in body or "title" in body):
        return True
    return any(isinstance(alert, Mapping) and any(key in alert for key in _OF_ALERTS) for alert in body["alerts"][:1])


def is_legacy(body: Mapping[str, Any]) -> bool:
    """Whether it is a rule from before unified alerting."""
    return "state" in body and ("ruleName" in body or "ruleId" in body or "ruleUrl" in body) and "alerts" not in body


def read_unified(body: Mapping[str, Any]) -> list[FleetEvent]:
    """Return one event per alert object.

    A rule that fires on no data or a query error keeps its name and gives that reason in an annotation. So does an
    alert that Grafana resolves because its series has vanished.
    """
    return [_mark_if_no_data(event) for event in alertmanager.read(body, SOURCE)]


def _mark_if_no_data(event: FleetEvent) -> FleetEvent:
    reasons = {part.strip().lower() for part in event.annotations.get(_REASON, "").split(",")}
    if event.resolved and _MISSING_SERIES in reasons:
        return event.as_unheard()
    if event.phase is not Phase.FIRING or reasons.isdisjoint(_NOT_MEASURED):
        return event
    return msgspec.structs.replace(event, phase=Phase.NOTE, class_=EventClass.NONE, status="no_data")


def _nothing_measured(body: Mapping[str, Any]) -> bool:
    """Whether a legacy rule fired without a matching condition, meaning no data or a query error.

    A payload without `evalMatches` is not from Grafana itself and is taken at face value.
    """
    matches = body.get("evalMatches", body)
    if not matches:
        return True
    entries = matches if isinstance(matches, list) else ()
    return bool(entries) and all(isinstance(entry, Mapping) and entry.get("metric") == "NoData" for entry in entries)


def read_legacy(body: Mapping[str, Any]) -> list[FleetEvent]:
    """Parse a legacy alert into one event."""
    name, message = first_text(body.get("ruleName"), body.get("title")), one_line(body.get("message"))
    state = first_text(body.get("state")).lower() or "unknown"
    labels = labels_of(body.get("tags"))
    labels["alertname"] = name
    phase = _PHASES.get(state, Phase.NOTE)
    class_ = class_of(name, message)
    if phase is Phase.FIRING and (_nothing_measured(body) or is_no_data(message)):
        phase, state = Phase.NOTE, "no_data"
    elif phase is Phase.FIRING and is_test(name, message):
        phase, state = Phase.NOTE, "test"
    if phase is Phase.NOTE:
        class_ = EventClass.NONE
    severity = severity_of(labels.get("severity"), Severity.WARNING) if phase is Phase.FIRING else Severity.INFO
    if state == "no_data":
        severity = Severity.WARNING
    return [
        FleetEvent(
            source=SOURCE,
            severity=severity,
            status={"alerting": "firing", "ok": "resolved"}.get(state, clean(state, 64)),
            phase=phase,
            subject=next((labels[key] for key in SUBJECTS if labels.get(key)), "unknown"),
            fingerprint=fingerprint(None, "rule", body.get("orgId"), body.get("ruleId"), name),
            class_=class_,
            labels=labels,
            summary=message or one_line(body.get("title")) or name or "alert",
            url=clean(body.get("ruleUrl")) if isinstance(body.get("ruleUrl"), str) else "",
        )
    ]
