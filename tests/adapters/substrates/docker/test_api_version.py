"""The API version that is used with an engine newer than those of the rigs, against a stand-in."""

import json
import threading
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from fleetwarden.adapters.substrates.docker.actions import clone
from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError
from fleetwarden.adapters.substrates.docker.compose.compose_files import Declared
from tests.adapters.substrates.recorded import replies

MAC = "02:00:00:00:00:07"


class NewerEngine(BaseHTTPRequestHandler):
    """Like Docker 29, it marks a MAC address as declared only for versions before 1.52."""

    def do_GET(self):
        body = self.server.versions
        if self.path != "/version":
            self.server.used = self.path.split("/")[1]
            body = next(each for path, each in replies.load("docker").items() if path.count("/") == 3)
            body["NetworkSettings"]["Networks"]["none"]["MacAddress"] = MAC
            body["Config"] |= {"MacAddress": MAC} if self.server.used < "v1.52" else {}
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_):
        pass


@contextmanager
def engine_with(oldest, newest, handler=NewerEngine):
    with HTTPServer(("127.0.0.1", 0), handler) as server:
        server.versions = {"MinAPIVersion": oldest, "ApiVersion": newest}
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            with closing(Engine({}, f"tcp://127.0.0.1:{server.server_port}")) as engine:
                yield server, engine
        finally:
            server.shutdown()


def test_a_replacement_keeps_a_declared_mac_address_on_docker_29():
    with engine_with("1.44", "1.52") as (_, engine):
        body = clone.replacement(engine.get("/containers/app/json"), None, Declared(problem="no files"))
    assert body["NetworkingConfig"]["EndpointsConfig"]["none"]["MacAddress"] == MAC


@pytest.mark.parametrize(
    ("oldest", "newest", "used"), [("1.12", "1.41", "v1.41"), ("1.44", "1.53", "v1.51"), ("1.55", "1.60", "v1.55")]
)
def test_the_supported_version_nearest_to_the_tested_one_is_used(oldest, newest, used):
    with engine_with(oldest, newest) as (server, engine):
        engine.get("/containers/app/json")
    assert server.used == used


def test_only_a_call_that_succeeds_counts_as_an_answer():
    answers = []
    with engine_with("1.44", "1.52") as (_, engine):
        engine.on_answer = lambda: answers.append(1)
        engine.get("/containers/app/json")
        with pytest.raises(EngineError):
            engine.write("POST", "/containers/app/stop", None, {}, 5)
    assert answers == [1]
