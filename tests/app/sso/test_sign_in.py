"""Who can sign in, as whom, and where they land."""

import time

import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from msgspec.structs import replace

from fleetwarden.app.auth.identity import Caller, local_admin
from fleetwarden.app.auth.sso.sign_in import ATTEMPT_S
from fleetwarden.domain.errors import Conflict
from tests.identity_providers.mock import CLIENT, SECRET
from tests.web.console.world import ORIGIN


def assert_refused(user, reason):
    assert (user.status in (403, 503), reason in user.text) == (True, True), user.text
    assert [name for name in user.http.cookies if "_sso_" not in name] == []


def test_an_invalid_id_token_is_refused(fleet):
    other_key = ec.generate_private_key(ec.SECP256R1())
    for reason, claims, signing in [
        ("wrong issuer", {"iss": fleet.provider.url + "/other"}, {}),
        ("wrong audience", {"aud": "other"}, {}),
        ("wrong audience", {"aud": [CLIENT, "other"]}, {}),
        ("wrong audience", {"azp": "other"}, {}),
        ("wrong nonce", {"nonce": "other"}, {}),
        ("wrong nonce", {"nonce": None}, {}),
        ("has expired", {"exp": int(time.time()) - 60}, {}),
        ("lacks the claim exp", {"exp": None}, {}),
        ("not valid yet", {"nbf": int(time.time()) + 600}, {}),
        ("wrong algorithm", {}, {"algorithm": "none", "key": None}),
        ("wrong algorithm", {}, {"algorithm": "HS256", "key": SECRET}),
        ("matches no key", {}, {"key": other_key}),
    ]:
        fleet.provider.overrides, fleet.provider.signing = claims, signing
        assert_refused(fleet.sign_in("alice"), reason)
    fleet.provider.signing = {}
    assert fleet.caller(fleet.sign_in("alice")) == Caller(
        person="alice@example.com", token="sso:alice@example.com", roles=("operator", "approver"), teams=("platform",)
    )


def test_a_callback_counts_only_for_its_own_browser_state_issuer_and_code(fleet):
    user, other = fleet.visitor(), fleet.visitor()

    def refused(who, url, reason):
        who.text = who.open(url)
        assert_refused(who, reason)

    refused(other, fleet.callback_for(user, "alice"), "wrong state")
    refused(user, fleet.callback_for(user, "alice") + "x", "wrong state")
    refused(user, "/sso/callback?code=1", "wrong state")
    refused(user, fleet.callback_for(user, "alice") + "&iss=other", "wrong issuer")
    refused(user, fleet.callback_for(user, "alice") + "&error=access_denied", "access_denied")
    stolen, own = fleet.callback_for(other, "bob"), fleet.callback_for(user, "alice")
    refused(user, f"{stolen.partition('&')[0]}&{own.partition('&')[2]}", "invalid_grant")
    late = fleet.callback_for(user, "alice")
    fleet.clock.advance(ATTEMPT_S + 1)
    refused(user, late, "took more than 15 minutes")
    first, *_ = [fleet.callback_for(other, "bob") for _ in range(3)]  # several tabs
    assert "bob@example.com" in other.open(first)
    for used_or_foreign in (first, fleet.callback_for(user, "alice")):
        page = other.open(used_or_foreign)
        assert "bob@example.com" in page
        assert "already signed in" in page


def test_no_redirect_to_another_site_is_followed(fleet):
    for back in (
        "https://other.example/",
        "//other.example",
        "/\\other.example",
        "/\t/other.example",
        "/" + "x" * 5000,
    ):
        user = fleet.visitor()
        response = user.http.get(fleet.callback_for(user, "alice", back), follow_redirects=False)
        assert response.headers["location"] == "/"
    fleet.provider.redirects = True
    assert_refused(fleet.sign_in("alice"), "status 307")
    assert "/elsewhere" not in fleet.provider.requests


def test_discovery_must_name_the_issuer_and_safe_endpoints(fleet):
    for discovery, reason in [
        ({"issuer": fleet.provider.url + "/other"}, "wrong issuer"),
        ({"authorization_endpoint": "javascript:alert(1)"}, "invalid authorization_endpoint"),
    ]:
        fleet.provider.discovery = discovery
        fleet.wait(30)
        assert reason in fleet.visitor().open("/sso/start")


