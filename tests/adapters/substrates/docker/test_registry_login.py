"""A renewed `docker login` is used, as a loopback registry in the engine's network sees it."""

import base64
import json
import subprocess
import sys
from contextlib import closing

import pytest

from fleetwarden.domain.actions import Kind
from tests.acceptance.cli.world import eventually
from tests.adapters.substrates.docker.benches import DockerBench, container
from tests.docker_rig import SCRIPT

pytestmark = pytest.mark.needs("docker")
HOST = "127.0.0.1:5055"
PRIVATE = f"{HOST}/private:1"
REGISTRY = """
import http.server, socket

class Denies(http.server.BaseHTTPRequestHandler):
    def handle(self):
        if self.connection.recv(1, socket.MSG_PEEK).isalpha():
            super().handle()
        else:  # the engine tries TLS first, and the containerd store falls back only after an HTTP response
            self.connection.recv(1 << 16)
            self.connection.sendall(b"HTTP/1.0 400 Bad Request\\r\\n\\r\\n")

    def do_GET(self):
        print(self.headers.get("Authorization"), flush=True)
        self.send_response(401)
        self.send_header("WWW-Authenticate", 'Basic realm="test"')
        self.end_headers()

    do_HEAD = do_GET

server = http.server.ThreadingHTTPServer(("127.0.0.1", 5055), Denies)
print("ready", flush=True)
server.serve_forever()
"""


@pytest.fixture
def received(rig, tmp_path):
    """Returns the credentials that the registry has received."""
    log, command = tmp_path / "registry.log", [SCRIPT, "run", rig.folder, sys.executable, "-c", REGISTRY]
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=subprocess.DEVNULL) as registry:
        try:
            eventually(log.read_text)
            yield log.read_text
        finally:
            registry.kill()


@pytest.fixture
def bench(tmp_path, rig):
    log_in(tmp_path, "first")
    with closing(DockerBench(tmp_path, rig, DOCKER_CONFIG=str(tmp_path))) as made:
        yield made


def log_in(folder, password):
    token = base64.b64encode(f"ops:{password}".encode()).decode()
    (folder / "config.json").write_text(json.dumps({"auths": {HOST: {"auth": token}}}))
    return token


def test_each_pull_uses_the_current_login(bench, received, tmp_path):
    service = container(bench)
    for password in ("first", "renewed"):
        token = log_in(tmp_path, password)
        assert bench.act(Kind.DEPLOY, service, version=PRIVATE).code == "image_missing"
        assert token in received()


def test_a_pull_goes_on_without_a_credential_helper_that_is_missing(bench, received, tmp_path):
    service, file = container(bench), tmp_path / "config.json"
    token = log_in(tmp_path, "in-the-file")
    file.write_text(json.dumps(json.loads(file.read_text()) | {"credsStore": "absent"}))
    assert bench.act(Kind.DEPLOY, service, version=PRIVATE).code == "image_missing"
    assert token in received()


def test_swarm_nodes_get_the_current_login_only_with_registry_auth(bench, rig, received, tmp_path):
    rig.docker("tag", "localhost/busybox:1", PRIVATE)
    rig.swarm("web", replicas=1, image=PRIVATE)
    token = log_in(tmp_path, "renewed")
    assert bench.act(Kind.SCALE, bench.service(docker={"swarm": "web"}), replicas=2).ok
    eventually(lambda: len(rig.tasks("web")) == 2)
    assert token not in received()
    assert bench.act(Kind.SCALE, bench.service(docker={"swarm": "web", "registry_auth": True}), replicas=3).ok
    eventually(lambda: token in received())
