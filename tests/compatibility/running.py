"""Run a plane for the length of a `with` block, as a user would, and query it over HTTP."""

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import time
import urllib.error
import urllib.request

ADMIN = "fake-admin-token-not-a-secret"
PATIENCE_S = 120


def environment(**more):
    """No setting of the caller's reaches the plane."""
    kept = {name: os.environ[name] for name in ("PATH", "PYTHONPATH", "PYTHONPYCACHEPREFIX") if name in os.environ}
    return kept | more


def until(what, ask, seconds=PATIENCE_S):
    """The first true answer of `ask`."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        with contextlib.suppress(OSError):
            if answer := ask():
                return answer
        time.sleep(0.3)
    sys.exit(f"not within {seconds} s: {what}")


class Client:
    """A path without a leading slash lies below /api/fleet."""

    def __init__(self, port):
        self.url = f"http://127.0.0.1:{port}"

    def call(self, method, path, body=None, token=ADMIN):
        url = self.url + (path if path.startswith("/") else f"/api/fleet/{path}")
        data = None if body is None else json.dumps(body).encode()
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        try:
            answer = urllib.request.urlopen(urllib.request.Request(url, data, headers, method=method), timeout=60)
        except urllib.error.HTTPError as refusal:
            answer = refusal
        with answer:
            text = answer.read().decode()
            return answer.status, json.loads(text) if "json" in answer.headers.get("Content-Type", "") else text

    def must(self, method, path, body=None, token=ADMIN):
        status, answer = self.call(method, path, body, token)
        if status >= 300:
            sys.exit(f"{method} {path} answered {status}: {answer}")
        return answer

    def items(self, path):
        return self.must("GET", path)["items"]


@contextlib.contextmanager
def plane(folder, port=0, prelude="", **settings):
    """Runs `fleetwarden up --config config` in `folder`, after the Python of `prelude`; ends it and its services."""
    if not port:
        with socket.socket() as free:
            free.bind(("127.0.0.1", 0))
            port = free.getsockname()[1]
    program = f"{prelude}\nfrom fleetwarden import cli\ncli.main()"
    command = [sys.executable, "-c", program, "up", "--config", "config", "--port", str(port)]
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("ended from outside"))
    with (folder / "output").open("w") as log:
        process = subprocess.Popen(
            command, cwd=folder, env=environment(**settings), stdout=log, stderr=log, start_new_session=True
        )
    client, pids = Client(port), []
    try:
        until("the plane answers", lambda: process.poll() is not None or client.call("GET", "/livez")[0])
        if process.poll() is not None:
            sys.exit("the plane does not start: " + " ".join((folder / "output").read_text().split())[-300:])
        yield client
    finally:
        with contextlib.suppress(OSError, KeyError, SystemExit):
            instances = [item for service in client.items("services") for item in service["instances"]]
            pids = [item["pid"] for item in instances if item.get("pid") and item["status"] in ("up", "starting")]
        process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(40)
        process.kill()
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
