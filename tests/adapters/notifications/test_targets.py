"""Webhooks, pagers and chat services on loopback mocks that enforce their limits, and a real ntfy server."""

import base64
import hmac
import inspect
import json
import logging
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace
from urllib.parse import unquote

import apprise
import pytest
import requests
from msgspec.structs import replace

from fleetwarden.adapters.notifications import apprise_channel, pagers
from fleetwarden.adapters.notifications.channel import TargetChannel, destination
from fleetwarden.adapters.notifications.webhook import Webhook
from fleetwarden.app.config.check import check_notify
from fleetwarden.domain.errors import FleetError, Misconfigured, Retryable, Throttled
from fleetwarden.domain.messages.fitting import fit
from fleetwarden.domain.messages.grouping import Delivery, Fields, Line
from fleetwarden.domain.messages.parser import Target
from fleetwarden.ports.notices import MessageRejected
from fleetwarden.wording.layout import message_of
from tests.ntfy import ntfy

__all__ = ["ntfy"]  # the fixture

LINK = "https://plane.example/incidents/INC-3"
KEY = b"k" * 32
SECRET = "whsec_" + base64.b64encode(KEY).decode()


def message(*summaries, severity="critical", key="incident:shop/1", resolved=False, quiet=False):
    lines = tuple(Line(at=1, summary=summary) for summary in summaries or ["shop is down"])
    story = {"title": lines[0].summary, "details": summaries[1:]}
    delivery = Delivery(
        seq=5,
        at=1,
        target="t",
        kind="incident",
        subject="shop",
        severity="info" if resolved else severity,
        lines=lines,
        count=len(lines),
        first_entry=1,
        last_entry=1,
        not_before=1,
        key=key,
        fields=Fields(kind="incident", resolved=resolved, incident="INC-3", approval="A-7", **(story if quiet else {})),
    )
    return message_of(delivery, "h1", LINK)


LONG = message(*(f"shop {number} " + "障害_* 🔥" * 200 for number in range(10)))


