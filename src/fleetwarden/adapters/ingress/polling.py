"""Polls Alertmanager (API v2) and Uptime Kuma (/metrics) for current alerts.

Responses go through the webhook parsers and are limited in time and size. Redirects are not followed, so credentials
cannot leak. An invalid response is an error, never an empty result.
"""

import base64
import ssl
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import httpx2
import msgspec
lazy from prometheus_client.parser import text_string_to_metric_families

from fleetwarden._secret_files import read_secret, read_token
from fleetwarden.adapters.ingress import alertmanager, uptime_kuma
from fleetwarden.adapters.ingress.limits import require_within, shape_of
from fleetwarden.adapters.tls import accept_older_ca
from fleetwarden.domain.errors import Refused, Retryable
from fleetwarden.domain.events.model import FleetEvent, Phase
from fleetwarden.domain.events.parser import EventsDocument, EventSource, Polling
from fleetwarden.ports.alert_sources import CurrentAlerts

TIMEOUT_S: Final = 10.0
ANSWER_BYTES_MAX: Final = 64 * 1024 * 1024
ALERTS_MAX: Final = 100_000
LINES_PER_MONITOR: Final = 20
_PATHS: Final = {"alertmanager": "/api/v2/alerts", "uptime-kuma": "/metrics"}
_ALERTS = msgspec.json.Decoder(list[dict[str, Any]])


class _Status(msgspec.Struct):
    uptime: str


class PolledSources:
    """Implements `ports.alert_sources.AlertSources`. `folder` is the base for secret files."""

    def __init__(self, document: Callable[[], EventsDocument], folder: Path) -> None:
        self._document = document
        self._folder = folder

    def known(self) -> Sequence[EventSource]:
        return [source for source in self._document().sources.values() if source.poll is not None]

    def ask(self, source: EventSource) -> CurrentAlerts:
        """Poll the source and return its current alerts. Raises Retryable."""
        assert source.poll is not None
        body = self._fetch_body(source, source.poll, _PATHS[source.kind])
        try:
            found = _alerts(body, source.poll.receiver) if source.kind == "alertmanager" else _monitors(body)
        except Refused as error:
            raise Retryable(f"the response of {source.name} is too large: {error.message}") from error
        except (msgspec.MsgspecError, ValueError, TypeError, ArithmeticError, RecursionError) as error:
            raise Retryable(f"{source.name} did not return a list of alerts") from error
        named = tuple(msgspec.structs.replace(event, origin=source.name) for event in found.events)
        instance = self._started(source, source.poll) if source.kind == "alertmanager" else ""
        return msgspec.structs.replace(found, events=named, instance=instance)

    def _started(self, source: EventSource, poll: Polling) -> str:
        try:
            return msgspec.json.decode(self._fetch_body(source, poll, "/api/v2/status"), type=_Status).uptime
        except Retryable, msgspec.MsgspecError, ValueError, RecursionError:
            return ""

    def _fetch_body(self, source: EventSource, poll: Polling, path: str) -> bytes:
        try:
            headers = {**dict(poll.headers), **self._auth_headers(poll)}
            with (
                httpx2.Client(
                    verify=self._tls_context(poll), timeout=TIMEOUT_S, trust_env=False, follow_redirects=False
                ) as client,
                client.stream("GET", poll.url.rstrip("/") + path, headers=headers) as response,
            ):
                if response.status_code != 200:
                    raise Retryable(f"{source.name} responded with status {response.status_code}")
                body = bytearray()
                for part in response.iter_bytes():
                    body += part
                    if len(body) > ANSWER_BYTES_MAX:
                        raise Retryable(f"{source.name} responded with more than {ANSWER_BYTES_MAX:,} bytes")
                return bytes(body)
        except (httpx2.HTTPError, httpx2.InvalidURL, OSError, UnicodeError) as error:
            raise Retryable(f"{source.name} cannot be polled: {type(error).__name__}") from error

    def _tls_context(self, poll: Polling) -> ssl.SSLContext | bool:
        if not poll.tls:
            return True
        files = {key: self._folder / name for key, name in poll.tls.items()}
        context = ssl.create_default_context(cafile=files.get("ca_file"))
        if "ca_file" in files:
            accept_older_ca(context)
        if "cert_file" in files:
            context.load_cert_chain(files["cert_file"], files["key_file"])
        return context

    def _auth_headers(self, poll: Polling) -> Mapping[str, str]:
        try:
            if poll.bearer_file:
                return {"Authorization": f"Bearer {read_token(self._folder / poll.bearer_file)}"}
            if poll.password_file:
                pair = f"{poll.username}:{read_secret(self._folder / poll.password_file)}"
                return {"Authorization": f"Basic {base64.b64encode(pair.encode()).decode()}"}
        except ValueError as error:
            raise Retryable(str(error)) from error
        return {}


def _require_at_most(most: int, found: int, what: str) -> None:
    if found > most:
        raise Refused(f"it has {found:,} {what}, at most {most:,} are read")


def _alerts(body: bytes, receiver: str) -> CurrentAlerts:
    shape = shape_of(body)
    require_within(shape, ALERTS_MAX)
    alerts = _ALERTS.decode(body)
    _require_at_most(ALERTS_MAX, len(alerts), "alerts")
    require_within(shape, len(alerts))
    present, events, receivers = set[str](), list[FleetEvent](), set[str]()
    for alert in alerts:
        status = alert.get("status")
        event = alertmanager.event_of({**alert, "status": "firing"}, "", alertmanager.SOURCE)
        present.add(event.alert)
        routed = {str(entry.get("name")) for entry in alert.get("receivers") or () if isinstance(entry, Mapping)}
        receivers |= routed
        active = isinstance(status, Mapping) and status.get("state") == "active" and not status.get("mutedBy")
        if active and (not receiver or receiver in routed):
            events.append(event)
    unrouted = (
        f"takes the alerts of every receiver ({', '.join(sorted(receivers))[:200]}): set poll.receiver in events.yml"
    )
    return CurrentAlerts(
        present=frozenset(present), events=tuple(events), warning=unrouted if receivers and not receiver else ""
    )


def _monitors(body: bytes) -> CurrentAlerts:
    """Parse Uptime Kuma metrics. Changing a monitor's tags leaves stale series, so one that reports up wins."""
    _require_at_most(ALERTS_MAX, body.count(b"\nmonitor_status{"), "monitors")
    _require_at_most(ALERTS_MAX * LINES_PER_MONITOR, body.count(b"\n"), "lines")
    events: dict[str, FleetEvent] = {}
    seen = False
    for family in text_string_to_metric_families(body.decode()):
        for sample in family.samples if family.name == "monitor_status" else ():
            seen = True
            labels = {
                key.removeprefix("monitor_"): value
                for key, value in sample.labels.items()
                if key.startswith("monitor_") and value != "null"
            }
            tags = [
                {"name": key, "value": value}
                for key, value in sample.labels.items()
                if not key.startswith("monitor_") and value != "null"
            ]
            beat = {"heartbeat": {"status": int(sample.value)}, "monitor": {**labels, "tags": tags}}
            [event] = uptime_kuma.read(beat)
            known = events.get(event.alert)
            if known is None or known.phase is not Phase.RESOLVED:
                events[event.alert] = event
    present = {item.alert for item in events.values() if item.phase is not Phase.RESOLVED}
    if not seen and b"monitor_" not in body:
        raise ValueError("no monitors")
    conclusive = tuple(item for item in events.values() if item.phase is not Phase.NOTE)
    return CurrentAlerts(present=frozenset(present), events=conclusive)
