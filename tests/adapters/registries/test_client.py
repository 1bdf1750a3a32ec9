"""The registry client against a scriptable registry."""

import json
import threading
from contextlib import closing

import pytest

from fleetwarden.adapters.registries.client import RegistryClient
from fleetwarden.domain.images import parse_reference
from fleetwarden.ports.updates import RegistryError
from tests.registries import PASSWORD, SOURCE, USER, FakeRegistry, image_objects, login_file


@pytest.fixture
def registry():
    with FakeRegistry() as running:
        running.shop, running.first = parse_reference(f"{running.host}/team/shop"), running.push("team/shop", "1")
        yield running


@pytest.fixture
def client(tmp_path):
    with closing(RegistryClient(tmp_path / "config.json", {"PATH": f"{tmp_path}:/bin"})) as made:
        yield made


@pytest.mark.parametrize(("auth", "again"), [("basic", 1), ("bearer", 2)])
def test_a_challenge_is_answered_in_advance_for_the_next_repository(registry, client, tmp_path, auth, again):
    registry.auth, other = auth, registry.push("other", "1")
    login_file(tmp_path, registry.host)
    assert client.digest(registry.shop, "1") == registry.first
    registry.requests.clear()
    assert client.digest(parse_reference(f"{registry.host}/other"), "1") == other
    assert len(registry.requests) == again


def test_a_revoked_token_is_renewed(registry, client, tmp_path):
    registry.auth = "bearer"
    login_file(tmp_path, registry.host)
    client.tags(registry.shop)
    registry.generation += 1
    assert client.tags(registry.shop) == ["1"]


@pytest.mark.parametrize("user", [USER, "<token>"])
def test_a_credential_helper_gives_a_password_or_an_identity_token(registry, client, tmp_path, monkeypatch, user):
    registry.auth, helper = "bearer", tmp_path / "docker-credential-test"
    helper.write_text(f"#!/bin/sh\ncat >/dev/null; echo '{json.dumps({'Username': user, 'Secret': PASSWORD})}'\n")
    helper.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:/bin")
    (tmp_path / "config.json").write_text(json.dumps({"credHelpers": {registry.host: "test"}}))
    assert client.digest(registry.shop, "1") == registry.first


def test_a_missing_helper_is_named(registry, client, tmp_path):
    registry.auth = "basic"
    (tmp_path / "config.json").write_text('{"credsStore": "absent"}')
    with pytest.raises(RegistryError, match="docker-credential-absent"):
        client.tags(registry.shop)


def test_a_login_that_is_made_later_is_used_at_once(registry, client, tmp_path):
    registry.auth = "basic"
    with pytest.raises(RegistryError, match=f"has no login.*docker login {registry.host}"):
        client.tags(registry.shop)
    login_file(tmp_path, registry.host)
    assert client.tags(registry.shop) == ["1"]


def test_an_index_is_described_without_a_layer(registry, client):
    image = client.image(registry.shop, registry.push("team/shop", "2", amd64="2.0", arm64="2.0", unknown="x"))
    assert (image.version, image.source) == ("2.0", SOURCE)
    assert image.manifest_for("linux/arm64") == image_objects("2.0", "arm64")[-1][0]["digest"]
    assert not any(image_objects("2.0")[0][0]["digest"] in request for request in registry.requests)


def test_a_single_image_has_the_platform_of_its_configuration(registry, client):
    digest = image_objects("1")[-1][0]["digest"]
    assert client.image(registry.shop, digest).platforms == {"linux/amd64": digest}


def test_a_registry_that_omits_the_digest_header(registry, client):
    registry.fault = lambda _: (200, {}, registry.objects[registry.first][1])
    assert client.digest(registry.shop, "1") == registry.first


def test_content_that_does_not_match_its_digest_is_refused(registry, client):
    registry.fault = lambda _: (200, {}, b'{"manifests": []}')
    with pytest.raises(RegistryError, match="does not match"):
        client.image(registry.shop, registry.first)


def test_a_redirect_to_another_server_carries_no_credentials(registry, client, tmp_path):
    with FakeRegistry("basic") as other:
        registry.auth, other.tags = "basic", registry.tags
        login_file(tmp_path, registry.host)
        client.tags(registry.shop)
        registry.fault = lambda path: (307, {"Location": f"http://{other.host}{path}"}, b"")
        with pytest.raises(RegistryError, match="401"):
            client.tags(registry.shop)


def test_a_page_that_links_to_itself_ends_the_list(registry, client):
    registry.fault = lambda _: (200, {"Link": '<?n=1000>; rel="next"'}, b'{"tags": ["1", "../x"]}')
    assert client.tags(registry.shop) == ["1"]


@pytest.mark.parametrize(
    ("answer", "message", "wait_s"),
    [
        ((429, {"Retry-After": "90"}, b""), "limits the rate", 90),
        ((503, {"Retry-After": "Fri, 01 Jan 2100 00:00:00 GMT"}, b""), "HTTP 503", 86_400),
        ((429, {"Retry-After": "soon"}, b""), "limits the rate", 0),
        ((200, {}, b"<html>"), "does not answer like a registry", 0),
        ((302, {"Location": "/v2/a/tags/list"}, b""), "redirected more than", 0),
        ((401, {"WWW-Authenticate": 'Bearer realm="file:///", x='}, b""), "cannot reach", 0),
    ],
)
def test_failures(registry, client, answer, message, wait_s):
    registry.fault = lambda _: answer
    with pytest.raises(RegistryError, match=message) as raised:
        client.tags(registry.shop)
    assert raised.value.retry_after_s == wait_s


def test_a_registry_that_does_not_answer(registry, tmp_path):
    released = threading.Event()
    registry.fault = lambda _: released.wait() and None
    client = RegistryClient(tmp_path / "config.json", {}, timeout_s=0.3)
    with closing(client), pytest.raises(RegistryError, match="did not respond within"):
        client.tags(registry.shop)
    released.set()