class Service(HTTPServer):
    """Records requests, and responds with the status that `judge(path, body)` returns."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url, self.requests, self.judge = f"http://127.0.0.1:{self.server_port}", [], lambda *_: 200


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        raw = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.requests.append((self.headers, raw))
        self.send_response(self.server.judge(self.path, json.loads(raw)))
        self.send_header("Location", "/elsewhere")
        if self.path == "/busy":
            self.send_header("Retry-After", "60")
        self.end_headers()

    def log_message(self, *_):
        pass


@pytest.fixture
def service(monkeypatch):
    with Service() as server:
        for endpoints in (pagers.PAGERDUTY, pagers.OPSGENIE, pagers.JIRA):
            for region in endpoints:
                monkeypatch.setitem(endpoints, region, f"{server.url}/{region}")
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def send(tmp_path):
    channel = TargetChannel(tmp_path, pytest.fail)
    return lambda url, sent, **options: channel.send(Target(name="oncall", url=url, **options), sent)


def test_a_webhook_gets_signed_fields_without_apprise(service, send, tmp_path, monkeypatch):
    monkeypatch.setattr(apprise_channel, "_LIBRARY", "no_such_library_here")
    (tmp_path / "secret").write_text(SECRET + "\n")
    send(f"{service.url}/hook", message(), secret_file="secret")
    send(f"{service.url}/hook", message())
    (headers, raw), (unsigned, _) = service.requests
    signed = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.".encode() + raw
    assert headers["webhook-signature"] == "v1," + base64.b64encode(hmac.digest(KEY, signed, "sha256")).decode()
    assert (unsigned["webhook-id"], unsigned["webhook-signature"]) == (headers["webhook-id"], None)
    fields = {"kind": "incident", "service": "shop", "resolved": False, "link": LINK, "approval": "A-7"}
    assert json.loads(raw).items() >= fields.items()


@pytest.mark.parametrize(("status", "error"), [(307, Misconfigured), (400, MessageRejected), (503, Retryable)])
def test_a_failed_webhook_follows_no_redirect_and_reveals_no_secret(service, send, caplog, status, error):
    caplog.set_level(logging.INFO, "httpx2")
    service.judge = lambda *_: status
    with pytest.raises(FleetError, match=str(status)) as caught:
        send(f"{service.url}/CANARY", message(), secret=SECRET)
    assert (caught.type, len(service.requests)) == (error, 1)
    assert "CANARY" not in str(caught.value) + caplog.text


@pytest.mark.parametrize(
    "url", ["https://hooks.slack.com/services/T1/B2/c3", f"https://discord.com/api/webhooks/{'1' * 18}/{'a' * 64}"]
)
def test_the_native_urls_of_chat_services_are_not_webhooks(tmp_path, monkeypatch, url):
    assert not isinstance(destination(tmp_path, Target(name="chat", url=url)), Webhook)
    monkeypatch.setattr(apprise_channel, "_LIBRARY", "no_such_library_here")
    with pytest.raises(Misconfigured, match="is not installed"):
        destination(tmp_path, Target(name="chat", url=url))


@pytest.mark.parametrize("key", ["incident:shop/1", "k" * 600])
def test_pagerduty_opens_one_alert_and_resolves_it(service, send, key):
    alerts = {}

    def judge(path, event):
        if (path, event["routing_key"]) != ("/eu", "routing") or len(event["dedup_key"]) > 255:
            return 400
        if event["event_action"] == "resolve":
            del alerts[event["dedup_key"]]
            return 202
        alerts[event["dedup_key"]] = payload = event["payload"]
        return 202 if len(payload["summary"].encode()) <= 1024 and payload["source"] and payload["severity"] else 400

    service.judge, url = judge, "pagerduty://routing@api?region=eu"
    send(url, message(key=key))
    send(url, replace(LONG, key=key))
    [alert] = alerts.values()
    assert (alert["severity"], alert["component"], alert["summary"][-len(LINK) :]) == ("critical", "shop", LINK)
    send(url, message(key=key, resolved=True))
    assert alerts == {}


@pytest.mark.parametrize("scheme", ["opsgenie", "jira"])
def test_opsgenie_opens_one_alert_and_closes_it_by_alias(service, send, scheme):
    alerts = {}

    def judge(path, alert):
        if path.endswith("/close?identifierType=alias"):
            del alerts[unquote(path.split("/")[2])]
            return 202
        alerts[alert["alias"]] = alert
        return 202 if len(alert["message"]) <= 130 and len(alert["description"]) <= 15_000 else 422

    service.judge, url = judge, f"{scheme}://apikey/%23ops?tags=a,b&priority=p1"
    send(url, message())
    send(url, LONG)
    [alert] = alerts.values()
    assert (alert["responders"], alert["tags"], alert["priority"]) == (
        [{"type": "team", "name": "ops"}],
        ["a", "b"],
        "P1",
    )
    send(url, message(resolved=True))
    assert alerts == {}
    send(url, message(severity="info", key=""))
    assert len(alerts) == 1
    assert {headers["Authorization"] for headers, _ in service.requests} == {"GenieKey apikey"}


@pytest.mark.parametrize(
    ("query", "severity", "priority"), [("", "critical", "P1"), ("", "error", "P3"), ("?priority=4", "critical", "P4")]
)
def test_a_critical_alert_has_the_highest_priority_unless_the_url_sets_one(service, send, query, severity, priority):
    send(f"opsgenie://apikey/{query}", message(severity=severity))
    assert json.loads(service.requests[0][1])["priority"] == priority


@pytest.fixture
def pager(service, monkeypatch):
    """The mock gets every request of Apprise's plugins."""

    def redirected(adapter, request, real=requests.adapters.HTTPAdapter.send, **options):
        request.url = service.url
        return real(adapter, request, **options | {"proxies": {}})

    monkeypatch.setattr(requests.adapters.HTTPAdapter, "send", redirected)
    return service


