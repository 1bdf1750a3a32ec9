"""The page, as somebody with a browser and without scripts meets it, and as somebody who means harm does."""

import html
import json
import re
from collections.abc import Iterator
from contextlib import closing
from html.parser import HTMLParser
from pathlib import Path

import pytest

from fleetwarden.app.auth.identity import Role
from fleetwarden.app.auth.sessions import LIFETIME_S
from fleetwarden.app.console.activity import TOPICS as ACTIVITY
from fleetwarden.domain.actions import Tier
from fleetwarden.domain.errors import Problem
from fleetwarden.domain.fleet import Fleet, Mode
from fleetwarden.testing import a_fleet, a_policy, a_service
from fleetwarden.testing.substrate import Answer, Delivery
from tests.acceptance.http.world import ORIGIN, ApiSite, Browser

PAGES = (
    "", "services/web", "services/web/logs", "approvals", "policy", "freezes", "records/A-1", "records/D-1",
    "incidents", "inbox", "updates", "services/web/activity", "services/web/policy",
    "propose?kind=stop_service&target=web", *(f"activity?topic={topic}" for topic in ACTIVITY),
)  # fmt: skip
FORMS = (
    "/logout",
    "/page/approvals",
    "/page/freeze",
    "/page/propose",
    "/page/settle",
    "/page/service",
    "/page/breaker",
    "/page/quarantine",
    "/page/snapshot",
)
ATTACK = '"><script>alert(1)</script><img src=x onerror=alert(2)>{{ 7*7 }}</textarea>'


class Seen(HTMLParser):
    """What a browser would build of a page: tags with their attributes, and all text."""

    def __init__(self, page: str) -> None:
        super().__init__()
        self.tags: list[tuple[str, dict[str, str | None]]] = []
        self.text = ""
        self.feed(page)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.append((tag, dict(attrs)))

    def handle_data(self, data: str) -> None:
        self.text += data

    def all_of(self, tag: str) -> list[dict[str, str | None]]:
        return [attributes for name, attributes in self.tags if name == tag]


@pytest.mark.smoke
def test_without_a_session_there_is_a_form_for_a_token_and_nothing_of_the_fleet(world: ApiSite) -> None:
    world.ask_for_restart()
    shown = world.bare.get("/")
    assert shown.status_code == 200
    assert "web" not in Seen(shown.text).text
    [form] = Seen(shown.text).all_of("form")
    assert (form["method"], form["action"]) == ("post", "/login")


def test_signing_in_sets_a_cookie_that_no_script_reads_and_no_form_of_another_site_sends(world: ApiSite) -> None:
    answer = Browser(world).sign_in(world.secrets[Role.VIEWER])
    assert (answer.status_code, answer.headers["location"]) == (303, "/")
    cookie = answer.headers["set-cookie"]
    assert "HttpOnly" in cookie
    assert "SameSite=lax" in cookie
    assert f"Max-Age={LIFETIME_S}" in cookie
    assert world.secrets[Role.VIEWER] not in cookie


@pytest.mark.parametrize("token", ["", "fw_wrong", "x" * 100_000, " ", "fw_ünï", ATTACK])
def test_an_invalid_token_opens_no_session(world: ApiSite, token: str) -> None:
    browser = Browser(world)
    answer = browser.sign_in(token)
    assert answer.status_code == 401
    assert "Invalid token" in answer.text
    assert "set-cookie" not in answer.headers
    assert "Sign in" in browser.page()


def test_a_token_without_read_access_opens_no_session(world: ApiSite) -> None:
    answer = Browser(world).sign_in(world.secrets[Role.INGEST])
    assert answer.status_code == 403
    assert "needs the role viewer" in html.unescape(answer.text)


def test_a_session_ends_with_its_token_its_time_or_by_signing_out(world: ApiSite) -> None:
    admin = world.client()
    revoked, old, left = Browser(world), Browser(world), world.browser(Role.VIEWER)
    revoked.sign_in(world.token("going", Role.VIEWER))
    old.sign_in(world.token("staying", Role.VIEWER))
    assert "Fleet" in revoked.page()
    assert "Fleet" in old.page()
    admin.delete("/tokens/going")
    assert "The token of this session has expired" in revoked.page()
    kept = dict(left.http.cookies)
    assert left.send("/logout").status_code == 303
    left.http.cookies.update(kept)  # also for somebody who kept the cookie
    assert "Sign in" in left.page()
    world.clock.advance(LIFETIME_S + 1)
    assert "Sign in" in old.page()


