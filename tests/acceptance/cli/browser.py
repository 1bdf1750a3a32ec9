"""The console in Chromium.  FLEETWARDEN_SCREENSHOTS names a folder for pictures of every page that is checked."""

import os
import shutil
from contextlib import closing, contextmanager

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect, sync_playwright

PHONE = {"viewport": {"width": 390, "height": 664}, "has_touch": True}  # what the browser's own bars leave
VIEWS = ((1366, "light"), (390, "dark"), (1366, "dark"), (390, "light"))
BROKEN_WORDS = """() => [...document.querySelectorAll("button, .button")].flatMap((button) =>
    [...button.childNodes].filter((node) => node.data).flatMap((node) =>
        [...node.data.matchAll(/\\w+/g)].filter((word) => {
            const range = new Range();
            range.setStart(node, word.index);
            range.setEnd(node, word.index + word[0].length);
            return range.getClientRects().length > 1;
        }).map((word) => word[0])))"""


@contextmanager
def chromium_page(url, program=None, **options):
    """A page, such as `chromium_page(plane.url, **PHONE)`. A script error or policy violation fails the test."""
    expect.set_options(timeout=60_000)
    with (
        sync_playwright() as playwright,
        closing(playwright.chromium.launch(executable_path=program or shutil.which("chromium"))) as browser,
    ):
        page, errors = browser.new_page(base_url=url, **options), []
        page.set_default_timeout(60_000)
        page.on("pageerror", lambda error: errors.append(error))  # noqa: PLW0108
        page.on("console", lambda message: "Content Security Policy" in message.text and errors.append(message.text))
        yield page
        assert errors == []


def sign_in(page, token, path="/"):
    page.goto(path)
    page.get_by_label("Token").fill(token)
    page.keyboard.press("Enter")
    page.locator("#live").wait_for()


def sign_out(page):
    """Leave the page first, since a live one would go to the sign-in form by itself."""
    page.goto("about:blank")
    page.context.clear_cookies()


def tap(page, name, role="button"):
    """Tap a control that is in view without scrolling."""
    control = page.get_by_role(role, name=name).filter(visible=True).first
    expect(control).to_be_in_viewport(ratio=1)
    control.tap()


def check_layout(page, name, *, audit=True, every_view=False):
    """No horizontal scrolling, broken word in a button or serious accessibility fault, in two sizes and schemes."""
    size, folder = page.viewport_size, os.environ.get("FLEETWARDEN_SCREENSHOTS")
    for width, scheme in VIEWS[: 4 if folder or every_view else 2]:
        page.set_viewport_size({"width": width, "height": 800})
        page.emulate_media(color_scheme=scheme)
        page.wait_for_function("() => document.documentElement.scrollWidth <= innerWidth", timeout=10_000)
        assert (name, page.evaluate(BROKEN_WORDS)) == (name, [])
        if folder:
            page.screenshot(path=f"{folder}/{name}-{width}-{scheme}.png", full_page=width == 1366)
        if audit and (width == 1366) == (scheme == "light"):
            found = Axe().run(page).response["violations"]
            serious = [each for each in found if each["impact"] in ("serious", "critical")]
            assert [(name, each["id"], each["nodes"][0]["html"]) for each in serious] == []
    page.set_viewport_size(size)
    page.emulate_media(color_scheme="light")
