"""The README's one container, in its real image and at default timings, beside a real shop with its data."""

import json
import re
import shutil
import subprocess
import time
from contextlib import ExitStack, closing
from pathlib import Path
from textwrap import dedent

import pytest
import yaml

from tests.acceptance.cli.browser import PHONE, chromium_page
from tests.acceptance.containers.base_images import build_root_file_system, load_base_images
from tests.docker_rig import IMAGE, NEXT_IMAGE, ROOT, code_blocks
from tests.histories.guarantees.soak.sites import NEEDS, REGISTRY, site_for
from tests.histories.guarantees.story import COMPOSE
from tests.histories.guarantees.year.releases import Release, releases_of
from tests.histories.guarantees.year.stack import Client, Stack, add_layers
from tests.manual_parts import Part
from tests.ntfy import ntfy_server

NEEDED = (*NEEDS[COMPOSE], "debootstrap", "ntfy", "chromium")
pytestmark = [pytest.mark.deep, *map(pytest.mark.needs, NEEDED)]
README = Part("README.md#start-on-a-docker-host")
OVERRIDE, START = dedent(README.read_text().split("\n\n")[2]), code_blocks(README)[1]
WATCHTOWER = "com.centurylinklabs.watchtower."
UPDATED = {f"{WATCHTOWER}enable": "true", "fleetwarden.rollout.jobs": "run"}
LABELS = {
    "db": {"autoheal": "true", f"{WATCHTOWER}monitor-only": "true"},
    "web": {"autoheal": "true", **UPDATED},
    "worker": UPDATED,
    "nginx": {"fleetwarden.heal": "true"},
}
SHOP = [f"shop-{name}" for name in LABELS]
PATIENCE_S = 400


class LabelledStack(Stack):
    def _definition(self):
        definition = super()._definition()
        for name, labels in LABELS.items():
            definition["services"][name]["labels"] = labels
        return definition


class Host:
    def __init__(self, site, folder, ntfy):
        self.rig, self.checkout, self.ntfy = site.rig, folder / "checkout", ntfy
        self.address = self.rig.docker("network", "inspect", "bridge", "-f", "{{(index .IPAM.Config 0).Subnet}}")
        self.url = f"https://{self.address.partition('.0/')[0]}.1:8800"

    def check_out(self, projects, *mounts):
        """Copy the source, and write the README's compose.override.yml."""
        self.checkout.mkdir()
        for name in ("src", "deploy", "docs"):
            shutil.copytree(ROOT / name, self.checkout / name, ignore=shutil.ignore_patterns("__pycache__"))
        for name in ("compose.yml", ".dockerignore", "requirements.lock", "pyproject.toml", "README.md", "LICENSE"):
            shutil.copy(ROOT / name, self.checkout)
        text = OVERRIDE.replace("https://host.example:8800", self.url).replace("ntfy.example", self.ntfy.address)
        override = yaml.safe_load(text.replace("/srv", str(projects)))
        override["services"]["fleetwarden"]["volumes"] += mounts
        (self.checkout / "compose.override.yml").write_text(yaml.safe_dump(override))

    def start(self):
        self.rig.shell(START, self.checkout, DOCKER_SOCKET=self.rig.address.removeprefix("unix://"))

    def run(self, *words):
        return self.rig.docker("exec", "fleetwarden", "fleetwarden", *words)

    def items(self, *words):
        return json.loads(self.run(*words, "--json"))["items"]

    def succeeded(self, kind):
        return {
            each["target"] for each in self.items("actions", "list", "--kind", kind) if each["state"] == "succeeded"
        }

    def log(self):
        return " ".join(self.rig.shell(["docker logs fleetwarden 2>&1"], "/").split())

    def messages(self):
        return "\n".join(f"{each['title']} {each.get('click')}" for each in self.ntfy.messages("oncall"))

    def until(self, holds):
        end = time.monotonic() + PATIENCE_S
        while not (found := holds()):
            assert time.monotonic() < end, f"{self.log()}\n{self.messages()}\n{self.run('updates')}"
            time.sleep(1)
        return found


def is_about(message, version):
    """Whether a message of at least normal priority names a version of the shop."""
    return message.get("priority", 3) >= 3 and "shop-w" in message["title"] and version in message["title"]


def start_wiki(rig, folder):
    """A project outside the mounted folder."""
    image = "{}:{}/wiki".format(*REGISTRY)
    rig.shell([f"docker tag {IMAGE} {image}", f"docker push {image}"], "/")
    wiki = {"image": image, "restart": "unless-stopped", "labels": {"fleetwarden.follow": "digest"}}
    folder.mkdir()
    (folder / "compose.yml").write_text(json.dumps({"services": {"wiki": wiki}}))
    rig.shell(["docker compose up -d"], folder)
    return image


