"""A private Redis and a private RabbitMQ on loopback ports, each with a configuration and a folder of its own."""

import os
import socket
import subprocess
from contextlib import contextmanager, suppress

import httpx2

from scripts.components import COMPONENTS
from tests.acceptance.cli.world import eventually
from tests.prometheus import free_port


class Server:
    """A process that can be stopped and started again on the same port."""

    def __init__(self, command, folder, port, env=None):
        self.command, self.folder, self.port, self.env = command, folder, port, env
        self.process = None

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stop()

    def start(self):
        with (self.folder / "log").open("ab") as log:
            self.process = subprocess.Popen(self.command, cwd=self.folder, env=self.env, stdout=log, stderr=log)
        eventually(lambda: self.process.poll() is not None or self._listens())
        assert self.process.poll() is None, (self.folder / "log").read_text()

    def stop(self):
        self.process.terminate()
        self.process.wait(120)

    def _listens(self):
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.port)):
            return True
        return False


def redis_server(folder, *options):
    """Its data survives a stop."""
    port = free_port()
    command = [COMPONENTS["redis"].find(), "--bind", "127.0.0.1", "--port", str(port), "--save", "3600 1", *options]
    return Server(command, folder, port)


@contextmanager
def rabbitmq_server(folder):
    """`port` is for AMQP, and `management` is the URL of the management API. The user is guest."""
    amqp, http, distribution, mapper = (free_port() for _ in range(4))
    (folder / "plugins").write_text("[rabbitmq_management].")
    (folder / "env.conf").touch()
    (folder / "rabbitmq.conf").write_text(
        f"listeners.tcp.1 = 127.0.0.1:{amqp}\nmanagement.tcp.ip = 127.0.0.1\nmanagement.tcp.port = {http}\n"
        "distribution.listener.interface = 127.0.0.1\n"
    )
    settings = {
        "NODENAME": "test@localhost",
        "CONF_ENV_FILE": folder / "env.conf",
        "CONFIG_FILE": folder / "rabbitmq.conf",
        "ENABLED_PLUGINS_FILE": folder / "plugins",
        "MNESIA_BASE": folder / "data",
        "LOG_BASE": folder / "logs",
        "DIST_PORT": distribution,
        "SERVER_ADDITIONAL_ERL_ARGS": "+S 1:1 +sbwt none -kernel inet_dist_use_interface {127,0,0,1}",
    }
    env = {"PATH": os.environ["PATH"], "HOME": str(folder), "LANG": "C.UTF-8", "ERL_EPMD_PORT": str(mapper)}
    env |= {"ERL_EPMD_ADDRESS": "127.0.0.1"} | {f"RABBITMQ_{key}": str(value) for key, value in settings.items()}
    # Erlang would otherwise start a port mapper that outlives the test.
    with Server(["epmd"], folder, mapper, env), Server([COMPONENTS["rabbitmq"].find()], folder, amqp, env) as server:
        server.management = f"http://127.0.0.1:{http}"

        def serves():
            with suppress(httpx2.TransportError):
                return httpx2.get(
                    f"{server.management}/api/vhosts", auth=("guest", "guest"), trust_env=False
                ).is_success
            return False

        eventually(serves)
        yield server
