"""The programs that a replica can run: a stand-in, and packaged servers as its child process."""

import http.client
import os
import signal
import socket
import subprocess
import time
from contextlib import closing, suppress
from pathlib import Path
from threading import Event


class StandIn:
    """It is healthy while the service at NEEDS is."""

    def start(self, schema, work_s):
        """Return once it serves. `work_s` is the length of a pending migration or recovery."""
        time.sleep(1 + work_s)

    def check(self):
        """Raise unless it is healthy."""
        if address := os.environ.get("NEEDS"):
            with closing(http.client.HTTPConnection(address, timeout=3)) as connection:
                connection.request("GET", "/")
                assert connection.getresponse().status == 200

    def wait(self):
        """Return its exit code, if it ever ends."""
        Event().wait()

    def hang(self):
        """Suspend its child process, if it has one."""

    def stop(self):
        """Shut down its child process, if it has one."""


class Server(StandIn):
    command, port, user, child = (), 0, None, None

    def start(self, schema, work_s):
        time.sleep(work_s)
        self.child = subprocess.Popen(self.command, user=self.user)
        while self.child.poll() is None:
            time.sleep(2)
            with suppress(OSError, subprocess.CalledProcessError):
                return self.check()
        raise ChildProcessError(self.command)

    def check(self):
        socket.create_connection(("127.0.0.1", self.port), 3).close()

    def wait(self):
        return self.child.wait()

    def hang(self):
        if self.child:
            self.child.send_signal(signal.SIGSTOP)

    def stop(self):
        if self.child:
            self.child.send_signal(signal.SIGCONT)
            self.child.send_signal(signal.SIGINT)
            os.waitpid(self.child.pid, 0)  # the interrupted `wait` has Popen's lock


class Redis(Server):
    command, port = ("redis-server", "--protected-mode", "no", "--save", "", "--hz", "1"), 6379


class Nginx(Server):
    command, port = ("nginx", "-e", "stderr", "-c", "/tmp/nginx.conf"), 80

    def start(self, schema, work_s):
        resolver = Path("/etc/resolv.conf").read_text().partition("nameserver ")[2].split()[0]  # differs by engine
        Path("/tmp/nginx.conf").write_text(Path("/app/nginx.conf").read_text().replace("RESOLVER", resolver))
        super().start(schema, work_s)


class PostgreSQL(Server):
    command, user = ("postgres", "-h", "*", "-k", "", "-c", "jit=off", "-c", "max_wal_size=4GB"), "postgres"

    def start(self, schema, work_s):
        data = Path(os.environ["PGDATA"])
        if not data.exists():
            data.parent.chmod(0o777)
            subprocess.run(["initdb", "--no-sync", "--auth=trust", "--encoding=UTF8"], user=self.user, check=True)
            (data / "pg_hba.conf").write_text("host all all all trust\n")
        super().start(schema, work_s)

    def check(self):
        subprocess.run(["pg_isready", "--quiet", "--host=127.0.0.1", "--username=postgres"], check=True)
