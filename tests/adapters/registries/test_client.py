"""The registry client against a scriptable registry."""

import json
import threading
from contextlib import closing

import pytest

from fleetwarden.adapters.registries import client as client_module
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


@pytest.mark.parametrize("config", ['{"credsStore": "absent"}', '{"auths": {"localhost": {"auth": "?"}}}', "[1]"])
def test_a_public_image_is_read_although_the_logins_are_not(registry, client, tmp_path, config):
    registry.auth = "bearer"
    token = json.dumps({"token": f"repository:team/shop:pull/{registry.generation}"}).encode()
    registry.fault = lambda path: (200, {}, token) if path.startswith("/token") else None  # for anybody
    (tmp_path / "config.json").write_text(config)
    assert client.digest(registry.shop, "1") == registry.first


def test_a_missing_helper_is_named(registry, client, tmp_path):
    registry.auth = "basic"
    (tmp_path / "config.json").write_text('{"credsStore": "absent"}')
    with pytest.raises(RegistryError, match="docker-credential-absent"):
        client.tags(registry.shop)


def test_a_login_that_is_made_later_is_used_at_once(registry, client, tmp_path):
    registry.auth = "basic"
    with pytest.raises(RegistryError, match=f"has no login.*docker login {registry.host}.*mount.*the pull secret"):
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


def test_a_link_with_a_trailing_comma_and_another_path_is_followed_by_its_query(registry, client):
    registry.push("team/shop", "2")
    first = (200, {"Link": '</shop/tags/list?last=1&n=1>; rel="next", '}, b'{"tags": ["1"]}')
    registry.fault = lambda path: None if "last" in path else first
    assert client.tags(registry.shop) == ["1", "2"]


def test_a_listing_goes_on_after_its_time_limit_and_after_a_failure(registry, client, monkeypatch):
    registry.page_max, registry.tags["team/shop"] = (
        1,
        dict.fromkeys(("1", "2", "3", "latest", f"commit-{'9f' * 20}-cuda")),
    )
    with monkeypatch.context() as patch, pytest.raises(RegistryError, match="the next poll goes on"):  # noqa: PT012
        patch.setattr(client_module, "LISTING_S", -1)
        client.tags(registry.shop)
    registry.fault = lambda path: (503, {}, b"") if "last=2" in path else None
    with pytest.raises(RegistryError, match="503"):
        client.tags(registry.shop)
    registry.fault = lambda _: None
    assert (client.tags(registry.shop), len(registry.requests)) == (["1", "2", "3"], 6)


@pytest.mark.parametrize("auth", ["basic", "bearer"])
def test_the_host_of_a_redirect_gets_only_its_own_login(registry, client, tmp_path, auth):
    with FakeRegistry(auth) as other:
        digest = other.push("mirror/team/shop", "1")
        registry.fault = lambda path: (307, {"Location": f"http://{other.host}/v2/mirror{path[3:]}"}, b"")
        login_file(tmp_path, registry.host)
        with pytest.raises(RegistryError, match=f"docker login {other.host}"):
            client.digest(registry.shop, "1")
        login_file(tmp_path, other.host)
        assert client.digest(registry.shop, "1") == digest


def test_the_certificates_of_rootless_docker_are_read(registry, tmp_path):
    (folder := tmp_path / ".config/docker/certs.d" / registry.host).mkdir(parents=True)
    (folder / "ca.crt").write_text("damaged")
    with pytest.raises(RegistryError, match="cannot use the certificates"):
        RegistryClient(tmp_path / "config.json", {"HOME": str(tmp_path)}).tags(registry.shop)