def test_a_form_of_a_session_whose_token_was_revoked_does_nothing(world: ApiSite) -> None:
    browser = Browser(world)
    browser.sign_in(world.token("going", Role.OPERATOR))
    secret = browser.form_secret()
    world.client().delete("/tokens/going")
    answer = browser.http.post("/page/freeze", data={"form_secret": secret, "on": "yes"})
    assert answer.status_code == 401
    assert world.client().get("/freeze").json()["frozen"] is False


def test_the_console_explains_a_pending_approval_in_plain_words(world: ApiSite) -> None:
    world.ask_for_restart()
    browser = world.browser(Role.VIEWER)
    text = Seen(browser.page() + browser.page("approvals")).text
    for words in (
        "1 service",
        "1 degraded",
        "nothing frozen",
        "1 waiting for approval",
        "Restart replica 0 of web?",
        "web#0 is down",
        "1 of 2",
        "needs the role approver",
    ):
        assert words in text
    for word in ("recovery_pending", "queue_approval", "restart_service", "None"):
        assert word not in text


def test_granting_on_the_page_restarts_exactly_once(world: ApiSite) -> None:
    job_id = world.ask_for_restart()
    browser = world.browser(Role.APPROVER)
    answer = browser.send("/page/approvals", job_id=job_id, decision="approved", reason="only the cache")
    assert (answer.status_code, answer.headers["location"]) == (303, "/?follow=A-1")
    assert browser.message().startswith("Restart replica 0 of web: approved")
    for _ in range(3):
        world.look()
    assert world.called() == ["restart_service web"]
    assert "No approval is pending" in browser.page("approvals")
    [vote] = world.client().get(f"/approvals/{job_id}").json()["votes"]
    assert (vote["by"], vote["reason"]) == ("approver-person", "only the cache")


def test_denying_on_the_page_ends_it(world: ApiSite) -> None:
    job_id = world.ask_for_restart()
    browser = world.browser(Role.APPROVER)
    browser.send("/page/approvals", job_id=job_id, decision="denied")
    assert "rejected" in browser.message()
    assert world.client().get(f"/approvals/{job_id}").json()["status"] == "rejected"


def test_a_refusal_is_shown_with_its_reason_and_hint(world: ApiSite) -> None:
    job_id = world.ask_for_restart()
    self_made = Browser(world)
    self_made.sign_in(world.token("robot", Role.APPROVER, person="reconciler"))
    self_made.send("/page/approvals", job_id=job_id, decision="approved")
    assert "cannot approve it. Hint: ask another approver" in self_made.message()
    world.configuration.declare(policy=a_policy(Tier.FORBIDDEN))
    browser = world.browser(Role.APPROVER)
    browser.send("/page/approvals", job_id=job_id, decision="approved")
    assert "A-1 is not executed" in browser.message()


@pytest.mark.parametrize("decision", [None, "", "yes"])
def test_a_form_without_a_decision_decides_nothing(world: ApiSite, decision: str | None) -> None:
    job_id = world.ask_for_restart()
    browser = world.browser(Role.APPROVER)
    data = {"form_secret": browser.form_secret(), "job_id": job_id} | (
        {} if decision is None else {"decision": decision}
    )
    browser.http.post("/page/approvals", data=data)
    assert "nothing was decided" in browser.message()
    assert world.client().get(f"/approvals/{job_id}").json()["status"] == "pending"


def test_one_click_freezes_everything_and_one_lifts_it(world: ApiSite) -> None:
    browser = world.browser(Role.OPERATOR)
    browser.send("/page/freeze", on="yes")
    text = Seen(browser.page("freezes")).text
    assert "Frozen: nothing acts" in text
    assert "Frozen by operator-person" in text
    browser.send("/page/freeze", on="no")
    assert "The freeze was lifted" in browser.message()
    assert world.client().get("/freeze").json()["frozen"] is False
    browser.send("/page/freeze", on="perhaps")
    assert "nothing was changed" in browser.message()