KEYED = [
    ("splunk://routing@apikey", "entity_id", ("message_type", "RECOVERY")),
    ("victorops://routing@apikey/fixed?action=critical", "entity_id", ("message_type", "RECOVERY")),
    ("incidentio://source/token", "deduplication_key", ("status", "resolved")),
    ("ilert://apikey?action=trigger", "alertKey", ("eventType", "RESOLVE")),
    ("squadcast://apikey", "event_id", ("status", "resolve")),
    ("firehydrant://token", "idempotency_key", ("status", "CLOSED")),
    ("goalert://localhost/11111111-1111-1111-1111-111111111111", "dedup", ("action", "close")),
    ("signl4://secret", "X-S4-ExternalID", ("X-S4-Status", "resolved")),
    ("pagertree://int_abcdefghijk", "id", ("event_type", "resolve")),
    ("opsimate://apikey@localhost", "id", ("status", "resolved")),
    ("amonit://apikey@example", "alias", ("action", "resolve")),
    ("teampager://1111111111/tpwh_secret", "dedupKey", ("status", "resolved")),
]


@pytest.mark.parametrize(("url", "key", "closing"), KEYED)
def test_a_resolve_closes_only_its_own_alert(pager, send, url, key, closing):
    send(url, message("shop is down", key="incident:shop/1"))
    send(url, message("db is down", key="incident:db/2"))
    send(url, message("shop is back", key="incident:shop/1", resolved=True))
    events = [json.loads(raw) for _, raw in pager.requests]
    assert [(event[key], closing in event.items()) for event in events] == [
        ("incident:shop/1", False),
        ("incident:db/2", False),
        ("incident:shop/1", True),
    ]


def test_every_plugin_that_takes_a_key_is_given_one():
    options = {"dedup", "alias", "entity_id", "external_id", "thirdparty"}
    keyed = {
        each.__name__ for each in apprise.plugins.N_MGR.plugins() if options & {*inspect.signature(each).parameters}
    }
    assert keyed == {*pagers.SENDERS, *(type(apprise.Apprise.instantiate(url)).__name__ for url, *_ in KEYED)}


@pytest.mark.parametrize("url", ["betterstack://token", f"spike://{'a' * 32}", "xmatters://apikey@localhost/abc"])
def test_a_pager_without_a_key_gets_no_resolve_and_validate_says_so(pager, send, tmp_path, url):
    assert send(url, message()) is None
    assert "would open a new alert" in send(url, message(resolved=True))
    assert len(pager.requests) == 1
    (tmp_path / "notify.yml").write_text(json.dumps({"targets": {"a": {"url": url}}, "routes": [{"to": "a"}]}))
    assert "gets no resolve" in check_notify(tmp_path)["warnings"][0]


@pytest.mark.parametrize("sent", [LONG, message(*(f"{number} " + "x" * 200 for number in range(10)))])
def test_a_long_message_fits_discord_and_keeps_its_link(service, send, monkeypatch, sent):
    discord = type(destination(None, Target(name="t", url=(url := f"discord://{'1' * 18}/{'a' * 64}")))._plugin)
    monkeypatch.setattr(discord, "notify_url", service.url)
    service.judge = lambda _, body: 204 if len(body["content"].encode("utf-16-le")) <= 2 * 2000 else 400
    send(url, sent)
    [(_, raw)] = service.requests
    assert LINK in json.loads(raw)["content"].split()


@pytest.mark.parametrize("limit", range(0, 90, 7))
def test_shortening_keeps_the_link_as_a_word_of_its_own(limit):
    fitted = fit(f"shop is down and stays down: {LINK}\nCause: exited with code 3", limit, keep=LINK)
    assert len(fitted) <= limit
    assert (LINK in fitted.split()) == (limit >= len(LINK))


