"""Every page in Chromium, with 200 services, long image names and digests."""

import re

import pytest

from tests.acceptance.cli.browser import PHONE, check_layout, sign_out, tap
from tests.acceptance.cli.test_console_updates import console
from tests.registries import FakeRegistry
from tests.web.console.applications import Applications

pytestmark = [pytest.mark.needs("chromium"), pytest.mark.deep]


@pytest.fixture
def fleet(tmp_path):
    with FakeRegistry() as registry:
        made = Applications(tmp_path, registry).begin(200)
        yield made
        made.stop()


def test_a_phone_shows_ready_counts_outcomes_and_log_tools_whole(fleet):
    is_whole = """(found) => found.length > 0 && found.every((each) => {
        const box = each.getBoundingClientRect();
        return box.width > 0 && box.right <= innerWidth && each.scrollWidth <= each.clientWidth + 1;
    })"""
    parts = {
        "/": "td.ready",
        "/updates": ".past .what",
        "/services/shop-web/logs": ".log-tools > :is(label, a, #pause)",
    }
    with console(fleet, "/", **PHONE) as page:
        for path, selector in parts.items():
            page.goto(path)
            assert page.locator(selector).evaluate_all(is_whole), path


def test_no_page_overflows_and_an_update_is_approved_without_scrolling(fleet):
    [update] = [each for each in fleet.pending() if each.request.target == "wiki-web"]
    pages = (
        *("", "services/shop-web", "services/wiki-web", "services/shop-web/logs", "incidents", "incidents/INC-1"),
        *("approvals", f"approvals?id={update.id}", "updates", "activity", "records/X-1", "policy", "freezes"),
        "propose?kind=rollback_service&target=shop-web",
        *("inbox", "activity?topic=journal", "services/shop-web/policy"),
    )
    fleet.substrate.said["shop-web", 0] = ["cannot load " + "a-long-path/" * 40, "DATABASE_URL is not set"]
    with console(fleet, "/", **PHONE) as page:
        for path in pages:
            assert page.goto(f"/{path}").ok, path
            check_layout(page, re.sub(r"\W+", "-", path)[:24] or "fleet")
        page.goto(f"/approvals?id={update.id}")
        tap(page, "Approve")
        page.locator("#ended").get_by_text("Deploy wiki-web 1.1.0: approved").wait_for()
        assert page.goto("/services/" + "x" * 60).status == 404
        check_layout(page, "refused", every_view=True)
        sign_out(page)
        page.goto("/")
        page.get_by_label("Token").wait_for()
        check_layout(page, "login", every_view=True)
