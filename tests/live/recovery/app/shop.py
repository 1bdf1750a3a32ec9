"""The service of the release cases, as a process.  On SIGTERM it stops listening and finishes its open requests."""

import argparse
import os
import signal
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

SLOW_S = 5


class Server(ThreadingHTTPServer):
    daemon_threads = False  # so that closing waits for the open requests
    request_queue_size = 128
    release = ""


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        body = f"{self.server.release} {os.getpid()}\n".encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        time.sleep(SLOW_S)
        self.do_GET()

    def log_message(self, *_):
        pass


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--port", type=int)
    parser.add_argument("--release")
    options = parser.parse_args()
    if options.release == "bad":
        sys.exit("this release cannot start")
    with Server(("127.0.0.1", options.port), Handler) as server:
        server.release = options.release
        signal.signal(signal.SIGTERM, lambda *_: Thread(target=server.shutdown).start())
        server.serve_forever(poll_interval=0.05)


if __name__ == "__main__":
    main()
