"""HTTP requests from inside a rig's network namespace, which has no route out."""

import ctypes
import http.client
import os
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

CLONE_NEWNET = 0x40000000
# The kernel accepts a connection at once, while a response can be slow only because the machine is busy.
CONNECT_TIMEOUT_S, RESPONSE_TIMEOUT_S = 4, 15


def enter(rig_folder):
    """Move the calling thread into the rig's network namespace."""
    pid = int((Path(rig_folder) / "state/pid").read_text())
    with Path(f"/proc/{pid}/ns/net").open("rb") as namespace:
        _join(namespace)


def _join(namespace):
    if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


@contextmanager
def entered(rig_folder):
    """`enter` for one block. The threads and processes that it starts stay inside."""
    with Path("/proc/thread-self/ns/net").open("rb") as original:
        enter(rig_folder)
        try:
            yield
        finally:
            _join(original)


class Network:
    """A socket stays in the namespace where it was made, so one thread there makes them for all others."""

    def __init__(self, rig_folder=None):
        """Without a rig, it is the host's own network."""
        self.inside = ThreadPoolExecutor(1, initializer=rig_folder and enter, initargs=[rig_folder])

    def get(self, address, port, path):
        """The body of a successful response, else None."""
        status, body = self.request(address, port, "GET", path, {})
        return body if status == 200 else None

    def request(self, address, port, method, path, headers):
        """The status and the body, or else the error's name and text."""
        with closing(http.client.HTTPConnection(address, port)) as connection:
            connection.sock = self.inside.submit(socket.socket).result()
            try:
                connection.sock.settimeout(CONNECT_TIMEOUT_S)
                connection.sock.connect((address, port))
                connection.sock.settimeout(RESPONSE_TIMEOUT_S)
                connection.request(method, path, headers=headers)
                with connection.getresponse() as response:
                    return response.status, response.read().decode()
            except (OSError, http.client.HTTPException) as error:
                return type(error).__name__, str(error)

    def close(self):
        self.inside.shutdown()
