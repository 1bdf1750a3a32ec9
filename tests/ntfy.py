"""A real ntfy server on loopback. Import the `ntfy` fixture and mark the test `needs("ntfy")`."""

import json
import subprocess
from contextlib import contextmanager

import httpx2
import pytest

from scripts.components import COMPONENTS
from tests.prometheus import eventually, free_port


class Ntfy:
    """A running server. It keeps messages in memory and forwards them nowhere."""

    def __init__(self, port):
        self.address = f"127.0.0.1:{port}"

    def url(self, topic):
        """The topic's URL for notify.yml."""
        return f"ntfy://{self.address}/{topic}?mode=private"

    def messages(self, topic):
        """The topic's messages, oldest first, with `title`, `message` and, if set, `click` and `priority`."""
        response = httpx2.get(f"http://{self.address}/{topic}/json?poll=1", trust_env=False)
        return [json.loads(line) for line in response.raise_for_status().text.splitlines()]

    def healthy(self):
        try:
            return httpx2.get(f"http://{self.address}/v1/health", trust_env=False).is_success
        except httpx2.TransportError:
            return False


@pytest.fixture
def ntfy(tmp_path_factory):
    with ntfy_server(tmp_path_factory.mktemp("ntfy")) as server:
        yield server


@contextmanager
def ntfy_server(folder):
    server = Ntfy(free_port())
    config = folder / "server.yml"
    config.write_text(f'listen-http: "{server.address}"\nvisitor-request-limit-exempt-hosts: "127.0.0.1"\n')
    command = [COMPONENTS["ntfy"].find(), "serve", "--config", config]
    with (folder / "log").open("wb") as log, subprocess.Popen(command, stdout=log, stderr=log, env={}) as process:
        try:
            eventually(server.healthy, f"ntfy did not start: see {folder / 'log'}")
            yield server
        finally:
            process.kill()