@pytest.mark.deep
def test_a_deep_link_survives_a_sub_path_and_a_callback_on_another_plane(fleet):
    fleet.environment["FLEET_PUBLIC_URL"] = f"{ORIGIN}/ops"
    fleet.restart()
    user = fleet.visitor()
    user.open("/ops/activity?topic=watches")
    assert f'href="{ORIGIN}/ops/sso/start?back=%2Factivity%3Ftopic%3Dwatches"' in user.page
    callback = fleet.callback_for(user, "alice", "/activity?topic=watches")
    fleet.restart()
    returning = fleet.visitor()
    returning.http.cookies = user.http.cookies
    assert "alice@example.com" in returning.open(callback)
    assert returning.url == f"{ORIGIN}/ops/activity?topic=watches"
    assert {cookie.path for cookie in returning.http.cookies.jar} == {"/ops"}


def test_only_mapped_groups_grant_access_from_the_token_or_userinfo(fleet):
    fleet.provider.account("carol", "sales", "admin")
    assert_refused(fleet.sign_in("carol"), "in no group that has access")
    fleet.provider.account("carol", realm_access={"roles": ["shop", "staff"]})
    fleet.configure({"groups_claim": "realm_access.roles"})
    for fleet.provider.in_id_token in (True, False):
        assert fleet.caller(fleet.sign_in("carol")).roles == ("approver:shop", "viewer")
    fleet.provider.userinfo = {"sub": "alice"}
    assert_refused(fleet.sign_in("carol"), "another subject")


def test_nobody_becomes_another_person_by_editing_an_address(fleet):
    fleet.provider.account("carol", "sre", email="alice@example.com", email_verified=False)
    assert_refused(fleet.sign_in("carol"), "is not verified")
    fleet.sign_in("alice").press("Sign out")
    fleet.provider.account("carol", "sre", email="Alice@example.com")
    assert_refused(fleet.sign_in("carol"), "belongs to another account")
    fleet.provider.account("alice", "sre", email="second@example.com")
    assert fleet.caller(fleet.sign_in("alice")).person == "alice@example.com"
    fleet.configure(people={"caroline": {"subject": "carol"}})
    user = fleet.sign_in("carol")
    assert fleet.caller(user).person == "caroline"
    fleet.configure()
    assert fleet.caller(user).person == "carol"


def test_one_person_is_one_voter_by_token_and_by_sign_in(fleet):
    fleet.configure(people={"alice": {"login": "Alice@example.com"}})
    fleet.propose("restart")
    job = fleet.pending()[0].job_id
    for subject, person in (("alice", "alice"), ("bob", "Bob@Example.com")):
        by_token = fleet.plane.authenticate(fleet.token_of(person))
        assert fleet.caller(fleet.sign_in(subject)).person == by_token.person
    fleet.approve_as(fleet.sign_in("bob"))
    with pytest.raises(Conflict, match="already"):
        fleet.plane.approving.answer(by_token, job, decision="approved", reason="")
    fleet.provider.account("carol", "sre")
    fleet.sign_in("carol")
    with pytest.raises(Conflict, match="only in case"):
        fleet.token_of("Carol@example.com")
    fleet.token_of("dave")
    findings = fleet.plane.diagnosis.examine(local_admin())["findings"]
    assert [each["told"][-6:] for each in findings if (each["check"], each["level"]) == ("sso", "warning")] == [
        ": dave"
    ]


@pytest.mark.parametrize("link", [{"login": "bob@example.com"}, {"subject": "bob"}])
def test_a_token_under_a_linked_address_is_the_linked_person(fleet, link):
    secret = fleet.token_of("bob@example.com")
    fleet.propose("restart")

    def vote():
        caller = fleet.plane.authenticate(secret)
        fleet.plane.approving.answer(caller, fleet.pending()[0].job_id, decision="approved", reason="")

    vote()
    fleet.configure(people={"robert": link})
    assert fleet.caller(fleet.sign_in("bob")).person == fleet.plane.authenticate(secret).person == "robert"
    with pytest.raises(Conflict, match="already requested or voted"):
        vote()


@pytest.mark.parametrize(
    ("prompt", "sent"),
    [
        ("consent", {"prompt=consent", "max_age=0"}),
        ("select_account", {"prompt=select_account"}),
        ("login", {"prompt=login"}),
    ],
)
def test_another_account_can_be_chosen_with_a_single_prompt(fleet, prompt, sent):
    fleet.configure({"parameters": {"prompt": prompt}})
    user = fleet.visitor()
    assert "Use another account" in user.open("/")
    location = user.http.get("/sso/start?other=1", follow_redirects=False).headers["location"]
    assert sent <= set(location.partition("?")[2].split("&"))


def diagnosed(fleet):
    findings = fleet.plane.diagnosis.examine(local_admin())["findings"]
    return " ".join(each["told"] for each in findings if each["check"] == "sso" and each["level"] != "ok")