@pytest.mark.needs("ntfy")
def test_ntfy_opens_the_link_and_pages_with_high_priority(ntfy, send):
    url = ntfy.url("ops")
    send(url, message())
    send(url, message(resolved=True))
    send(f"{url}&priority=low&click=https://other.example/", message())
    send(url, LONG)
    page, resolved, custom, long = ntfy.messages("ops")
    assert (page["message"].splitlines()[0], page["click"], page["priority"]) == (f"shop is down: {LINK}", LINK, 4)
    assert (resolved["title"], resolved.get("priority", 3)) == ("[resolved] shop is down", 3)
    assert (custom["click"], custom["priority"]) == ("https://other.example/", 2)
    assert (LINK in long["message"].split(), "attachment" in long) == (True, False)


@pytest.mark.needs("ntfy")
def test_only_the_quiet_style_has_a_low_priority(ntfy, send):
    for quiet in (True, False):
        for severity in ("info", "warning", "critical"):
            send(ntfy.url("ops"), message(severity=severity, quiet=quiet))
    assert [each.get("priority", 3) for each in ntfy.messages("ops")] == [2, 3, 4, 3, 3, 4]


def test_a_short_limit_cuts_the_state_before_the_next_step():
    step = f"Approve the rollback to 1.1: {LINK}"
    text = f"shop 1.2 failed, 0 of 1 ready; 10 services are failing with it. {step}\nLast output: {'x' * 300}"
    assert fit(text, len(step) + 18, keep=LINK) == f"shop 1.2 failed,… {step}"


def test_an_alarm_clock_does_not_ring_for_a_resolve(pager, send):
    assert "would open a new alert" in send(f"lfg://{'a' * 32}", message(resolved=True))
    assert pager.requests == []


def test_a_webhook_that_asks_for_a_pause_says_for_how_long(service, send):
    service.judge = lambda *_: 429
    with pytest.raises(Throttled) as raised:
        send(f"{service.url}/busy", message())
    assert raised.value.retry_after_s == 60


class Matrix(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"] or 0))
        self.server.requests.append(self.path)
        self.send_response(200)
        self.end_headers()
        answer = {"access_token": "token", "home_server": "home", "user_id": "@plane:home", "room_id": "!ops:home"}
        self.wfile.write(json.dumps(answer).encode())

    do_PUT = do_GET = do_POST  # noqa: N815

    def log_message(self, *_):
        pass


def test_matrix_gets_one_login_for_many_messages_and_another_after_a_new_password(service, send, monkeypatch):
    service.RequestHandlerClass = Matrix
    monkeypatch.setattr(apprise.URLBase, "throttle", lambda *_, **__: None)
    for password in ["first"] * 6 + ["second"]:
        send(f"matrix://plane:{password}@127.0.0.1:{service.server_port}/!ops:home?discovery=no&e2ee=no", message())
    counts = [sum(part in path for path in service.requests) for part in ("/login", "/send/")]
    assert counts == [2, 7]


@pytest.mark.parametrize(
    ("url", "field", "low", "high"),
    [
        ("tgram://123456789:abcdefg_hijklmnop/1000", "disable_notification", True, False),
        ("tgram://123456789:abcdefg_hijklmnop/1000?silent=no", "disable_notification", False, False),
        (f"discord://{'1' * 18}/{'t' * 64}", "flags", 4100, 4),
    ],
)
def test_a_report_does_not_ring_like_a_page(send, monkeypatch, url, field, low, high):
    posted = []

    def post(_, data, **__):
        posted.append(json.loads(data))
        return SimpleNamespace(status_code=200, headers={}, content=b"{}")

    monkeypatch.setattr(requests, "post", post)
    for severity in ("info", "critical"):
        send(url, message(severity=severity, quiet=True))
    assert [each[field] for each in posted] == [low, high]


def test_a_long_report_loses_its_links_before_its_lines(service, send):
    lines = [f"service-{number} 1.0 → 2.0 https://example.org/{'notes/' * 20}" for number in range(40)]
    send(f"ntfy://127.0.0.1:{service.server_port}/ops", message("40 updated", *lines, severity="info", quiet=True))
    body = json.loads(service.requests[0][1])["message"]
    assert ("service-39 1.0 → 2.0" in body, "example.org" in body, LINK in body) == (True, False, True)
