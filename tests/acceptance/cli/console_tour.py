"""The main task of each page of the console, for any substrate."""

import re

from playwright.sync_api import expect

from tests.acceptance.cli.browser import check_layout, chromium_page, sign_in, sign_out

MARKUP = "<img src=x onerror=alert(1)>"
OUTPUT = f"seq 700; echo 'listening {MARKUP}'"
POLICY = """version: 1
options: {allow_self_approval: true}
defaults: {tier: auto, rate_limit: {max: 20, window_s: 3600}}
"""
FIRST_LOAD_BYTES = """performance.getEntries().filter((entry) => entry.initiatorType !== "fetch")
    .reduce((sum, entry) => sum + (entry.decodedBodySize ?? 0), 0)"""
UNREACHABLE = """() => [...document.querySelectorAll("a, button, input, select, summary, .terminal")]
    .filter((each) => each.checkVisibility() && !each.disabled && each.tabIndex < 0).map((each) => each.outerHTML)"""


def tour(url, token_of, name, label):
    """`name` has written `OUTPUT` under `POLICY`. `token_of` makes a token for a role."""
    with chromium_page(url) as page:
        sign_in(page, token_of("admin"))
        for width in (1366, 390):
            page.set_viewport_size({"width": width, "height": 800})
            restart_by_keyboard(page, name)
            read_logs(page, name)
            freeze_and_ask(page, name)
        for path in ("", "inbox", "updates", "activity", f"services/{name}", f"services/{name}/logs", "policy"):
            page.goto(f"/{path}")
            assert (page.evaluate(FIRST_LOAD_BYTES) < 250_000, page.evaluate(UNREACHABLE)) == (True, []), path
            check_layout(page, f"{label}-{path.replace('/', '-') or 'fleet'}")
        for role in ("viewer", "operator:another-team"):
            sign_out(page)
            sign_in(page, token_of(role), f"/services/{name}/policy")
            expect(page.locator("#answers")).to_contain_text("You: not allowed")
            for path in ("", f"services/{name}", f"services/{name}/logs", "updates", "inbox"):
                page.goto(f"/{path}")
                expect(page.locator("main :is([href*='/propose'], [action*='/page/service'])")).to_have_count(0)


def restart_by_keyboard(page, name):
    page.goto("/")
    page.get_by_label(f"Actions for {name}").focus()
    for key in ("Enter", "Tab", "Tab", "Enter"):
        page.keyboard.press(key)
    expect(page.get_by_role("dialog").get_by_role("button", name="Restart")).to_be_focused()
    page.keyboard.press("Enter")
    expect(page.locator("#progress")).to_contain_text(re.compile(f"Restarted {name}\\s+It (is up|has passed)"))
    page.get_by_role("link", name="Activity").click()
    page.get_by_label("Person").fill("tour")
    page.wait_for_url(re.compile("person=tour"))
    page.get_by_role("link", name=f"Restart {name}").first.click()
    expect(page.locator("#story")).to_contain_text("Requested by tour-admin")


def read_logs(page, name):
    page.goto(f"/services/{name}/logs")
    expect(page.locator("#log")).to_contain_text(MARKUP)
    page.get_by_role("button", name="Pause").click()
    page.get_by_label("Search the logs").fill("100")
    page.keyboard.press("Enter")
    expect(page.locator("#log mark").first).to_have_text("100")
    with page.expect_download() as download:
        page.get_by_role("link", name="Download").click()
    assert {line.split()[-1] for line in download.value.path().read_text().splitlines()} == {"100"}


def freeze_and_ask(page, name):
    page.goto("/policy")
    page.get_by_label("Service", exact=True).select_option(name)
    expect(page.locator("#answers")).to_contain_text("You: allowed")
    page.get_by_role("link", name="Freeze…").click()
    page.get_by_label("What").last.select_option(f"service:{name}")
    page.get_by_role("button", name="Freeze", exact=True).click()
    expect(page.locator("#answers")).to_contain_text("You: denied")
    page.get_by_role("button", name="Unfreeze").click()
    expect(page.locator("#answers")).to_contain_text("You: allowed")


def tokens_of(plane):
    return lambda role: plane.json("token", "create", f"tour-{role.partition(':')[0]}", "--role", role)["secret"]