def test_keys_rotate_and_the_secret_is_sent_as_the_client_is_registered(fleet):
    fleet.provider.discovery = {"token_endpoint_auth_methods_supported": ["client_secret_basic", "client_secret_post"]}
    fleet.provider.expects_post = True
    assert fleet.sign_in("alice").status == 200
    fleet.provider.rotate()
    assert fleet.sign_in("alice").status == 200
    assert fleet.provider.requests.count("/token") == 3


def test_a_wrong_secret_and_an_unknown_scope_are_explained(fleet, monkeypatch):
    fleet.provider.discovery = {"scopes_supported": ["openid", "email"]}
    fleet.configure({"scopes": ["email", "groups"]})
    user = fleet.visitor()
    user.text = user.open(fleet.callback_for(user, "alice") + "&error=invalid_scope&error_description=<b>No+groups")
    assert_refused(user, "remove the scopes")
    assert "&lt;b&gt;No groups" in user.page
    assert "does not list these scopes: groups" in diagnosed(fleet)
    monkeypatch.setattr("tests.identity_providers.mock.SECRET", "another")
    assert_refused(fleet.sign_in("alice"), "FLEET_OIDC_CLIENT_SECRET")
    assert "rejected the client's credentials" in diagnosed(fleet)


def test_groups_may_be_the_keys_of_an_object_and_a_refusal_says_what_arrived(fleet):
    for claims, hint in [
        ({"groups": ["/sre"]}, "no access to '/sre'"),
        ({"groups": []}, "is empty"),
        ({"groups": None}, "sent no groups claim"),
        ({"groups": None, "_claim_names": {"groups": "src1"}}, "too many groups"),
    ]:
        fleet.provider.account("carol", **claims)
        assert_refused(fleet.sign_in("carol"), hint)
    fleet.provider.account("carol", groups={"staff": {"1": "example.com"}})
    assert fleet.caller(fleet.sign_in("carol")).roles == ("viewer",)


def test_an_address_grants_access_only_if_the_token_or_userinfo_verifies_it(fleet):
    fleet.configure({"groups_claim": "email", "person_claim": "sub"}, groups={"bob@example.com": {"roles": ["viewer"]}})
    fleet.provider.account("bob", email_verified=None)
    assert_refused(fleet.sign_in("bob"), "trust_person_claim")
    fleet.provider.userinfo = {"email": "other@example.com", "email_verified": True}
    assert_refused(fleet.sign_in("bob"), "is not verified")
    fleet.provider.userinfo = {"email_verified": True}
    assert fleet.caller(fleet.sign_in("bob")).roles == ("viewer",)


def test_userinfo_outweighs_a_refreshed_id_token_with_stale_groups(fleet):
    fleet.propose("restart")
    fleet.approve_as(fleet.sign_in("alice"))
    fleet.provider.userinfo = {"sub": "unusable"}
    fleet.wait(300)
    assert fleet.voters() == ["alice@example.com"]
    fleet.provider.userinfo = {"groups": ["staff"]}
    fleet.wait(90)
    assert fleet.voters() == []


def test_no_secret_reaches_the_store_the_log_or_a_page(fleet, capsys, caplog):
    user = fleet.sign_in("alice")
    fleet.wait(90)
    shown = user.open("/activity")
    fleet.provider.overrides = {"aud": "other"}
    shown += fleet.sign_in("bob").text + str(capsys.readouterr()) + caplog.text
    stored = b"".join(file.read_bytes() for file in fleet.folder.rglob("*") if file.is_file())
    assert b"alice@example.com signed in" in stored
    secrets = [SECRET, *fleet.provider.issued, *user.http.cookies.values()]
    assert [secret for secret in secrets if secret in shown or secret.encode() in stored] == []


@pytest.mark.parametrize("link", [{"login": "bob@example.com"}, {"subject": "bob"}])
def test_a_rule_for_an_address_binds_the_person_that_it_is_linked_to(fleet, link):
    rules = "[{caller: Bob@Example.com, tier: forbidden}, {team: platform, target: web, tier: auto}]"
    fleet.write("policy.yml", f"rules: {rules}")
    fleet.configure(people={"robert": link})
    caller = fleet.caller(fleet.sign_in("bob"))
    by_token = replace(fleet.plane.authenticate(fleet.token_of("bob@example.com")), roles=caller.roles)
    for each in (caller, by_token):
        answer = fleet.plane.proposing.propose(each, kind="restart_service", target="web", params={}, reason="x")
        assert (each.person, answer["decision"]) == ("robert", "deny")
