"""Local processes. The plane starts its own, and nothing restarts those of the twin."""

import socket
import subprocess
from contextlib import suppress

from tests.histories.guarantees.soak.fleets.fleet import Fleet
from tests.histories.guarantees.soak.images import APP, PYTHON

COMMAND = [str(PYTHON), "-BS", str(APP / "replica.py")]
PORTS = range(24000, 32000, 16)  # blocks below the ephemeral ports


class Processes(Fleet):
    actuator = "process"

    def create(self):
        self.ports, self.children = {shape.name: self._reserve_ports() for shape in self.story.shapes}, {}
        for shape in self.story.shapes:
            self.callback(self._kill, shape)

    def _reserve_ports(self):
        """Listening on a block's first port reserves the others, also against another soak."""
        for port in PORTS:
            with suppress(OSError):
                self.enter_context(socket.create_server(("127.0.0.1", port)))
                return port + 1
        raise OSError("no block of ports is free")

    def is_probed_by_platform(self, shape):
        return False

    def version(self, shape, build):
        return build.tag

    def publish(self, shape, build):
        """A build is only an argument of the command."""

    def environment(self, shape):
        needs = {"NEEDS": f"127.0.0.1:{self.ports[shape.needs]}"} if shape.needs else {}
        return {"SERVICE": shape.name, "CONTROL": self.control.server_address, "BIND": "127.0.0.1", **needs}

    def block(self, shape):
        process = {"command": [*COMMAND, "{version}", "{port}"], "port": self.ports[shape.name]}
        if shape.probed_by:
            process["health"] = {"http": "http://127.0.0.1:{port}/", "start_grace_s": shape.start_period_s}
        return {"process": process | {"env": self.environment(shape)}}

    def apply(self, shape):
        self._kill(shape)
        command, first = [*COMMAND, self.declared[shape.name].tag], self.ports[shape.name]
        self.children[shape.name] = [
            subprocess.Popen([*command, str(port)], env=self.environment(shape), stdout=subprocess.DEVNULL)
            for port in range(first, first + shape.replicas)
        ]

    def _kill(self, shape):
        for child in self.children.pop(shape.name, ()):
            child.kill()
            child.wait()
