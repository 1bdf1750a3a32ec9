"""A relay that can be cut, so that one story loses an engine or a registry that the others keep."""

import socket
from contextlib import contextmanager, suppress
from socketserver import ThreadingTCPServer
from threading import Thread


@contextmanager
def serving(server):
    with server:
        Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


def _copy(source, target):
    with suppress(OSError):
        while data := source.recv(1 << 16):
            target.sendall(data)
    _disconnect(target)


def _disconnect(connection):
    with suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


class Link(ThreadingTCPServer):
    """Both addresses are on loopback, or both are the paths of Unix sockets."""

    daemon_threads, request_queue_size = True, 64

    def __init__(self, upstream, address=("127.0.0.1", 0)):
        self.address_family = socket.AF_UNIX if isinstance(upstream, str) else socket.AF_INET
        super().__init__(address, None)
        self.upstream, self.connected, self._clients = upstream, True, set()

    @property
    def host(self):
        return f"127.0.0.1:{self.server_address[1]}"

    def set_connected(self, connected):
        self.connected = connected
        for client in () if connected else list(self._clients):
            _disconnect(client)

    def finish_request(self, client, _):
        self._clients.add(client)
        with suppress(OSError), socket.socket(self.address_family) as upstream:
            if self.connected:
                upstream.connect(self.upstream)
                (responses := Thread(target=_copy, args=(upstream, client), daemon=True)).start()
                _copy(client, upstream)
                responses.join()
        self._clients.discard(client)