def test_the_button_lifts_the_freeze_of_the_fleet_and_leaves_those_of_parts(world: ApiSite) -> None:
    world.client().post("/freeze", json={"on": True, "service": "web"})
    browser = world.browser(Role.OPERATOR)
    assert "nothing acts" not in Seen(browser.page()).text
    browser.send("/page/freeze", on="yes")
    browser.send("/page/freeze", on="no")
    assert "The freeze was lifted. Still frozen: service web by admin-person." in browser.message()
    left = world.client().get("/freeze").json()["freezes"]
    assert [(one["scope"], one["value"]) for one in left] == [("service", "web")]


def test_a_viewer_gets_no_buttons_and_a_forged_form_changes_nothing(world: ApiSite) -> None:
    job_id = world.ask_for_restart()
    viewer = world.browser(Role.VIEWER)
    forms = [form for path in PAGES for form in Seen(viewer.page(path)).all_of("form")]
    assert {form["action"] for form in forms if "method" in form} == {"/logout"}
    for address in ("/page/propose", "/page/settle", "/page/service"):
        viewer.send(address, change="clear", kind="stop_service", target="web", reason="test")
        assert "needs the role operator" in viewer.message()
    viewer.send("/page/approvals", job_id=job_id, decision="approved")
    assert "needs the role approver" in viewer.message()
    viewer.send("/page/freeze", on="yes")
    assert "needs the role operator" in viewer.message()
    assert world.client().get(f"/approvals/{job_id}").json()["status"] == "pending"
    assert world.client().get("/freeze").json()["frozen"] is False


FOREIGN = {
    "another origin": {"Origin": "http://evil.example"},
    "another port": {"Origin": "http://127.0.0.1:9100"},
    "no origin that it would name": {"Origin": "null"},
    "another site": {"Sec-Fetch-Site": "cross-site"},
    "another port, as a browser says it": {"Sec-Fetch-Site": "same-site"},
}


@pytest.mark.parametrize("headers", FOREIGN.values(), ids=FOREIGN)
@pytest.mark.parametrize(
    "address",
    ["/login", *FORMS],
)
def test_a_form_sent_by_another_page_is_refused(refusing: ApiSite, address: str, headers: dict[str, str]) -> None:
    browser = refusing.browser()
    answer = browser.send(address, headers=headers, on="yes", token=refusing.secrets[Role.ADMIN])
    assert answer.status_code == 403
    assert refusing.client().get("/freeze").json()["frozen"] is False
    assert "Fleet" in browser.page()


@pytest.mark.parametrize("address", FORMS)
def test_a_form_without_the_secret_of_its_session_is_refused(refusing: ApiSite, address: str) -> None:
    browser, other = refusing.browser(), refusing.browser(Role.VIEWER)
    for secret in ({}, {"form_secret": ""}, {"form_secret": other.form_secret()}, {"form_secret": "ü"}):
        answer = browser.http.post(address, data={"on": "yes", **secret})
        assert answer.status_code == 403
        assert "nothing was done" in answer.text
    assert refusing.client().get("/freeze").json()["frozen"] is False
    assert "Fleet" in browser.page()


def test_a_form_of_this_page_passes_with_the_headers_that_a_browser_sends(world: ApiSite) -> None:
    browser = world.browser(Role.OPERATOR)
    headers = {"Origin": ORIGIN, "Sec-Fetch-Site": "same-origin"}
    assert browser.send("/page/freeze", headers=headers, on="yes").status_code == 303
    assert world.client().get("/freeze").json()["frozen"] is True


@pytest.mark.parametrize(
    "body",
    [
        b"\xff\xfe",
        b"a=%FF%FE",
        b"on=yes&on=no",
        b"&".join(b"f%d=1" % n for n in range(100)),
        b"reason=%00",
        b"x" * 300_000,
    ],
)
def test_a_form_that_cannot_be_read_does_nothing(refusing: ApiSite, body: bytes) -> None:
    browser = refusing.browser()
    secret = browser.form_secret().encode()
    answer = browser.http.post("/page/freeze", content=body + b"&form_secret=" + secret)
    assert answer.status_code in (400, 403, 413)
    assert refusing.client().get("/freeze").json()["frozen"] is False


