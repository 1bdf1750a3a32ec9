"""Requests that race with a container's exit or removal, against a stand-in with Podman's replies."""

import json
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler

import pytest

from fleetwarden.adapters.substrates.docker.client.engine import EngineError
from tests.adapters.substrates.docker.test_api_version import engine_with

GONE = (500, {"message": f"no container with ID {'a' * 64} found in database: no such container"})
REMOVED = (500, {"message": f"container {'a' * 64} is not valid: container has already been removed"})
EXITED = (500, {"message": "updating container: `/usr/bin/crun update --resources=/var/tmp/a b` failed: exit status 1"})


class Podman(BaseHTTPRequestHandler):
    def do_GET(self):
        about = self.server.versions | {"Components": [{"Name": "Podman Engine"}]}
        status, body = (200, about) if self.path == "/version" else self.server.replies.pop(0)
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def do_POST(self):
        self.do_GET()


@contextmanager
def replying(*replies):
    with engine_with("1.24", "1.41", Podman) as (server, engine):
        server.replies = list(replies)
        yield engine


def test_a_container_that_is_removed_during_its_inspection_does_not_exist():
    with replying(GONE, (404, {"message": "no such container"})) as engine:
        assert engine.find("/containers/app/json") is None


def test_a_list_is_read_again():
    with replying(GONE, REMOVED, (200, [{"Id": "b"}])) as engine:
        assert engine.get("/containers/json") == [{"Id": "b"}]


@pytest.mark.parametrize("failures", [[(500, {"message": "disk I/O error"})], [GONE] * 10], ids=["other", "lasting"])
def test_another_or_a_lasting_failure_is_raised(failures):
    with replying(*failures, (200, [])) as engine, pytest.raises(EngineError, match=failures[0][1]["message"]):
        engine.get("/containers/json")


def test_an_update_is_repeated_and_no_other_write():
    with replying(EXITED, (200, {"Warnings": []}), GONE, (200, {})) as engine:
        assert engine.write("POST", "/containers/app/update", None, {}, 60) == {"Warnings": []}
        with pytest.raises(EngineError, match="no such container"):
            engine.write("POST", "/containers/app/start", None, {}, 60)
