"""Socket, TLS and ssh endpoints."""

import os
import shutil
import ssl
import subprocess
import sys
from contextlib import closing, contextmanager

import pytest

from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError
from fleetwarden.adapters.substrates.docker.provider import DockerProvider
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import Retryable
from tests.acceptance.cli.world import eventually
from tests.adapters.substrates.docker.benches import DockerBench, container
from tests.docker_proxy import proxy_to

pytestmark = pytest.mark.needs("docker")


def heals(bench, **connection):
    container(bench)
    service = bench.service(docker={"container": "app", **connection})
    assert bench.see(service).ready == 1
    bench.rig.crash("app")
    eventually(lambda: "web" in bench.changes and bench.see(service).status == "down")
    assert bench.act(Kind.RESTART, service).ok
    eventually(lambda: bench.rig.answers("app"))


@contextmanager
def tls_proxy(bench, tls):
    """The bench ends first, since it reconnects: a TLS socket that is reset before its handshake can leak."""
    with proxy_to(bench.rig, tls) as secure, closing(bench):
        yield secure


def certificates(folder):
    folder.mkdir()
    request = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=rig -addext subjectAltName=IP:127.0.0.1"
    subprocess.run(f"{request} -keyout key.pem -out cert.pem".split(), cwd=folder, check=True, capture_output=True)
    shutil.copy(folder / "cert.pem", folder / "ca.pem")
    return folder


def test_mutual_tls(bench, tmp_path, monkeypatch):
    trusted, other = certificates(tmp_path / "certs"), certificates(tmp_path / "other")
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(other / "ca.pem"))
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=trusted / "ca.pem")
    tls.load_cert_chain(trusted / "cert.pem", trusted / "key.pem")
    tls.verify_mode = ssl.CERT_REQUIRED
    with tls_proxy(bench, tls) as secure:
        heals(bench, endpoint=secure.address, tls="certs")
        with pytest.raises(Retryable, match="certificate verify failed"):
            bench.see(bench.service(docker={"container": "app", "endpoint": secure.address, "tls": "other"}))


def issued(folder):
    """A CA without a key usage and a certificate that it has signed, as Docker's TLS guide makes them."""
    folder.mkdir()
    (folder / "names").write_text("subjectAltName=IP:127.0.0.1")
    for command in (
        "req -x509 -newkey ed25519 -nodes -subj /CN=ca -keyout ca.key -out ca.pem",
        "req -newkey ed25519 -nodes -subj /CN=rig -keyout key.pem -out request",
        "x509 -req -in request -CA ca.pem -CAkey ca.key -extfile names -out cert.pem",
    ):
        subprocess.run(["openssl", *command.split()], cwd=folder, check=True, capture_output=True)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=folder / "ca.pem")
    tls.load_cert_chain(folder / "cert.pem", folder / "key.pem")
    tls.verify_mode = ssl.CERT_REQUIRED
    tls.verify_flags &= ~ssl.VERIFY_X509_STRICT  # as on Docker's side
    return tls


def test_a_named_ca_without_a_key_usage_is_accepted_and_the_host_name_is_checked(bench, tmp_path):
    container(bench)
    with tls_proxy(bench, issued(tmp_path / "certs")) as secure:
        block = {"container": "app", "endpoint": secure.address, "tls": "certs"}
        assert bench.see(bench.service(docker=block)).ready == 1
        with pytest.raises(Retryable, match="mismatch"):
            bench.see(bench.service(docker=block | {"endpoint": secure.address.replace("127.0.0.1", "localhost")}))


def test_an_event_stream_that_is_cancelled_between_two_reads_closes_its_socket(rig, tmp_path):
    with (
        proxy_to(rig, issued(tmp_path / "certs")) as secure,
        closing(Engine({}, secure.address, str(tmp_path / "certs"))) as engine,
    ):
        with engine.events(["die"]) as stream:
            connection = stream._response.raw.connection.sock
            stream.close()
        assert connection.fileno() == -1


def test_contexts_select_the_engine_as_they_do_for_the_cli(bench, rig, tmp_path):
    def cli(*words):
        rig.script("run", "env", "-u", "DOCKER_HOST", "docker", f"--config={tmp_path}/client", "context", *words)

    def discover(**environment):
        return DockerProvider().discover("docker", {"DOCKER_CONFIG": f"{tmp_path}/client", **environment}, {})

    service = container(bench)
    with proxy_to(rig, issued(tmp_path / "certs")) as secure:
        files = ",".join(f"{name}={tmp_path}/certs/{name}.pem" for name in ("ca", "cert", "key"))
        cli("create", "secure", f"--docker=host={secure.address},{files}")
        cli("create", "socket", f"--docker=host={rig.address}")
        cli("use", "socket")
        client = {"DOCKER_CONFIG": f"{tmp_path}/client"}
        assert "current Docker context, 'socket'" in DockerProvider().diagnose([service], client)[0]
        assert DockerProvider().diagnose([service], client | {"DOCKER_CONTEXT": "socket"}) == []
        assert (discover().variables, secure.requests) == ({"DOCKER_CONTEXT": "socket"}, [])
        assert discover(DOCKER_CONTEXT="secure").services[0]["name"] == "app"
        assert secure.requests
    assert discover(DOCKER_CONTEXT="absent", DOCKER_HOST=rig.address).variables == {}
    with pytest.raises(Retryable, match="cannot read the Docker context 'absent'"):
        discover(DOCKER_CONTEXT="absent")


