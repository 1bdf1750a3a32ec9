"""A person who loses a group loses its rights within five minutes, and so do their votes."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.auth.sso.membership import RECHECK_S
from tests.app.site import PASSES
from tests.prometheus import eventually


@pytest.mark.parametrize("change", ["no group", "lesser group", "deleted", "no refresh token", "provider down"])
def test_a_removed_person_cannot_approve_and_their_vote_is_withdrawn(fleet, change):
    fleet.provider.refreshable = change != "no refresh token"
    fleet.propose("restart")
    voter, waiting = fleet.sign_in("alice"), fleet.sign_in("bob", "/approvals")
    fleet.approve_as(voter)
    assert fleet.voters() == ["alice@example.com"]
    for name in ("alice", "bob"):
        fleet.provider.account(name, *(["staff"] if change == "lesser group" else []))
    if change == "deleted":
        fleet.provider.accounts.clear()
    fleet.provider.down = change == "provider down"
    fleet.wait(300)
    assert fleet.voters() == []
    text = fleet.approve_as(waiting)
    assert ("needs the role approver" if change == "lesser group" else "nothing was done") in text
    assert fleet.voters() == []


@pytest.mark.parametrize(("needs_scope", "in_userinfo"), [(True, None), (True, ['["sre"]']), (False, ['["sre"]'])])
def test_a_member_stays_until_removed_if_only_the_id_token_lists_groups(fleet, needs_scope, in_userinfo):
    fleet.provider.id_token_needs_scope, fleet.provider.userinfo = needs_scope, {"groups": in_userinfo}
    fleet.propose("restart")
    fleet.approve_as(fleet.sign_in("alice"))
    fleet.wait(300)
    assert fleet.voters() == ["alice@example.com"]
    fleet.provider.account("alice")
    fleet.wait(90)
    assert fleet.voters() == []


def test_a_member_is_removed_when_userinfo_stops_listing_any_groups(fleet):
    fleet.propose("restart")
    fleet.approve_as(fleet.sign_in("alice"))
    assert fleet.voters() == ["alice@example.com"]
    fleet.provider.userinfo = {"groups": None}  # the ID token goes on listing them
    fleet.wait(90)
    assert fleet.voters() == []


def test_a_stale_vote_does_not_complete_a_quorum_even_before_a_pass_runs(fleet):
    fleet.propose("restart")
    fleet.approve_as(fleet.sign_in("alice"))
    fleet.provider.account("alice")
    fleet.clock.advance(300)
    assert "needs 2 approvers, has 1" in fleet.approve_as(fleet.sign_in("bob"))


def test_a_grant_does_not_run_after_a_restart_if_a_voter_was_removed(fleet):
    fleet.propose("restart")
    fleet.approve_as(fleet.sign_in("alice"))
    assert ": approved" in fleet.approve_as(fleet.sign_in("bob"))
    fleet.provider.account("alice")
    fleet.clock.advance(300)
    fleet.plane.sso.resume()
    assert fleet.voters() == ["bob@example.com"]
    fleet.run(passes=(*PASSES, "supervision"))
    assert (fleet.calls(), len(fleet.pending())) == ([], 1)


def test_the_vote_of_a_member_outlasts_their_session_and_a_short_outage(fleet):
    fleet.propose("restart")
    user = fleet.sign_in("alice")
    fleet.approve_as(user)
    user.press("Sign out")
    assert "Sign in with" in user.open("/")
    for fleet.provider.down in (False, True, False):
        fleet.wait(150)
    assert ": approved" in fleet.approve_as(fleet.sign_in("bob"))
    fleet.run(passes=(*PASSES, "supervision"))
    assert fleet.calls() == ["restart"]


def test_a_session_resumes_after_days_and_follows_the_file_at_once(fleet):
    user = fleet.sign_in("alice")
    fleet.clock.advance(7 * 86_400)
    assert "approver" in fleet.caller(user).roles
    fleet.configure(groups={"sre": {"roles": ["viewer"]}})
    assert fleet.caller(user).roles == ("viewer",)
    user.open("/")
    user.press("Sign out")
    assert fleet.plane.store.read(lambda tx: tx.console_sessions.active()) == []
    user = fleet.sign_in("alice")
    fleet.configure(groups={"staff": {"roles": ["viewer"]}})
    assert "None of your groups has access" in user.open("/")


@pytest.mark.deep
def test_a_new_client_secret_is_read_from_its_file_and_ends_sign_ins(fleet):
    fleet.write("secret", fleet.environment.pop("FLEET_OIDC_CLIENT_SECRET"))
    fleet.environment["FLEET_OIDC_CLIENT_SECRET_FILE"] = str(fleet.folder / "secret")
    fleet.restart()
    user = fleet.sign_in("alice")
    fleet.write("secret", "another-secret-0123456789")
    fleet.run(90, step=90, passes=["configuration"])
    assert "the client secret has changed" in user.open("/")
    assert "check client_id and FLEET_OIDC_CLIENT_SECRET" in fleet.sign_in("alice").text


def test_a_slow_provider_gets_one_recheck_and_delays_no_other_request(fleet):
    user, token = fleet.sign_in("alice"), fleet.token("viewer")
    fleet.clock.advance(RECHECK_S + 1)
    fleet.provider.responding, fleet.provider.requests = threading.Event(), []
    with ThreadPoolExecutor(1) as pool:
        first = pool.submit(fleet.caller, user)
        eventually(lambda: fleet.provider.requests, "no recheck was sent")
        assert fleet.plane.authenticate(token).roles == ("viewer",)
        second = fleet.caller(user)
        assert not first.done()
        fleet.provider.responding.set()
        assert first.result() == second
    assert fleet.provider.requests == ["/token", "/userinfo"]


def test_tokens_work_and_no_request_waits_while_the_provider_is_down(fleet):
    user = fleet.sign_in("alice")
    fleet.provider.down = True
    fleet.wait(300)
    fleet.provider.requests.clear()
    assert "cannot be confirmed" in user.open("/")
    assert "cannot be reached" in fleet.visitor().open("/sso/start")
    with_token = fleet.visitor()
    with_token.open("/")
    assert "Sign out" in with_token.press("Sign in", token=fleet.token())
    assert fleet.provider.requests == []
    findings = fleet.plane.diagnosis.examine(local_admin())["findings"]
    assert ("sso", "error") in [(each["check"], each["level"]) for each in findings]
    fleet.provider.down = False
    fleet.wait(30)
    assert "Sign out" in user.open("/")
