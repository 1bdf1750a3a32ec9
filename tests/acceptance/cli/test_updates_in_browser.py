"""The Updates page in Chromium, at the width of a phone and of a laptop."""

import pytest
from playwright.sync_api import expect

from tests.acceptance.cli.browser import PHONE, check_layout
from tests.acceptance.cli.test_console_updates import console
from tests.app.test_updates import ADMIN, Fleet
from tests.registries import SOURCE, FakeRegistry

pytestmark = pytest.mark.needs("chromium")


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


def test_an_update_is_read_skipped_deployed_and_paused_on_a_phone(fleet):
    fleet.start("gitea", "database", entries={"database": {"follow": {"track": "digest", "notify_only": True}}})
    for version, broken in (("1.25.4", False), ("1.25.5", True), ("1.25.6", False)):
        fleet.push(version, broken=broken)
        fleet.run(24)
    with console(fleet, "/updates", **PHONE) as page:
        expect(page.locator("#recent tbody tr")).to_contain_text(
            ["1.25.4 → 1.25.6", "failed, undone", "first → 1.25.4"]
        )
        expect(page.get_by_role("link", name="Notes of gitea 1.25.6")).to_have_attribute("href", SOURCE)
        check_layout(page, "updates", every_view=True)
        page.get_by_role("button", name="Skip this version of database").tap()
        expect(page.locator("#update-database .badge")).to_have_text("skipped")
        page.get_by_role("button", name="Pause updates of gitea").tap()
        expect(page.locator("#current-gitea")).to_contain_text("paused")
        check_layout(page, "updates-chosen")
        page.get_by_role("link", name="Deploy now: database").tap()
        page.get_by_label("Reason").fill("it works after all")
        page.get_by_role("button", name="Confirm").tap()
        expect(page.get_by_role("status")).to_contain_text("allowed")
        page.goto("/services/gitea")
        check_layout(page, "service-paused")
        page.get_by_role("button", name="Resume updates").tap()
        expect(page.get_by_role("status")).to_contain_text("resumed")
