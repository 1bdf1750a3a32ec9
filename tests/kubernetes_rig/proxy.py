"""An HTTP proxy in front of the real API server that records requests and injects faults."""

import http.client
import json
import socket
from contextlib import closing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from urllib.parse import urlsplit

DROP = object()  # close the connection without a response


class Proxy(ThreadingHTTPServer):
    """`before(request)` and `after(request)` may return (status, body[, headers]) or DROP in place of the response."""

    request_queue_size = 128

    def __init__(self, cluster):
        super().__init__(("127.0.0.1", 0), Handler)
        self.upstream, self.tls = urlsplit(cluster.entry["server"]).netloc, cluster.tls()
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.requests, self.writes, self.watches = [], [], set()
        self.heal()

    def heal(self):
        self.before = self.after = lambda request: None

    def cut_watches(self):
        for connection in list(self.watches):
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)


class Handler(BaseHTTPRequestHandler):
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def forward(self):
        proxy = self.server
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        proxy.requests.append(self.path)
        upstream = http.client.HTTPSConnection(proxy.upstream, context=proxy.tls, timeout=120)
        with closing(upstream), suppress(OSError, http.client.HTTPException):
            upstream.connect()
            if "watch=" in self.path:
                proxy.watches.add(upstream.sock)
            if fault := proxy.before(self):
                return self.inject(fault)
            headers = {name: self.headers[name] for name in ("Authorization", "Content-Type") if name in self.headers}
            upstream.request(self.command, self.path, body, headers)
            response = upstream.getresponse()
            if is_write(self):
                proxy.writes.append((response.status, json.loads(body)))
            if fault := proxy.after(self):
                return self.inject(fault)
            self.send_response(response.status)
            self.end_headers()
            while chunk := response.read1(1 << 16):
                self.wfile.write(chunk)
        return None

    def inject(self, fault):
        if fault is not DROP:
            self.send_response(fault[0])
            for header in dict(*fault[2:]).items():
                self.send_header(*header)
            self.end_headers()
            self.wfile.write(json.dumps(fault[1]).encode() + b"\n")

    do_GET = do_PATCH = do_POST = do_DELETE = forward  # noqa: N815


def is_write(request):
    return request.command == "PATCH" and "dryRun=All" not in request.path


def on_write(action):
    return lambda request: action() if is_write(request) else None


@contextmanager
def proxied(namespace):
    """Route the product's kubeconfig through a proxy."""
    with Proxy(namespace.cluster) as proxy:
        Thread(target=proxy.serve_forever, args=[0.02], daemon=True).start()
        namespace.write_kubeconfig(server=proxy.url)
        try:
            yield proxy
        finally:
            proxy.shutdown()
            proxy.cut_watches()
