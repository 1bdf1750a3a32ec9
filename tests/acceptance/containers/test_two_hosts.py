"""The how-to for several hosts: the shipped image on two linked engines, with the shipped PostgreSQL over TCP."""

import json
import re
import shutil
import subprocess
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import httpx2
import pytest
import yaml

from tests.acceptance.containers.base_images import build_root_file_system, load_base_images
from tests.architecture.test_deploy import base_images
from tests.docker_rig import PROBE, ROOT, code_blocks, private_engine
from tests.histories.guarantees.soak.link import serving
from tests.live.recovery.network import entered
from tests.registries import SERVES, RealRegistry, registry_process
from tests.webhook import Webhook

pytestmark = [pytest.mark.deep, pytest.mark.needs("docker", "registry", "debootstrap")]
START_STORE, [URL], MOVE, *_ = code_blocks(ROOT / "docs/how-to/several-hosts.md")
REGISTRY, PATIENCE_S = "127.0.0.1:5000", 500
IMAGE = f"{REGISTRY}/shop:latest"
STORE_IMAGE = "localhost/postgres:stand-in"
QUIET_S = 60  # after a fault has ended, in which a further page would have arrived
ENTRYPOINT = """#!/bin/sh -e
export PATH=$(echo /usr/lib/postgresql/*/bin):$PATH PGDATA=/var/lib/postgresql/data
if [ "$(id -u)" = 0 ]; then
  install -o postgres -m 600 "$POSTGRES_PASSWORD_FILE" /tmp/password
  chown postgres $PGDATA; chmod 700 $PGDATA
  exec setpriv --reuid postgres --regid postgres --init-groups "$0" "$@"
fi
if [ ! -s $PGDATA/PG_VERSION ]; then
  initdb -E UTF8 -U "$POSTGRES_USER" --pwfile /tmp/password
  echo "create database $POSTGRES_DB" | postgres --single postgres
  echo "listen_addresses = '*'" >>$PGDATA/postgresql.conf
fi
exec "$@"
"""


class Host:
    """An engine with a checkout. Its registry and its webhook are on its own loopback, so a cut link leaves them."""

    def __init__(self, stack, folder, name):
        self.name, self.rig, self.checkout = name, stack.enter_context(private_engine()), folder / name
        self.pid = Path(self.rig.folder, "state/pid").read_text().strip()
        (self.checkout / "registry").mkdir(parents=True)
        with entered(self.rig.folder):
            self.webhook = stack.enter_context(serving(Webhook()))
            stack.enter_context(registry_process(self.checkout / "registry", REGISTRY))
        for each in ("src", "deploy", "docs"):
            shutil.copytree(ROOT / each, self.checkout / each, ignore=shutil.ignore_patterns("__pycache__"))
        for each in ("compose.yml", ".dockerignore", "requirements.lock", "pyproject.toml", "README.md", "LICENSE"):
            shutil.copy(ROOT / each, self.checkout)

    def shell(self, *lines, **variables):
        socket = self.rig.address.removeprefix("unix://")
        return self.rig.shell(lines, self.checkout, DOCKER_SOCKET=socket, **variables)

    def ip(self, *words):
        subprocess.run(["nsenter", "--net", "--target", self.pid, "ip", *words], check=True)

    def configure(self, **variables):
        compose = yaml.safe_load((file := self.checkout / "compose.yml").read_text())
        compose["services"]["fleetwarden"]["environment"] |= variables
        file.write_text(yaml.safe_dump(compose))

    def publish(self, version, command=SERVES):
        with entered(self.rig.folder), httpx2.Client(base_url=f"http://{REGISTRY}", trust_env=False) as http:
            RealRegistry(REGISTRY, http).push("shop", "latest", version, command)

    def run_shop(self):
        labels = ("--label=fleetwarden.heal=true", "--label=fleetwarden.follow=digest")
        health = (f"--health-cmd={PROBE}", "--health-interval=2s", "--health-retries=2")
        self.rig.docker(
            "run", "-d", "--name=shop", "--network=none", "--restart=unless-stopped", *labels, *health, IMAGE
        )

    def fleetwarden(self, *words):
        return self.rig.docker("exec", "fleetwarden", "fleetwarden", *words)

    def json(self, *words):
        return json.loads(self.fleetwarden(*words, "--json"))

    def approve(self, kind, name):
        """Request an action that requires approval, and grant it."""
        self.shell(f"docker exec fleetwarden fleetwarden action propose {kind} {name} --reason 'a test' || :")
        [approval] = self.json("approvals", "list")["items"]
        self.fleetwarden("approvals", "grant", approval["short_id"])

    def answer(self):
        return self.shell(f"docker exec shop sh -c '{PROBE}' || :")

    def leads(self):
        return self.json("status")["controllers"]["fleet_reconciler"]["leads"]

    def is_ready(self):
        return self.shell("docker exec fleetwarden python -m fleetwarden._ready && echo ready || :").endswith("ready")

    def pages(self):
        return [body["summary"] for _, body in self.webhook.accepted if body["severity"] == "critical"]