def test_ssh(rig, tmp_path):
    """A stand-in for ssh runs the remote command, the real `docker system dial-stdio`, against the rig."""
    script = 'until [ "$1" = -- ]; do shift; done; [ "$2" = ssh://ops@127.0.0.1:2222 ] || exit 255; shift 2'
    (tmp_path / "ssh").write_text(f'#!/bin/sh\n{script}; DOCKER_HOST={rig.address} exec "$@"\n')
    (tmp_path / "ssh").chmod(0o755)
    with closing(DockerBench(tmp_path, rig, PATH=f"{tmp_path}:{os.environ['PATH']}")) as bench:
        heals(bench, endpoint="ssh://ops@127.0.0.1:2222")
        with pytest.raises(Retryable, match="works without a prompt"):
            bench.see(bench.service(docker={"container": "app", "endpoint": "ssh://127.0.0.1"}))


def test_an_unreachable_endpoint_does_not_hide_the_others(bench, rig):
    lost = bench.service("lost", docker={"container": "app", "endpoint": f"unix://{rig.folder}/none"})
    seen = bench.substrate.observer.observe([container(bench), lost], 1)
    assert (seen["web"].status, seen["lost"].status) == ("up", "unknown")
    assert "cannot reach Docker" in seen["lost"].detail


@pytest.mark.parametrize(("user", "remedy"), [(0, "userns_mode host"), (10001, "group_add")])
def test_a_socket_that_is_denied_in_a_container_names_selinux(tmp_path, monkeypatch, user, remedy):
    def denied(*_):
        raise PermissionError

    (tmp_path / "docker.sock").touch()
    monkeypatch.setattr("socket.socket.connect", denied)
    monkeypatch.setattr("os.geteuid", lambda: user)
    monkeypatch.setattr(f"{Engine.__module__}.own_container_id", lambda: "abc")
    with closing(Engine({}, f"unix://{tmp_path}/docker.sock")) as engine, pytest.raises(EngineError) as raised:
        engine.get("/version")
    assert "label=disable" in str(raised.value)
    assert remedy in str(raised.value)


def test_a_denied_socket_names_the_remedy(rig):
    script = f"""
import os
from fleetwarden.adapters.substrates.docker.client.engine import Engine
engine = Engine({{}}, {rig.address!r})
engine.get("/version")
engine.close()
os.setuid(65534)
engine.get("/version")
"""
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=False)
    assert "permission denied; give the plane's user access to the socket" in done.stderr


def test_a_pass_over_unchanged_containers_is_one_call(bench, rig, proxy):
    service = bench.running(replicas=3)

    def calls():
        proxy.requests.clear()
        bench.see(service)
        return proxy.requests

    eventually(lambda: calls() == [("GET", "/containers/json?all=1")])
    before = bench.see(service).instances[0].identity
    rig.docker("restart", "web-web-1")
    assert bench.see(service).instances[0].identity != before


def test_the_repair_of_one_replica_lists_no_containers_after_its_observation(bench, rig, proxy):
    service = container(bench, script="echo last words; exec sleep 600")
    eventually(lambda: "last words" in rig.docker("logs", "app"))
    call, started = bench.call(Kind.RESTART, service, replica="app"), rig.started("app")
    proxy.requests.clear()
    [evidence] = bench.substrate.evidence.capture(service, frozenset({"app"}), lines_max=5, bytes_max=500)
    assert (evidence.lines, bench.actuator.actuate(call).ok) == (("last words",), True)
    assert rig.started("app") != started
    assert not [path for _, path in proxy.requests if path.startswith("/containers/json")]


def test_without_the_event_stream_every_pass_is_a_full_read_and_a_reconnect_catches_up(bench, rig, proxy):
    proxy.fault = lambda _, path: "drop" if path.startswith("/events") else None
    service = container(bench)
    bench.see(service)
    proxy.requests.clear()
    bench.see(service)
    bench.see(service)
    assert sum(path.startswith("/containers/") and path.endswith("/json") for _, path in proxy.requests) == 2
    rig.crash("app")
    proxy.fault = lambda *_: None
    eventually(lambda: "web" in bench.changes and bench.see(service).status == "down")
