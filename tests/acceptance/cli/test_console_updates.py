"""Live updates in Chromium, on a plane whose passes the test runs: nothing moves under the pointer."""

import queue
import re
import threading
from contextlib import contextmanager

import pytest
from playwright.sync_api import expect

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.web.server import serve
from tests.acceptance.cli.browser import PHONE, check_layout, chromium_page, sign_in, tap
from tests.web.console.world import Console

pytestmark = [pytest.mark.needs("chromium"), pytest.mark.deep]


@pytest.fixture
def fleet(tmp_path):
    made = Console(tmp_path)
    yield made
    made.stop()


@contextmanager
def console(site, path, **options):
    ready, ends = queue.Queue(), threading.Event()
    settings = {"host": "127.0.0.1", "port": 0, "on_ready": ready.put, "ends": ends}
    server = threading.Thread(target=serve, args=(site.plane,), kwargs=settings)
    server.start()
    try:
        with chromium_page(ready.get(timeout=60), **options) as page:
            sign_in(page, site.token(), path)
            yield page
    finally:
        ends.set()
        server.join()


def request(site, kind, target):
    site.plane.proposing.propose(local_admin(), kind=f"{kind}_service", target=target, params={}, reason="maintenance")


def reject(site, approval):
    site.plane.approving.answer(local_admin(), approval, decision="denied", reason="")


def test_cards_and_banners_that_come_and_go_move_no_button(fleet):
    fleet.policy(restart="approval_required", stop="approval_required")
    fleet.start(web={}, api={}, db={})
    request(fleet, "restart", "web")
    request(fleet, "restart", "api")
    with console(fleet, "/approvals") as page:
        button = page.get_by_role("button", name="Approve: Restart api")
        page.get_by_label("Select all").check()
        for ticked, count in ((False, 1), (True, 2)):
            page.locator("#select-A-2").set_checked(ticked)
            expect(page.locator("#select-all")).to_have_text(f"{count} selected")
        place = button.bounding_box()
        request(fleet, "stop", "db")
        reject(fleet, "A-1")
        fleet.plane.administration.freeze(local_admin(), reason="", for_s=None, scope="service", value="web")
        expect(page.locator("#banners")).to_contain_text("Partly frozen")
        expect(page.locator("#A-1 button.primary")).to_be_disabled()
        assert button.bounding_box() == place
        expect(page.locator("[data-changed]")).to_have_count(0)
        check_layout(page, "approvals-updated", audit=False)
        page.get_by_role("button", name="Approve selected").click()
        expect(page.locator("#progress")).to_contain_text("Restart api: approved")
        assert [each.id for each in fleet.pending()] == ["A-3"]


def test_the_place_of_an_ended_card_goes_although_the_person_stays_active(fleet):
    fleet.policy(restart="approval_required")
    fleet.start(web={}, api={})
    request(fleet, "restart", "web")
    request(fleet, "restart", "api")
    with console(fleet, "/approvals") as page:
        page.evaluate("() => { setInterval(() => dispatchEvent(new Event('pointermove')), 50); }")
        reject(fleet, "A-1")
        expect(page.locator("[data-gone]")).to_have_count(1)
        expect(page.locator("[data-gone]")).to_have_count(0)


def test_a_new_next_step_does_not_take_the_place_of_the_old_one(fleet):
    fleet.policy(restart="approval_required")
    fleet.start(web={})
    fleet.crash("web")
    with console(fleet, "/incidents/INC-1", **PHONE, timezone_id="Asia/Tokyo") as page:
        old = page.locator("#steps button")
        expect(old).to_be_in_viewport(ratio=1)
        expect(page.locator("[data-clock]").first).to_have_attribute("title", re.compile(r"GMT\+9"))
        expect(page.locator(".zone")).to_contain_text("Asia/Tokyo")
        check_layout(page, "incident")
        place = old.bounding_box()
        reject(fleet, "A-1")
        fleet.run(10)
        new = page.get_by_role("link", name="request it again")
        expect(old).to_be_disabled()
        assert new.bounding_box()["y"] > place["y"] + place["height"]
        check_layout(page, "incident-updated", audit=False)


def test_a_button_whose_requests_have_changed_needs_a_second_press(fleet):
    fleet.storm(12)
    fleet.plane.components.storms.clear(local_admin(), reason="fixed")
    fleet.run(40)
    with console(fleet, "/") as page:
        expect(page.get_by_role("button", name="Approve all 12")).to_be_visible()
        reject(fleet, "A-1")
        button = page.get_by_role("button", name="Approve all 11")
        button.dblclick()
        expect(page.locator("#changed")).to_be_visible()
        assert len(fleet.pending()) == 11
        check_layout(page, "fleet-changed")
        button.click(delay=1600)
        expect(page.locator("#flash")).to_contain_text("11 approved")