class Pair:
    """The first host has the store. The second takes new images first."""

    def __init__(self, stack, folder):
        self.first, self.second = self.hosts = Host(stack, folder, "fleetwarden"), Host(stack, folder, "h2")
        self.first.ip("link", "add", "peer0", "type", "veth", "peer", "name", "peer0", "netns", self.second.pid)
        for number, host in enumerate(self.hosts, 1):
            host.ip("address", "add", f"10.99.0.{number}/24", "dev", "peer0")
            host.ip("link", "set", "peer0", "up")
            host.publish("1.0")
            host.run_shop()
            host.configure(FLEET_AUTO="heal,update", FLEET_NOTIFY=host.webhook.url, DEPLOY_WATCH_WINDOW="60")

    def build(self):
        first = self.first
        load_base_images(first.rig)
        first.shell("docker compose build")
        (folder := first.checkout / "stand-in").mkdir()
        (folder / "docker-entrypoint.sh").write_text(ENTRYPOINT)
        (folder / "docker-entrypoint.sh").chmod(0o755)
        (folder / "Dockerfile").write_text(
            f"FROM {base_images()['PYTHON']}\nCOPY docker-entrypoint.sh /usr/local/bin/\n"
        )
        store = first.checkout / "deploy/postgres.yml"
        store.write_text(re.sub("image: .*", f"image: {STORE_IMAGE}", store.read_text()))
        first.shell(f"docker build -t {STORE_IMAGE} stand-in")
        first.shell(f"docker save fleetwarden:dev | docker -H {self.second.rig.address} load")

    def until(self, holds):
        deadline = time.monotonic() + PATIENCE_S
        while not (found := holds()):
            assert time.monotonic() < deadline, [
                host.shell("docker logs --tail 30 fleetwarden 2>&1") for host in self.hosts
            ]
            time.sleep(2)
        return found

    def are_up(self):
        def up(host):
            return {
                each["name"]: each.get("host") for each in host.json("status")["services"] if each["status"] == "up"
            }

        return all(up(host) == {"shop": "fleetwarden", "shop.h2": "h2"} for host in self.hosts)

    def publish(self, version, command=SERVES):
        for host in self.hosts:
            host.publish(version, command)
        self.first.fleetwarden("updates", "check")

    def update(self, name):
        return next(each for each in self.first.json("updates")["items"] if each["service"] == name)

    def pages_of(self, begin, end, *, paging):
        """Stage a fault until these hosts have paged, and return how many pages each host has sent by its end."""
        before = [len(host.pages()) for host in self.hosts]
        begin()
        self.until(
            lambda: all(
                len(host.pages()) > known for host, known in zip(self.hosts, before, strict=True) if host in paging
            )
        )
        time.sleep(QUIET_S)
        end()
        self.until(lambda: all(host.is_ready() for host in self.hosts))
        self.until(self.are_up)
        time.sleep(QUIET_S)
        self.until(lambda: all(each["state"] == "resolved" for each in self.first.json("incidents")["items"]))
        return [len(host.pages()) - known for host, known in zip(self.hosts, before, strict=True)]


