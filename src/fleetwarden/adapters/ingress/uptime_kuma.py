"""Parser for Uptime Kuma 1.x and 2.x heartbeats.

Times are UTC without a zone, and give the message time, so each reminder has a new one. Test messages and certificate
notices have no heartbeat or monitor and are read as plain text. Only a monitor's names and addresses are kept, since it
may contain passwords.
"""

import re
from collections.abc import Mapping
from typing import Any, Final

from fleetwarden.adapters.ingress.sanitize import clean, fingerprint, first_text, labels_of, one_line, reported_time
from fleetwarden.domain.events.classification import pressed
from fleetwarden.domain.events.model import EventClass, FleetEvent, Phase, Severity

SOURCE: Final = "uptime-kuma"
_STATES: Final = {"0": "down", "1": "up", "2": "pending", "3": "maintenance"}
_PHASES: Final = {"down": Phase.FIRING, "up": Phase.RESOLVED}
_KEPT: Final = {
    "id": "monitor_id",
    "url": "url",
    "hostname": "hostname",
    "port": "port",
    "type": "type",
    "docker_container": "container",
    "pathName": "path",
}
_MESSAGE: Final = re.compile(r"\[(?P<name>.{1,300}?)\] \[(?P<status>(?:\S{1,4} )?(?:Down|Up))\](?: |$)")
_ADDRESS: Final = ("url", "hostname", "port")


def is_heartbeat(body: Mapping[str, Any]) -> bool:
    return isinstance(body.get("heartbeat"), Mapping) and "monitor" in body


def is_notice(body: Mapping[str, Any]) -> bool:
    """Whether this is a test message or certificate notice, with null heartbeat and monitor."""
    return "monitor" in body and body.get("heartbeat", 0) is None


def from_template(body: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """Convert a custom body with the template variables `name`, `status` and `msg` to a heartbeat.

    `msg` alone is enough, since it starts with the other two: `[billing] [🔴 Down] connect refused`.
    """
    if isinstance(body.get("msg"), str) and (stated := _MESSAGE.match(body["msg"])):
        body = {**body, **{key: body.get(key) or stated[key] for key in ("name", "status")}}
    state = first_text(body.get("status")).lower().rpartition(" ")[2]  # the variable starts with an emoji
    if state not in _PHASES or not body.get("name"):
        return None
    return {"heartbeat": {"status": int(state == "up"), "msg": body.get("msg")}, "monitor": body}


def read(body: Mapping[str, Any]) -> list[FleetEvent]:
    """Parse a heartbeat into one event."""
    beat = body["heartbeat"]
    monitor = body["monitor"] if isinstance(body["monitor"], Mapping) else {}
    status = _STATES.get(first_text(beat.get("status")).removesuffix(".0"), "unknown")  # a template may quote it
    phase = _PHASES.get(status, Phase.NOTE)
    name = first_text(monitor.get("name"), monitor.get("pathName"))
    summary = one_line(body.get("msg")) or one_line(beat.get("msg")) or f"monitor {status}"
    at = reported_time(beat.get("time"))
    class_ = EventClass.NONE
    if phase is not Phase.NOTE:
        class_ = EventClass.PRESSURE if pressed(name, one_line(beat.get("msg"))) else EventClass.DOWN
    number = monitor.get("id", beat.get("monitorID"))
    return [
        FleetEvent(
            source=SOURCE,
            severity=Severity.CRITICAL if phase is Phase.FIRING else Severity.INFO,
            status=status,
            phase=phase,
            subject=name or first_text(monitor.get("url"), monitor.get("hostname")) or "unknown",
            fingerprint=monitor_fingerprint(monitor, name, number),
            class_=class_,
            labels=_monitor_labels(monitor, name),
            summary=summary,
            starts_at=None if phase is Phase.RESOLVED else at,
            ends_at=at if phase is Phase.RESOLVED else None,
            repeating=True,
        )
    ]


def monitor_fingerprint(monitor: Mapping[str, Any], name: str, number: Any = None) -> str:
    """Fingerprint a monitor by name and target, the fields that both webhooks and polling provide.

    The name alone is not unique across groups. An unnamed monitor uses its id.
    """
    if not name:
        return fingerprint(None, "monitor", number)
    return fingerprint(None, "monitor", name, *(_monitor_field(monitor, key) for key in _ADDRESS))


def _monitor_field(monitor: Mapping[str, Any], key: str) -> str:
    """Return a monitor field, or "" if it is unset or the form's default bare URL scheme."""
    value = monitor.get(key)
    is_set = isinstance(value, str | int) and not isinstance(value, bool) and value not in ("https://", "http://")
    return clean(value) if is_set else ""


def _monitor_labels(monitor: Mapping[str, Any], name: str) -> dict[str, str]:
    found = {"monitor": name} if name else {}
    found |= {label: value for key, label in _KEPT.items() if (value := _monitor_field(monitor, key))}
    tags = monitor.get("tags")
    for tag in tags if isinstance(tags, list) else ():
        if isinstance(tag, Mapping) and isinstance(tag.get("name"), str):
            found.update({f"tag_{key}": value for key, value in labels_of({tag["name"]: tag.get("value", "")}).items()})
    return found