@pytest.fixture
def attacked(tmp_path: Path) -> Iterator[ApiSite]:
    """A fleet in which every text that somebody else writes tries to be markup."""
    world = ApiSite(tmp_path, a_service("web", version=ATTACK, source=ATTACK), a_service("dry", mode=Mode.DRY_RUN))
    fleet = a_fleet(*world.configuration.current().fleet.services.values(), warnings=(Problem(ATTACK, 1, ATTACK),))
    world.configuration.declare(fleet=fleet, policy=a_policy(Tier.AUTO, name=ATTACK))
    for name in ("web", "dry"):
        world.substrate.boot(name)
    world.substrate._deliver = lambda call: Delivery(answer=Answer.REFUSED)
    world.substrate.name = ATTACK
    world.substrate.crash("web", 0)
    world.look()
    world.configuration.declare(policy=a_policy(Tier.APPROVAL_REQUIRED, name=ATTACK))
    world.clock.advance(60)
    world.look()
    mallory = world.client_of(world.token("mallory", Role.ADMIN, person=ATTACK))
    mallory.post("/freeze", json={"on": True, "reason": ATTACK})
    world.configuration.freeze(ATTACK)
    yield world
    world.close()


def test_no_text_becomes_markup(attacked: ApiSite) -> None:
    browser = Browser(attacked)
    browser.sign_in(attacked.token("eve", Role.ADMIN, person=ATTACK))
    browser.send("/page/approvals", job_id=ATTACK, decision=ATTACK, reason=ATTACK)
    attacked.client().post("/events", json={"service": ATTACK, "status": "down", "message": ATTACK})
    for page in map(browser.page, (*PAGES, "records/X-1", "records/E-1", f"?q={ATTACK}&state={ATTACK}")):
        seen = Seen(page)
        assert all(script["src"].startswith("/static/") for script in seen.all_of("script"))
        assert not seen.all_of("img")
        assert not [name for _, attributes in seen.tags for name in attributes if name.startswith("on")]
        assert seen.text.count("<script>alert(1)</script>") >= 1  # it is shown, as text
        assert "{{ 7*7 }}" in seen.text


def test_the_page_needs_nothing_from_elsewhere(world: ApiSite) -> None:
    world.ask_for_restart()
    page = world.browser().page()
    seen = Seen(page)
    assert "script-src 'self';" in world.bare.get("/").headers["content-security-policy"]
    assert not re.search(r"\bstyle=|https?://", page)
    [style] = [one["href"] for one in seen.all_of("link") if one["rel"] == "stylesheet"]
    answer = world.bare.get(str(style))
    assert answer.headers["content-type"].startswith("text/css")
    assert "@import" not in answer.text
    assert "url(" not in answer.text


def test_no_page_and_no_event_stream_is_served_without_a_session(world: ApiSite) -> None:
    assert all("Sign in" in world.bare.get(f"/{path}").text for path in PAGES)
    assert world.bare.get("/page/events").status_code == 401


@pytest.mark.parametrize(
    "back", ["//other.example", "https://other.example", "/\\other.example", "/.//other.example", "/\t/other.example"]
)
def test_a_form_redirects_only_within_the_console(world: ApiSite, back: str) -> None:
    assert world.browser().send("/page/freeze", on="yes", back=back).headers["location"] == "/"


def test_the_fleet_is_paged_with_problems_first_and_can_be_filtered(tmp_path: Path) -> None:
    names = [f"s{number:02}" for number in range(60)]
    with closing(ApiSite(tmp_path, *map(a_service, names))) as world:
        for name in names:
            world.substrate.boot(name)
        world.substrate.crash("s59", 0)
        world.look()
        browser = world.browser(Role.VIEWER)
        expected = {"": ["s59", *names[:49]], "offset=50": names[49:59], "state=down": ["s59"], "q=S1": names[10:20]}
        assert {query: re.findall(r'id="service-(\w+)"', browser.page(f"?{query}")) for query in expected} == expected


