"""The console in Chromium, on a real engine."""

import pytest
from playwright.sync_api import expect

from tests.acceptance.cli.browser import PHONE, check_layout, chromium_page, sign_in
from tests.acceptance.cli.console_tour import OUTPUT, POLICY, tokens_of, tour
from tests.acceptance.cli.world import eventually
from tests.acceptance.manual.test_docker_pages import FOLLOWS, home  # noqa: F401 (a fixture)
from tests.registries import SERVES

pytestmark = [pytest.mark.needs("docker", "registry", "chromium"), pytest.mark.deep]


def test_each_page_does_its_main_task_and_an_update_goes_back_with_its_data(home):  # noqa: F811
    world = home.world
    home.run(notes=FOLLOWS)
    plane = home.manage(DEPLOY_WATCH_WINDOW="4", DEPLOY_WATCH_POLL="1")
    world.write("policy.yml", POLICY)
    home.rig.docker("exec", "home-notes-1", "sh", "-c", "echo before >/data/note")
    home.images.push("notes", "latest", "1.1", f"{OUTPUT}; {SERVES}")
    with chromium_page(plane.url, **PHONE) as page:
        sign_in(page, (world.data / "admin.token").read_text().strip(), "/updates")
        page.get_by_role("button", name="Check now").tap()
        expect(page.locator("#recent")).to_contain_text("1.0 → 1.1", timeout=120_000)
    tour(plane.url, tokens_of(world), "home-notes", "docker")
    home.rig.docker("exec", "home-notes-1", "sh", "-c", "echo after >/data/note")
    with chromium_page(plane.url, **PHONE) as page:
        sign_in(page, (world.data / "admin.token").read_text().strip(), "/services/home-notes")
        with page.expect_download() as download:
            page.get_by_role("link", name="Download").tap()
        assert b"before" in download.value.path().read_bytes()
        page.get_by_role("link", name="Its data of").tap()
        page.get_by_role("link", name="/data").tap()
        expect(page.locator("#files")).to_contain_text("/data/note")
        page.get_by_role("link", name="Overview").tap()
        page.get_by_role("link", name="Roll back…: to 1.0").tap()
        expect(page.get_by_label("With its data")).to_be_checked()
        check_layout(page, "roll-back")
        page.get_by_role("button", name="Roll back").tap()
        expect(page.locator("#progress")).to_contain_text("Rolled back home-notes to 1.0")
    eventually(lambda: home.rig.docker("exec", "home-notes-1", "cat", "/data/note").strip() == "before")
