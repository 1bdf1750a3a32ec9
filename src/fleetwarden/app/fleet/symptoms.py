"""Show a service's alerts and the verdict of the port probe in its view."""

from fleetwarden.app.responses import core
from fleetwarden.domain.availability.judgement import Availability
from fleetwarden.domain.availability.symptoms import OpenAlert, Symptoms
from fleetwarden.domain.fleet import ServiceStatus
from fleetwarden.domain.identifiers import rfc3339, show_id

ALERTS_SHOWN = 10
NOTES_MAX = 3


def shown_status(status: ServiceStatus, availability: Availability) -> ServiceStatus:
    """Return the status of a service whose replicas have `status`. A service with symptoms is not up."""
    return ServiceStatus.DEGRADED if availability.has_symptoms else status


def add_symptoms(item: core.Service, symptoms: Symptoms) -> None:
    """Add the alerts to the view, and put the symptoms before its reason."""
    item["alerts"] = [_alert_view(each) for each in symptoms.alerts[:ALERTS_SHOWN]]
    item["notes"] += [f"{item['name']}: {each.explained(each.state)}" for each in symptoms.alerts[:NOTES_MAX]]
    if not item["availability"].has_symptoms:
        return
    if item["reason_code"] == "as_declared":
        item["reason"], item["reason_code"] = symptoms.summary, item["availability"].value
    else:
        item["reason"] = f"{symptoms.summary}; {item['reason']}"


def _alert_view(alert: OpenAlert) -> core.Alert:
    return {
        "event": show_id("E", alert.event),
        "name": alert.name,
        "state": "firing" if alert.firing else "unheard",
        "severity": alert.severity,
        "summary": alert.summary,
        "runbook_url": alert.runbook_url or None,
        "since": rfc3339(alert.since),
        "heard_at": rfc3339(alert.heard_at),
    }
