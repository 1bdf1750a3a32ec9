"""The console in Chromium, on real processes."""

import json
import signal

import pytest
from playwright.sync_api import expect

from tests.acceptance.cli.browser import check_layout, chromium_page, sign_in
from tests.acceptance.cli.console_tour import OUTPUT, POLICY, tokens_of, tour

pytestmark = [pytest.mark.needs("chromium"), pytest.mark.deep]
WIDE_POLICY = POLICY.replace("tier: auto", "tier: auto, blast_radius: {max_targets: 20, window_s: 60}")


def declare(world, names):
    process = {"command": ["sh", "-c", f"{OUTPUT}; exec sleep 900"]}
    services = [{"name": name, "version": "1.0", "replicas": 1 + (name == "web"), "process": process} for name in names]
    world.write("fleet.yml", json.dumps({"version": 1, "services": services}))


def start(world, names):
    declare(world, names)
    world.write("policy.yml", WIDE_POLICY)
    plane = world.up(DEPLOY_WATCH_WINDOW="2", DEPLOY_WATCH_POLL="1")
    world.wait_until_up(*names)
    return plane


def test_each_page_does_its_main_task(world):
    tour(start(world, ["web"]).url, tokens_of(world), "web", "process")


def test_twelve_services_fit_a_desktop_and_no_page_outlives_its_service_or_plane(world):
    names = [f"s{number:02}" for number in range(13)]
    plane = start(world, [*names, "web"])
    with chromium_page(plane.url, viewport={"width": 1280, "height": 800}) as page:
        sign_in(page, plane.token)
        expect(page.locator("#service-web")).to_be_in_viewport(ratio=1)
        expect(page.locator("#service-web")).to_contain_text("MB")
        page.get_by_label("Actions for web").click()
        page.get_by_role("link", name="Scale…: web").click()
        page.get_by_label("Replicas").fill("3")
        expect(page.get_by_role("dialog")).to_contain_text("2 → 3 replicas")
        check_layout(page, "scale")
        page.get_by_role("button", name="Scale").click()
        expect(page.locator("#progress")).to_contain_text("Scaled web to 3")
        check_layout(page, "scaled", audit=False)
        page.goto("/services/web")
        expect(page.locator("#plot canvas")).to_be_visible()
        declare(world, names)
        expect(page.locator("h1")).to_have_text("Not found")
        page.goto("/")
        world.planes[-1].ends(signal.SIGTERM)
        expect(page.locator("#offline")).to_be_visible()


def test_long_names_and_the_group_filter_are_shown_whole(world):
    names = [f"a-very-long-service-name-for-invoice-rendering-gateway-{number}" for number in range(7)]
    process = {"command": ["sleep", "900"]}
    services = [
        {"name": name, "group": f"g{place % 2}", "process": process} for place, name in enumerate([*names, "web"])
    ]
    world.write("fleet.yml", json.dumps({"version": 1, "groups": {"g0": {}, "g1": {}}, "services": services}))
    world.write("policy.yml", WIDE_POLICY)
    plane = world.up()
    world.wait_until_up(*names)
    with chromium_page(plane.url) as page:
        sign_in(page, plane.token)
        for width in (1280, 390):
            page.set_viewport_size({"width": width, "height": 800})
            name = page.locator(f"#service-{names[0]} .name span").last
            assert name.evaluate("(each) => each.scrollWidth <= each.clientWidth")
            assert page.locator("#group").bounding_box()["width"] >= 100
        check_layout(page, "long-names")
