"""Incidents of real processes, finished on a phone in the console alone; and the console behind nginx."""

import os
import re
import signal
import socket
import subprocess

import pytest
from playwright.sync_api import expect

from tests.acceptance.cli.browser import PHONE, check_layout, chromium_page, sign_in, sign_out, tap
from tests.acceptance.cli.world import AUTO, eventually

pytestmark = [pytest.mark.needs("chromium"), pytest.mark.deep]
RESTARTS = """version: 1
rules:
  - {kind: start_service, target: "*", tier: auto, blast_radius: {max_targets: 500, window_s: 60}}
  - {kind: restart_service, target: "*", %s}
"""
RELEASE = """version: 1
services:
  - name: shop
    replicas: 2
    version: "%s"
    watch: {window_s: 4, poll_s: 1, grace_s: 2}
    process:
      command: [sleep, "900"]
      versions: {"1.1": {}, "1.2": {command: [python, -c, "import payments"]}}
"""
NGINX = """daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
http { access_log off; client_body_temp_path t; proxy_temp_path t;
  fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
  server { listen 127.0.0.1:%d; location /fleet/ { proxy_pass %s; proxy_set_header Host $host; } } }"""


def declare(world, names):
    entries = [f'  - {{name: {name}, process: {{command: [sleep, "900"]}}}}\n' for name in names]
    world.write("fleet.yml", "version: 1\nservices:\n" + "".join(entries))


def replicas(world):
    return [replica["pid"] for each in world.ask("/services")["items"] for replica in each["instances"]]


def all_up(world, count):
    return lambda: world.ask("/status")["services_by_status"]["up"] == count


def test_a_storm_of_200_services(world):
    declare(world, [f"s{number:03}" for number in range(200)])
    world.write("policy.yml", RESTARTS % "tier: approval_required")
    plane = world.up(FLEET_RECONCILER_INTERVAL="2", DEPLOY_WATCH_WINDOW="2", DEPLOY_WATCH_POLL="1")
    eventually(all_up(world, 200))
    eventually(lambda: not world.ask("/watches?state=running")["items"])
    with chromium_page(plane.url, **PHONE) as page:
        for pid in replicas(world):
            os.kill(pid, signal.SIGKILL)
        eventually(lambda: [each["failing"] for each in world.ask("/incidents?state=open")["items"]] == [200])
        sign_in(page, plane.token)
        check_layout(page, "storm", audit=False)
        tap(page, "clear the circuit breaker")
        # A pass makes five requests, so this waits for 40 passes.
        expect(page.get_by_role("button", name="Approve all 200")).to_be_visible(timeout=400_000)
        page.reload()
        check_layout(page, "storm-approvals", audit=False)
        tap(page, "Approve all 200")
        expect(page.locator("#flash")).to_contain_text("200 approved")
        eventually(all_up(world, 200))


def test_a_spent_restart_budget(world):
    declare(world, ["web"])
    world.write("policy.yml", RESTARTS % "tier: auto, rate_limit: {max: 1, window_s: 3600}")
    plane = world.up(DEPLOY_WATCH_WINDOW="2", DEPLOY_WATCH_POLL="1")
    for _ in range(2):
        world.wait_until_up("web")
        eventually(lambda: not world.ask("/watches?state=running")["items"])
        os.kill(world.pids("web")[0], signal.SIGKILL)
        eventually(lambda: world.ask("/incidents?state=open")["items"] or not world.pids("web"))
    with chromium_page(plane.url, **PHONE) as page:
        sign_in(page, plane.token)
        tap(page, "break glass", "link")
        check_layout(page, "break-glass")
        page.get_by_label("Reason").fill("the cause is fixed")
        page.get_by_role("button", name="Break glass").tap()
        expect(page.locator("#progress")).to_contain_text("Restart")
        world.wait_until_up("web")
        assert any(each["break_glass"] for each in world.ask("/decisions")["items"])


def test_a_bad_release_shows_the_output_of_the_new_version(world):
    world.write("fleet.yml", RELEASE % "1.1")
    world.write("policy.yml", AUTO + '  - {kind: rollback_service, target: "*", tier: approval_required}')
    plane = world.up()
    world.wait_until_up("shop")
    eventually(lambda: not world.ask("/watches?state=running")["items"])
    world.write("fleet.yml", RELEASE % "1.2")
    eventually(lambda: world.ask("/approvals?state=pending")["items"])
    eventually(lambda: any(each["next_steps"] for each in world.ask("/incidents?state=open")["items"]))
    with chromium_page(plane.url, **PHONE) as page:
        sign_in(page, plane.token, "/records/X-2")
        expect(page.get_by_role("group", name="Last output")).to_contain_text("No module named 'payments'")
        for name, path in (("deploy", "/records/X-2"), ("release-service", "/services/shop"), ("release-fleet", "/")):
            page.goto(path)
            check_layout(page, name, audit=False)
        tap(page, "shop 1.2 failed", "link")
        check_layout(page, "release")
        tap(page, "Approve the rollback to 1.1")
        expect(page.locator("#about .badge")).to_have_text(re.compile("Recovering|Resolved"))
        check_layout(page, "release-recovered", audit=False)


@pytest.mark.needs("nginx")
@pytest.mark.parametrize("stripped", ["/", ""], ids=["prefix stripped", "prefix passed on"])
def test_a_link_from_another_site_through_a_proxy_sub_path(world, stripped):
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    public = f"http://127.0.0.1:{port}/fleet"
    plane = world.up(FLEET_PUBLIC_URL=public)
    world.write("nginx.conf", NGINX % (port, plane.url.rstrip("/") + stripped))
    with subprocess.Popen(["nginx", "-p", world.config, "-c", "nginx.conf", "-e", "stderr"], env=world.env) as nginx:
        try:
            eventually((world.config / "nginx.pid").exists)
            with chromium_page(public) as page:
                failed = []
                page.on("response", lambda response: response.status >= 400 and failed.append(response.url))
                sign_in(page, plane.token, f"{public}/activity?topic=watches")
                expect(page).to_have_url(f"{public}/activity?topic=watches")
                page.goto(f"data:text/html,<a href='{public}/freezes'>link</a>")
                page.get_by_role("link").click()
                page.get_by_role("button", name="Freeze", exact=True).click()
                expect(page.locator("#banners")).to_have_css("position", "sticky")
                expect(page.locator("#banners")).to_contain_text("Frozen")
                assert world.run("freeze", "off").code == 0
                expect(page.locator("#banners")).not_to_contain_text("Frozen")
                assert failed == []
                sign_out(page)
                sign_in(page, plane.token, plane.url)
                page.get_by_role("link", name="web", exact=True).click()
                expect(page.locator("#plot canvas")).to_be_visible()
        finally:
            nginx.terminate()
