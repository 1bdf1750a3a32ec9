"""Opens and resolves alerts in PagerDuty (Events API v2) and Opsgenie (Alert API v2).

Apprise parses their URLs, and the requests are made here: its Opsgenie plugin cannot close an alert by alias, and its
PagerDuty plugin has no deduplication key in the older supported versions.
"""

from __future__ import annotations

import hashlib
from typing import Any, Final
from urllib.parse import quote

import msgspec

from fleetwarden.adapters.notifications.posting import post
from fleetwarden.domain.notifications.fitting import fit
from fleetwarden.ports.notices import Message

__all__ = ["OPSGENIE", "PAGERDUTY", "send_to_opsgenie", "send_to_pagerduty"]

PAGERDUTY: Final = {
    "us": "https://events.pagerduty.com/v2/enqueue",
    "eu": "https://events.eu.pagerduty.com/v2/enqueue",
}
OPSGENIE: Final = {"us": "https://api.opsgenie.com/v2/alerts", "eu": "https://api.eu.opsgenie.com/v2/alerts"}
_SOURCE: Final = "fleetwarden"
_KEY_BYTES_MAX: Final = 255  # PagerDuty's limit; Opsgenie's is higher
_SUMMARY_MAX: Final = 1024
_TITLE_MAX, _DESCRIPTION_MAX = 130, 15_000
_RESPONDERS_MAX: Final = 50


def send_to_pagerduty(name: str, options: dict[str, Any], service: Any, message: Message) -> None:
    """`options` are those that the URL sets, and `service` is Apprise's plugin for it."""
    event: dict[str, Any] = {
        "routing_key": service.integration_key,
        "dedup_key": _key(message),
        "event_action": "resolve" if message.resolved else "trigger",
    }
    if not message.resolved:
        payload = {
            "summary": fit(message.body.partition("\n")[0], _SUMMARY_MAX, keep=message.action, size=_bytes),
            "severity": service.severity or message.severity,
            "source": service.source if options.get("source") else _SOURCE,
            "component": service.component if options.get("component") else message.fields.get("service"),
            "group": service.group,
            "class": service.class_id or message.fields.get("kind"),
            "custom_details": {"text": message.body, **service.details},
        }
        event["payload"] = {field: value for field, value in payload.items() if value}
        event["links"] = [{"href": link} for link in (service.click, message.link) if link]
        event["client"] = _SOURCE
    headers = {"Authorization": f"Token token={service.apikey}"}
    post(name, PAGERDUTY[service.region_name], msgspec.json.encode(event), headers, verify=service.verify_certificate)


def send_to_opsgenie(name: str, options: dict[str, Any], service: Any, message: Message) -> None:
    """`options` are those that the URL sets, and `service` is Apprise's plugin for it."""
    url, text = OPSGENIE[service.region_name], fit(message.body, _DESCRIPTION_MAX, keep=message.action)
    alert: dict[str, Any] = {"source": _SOURCE, "user": service.user}
    if message.resolved:
        url += f"/{quote(_key(message), safe='')}/close?identifierType=alias"
        alert["note"] = text
    else:
        alert |= {
            "alias": _key(message),
            "message": fit(message.title, _TITLE_MAX),
            "description": text,
            "priority": f"P{service.priority}",
            "entity": service.entity or message.fields.get("service"),
            "tags": options.get("tags"),
            "responders": service.targets[:_RESPONDERS_MAX],
            "details": {"severity": message.severity, **service.details},
        }
    body = msgspec.json.encode({field: value for field, value in alert.items() if value})
    post(name, url, body, {"Authorization": f"GenieKey {service.apikey}"}, verify=service.verify_certificate)


def _key(message: Message) -> str:
    key = message.key
    return key if _bytes(key) <= _KEY_BYTES_MAX else hashlib.sha256(key.encode()).hexdigest()


def _bytes(text: str) -> int:
    return len(text.encode())
