"""A loopback proxy in front of the rig's engine that records requests and injects faults."""

import re
import select
import socket
import socketserver
import threading
from contextlib import contextmanager, suppress

REQUEST = re.compile(rb"(GET|POST|PUT|DELETE) (?:/v[\d.]+)?(/\S*) HTTP/1.1\r\n")
LENGTH = re.compile(rb"\r\nContent-Length: *(\d+)", re.IGNORECASE)
PAGE = b"<html><body><h1>403</h1>\ndenied\n</body></html>"
DENIED = b"HTTP/1.1 403 Forbidden\r\nContent-Length: %d\r\n\r\n%s" % (len(PAGE), PAGE)


def is_write(method, path):
    return method != "GET" and "fleetwarden-rollback" not in path


def whole_request(data, client):
    """Read the rest of a request. A response before that would let its body arrive together with the next request."""
    data = bytearray(data)
    while (head_end := data.find(b"\r\n\r\n")) < 0 or len(data) < head_end + 4 + body_length(data[:head_end]):
        if not (more := client.recv(1 << 20)):
            raise ConnectionResetError
        data += more
    return data


def body_length(head):
    return int(found[1]) if (found := LENGTH.search(head)) else 0


class Relay(socketserver.BaseRequestHandler):
    def handle(self):
        proxy, fault = self.server, None
        with suppress(OSError), socket.socket(socket.AF_UNIX) as engine, proxy.wrap(self.request) as client:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            engine.connect(proxy.engine)
            while data := (source := select.select([client, engine], [], [])[0][0]).recv(1 << 20):
                if source is client and (found := REQUEST.match(data)):
                    data = whole_request(data, client)
                    request = found[1].decode(), found[2].decode()
                    proxy.requests.append(request)
                    fault = proxy.fault(*request)
                    if fault == "deny":
                        client.sendall(DENIED)
                        continue
                if fault == "drop" or (fault == "lose" and source is engine):
                    return
                if not (fault == "hang" and source is engine):
                    (engine if source is client else client).sendall(data)


class Proxy(socketserver.ThreadingTCPServer):
    """`fault(method, path)` returns None, "deny" or "drop" (the request), or "lose" or "hang" (the response)."""

    daemon_threads = True
    request_queue_size = 64

    def __init__(self, rig, tls):
        super().__init__(("127.0.0.1", 0), Relay)
        self.engine = rig.address.removeprefix("unix://")
        self.address = f"tcp://127.0.0.1:{self.server_address[1]}"
        self.wrap = lambda client: tls.wrap_socket(client, server_side=True) if tls else client
        self.requests = []
        self.fault = lambda method, path: None

    @property
    def writes(self):
        """Without the tags of rollback images, which any observation may write."""
        return [path for method, path in self.requests if is_write(method, path)]

    def fail_write(self, number, fault):
        """Inject the fault into the nth write from now."""
        number += len(self.writes)
        self.fault = lambda *request: fault if is_write(*request) and len(self.writes) == number else None


@contextmanager
def proxy_to(rig, tls=None):
    with Proxy(rig, tls) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield proxy
        finally:
            proxy.shutdown()