def test_an_unknown_outcome_is_called_unknown_and_can_be_settled(world: ApiSite) -> None:
    world.configuration.declare(policy=a_policy(Tier.AUTO))
    world.substrate.boot("web", 2)
    world.substrate._deliver = lambda call: Delivery(lands=False)
    world.substrate.crash("web", 0)
    world.look()
    browser = world.browser(Role.OPERATOR)
    text = Seen(browser.page() + browser.page("activity")).text
    assert "1 outcome unknown" in text
    assert "Outcome unknown" in text
    browser.send("/page/settle", action="X-1", outcome="succeeded", reason="checked")
    assert world.client().get("/actions/X-1").json()["state"] == "succeeded"
    assert "recovery_pending" not in text


def test_a_dry_run_says_would(tmp_path: Path) -> None:
    world = ApiSite(tmp_path, a_service("dry", mode=Mode.DRY_RUN), tier=Tier.AUTO)
    try:
        world.substrate.boot("dry")
        world.substrate.crash("dry", 0)
        world.look()
        text = Seen(world.browser(Role.VIEWER).page("activity")).text
    finally:
        world.close()
    assert "Restart replica 0 of dry (dry run)" in text
    assert "Nothing was changed" in text
    assert world.called() == []


def test_a_fleet_without_services_says_so(tmp_path: Path) -> None:
    world = ApiSite(tmp_path)
    try:
        world.configuration.declare(fleet=Fleet())
        text = Seen(world.browser(Role.VIEWER).page()).text
    finally:
        world.close()
    assert "No services are declared" in text


def test_an_override_set_on_the_service_page_can_be_cleared_there(world):
    world.configuration.declare(policy=a_policy(Tier.AUTO))
    world.substrate.boot("web", 2)
    world.look()
    browser = world.browser(Role.OPERATOR)
    browser.send("/page/propose", kind="scale_service", target="web", replicas="3", reason="load")
    world.work()
    assert "Clear override" in browser.page("services/web")
    browser.send("/page/service", target="web", change="clear")
    assert browser.message() == "The override of web was cleared."
    assert world.client().get("/services/web").json()["desired"]["replicas"] == 2


@pytest.mark.parametrize(("change", "replicas"), [("adopt", 3), ("revert", 2)])
def test_drift_is_resolved_on_the_service_page(world, change, replicas):
    world.substrate.boot("web", 2)
    world.look()
    world.substrate.boot("web", 3)
    world.clock.advance(60)
    world.look()
    browser = world.browser(Role.OPERATOR)
    assert f'value="{change}"' in browser.page("services/web")
    browser.send("/page/service", target="web", change=change)
    assert world.client().get("/services/web").json()["desired"]["replicas"] == replicas


def test_a_timed_freeze_marks_its_service_until_it_expires(world):
    browser = world.browser(Role.OPERATOR)
    browser.send("/page/freeze", on="yes", what="service:web", **{"for": "2h"})
    assert (">Frozen</span>" in browser.page(), "Freeze of service web" in browser.page("services/web")) == (True, True)
    world.clock.advance(7201)
    assert ">Frozen</span>" not in browser.page()


def test_the_service_page_shows_each_event_once_and_charts_a_short_outage(world):
    world.substrate.boot("web", 2)
    world.look()
    browser = world.browser()
    browser.page("services/web")
    world.substrate.crash("web", 0)
    world.look()
    browser.page("services/web")
    browser.send("/page/approvals", job_id="A-1", decision="approved")
    world.look()
    world.look()
    page = browser.page("services/web")
    history = browser.page("services/web/activity")
    assert (re.findall(r"/records/([ADX]-\d)", history), "approved by admin-person" in history) == (["X-1"], True)
    [chart] = [tag["data-chart"] for tag in Seen(page).all_of("div") if "data-chart" in tag]
    assert [ready for _, ready in json.loads(chart)["series"]["ready"]][:3] == [2, 1, 2]
    assert "Approval required" in browser.page("activity?topic=decisions")


def test_an_alert_that_was_resolved_is_not_shown_as_firing(world):
    for status in ("down", "up"):
        world.client().post("/events", json={"service": "web", "status": status})
        world.clock.advance(5)
    assert ">Firing<" not in world.browser().page("activity?topic=events")
