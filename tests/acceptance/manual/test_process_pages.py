"""The transcripts of the how-tos, on a plane that manages local processes."""

import os
import shutil
import signal
import sys
from pathlib import Path

import pytest

from tests.acceptance.cli.test_teams import configure
from tests.acceptance.cli.world import AUTO, SETTINGS, eventually
from tests.acceptance.manual.transcripts import transcript
from tests.acceptance.signals import metrics_app
from tests.adapters.substrates.process.yard import free_ports
from tests.identity_providers.mock import SECRET, mock_provider
from tests.manual_parts import ROOT
from tests.ntfy import ntfy  # noqa: F401 (a fixture)
from tests.prometheus import exporter, prometheus  # noqa: F401 (a fixture)

SLEEPS = 'process: {command: [sleep, "1000"], stop_grace_s: 2}'
NEEDS_SETTINGS = """\
import pathlib, sys, time
if not pathlib.Path("shop.conf").exists():
    sys.exit("FATAL: cannot read shop.conf")
time.sleep(1000)
"""
COMPANY = """\
from custom_plane import Actuator as PortalActuator, Notifier as PagerNotifier, Observer as PortalObserver
"""


def how_to(link, world, local=None):
    return transcript(f"docs/how-to/{link}", world.shell, local)


def declare(world, *names):
    entries = "".join(f"  - {{name: {name}, {SLEEPS}}}\n" for name in names)
    world.write("fleet.yml", f"version: 1\nservices:\n{entries}")


def start(world, *services, **variables):
    plane = world.up(**variables)
    world.wait_until_up(*services)
    return plane


def requiring_approval(kind):
    return f"{AUTO}  - {{kind: {kind}, target: shop, tier: approval_required}}\n"


def await_approval(world):
    eventually(lambda: world.ask("/approvals?state=pending")["items"])


def test_write_a_policy(world):
    declare(world, "web-1", "db-1")
    with how_to("write-a-policy.md#write-a-policy", world) as page:
        world.write("policy.yml", page.block("rules:"))
        page.run()


@pytest.mark.needs("ntfy")
def test_send_notifications(world, ntfy):  # noqa: F811
    with how_to("send-notifications.md", world, {"ntfys://ntfy.example.org/oncall": ntfy.url("oncall")}) as page:
        page.run("oncall.url")
        world.write("notify.yml", page.block("targets:"))
        world.up()
        page.run()
    eventually(lambda: ntfy.messages("oncall"))


def test_from_dry_run_to_live(world):
    with how_to("write-a-policy.md#move-from-dry-run-to-live", world) as page:
        registry = f"version: 1\n{page.block('groups:')}    {SLEEPS}\n"
        world.write("fleet.yml", registry)
        world.up()
        page.run("decisions list")
        assert world.pids("shop") == []
        world.write("fleet.yml", registry.replace("dry_run", "live"))
        world.wait_until_up("shop")
        page.run()


@pytest.mark.deep
def test_scale_on_load(world):
    with how_to("scale-on-load.md", world) as page:
        world.write("shop.py", Path(metrics_app.__file__).read_text())
        world.write("jobs-0", "450")
        services = page.block("services:").replace("shop.py", 'shop.py, "{port}", "{index}"')
        world.write("fleet.yml", f"version: 1\n{services}".replace("8000", str(free_ports(20))))
        starts = "  - {kind: start_service, target: shop, tier: auto}\n"
        world.write("policy.yml", f"version: 1\n{page.block('rules:')}{starts}")
        start(world, "shop", FLEET_AUTOSCALER="1")
        eventually(lambda: len(world.pids("shop")) == 5)
        page.run()


def test_deploy_and_roll_back(world):
    world.write("shop.py", "import time; time.sleep(1000)")
    world.write("policy.yml", requiring_approval("deploy_service"))
    with how_to("deploy-and-roll-back.md", world) as page:
        registry = f"version: 1\nservices:\n{page.block('name: shop')}  watch: {{window_s: 5, poll_s: 1, grace_s: 1}}\n"
        world.write("fleet.yml", registry.replace('"1.1"', '"1.0"'))
        start(world, "shop")
        eventually(lambda: [each["phase"] for each in world.ask("/services/shop/releases")["items"]] == ["passed"])
        world.write("fleet.yml", registry)
        await_approval(world)
        page.run("approvals grant")
        eventually(lambda: len(world.ask("/executions")["items"]) == 2)
        page.run()