def approve_in_another_namespace(host, link, folder):
    pid = Path(host.rig.folder, "state/pid").read_text().strip()
    [namespace] = host.rig.inspect(".NetworkSettings.SandboxKey", "wiki-wiki-1")
    inside = f"/proc/{pid}/root{namespace.removeprefix('/var')}"
    (launcher := folder / "chromium").write_text(
        f'#!/bin/sh\nexec nsenter --net={inside} {shutil.which("chromium")} "$@"'
    )
    launcher.chmod(0o755)
    with chromium_page(host.url, program=launcher, ignore_https_errors=True, **PHONE) as page:
        page.goto(link)
        page.get_by_label("Token").fill(host.rig.docker("exec", "fleetwarden", "cat", "admin.token"))
        page.get_by_role("button", name="Sign in").click()
        page.locator("article").get_by_role("button", name="Approve").click()
        page.locator("#progress").wait_for()


def test_the_readme_heals_updates_and_survives_its_own_upgrade(tmp_path):
    build_root_file_system()
    with ExitStack() as stack:
        site = stack.enter_context(site_for(COMPOSE))
        rig, host = site.rig, Host(site, tmp_path, stack.enter_context(ntfy_server(tmp_path)))
        load_base_images(rig)
        add_layers(site.images)
        (projects := tmp_path / "projects").mkdir(mode=0o700)
        shop, first = LabelledStack(site, projects, "shop", 8081), Release()
        subprocess.run(["chown", "-R", "1000:1000", projects], check=True)
        shop.pull_and_up(first)
        wiki = start_wiki(rig, tmp_path / "wiki")
        host.check_out(projects)
        host.start()
        shop.client = stack.enter_context(closing(Client(shop.port)))

        missing_mount = f"{tmp_path}/wiki:{tmp_path}/wiki:ro"
        host.until(lambda: missing_mount in host.log())
        assert missing_mount in " ".join(host.run("doctor").split())
        assert [name for name in (*SHOP, "wiki-wiki") if name not in host.log()] == []
        host.until(lambda: {each["service"] for each in host.items("updates")} == {*SHOP, "wiki-wiki"} - {"shop-nginx"})

        hung = rig.started("shop-web-1")
        [pid] = rig.inspect(".State.Pid", "shop-web-1")
        rig.docker("run", "--rm", "--pid=host", IMAGE, "kill", "-STOP", pid)
        host.until(lambda: rig.started("shop-web-1") != hung and shop.serves(first))
        host.until(lambda: host.succeeded("restart_service") == {"shop-web"})

        broken, good = releases_of([("crash_at_boot", ""), ("short_migration", "")])
        told = len(host.ntfy.messages("oncall"))
        shop.publish(broken)
        host.run("updates", "check")
        host.until(lambda: "failed" in {each["state"] for each in host.items("updates")} and shop.serves(first))
        [failed] = {each["after"] for each in json.loads(host.run("updates", "list", "--json"))["recent"]}
        host.until(lambda: any(is_about(each, failed) for each in host.ntfy.messages("oncall")[told:]))

        rig.shell([f"docker tag {NEXT_IMAGE} {wiki}", f"docker push {wiki}", f"docker tag {IMAGE} {wiki}"], "/")
        shop.publish(good)
        host.run("updates", "check")
        approve_in_another_namespace(
            host, host.until(lambda: re.search(r"\S+/approvals\?id=A-\d+", host.messages()))[0], tmp_path
        )
        host.until(lambda: shop.serves(good))
        host.until(lambda: "VERSION=2" in rig.shell(["docker exec wiki-wiki-1 env || :"], "/"))
        host.until(lambda: host.succeeded("deploy_service") == {"shop-web", "shop-worker", "wiki-wiki"})
        deploys = host.items("actions", "list", "--kind", "deploy_service")
        assert {each["target"] for each in deploys if each["approval_id"]} == {"wiki-wiki"}

        before, fingerprint = host.items("executions"), re.search(r"fingerprint (\S+)", host.log())[1]
        version = host.checkout / "src/fleetwarden/__init__.py"
        version.write_text(re.sub(r'__version__ = ".*"', '__version__ = "99.0.0"', version.read_text()))
        host.start()
        assert host.run("--version") == "fleetwarden 99.0.0"
        assert {each["id"] for each in before} <= {each["id"] for each in host.items("executions")}
        host.until(lambda: fingerprint in host.log())
        host.until(lambda: {each["state"] for each in host.items("updates")} == {"current"})
        acknowledged = {order.key for order in shop.client.orders.copy() if order.release}
        assert acknowledged <= shop.shipped().keys()
        assert shop.serves(good)