def test_a_rejected_rollback_is_requested_and_approved_in_two_taps(fleet):
    fleet.release(rollback="approval_required")
    rules = '[{kind: rollback_service, target: "*", tier: approval_required}]'
    fleet.write("policy.yml", f"{{version: 1, options: {{allow_self_approval: true}}, rules: {rules}}}")
    with console(fleet, "/incidents/INC-1", **PHONE) as page:
        tap(page, "Review", "link")
        check_layout(page, "review")
        page.get_by_role("button", name="Reject").tap()
        expect(page.locator("#flash")).to_contain_text("was rejected")
        fleet.run(10)
        expect(page.get_by_role("link", name="Roll back to 1.1")).to_be_visible()
        check_layout(page, "rejected", audit=False)
        tap(page, "Roll back to 1.1", "link")
        check_layout(page, "request-and-approve")
        page.get_by_role("dialog").get_by_role("button", name="Roll back").tap()
        expect(page.locator("#progress")).to_contain_text("Roll back shop to 1.1: approved")
        expect(page.locator("#steps .item")).to_have_count(0)
        check_layout(page, "granted", audit=False)


def test_the_gap_of_a_restart_begins_when_the_plane_stopped(fleet):
    passes = ("fleet_reconciler", "supervision")
    fleet.policy()
    fleet.start(web={})
    fleet.run(600, step=10, passes=passes)
    fleet.restart()
    fleet.run(60, step=10, passes=passes)
    with console(fleet, "/services/web") as page:
        page.wait_for_function("""() => {
            const canvas = document.querySelector("#plot canvas");
            return canvas?.getContext("2d").getImageData(canvas.width / 2, canvas.height * 0.7, 9, 9).data
                .every((value, index) => index % 4 < 3 || value > 0);
        }""")
        check_layout(page, "chart", audit=False)


def test_a_dialog_keeps_what_was_typed_if_the_plane_does_not_answer(fleet):
    fleet.policy()
    fleet.start(web={})
    fleet.run(4)
    with console(fleet, "/services/web") as page:
        page.get_by_role("link", name="Restart…").first.click()
        reason = page.locator("#reason-sheet")
        reason.evaluate("field => { field.closest('details')?.setAttribute('open', '') }")
        reason.fill("its cache is stale")
        page.route("**/page/propose", lambda route: route.abort())
        page.locator("#sheet-confirm").click()
        expect(page.locator("#sheet-unanswered")).to_contain_text("did not answer")
        expect(reason).to_have_value("its cache is stale")


def test_select_all_leaves_out_a_request_that_arrived_after_the_page_was_loaded(fleet):
    fleet.policy(restart="approval_required", stop="approval_required")
    fleet.start(web={}, api={}, billing={})
    request(fleet, "restart", "web")
    request(fleet, "restart", "api")
    with console(fleet, "/approvals") as page:
        reject(fleet, "A-1")
        request(fleet, "stop", "billing")
        page.get_by_label("Select 1 of 2").check()
        page.get_by_role("button", name="Approve selected").click()
        expect(page.locator("#progress")).to_contain_text("Restart api: approved")
        assert [each.request.target for each in fleet.pending()] == ["billing"]


def test_a_second_tap_on_unfreeze_leaves_a_colleagues_freeze(fleet):
    fleet.policy()
    fleet.start(web={})
    with console(fleet, "/freezes", **PHONE) as page:
        page.get_by_role("button", name="Freeze", exact=True).tap()
        own = page.get_by_role("button", name="Unfreeze: the fleet")
        own.wait_for()
        fleet.plane.administration.freeze(local_admin(), reason="", for_s=None, scope="service", value="web")
        expect(page.locator("#F-2")).to_be_visible()
        own.scroll_into_view_if_needed()
        place = own.bounding_box()
        own.tap()
        expect(page.locator("#flash")).to_contain_text("The freeze was lifted")
        page.touchscreen.tap(place["x"] + place["width"] / 2, place["y"] + place["height"] / 2)
        expect(page.locator("#F-2 .confirm")).to_be_visible()
        expect(page.locator("#F-2 .confirm")).to_contain_text(f"This ends {local_admin().person}'s freeze")
        check_layout(page, "unfreeze-other", audit=False)