def test_use_the_console(world):
    declare(world, "shop")
    world.write("policy.yml", requiring_approval("restart_service"))
    start(world, "shop")
    os.kill(world.pids("shop")[0], signal.SIGKILL)
    await_approval(world)
    eventually(lambda: world.ask("/incidents")["items"])
    with how_to("use-the-console.md", world) as page:
        page.run()
    eventually(lambda: world.pids("shop"))


@pytest.mark.deep
def test_troubleshoot(world):
    world.write("shop.py", NEEDS_SETTINGS)
    world.write("shop.conf", "")
    world.write("fleet.yml", "version: 1\nservices: [{name: shop, process: {command: [python3, shop.py]}}]\n")
    start(world, "shop")
    (world.config / "shop.conf").unlink()
    os.kill(world.pids("shop")[0], signal.SIGKILL)
    eventually(lambda: "backing off" in world.run("explain", "shop").out)
    with how_to("troubleshoot.md#troubleshoot-a-service", world) as page:
        page.run("logs")
        world.write("shop.conf", "")
        page.run()
    world.wait_until_up("shop")


def test_freeze(world):
    start(world, "web", "worker")
    with how_to("freeze.md", world) as page:
        page.run()


@pytest.mark.deep
def test_storms(world):
    names = ("shop", "mail", "search", "wiki")
    declare(world, *names)
    start(world, *names)
    assert world.run("freeze", "on", "--reason", "keep the services down").code == 0
    for name in names[:3]:
        os.kill(world.pids(name)[0], signal.SIGKILL)
    with how_to("troubleshoot.md#failure-storms", world) as page:
        page.run()


@pytest.mark.deep
@pytest.mark.needs("postgresql")
def test_postgresql(world, postgresql):
    start(world, "web", "worker")
    local = {"postgresql://fleetwarden:PASSWORD@db.example/fleetwarden": postgresql.url(postgresql.empty_database())}
    with how_to("postgresql.md", world, local) as page:
        page.run("FLEET_STORE_URL_FILE")
        plane = world.up()
        page.shows("fleetwarden up", lambda: plane.text)


@pytest.mark.deep
def test_two_teams(world):
    configure(world, "tokens.md#set-up-teams-and-approvers")
    start(world, "shop", "db")
    with how_to("tokens.md#set-up-teams-and-approvers", world) as page:
        page.run()


@pytest.mark.deep
def test_single_sign_on(world):
    with (
        mock_provider() as provider,
        how_to("single-sign-on.md", world, {"https://login.example.com/realms/ops": provider.url}) as page,
    ):
        world.write("sso.yml", page.block("provider:"))
        world.write(
            ".env", f"{SETTINGS}FLEET_PUBLIC_URL=https://fleet.example.com\nFLEET_OIDC_CLIENT_SECRET={SECRET}\n"
        )
        start(world, "web", "worker")
        page.run()


@pytest.mark.deep
@pytest.mark.skipif(not shutil.which("curl"), reason="needs curl")
def test_monitor_the_plane(world):
    plane = start(world, "web", "worker")
    with how_to("monitor-the-plane.md", world, {"http://127.0.0.1:8800": plane.url}) as page:
        page.run()


def test_back_up_and_restore(world):
    start(world, "web", "worker")
    (world.folder / "safe").mkdir()
    with how_to("back-up-and-restore.md", world, {"/backups/fleet-": "safe/fleet-"}) as page:
        page.run("db restore")
        plane = world.up()
        page.shows("fleetwarden up", lambda: plane.text)
        page.run()


@pytest.mark.deep
def test_extend_in_python(world):
    shutil.copy(ROOT / "tests/acceptance/signals/custom_plane.py", world.folder)
    (world.folder / "my_company.py").write_text(COMPANY)
    (world.folder / "web.count").write_text("2")
    world.write("fleet.yml", "version: 1\nservices: [{name: web}]\n")
    world.write(".env", SETTINGS.replace("FLEET_ACTUATOR=process\n", ""))
    with how_to("extend-in-python.md#custom-components-and-plug-ins", world) as page:
        (world.folder / "my_plane.py").write_text(page.block("# my_plane.py"))
        plane = world.start([sys.executable, "my_plane.py", "up", "--config", "fleet"], until="Console ")
        page.shows("my_plane.py up", lambda: plane.text)


@pytest.mark.deep
def test_add_a_substrate(world):
    local = {".venv/bin/python -m pytest": f"cd {ROOT} && {Path(sys.executable)} -m pytest -p no:cacheprovider"}
    with how_to("extend-in-python.md#add-a-substrate", world, local) as page:
        page.run()
