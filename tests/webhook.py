"""A webhook receiver on loopback."""

import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest


class Webhook(ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url, self.accepted, self.failing = f"http://127.0.0.1:{self.server_port}", [], set()
        self.received = []  # the accepted bodies, each after its time

    def messages(self, key, path="/"):
        return [body for to, body in self.accepted if to == path and body["key"].startswith(key)]

    def states(self, key, path="/"):
        return ["resolved" if body["resolved"] else body["severity"] for body in self.messages(key, path)]


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if not (failing := self.path in self.server.failing):
            self.server.accepted.append((self.path, body))
            self.server.received.append((time.time(), body))
        self.send_response(503 if failing else 204)
        self.end_headers()

    def log_message(self, *_):
        pass


@pytest.fixture
def webhook():
    with Webhook() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()