def test_two_hosts_share_one_console_and_survive_the_loss_of_a_plane_a_link_and_the_store(tmp_path):
    build_root_file_system()
    with ExitStack() as stack:
        pair = Pair(stack, tmp_path)
        first, second = pair.hosts
        pair.build()
        first.shell("docker compose up -d --wait")
        first.rig.make_unhealthy("shop")
        [before_the_move] = pair.until(lambda: first.json("executions")["items"])

        first.shell(*START_STORE)
        password = (first.checkout / "deploy/secrets/store_password").read_text().strip()
        url = URL.replace("PASSWORD", password).replace("STORE-HOST", "10.99.0.1")
        plain = f"docker exec fleetwarden-store psql '{url.partition('?')[0]}?sslmode=disable' -c '' 2>&1 || :"
        assert "no encryption" in first.shell(plain.replace("10.99.0.1", "127.0.0.1"))
        first.shell(*MOVE, URL=url)
        for host in pair.hosts:
            host.configure(FLEET_HOST=host.name, FLEET_STORE_URL=url, FLEET_UPDATE_FIRST="h2")
            host.shell("docker compose up -d --wait")
        pair.until(pair.are_up)
        assert before_the_move in second.json("executions")["items"]
        table = second.fleetwarden("status")
        assert ("HOST" in table, "\n!" in table) == (True, False), table
        assert [each["name"] for each in first.json("status", "--host", "h2")["services"]] == ["shop.h2"]

        for host in pair.hosts:
            host.rig.make_unhealthy("shop")
        pair.until(lambda: len(first.json("executions")["items"]) == 3)
        pair.until(lambda: all(host.answer() == "1.0" for host in pair.hosts))

        first.approve("stop_service", "shop.h2")
        pair.until(lambda: second.rig.inspect(".State.Status", "shop") == ["exited"])
        first.fleetwarden("start", "shop.h2", "--reason", "a test")
        pair.until(pair.are_up)

        untouched = first.rig.started("shop")
        pair.publish("1.1", "echo bad release; exit 3")
        pair.until(lambda: "failed on shop.h2" in pair.update("shop")["reason"])
        assert first.rig.started("shop") == untouched
        pair.until(pair.are_up)
        pair.publish("1.2")
        pair.until(lambda: re.match("shop.h2 .*takes it first", pair.update("shop")["reason"]))
        pair.until(lambda: [host.answer() for host in pair.hosts] == ["1.2", "1.2"])
        pair.until(lambda: all(each["state"] == "current" for each in first.json("updates")["items"]))
        pair.until(lambda: all(each["state"] == "resolved" for each in first.json("incidents")["items"]))
        assert (first.pages(), second.pages()) == ([], [])

        leader, other = pair.hosts if first.leads() else reversed(pair.hosts)
        counts = {
            "leader": pair.pages_of(
                lambda: leader.shell("docker kill fleetwarden"),
                lambda: leader.shell("docker start fleetwarden"),
                paging=[other],
            ),
            "link": pair.pages_of(
                lambda: first.ip("link", "set", "peer0", "down"),
                lambda: first.ip("link", "set", "peer0", "up"),
                paging=pair.hosts,
            ),
            "store": pair.pages_of(
                lambda: first.shell("docker stop fleetwarden-store"),
                lambda: first.shell("docker start fleetwarden-store"),
                paging=pair.hosts,
            ),
        }
        assert all(max(each) == 1 for each in counts.values()), (counts, first.pages(), second.pages())
        actions = Counter(
            (each["target"], each["kind"].removesuffix("_service")) for each in first.json("executions")["items"]
        )
        assert actions == {
            ("shop", "restart"): 2,
            ("shop", "deploy"): 1,
            ("shop.h2", "restart"): 1,
            ("shop.h2", "stop"): 1,
            ("shop.h2", "start"): 1,
            ("shop.h2", "deploy"): 2,
        }
