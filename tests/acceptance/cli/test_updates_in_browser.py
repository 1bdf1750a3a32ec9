"""The Updates page in Chromium, at the width of a phone and of a laptop."""

import re

import pytest
from playwright.sync_api import expect

from tests.acceptance.cli.browser import PHONE, check_layout
from tests.acceptance.cli.test_console_updates import console
from tests.controllers.updates.test_updates import ADMIN, Fleet
from tests.registries import SOURCE, FakeRegistry

pytestmark = pytest.mark.needs("chromium")
HELD_HEIGHT = re.compile("min-height")  # of a card, once the page has had a live update


class Site(Fleet):
    def token(self):
        made = self.plane.administration.create_token(ADMIN, name="admin", roles=("admin",), person="", for_s=None)
        return made["secret"]


@pytest.fixture
def fleet(tmp_path):
    with FakeRegistry() as registry:
        made = Site(tmp_path, registry)
        yield made
        made.stop()


@pytest.mark.deep
def test_an_update_is_read_skipped_deployed_and_paused_on_a_phone(fleet):
    fleet.start("gitea", "database", entries={"database": {"follow": {"track": "digest", "notify_only": True}}})
    for version, broken in (("1.25.4", False), ("1.25.5", True), ("1.25.6", False)):
        fleet.push(version, broken=broken)
        fleet.run(24)
    with console(fleet, "/updates", **PHONE) as page:
        expect(page.locator("#recent .row")).to_contain_text(["1.25.4 → 1.25.6", "Failed, went back", "first → 1.25.4"])
        expect(page.get_by_role("link", name="Notes: database")).to_have_attribute("href", SOURCE)
        check_layout(page, "updates")
        expect(page.locator("#update-database")).to_have_attribute("style", HELD_HEIGHT)
        page.get_by_role("button", name="Skip: database").tap()
        page.get_by_text("1 skipped").tap()
        page.get_by_role("link", name="Update…: database").tap()
        page.get_by_role("dialog").get_by_role("button", name="Update").tap()
        expect(page.locator("#progress")).to_contain_text("Deploying database 1.25.6…")
        fleet.run(16)
        expect(page.locator("#progress")).to_contain_text("Deployed database 1.25.6")
        assert "/updates" in page.url
        page.goto("/services/gitea")
        page.get_by_label("Actions for gitea").tap()
        page.get_by_role("button", name="Pause updates").tap()
        expect(page.locator("#held")).to_contain_text("admin paused its updates")
        page.locator("#held").get_by_role("button", name="Resume updates").tap()
        expect(page.locator("#flash")).to_contain_text("resumed")
