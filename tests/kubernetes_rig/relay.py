"""Runs in the rig's network namespace, and forwards an inherited loopback socket to the API server until stdin ends."""

import socket
import sys
from contextlib import suppress
from threading import Thread


def pump(source, target):
    source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    with suppress(OSError):
        while data := source.recv(1 << 16):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


def serve(listener):
    while True:
        ends = listener.accept()[0], socket.create_connection(("127.0.0.1", 6443))
        for pair in (ends, ends[::-1]):
            Thread(target=pump, args=pair, daemon=True).start()


if __name__ == "__main__":
    Thread(target=serve, args=[socket.socket(fileno=int(sys.argv[1]))], daemon=True).start()
    sys.stdin.read()
