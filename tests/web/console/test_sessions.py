"""Sessions are stored, bounded and shared by planes. Links and forms survive a sign-in and a proxy."""

import pytest

from fleetwarden.app.auth import sessions
from fleetwarden.app.auth.identity import secret_digest
from tests.web.console.world import User


def test_a_session_and_its_forms_survive_a_restart_and_work_on_another_port(fleet):
    fleet.start(web={})
    before = fleet.user()
    before.open("/freezes")
    fleet.restart()
    after = User(fleet.plane, "http://127.0.0.1:8801")
    after.http.cookies, after.page = before.http.cookies, before.page
    assert "Frozen: nothing acts" in after.press("Freeze")


def test_no_secret_is_stored_and_a_flash_expires(fleet):
    fleet.start(web={})
    store = fleet.plane.sessions
    session_id = store.open("sha256:a")
    session = store.find(session_id)
    assert (session.stored.digest, session.stored.token_digest) == (secret_digest(session_id), "sha256:a")
    assert session_id not in repr(session.stored)
    assert session.form_secret not in repr(session.stored)
    assert [store.find(other) for other in ("", session_id[:-1], session.form_secret)] == [None] * 3
    assert [session.sent_form(each) for each in (session.form_secret, "", session_id, "ü")] == [True, *[False] * 3]
    store.flash(session, "done", good=True)
    assert store.find(session_id).flash.text == "done"
    fleet.clock.advance(sessions.FLASH_S + 1)
    assert store.find(session_id).flash is None
    store.end(session)
    store.flash(session, "late", good=True)
    assert store.find(session_id) is None


def test_sessions_are_bounded_in_number_and_time(fleet, monkeypatch):
    monkeypatch.setattr(sessions, "SESSIONS_MAX", 3)
    fleet.start(web={})
    store, opened = fleet.plane.sessions, []
    for _ in range(4):
        fleet.clock.advance(1)
        opened.append(store.open("sha256:a"))
    assert [store.find(each) is not None for each in opened] == [False, True, True, True]
    fleet.clock.advance(sessions.LIFETIME_S - 1)
    assert [store.find(each) is not None for each in opened] == [False, False, False, True]


def test_a_deep_link_keeps_its_query_through_sign_in(fleet):
    fleet.start(web={})
    user = User(fleet.plane)
    user.open("/activity?topic=watches&target=a b/ü")
    user.press("Sign in", token=fleet.token())
    assert (user.url.path, dict(user.url.params)) == ("/activity", {"topic": "watches", "target": "a b/ü"})


def test_a_form_after_the_session_ended_does_nothing_says_so_and_returns(fleet):
    fleet.policy(restart="approval_required")
    fleet.start(web={})
    fleet.crash("web")
    user = fleet.user()
    user.open("/incidents/INC-1")
    user.http.cookies.clear()
    assert "Your session has ended, so nothing was done" in user.press("Approve")
    assert "Approve the restart" in user.press("Sign in", token=fleet.token())
    assert (user.url.path, len(fleet.pending())) == ("/incidents/INC-1", 1)


@pytest.mark.parametrize("public", ["", "https://ops.example/fleet/"])
def test_a_host_mismatch_is_named_unless_the_origin_is_the_public_url(fleet, public):
    fleet.environment |= {"FLEET_PUBLIC_URL": public} if public else {}
    fleet.start(web={})
    user, form = User(fleet.plane), {"token": fleet.token()}
    response = user.http.post("/login", data=form, headers={"Origin": "https://ops.example"}, follow_redirects=False)
    if public:
        assert response.headers["location"] == "/fleet/"
        assert {"Path=/fleet", "Secure"} <= set(response.headers["set-cookie"].split("; "))
    else:
        assert (response.status_code, response.headers["content-type"][:9]) == (403, "text/html")
        assert "came from https://ops.example, but its Host header is 127.0.0.1:8800" in user.shows(response)


def test_a_reason_cannot_reverse_the_text_after_it(fleet):
    fleet.start(web={})
    user = fleet.user()
    user.open("/freezes")
    assert "moving\ufffdhouse" in user.press("Freeze", reason="moving\u202ehouse")
