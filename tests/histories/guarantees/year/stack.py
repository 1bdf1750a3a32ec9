"""One copy of the Compose project, and the client that writes to it through nginx."""

import http.client
import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from itertools import count
from pathlib import Path
from threading import Event, Thread
from typing import NamedTuple

from tests.histories.guarantees.soak.images import PYTHON, folder_layer, writable_layer
from tests.histories.guarantees.soak.sites import REGISTRY

RATE, TIMEOUT_S, STEADY_S = 10, 2, 2  # requests a second
MEMBERS = ("web", "worker")
POSTGRESQL = """
test -d $$PGDATA || initdb --no-sync --auth=trust --encoding=UTF8
echo host all all all trust >$$PGDATA/pg_hba.conf
exec postgres -h '*' -k '' -c jit=off
"""
ORDERS_IN_COPY = """
cp -a "$(dirname /copy/*/pg/PG_VERSION)" /tmp/pg
echo "copy (select id from orders) to '/tmp/orders'" | su postgres -c "$(which postgres) --single -D /tmp/pg" >&2
cat /tmp/orders
"""


def add_layers(images):
    """Call this before the first Stack publishes an image."""
    images.add_layer(folder_layer(Path(__file__).with_name("app")))
    images.add_layer(writable_layer("data"))


class Order(NamedTuple):
    key: str
    sent_at: float
    release: str | None  # that acknowledged it


class Client:
    """It sends at a constant rate, whether or not the earlier requests have been answered."""

    def __init__(self, port):
        self.port, self.orders, self._stopped = port, [], Event()
        self._thread = Thread(target=self._send)
        self._thread.start()

    def _send(self):
        began = time.time()
        with ThreadPoolExecutor(2 * RATE * TIMEOUT_S) as pool:
            for number in count():
                if self._stopped.wait((due := began + number / RATE) - time.time()):
                    return
                pool.submit(self._place, str(number), due)

    def _place(self, key, due):
        release, connection = None, http.client.HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_S)
        with closing(connection), suppress(OSError, http.client.HTTPException):
            connection.request("POST", f"/orders/{key}")
            with connection.getresponse() as response:
                release = response.read().decode() if response.status == 200 else None
        self.orders.append(Order(key, due, release))

    def between(self, start, end):
        return [order for order in self.orders.copy() if start <= order.sent_at < end]

    def close(self):
        self._stopped.set()
        self._thread.join()


class Stack:
    client = None

    def __init__(self, site, folder, name, port):
        self.site, self.name, self.port, self.file = site, name, port, folder / f"{name}.yml"
        self.file.write_text(json.dumps(self._definition()))
        self._publish("servers", ["PGDATA=/data/pg", "PGHOST=127.0.0.1", "PGUSER=postgres"], {})
        self._publish("redis", [], {})  # the plane recognises a database server by its name

    def _definition(self):
        repository, restart = "{}:{}/{}".format(*REGISTRY, self.name), {"restart": "unless-stopped"}
        healthy, server = {"condition": "service_healthy"}, {"image": f"{repository}/servers", **restart}

        def program(name, **needs):
            command = [str(PYTHON), "-BS", "/app/store.py", name]
            return {"image": f"{repository}/app", "command": command, "depends_on": {"db": healthy, **needs}}

        def check(interval_s, *command):
            timings = {"interval": f"{interval_s}s", "timeout": "10s", "retries": 3, "start_period": "3s"}
            return {"healthcheck": {"test": ["CMD", *command], **timings}}

        needs = {"cache": {"condition": "service_started"}, "migrate": {"condition": "service_completed_successfully"}}
        db = {"command": ["sh", "-c", POSTGRESQL], "user": "postgres", "stop_signal": "SIGINT", "volumes": ["db:/data"]}
        redis = ["redis-server", "--protected-mode", "no", "--appendonly", "yes", "--dir", "/data"]
        nginx = {"command": ["nginx", "-e", "stderr", "-c", "/app/front.conf"], "ports": [f"127.0.0.1:{self.port}:80"]}
        services = {
            "db": server | db | check(5, "pg_isready"),
            "cache": server | {"image": f"{repository}/redis", "command": redis, "volumes": ["cache:/data"]},
            "migrate": program("migrate"),
            "web": program("web", **needs) | restart | check(1, "wget", "-qO-", "http://127.0.0.1:8080/"),
            "worker": program("worker", **needs) | restart,
            "nginx": server | nginx | {"depends_on": ["web"]},
        }
        return {"name": self.name, "services": services, "volumes": {"db": {}, "cache": {}}}

    def _publish(self, image, variables, labels):
        settings = {"Env": [f"PATH={self.site.images.path}", *variables], "Labels": {"stack": self.name, **labels}}
        return self.site.images.publish(f"{self.name}/{image}", "latest", settings)

    def publish(self, release):
        """Returns the image's digest."""
        return self._publish("app", [f"RELEASE={json.dumps(release._asdict())}"], {"release": release.name})

    def compose(self, *words):
        return self.site.rig.docker("compose", "-f", self.file, *words)

    def pull_and_up(self, release):
        self.publish(release)
        self.compose("pull")
        self.compose("up", "--detach")

    def in_database(self, *words):
        return self.site.rig.docker("exec", f"{self.name}-db-1", *words)

    def serves(self, release):
        """Whether web and worker run this release, and it has acknowledged all recent orders."""
        recent = self.client.orders[-RATE * STEADY_S :]
        if {order.release for order in recent} != {release.name} or recent[-1].sent_at < time.time() - 1:
            return False
        filters = json.dumps({"label": [f"stack={self.name}"], "status": ["running"]})
        labels = [each["Labels"] for each in self.site.api.get("/containers/json", params={"filters": filters}).json()]
        replicas = (each for each in labels if {"release", "com.docker.compose.service"} <= each.keys())
        running = [(each["com.docker.compose.service"], each["release"]) for each in replicas]
        return sorted(running) == [(member, release.name) for member in MEMBERS]

    def shipped(self):
        """Whether each order in the database has been shipped, by its key."""
        rows = self.in_database("psql", "-Atc", "select id, shipped from orders").split()
        return {key: bool(item) for key, item in (row.split("|") for row in rows)}

    def orders_in(self, volume):
        """The keys of the orders in a copy of the database, as a server reads them."""
        image = "{}:{}/{}/servers".format(*REGISTRY, self.name)
        options = ("--rm", "--network=none", f"--volume={volume}:/copy:ro")
        return set(self.site.rig.docker("run", *options, image, "sh", "-ec", ORDERS_IN_COPY).split())
