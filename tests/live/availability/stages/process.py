"""Local processes."""

import contextlib
import os
import random
import signal
import socket
import sys

from tests.adapters.substrates.process.yard import free_ports
from tests.live.availability.stages import Stage

SERVER = """\
import os, socket, sys, time
name, host, port, version = sys.argv[1:]
if version == "bad" or os.path.exists(name + ".fault"):
    sys.exit(1)
time.sleep(0.5)
server = socket.create_server((host, int(port)))
while True:
    try:
        with server.accept()[0] as client:
            client.recv(4096)
            client.sendall(b"HTTP/1.0 200 OK\\r\\n\\r\\n" + version.encode())
    except OSError:
        pass
"""
REPLICAS_MAX = 5


class ProcessStage(Stage):
    name = actuator = "process"

    def __init__(self, request, world):
        super().__init__(request, world)
        self.first_port, self.ports = free_ports(2 * REPLICAS_MAX), {}
        # Its own loopback address: otherwise a parallel test's server on an unused port would count as a replica.
        self.host = f"127.{random.randint(1, 254)}.{random.randint(1, 254)}.{random.randint(1, 254)}"
        world.write("server.py", SERVER)

    def create(self, service, replicas):
        self.ports[service] = self.first_port + REPLICAS_MAX * len(self.ports)
        process = {
            "command": [sys.executable, "-S", "server.py", "{name}", self.host, "{port}", "{version}"],
            "port": self.ports[service],
            "health": {"http": f"http://{self.host}:{{port}}/"},
            "versions": {release: {} for release in ("1", "2", "3", "bad")},
        }
        return {"process": process}

    def answers(self, service):
        bodies = []
        for port in range(self.ports[service], self.ports[service] + REPLICAS_MAX):
            with contextlib.suppress(OSError), socket.create_connection((self.host, port), timeout=10) as connection:
                connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
                bodies.append(connection.recv(4096).decode().partition("\r\n\r\n")[2])
        return [body for body in bodies if body]

    def crash(self, service):
        os.kill(self.world.pids(service)[0], signal.SIGKILL)

    def set_fault(self, service, *, active):
        fault = self.world.config / f"{service}.fault"
        fault.touch() if active else fault.unlink()
