"""A worker that processes queued jobs one at a time. `--check` is its health check.

Each iteration touches a heartbeat file, and the check fails if that is older than ten seconds. With `--port` it exports
the queue length for Prometheus.
"""

import argparse
import json
import signal
import sys
import threading
import time
from pathlib import Path

DATA = Path(__file__).parent / "data"
QUEUE, TAKEN = DATA / "queue", DATA / "taken"
HEARTBEAT_AGE_MAX_S = 10.0


def take(replica: str) -> None:
    """One job: claimed by renaming, so that no two workers take the same one."""
    for path in sorted(QUEUE.glob("*.json")):
        claimed = TAKEN / f"{replica}-{path.name}"
        try:
            path.rename(claimed)
        except FileNotFoundError:
            continue
        job = json.loads(claimed.read_text())
        time.sleep(job.get("seconds", 0.05))
        claimed.unlink()
        print(f"done {job['job']}", flush=True)
        return
    time.sleep(0.5)


def serve_metrics(port: int) -> None:
    """Serve metrics in the background."""
    from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer  # here, so that `--check` stays quick

    class Metrics(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("Content-Type", "text/plain; version=0.0.4")
            self.end_headers()
            self.wfile.write(f"# TYPE jobs_waiting gauge\njobs_waiting {len(list(QUEUE.glob('*.json')))}\n".encode())

        def log_message(self, *_: object) -> None:
            """Suppress request logging."""

    threading.Thread(target=ThreadingHTTPServer(("127.0.0.1", port), Metrics).serve_forever, daemon=True).start()


def main() -> None:
    arguments = argparse.ArgumentParser()
    arguments.add_argument("--replica", default="0")
    arguments.add_argument("--port", type=int)
    arguments.add_argument("--check", action="store_true")
    options = arguments.parse_args()
    heartbeat = DATA / f"worker-{options.replica}.heartbeat"
    if options.check:
        fresh = heartbeat.exists() and time.time() - heartbeat.stat().st_mtime < HEARTBEAT_AGE_MAX_S
        sys.exit(0 if fresh else 1)
    for folder in (QUEUE, TAKEN):
        folder.mkdir(parents=True, exist_ok=True)
    if options.port:
        serve_metrics(options.port)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    print(f"worker #{options.replica} drains {QUEUE.name}", flush=True)
    while True:
        heartbeat.touch()
        take(options.replica)


if __name__ == "__main__":
    main()
