"""Opens and resolves each pager's alerts under the message's key.

For PagerDuty, Opsgenie and Jira Service Management, Apprise parses the URL and the request is made here: its plugins
lack some fields, or cannot close an alert by alias. The other plugins are given the key.
"""

import hashlib
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final
from urllib.parse import quote

import msgspec

from fleetwarden.adapters.notifications.posting import post
from fleetwarden.domain.messages.fitting import fit
from fleetwarden.domain.messages.grouping import CRITICAL
from fleetwarden.ports.notices import Message

PAGERDUTY: Final = {
    "us": "https://events.pagerduty.com/v2/enqueue",
    "eu": "https://events.eu.pagerduty.com/v2/enqueue",
}
OPSGENIE: Final = {"us": "https://api.opsgenie.com/v2/alerts", "eu": "https://api.eu.opsgenie.com/v2/alerts"}
JIRA: Final = dict.fromkeys(("us", "eu"), "https://api.atlassian.com/jsm/ops/integration/v2/alerts")
# By plugin: its option for the key, and the option and value that close an alert.
_KEYED: Final[Mapping[str, tuple[str, ...]]] = {
    "NotifyAmonit": ("alias",),  # it closes on a notification of the type "success"
    "NotifyFireHydrant": ("dedup", "action", "resolve"),
    "NotifyGoAlert": ("dedup", "action", "close"),
    "NotifyILert": ("dedup", "action", "resolve"),
    "NotifyIncidentIO": ("dedup", "action", "resolve"),
    "NotifyOpsiMate": ("dedup", "action", "resolve"),
    "NotifyPagerTree": ("thirdparty", "action", "resolve"),
    "NotifySIGNL4": ("external_id", "status", "resolved"),
    "NotifySplunk": ("entity_id", "action", "recovery"),
    "NotifySquadcast": ("dedup", "action", "resolve"),
    "NotifyTeamPager": ("dedup", "action", "resolve"),
}
_KEYLESS: Final = ("NotifyBetterStack", "NotifyLFGAlarm", "NotifySpike", "NotifyXMatters")
_SOURCE: Final = "fleetwarden"
_KEY_BYTES_MAX: Final = 255  # PagerDuty's limit; Opsgenie's is higher
_SUMMARY_MAX: Final = 1024
_TITLE_MAX, _DESCRIPTION_MAX = 130, 15_000
_RESPONDERS_MAX: Final = 50
_encode = msgspec.json.Encoder(enc_hook=str).encode  # Apprise has a subclass of str for the values of a URL


def set_key(service: Any, message: Message) -> None:
    """Configure a pager's plugin to open or close the message's alert. Other plugins are not changed."""
    if options := _KEYED.get(type(service).__name__):
        setattr(service, options[0], _key(message))
        if message.resolved and options[1:]:
            setattr(service, *options[1:])


def is_pager(service: Any) -> bool:
    return type(service).__name__ in (*SENDERS, *_KEYED, *_KEYLESS)


def is_keyless(service: Any) -> bool:
    """Whether the plugin opens an alert for every message, a resolve too."""
    return type(service).__name__ in _KEYLESS and getattr(service, "mode", "") != "logs"


def overridden_options(service: Any) -> tuple[str, ...]:
    """The URL options that would keep a resolve from closing its own alert."""
    name = type(service).__name__
    return ("dedup", "alias", "action", "mapping") if name in SENDERS else _KEYED.get(name, ())[:1]


def _send_pagerduty_event(name: str, options: dict[str, Any], service: Any, message: Message) -> None:
    """Trigger or resolve a PagerDuty alert, given the URL's `options` and Apprise's plugin, `service`."""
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
    post(name, PAGERDUTY[service.region_name], _encode(event), headers, verify=service.verify_certificate)


def _send_alert(
    endpoints: Mapping[str, str], name: str, options: dict[str, Any], service: Any, message: Message
) -> None:
    """Open or close an Opsgenie or Jira alert, given the `options` of the URL and its Apprise plugin."""
    url, text = endpoints[service.region_name], fit(message.body, _DESCRIPTION_MAX, keep=message.action)
    alert: dict[str, Any] = {"source": _SOURCE, "user": service.user}
    if message.resolved:
        url += f"/{quote(_key(message), safe='')}/close?identifierType=alias"
        alert["note"] = text
    else:
        alert |= {
            "alias": _key(message),
            "message": fit(message.title, _TITLE_MAX),
            "description": text,
            "priority": "P1"
            if message.severity == CRITICAL and not options.get("priority")
            else f"P{service.priority}",
            "entity": service.entity or message.fields.get("service"),
            "tags": options.get("tags"),
            "responders": service.targets[:_RESPONDERS_MAX],
            "details": {"severity": message.severity, **service.details},
        }
    body = _encode({field: value for field, value in alert.items() if value})
    post(name, url, body, {"Authorization": f"GenieKey {service.apikey}"}, verify=service.verify_certificate)


SENDERS: Final[Mapping[str, Callable[[str, dict[str, Any], Any, Message], None]]] = {
    "NotifyPagerDuty": _send_pagerduty_event,
    "NotifyOpsgenie": partial(_send_alert, OPSGENIE),
    "NotifyJira": partial(_send_alert, JIRA),
}


def _key(message: Message) -> str:
    key = message.key
    return key if _bytes(key) <= _KEY_BYTES_MAX else hashlib.sha256(key.encode()).hexdigest()


def _bytes(text: str) -> int:
    return len(text.encode())
