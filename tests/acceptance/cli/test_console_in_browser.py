"""An incident, run from the console in Chromium."""

import os
import re
import signal

import pytest
from playwright.sync_api import expect

from tests.acceptance.cli.browser import check_layout, chromium_page, sign_in
from tests.acceptance.cli.world import AUTO, eventually
from tests.conftest import DEPTH

pytestmark = pytest.mark.needs("chromium")
FIRST_LOAD_BYTES = """performance.getEntries().filter((entry) => entry.initiatorType !== "fetch")
    .reduce((sum, entry) => sum + (entry.decodedBodySize ?? 0), 0)"""
FULL = DEPTH == "full"  # an accessibility audit takes a second per page
MARKUP = "<img src=x onerror=alert(1)>"
REGISTRY = f"""\
version: 1
services:
  - {{name: api, process: {{command: [sleep, "900"]}}}}
  - {{name: batch, desired: stopped, process: {{command: [sleep, "900"]}}}}
  - name: web
    replicas: 2
    version: "%s"
    scaling: {{min: 2, max: 4, signal: ram, target: 1000000000}}
    process:
      command: [sh, -c, "seq 700; echo 'listening {MARKUP}'; exec sleep 900"]
      versions: {{"1.0": {{}}, "1.1": {{}}}}
"""


@pytest.fixture
def page(world):
    world.write("fleet.yml", REGISTRY % "1.0")
    world.write("policy.yml", AUTO + '  - {kind: restart_service, target: "*", tier: approval_required}')
    plane = world.up(
        until="Try:",
        DEPLOY_WATCH_WINDOW="2",
        DEPLOY_WATCH_POLL="1",
        FLEET_AUTOSCALER="1",
        FLEET_AUTOSCALER_INTERVAL="1",
    )
    world.wait_until_up("api", "web")
    world.write("fleet.yml", REGISTRY % "1.1")
    with chromium_page(plane.url) as page:
        sign_in(page, plane.token, "/services/web")  # as from a notification
        eventually(lambda: any(watch["ended_at"] for watch in world.ask("/watches?kind=deploy_service")["items"]))
        yield page


def check_every_page(page):
    paths = ("", "services/web", "services/web/logs", "approvals", "activity", "records/X-3", "policy", "freezes")
    for path in (*paths, "propose?kind=scale_service&target=web&replicas=3"):
        page.goto(f"/{path}")
        assert page.evaluate(FIRST_LOAD_BYTES) < 200_000, path
        check_layout(page, re.sub(r"[^a-z]", "", path)[:16] or "fleet", audit=not path or FULL)


def test_an_incident(world, page):
    def click(name, role="button"):
        page.get_by_role(role, name=name).first.click()

    expect(page.locator("#plot canvas")).to_be_visible()
    page.get_by_label("Replicas", exact=True).fill("7")
    os.kill(world.pids("web")[0], signal.SIGKILL)
    expect(page.locator("h1")).to_contain_text("degraded")
    expect(page.get_by_label("Replicas", exact=True)).to_have_value("7")
    expect(page.locator("#plot canvas")).to_be_visible()
    expect(page.locator("[data-label=Memory]", has_text="MB")).to_have_count(1)
    expect(page.locator("[data-label=CPU]", has_text="%")).to_have_count(1)
    page.get_by_role("link", name="Logs", exact=True).click()  # a step that has ended may offer them too, disabled
    expect(page.locator("pre").first).to_contain_text(MARKUP)
    expect(page.locator("pre").first).to_contain_text("\n300\n")
    page.get_by_label("Search the logs").fill("100")
    page.keyboard.press("Enter")
    expect(page.locator("pre").first).to_have_text(re.compile(r"^(100\s*)+$"))
    with page.expect_download() as download:
        click("Download", "link")
    assert set(download.value.path().read_text().splitlines()) == {"web#0 100", "web#1 100"}

    click("Approvals", "link")
    page.locator("#reason-A-1").fill("half a sentence")
    page.keyboard.press("Enter")
    os.kill(world.pids("api")[0], signal.SIGKILL)
    expect(page.locator("article")).to_have_count(2)
    expect(page.locator("#reason-A-1")).to_have_value("half a sentence")
    expect(page.locator("#reason-A-1")).to_be_focused()
    for number in (1, 2):  # each form still answers the approval that it shows
        expect(page.locator(f"#A-{number} [name=job_id]")).to_have_value(f"action_approval:{number}")
    check_every_page(page)
    page.goto("/approvals")
    click("Select all", "checkbox")
    click("Approve selected")
    expect(page.get_by_role("status")).to_contain_text("is granted: will be executed on the next pass (A-1)")
    page.goto("/services/web")
    expect(page.locator("h1 .badge")).to_have_text("up")
    eventually(lambda: (len(world.pids("web")), len(world.pids("api"))) == (2, 1))
    expect(page.locator("[data-label=Restarts]", has_text="1")).to_have_count(1)

    page.get_by_label("Version to roll back to").select_option("1.0")
    click("Roll back")
    expect(page.locator("main")).to_contain_text("1.1 → 1.0")
    page.get_by_label("Reason").fill("crashes")
    click("Confirm")
    eventually(lambda: world.ask("/services/web/versions")["running"] == ["1.0"])

    click("Freezes", "link")
    page.get_by_label("Name").fill("web")
    page.get_by_role("button", name="Freeze", exact=True).click()
    expect(page.locator("#banners")).to_contain_text("Partly frozen: service web")
    click("Unfreeze service web")
    expect(page.locator("main")).to_contain_text("Nothing is frozen")
    click("Freeze everything")
    expect(page.locator("#banners")).to_contain_text("Frozen: nothing acts")
    assert [freeze["scope"] for freeze in world.ask("/freeze")["freezes"]] == ["all"]
    world.planes[-1].ends(signal.SIGTERM)
    expect(page.locator("#offline")).to_be_visible()
