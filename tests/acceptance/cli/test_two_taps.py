"""From a message on a real ntfy server to a restored service, on a phone: the link, then Approve."""

import os
import signal
import urllib.request

import pytest
from playwright.sync_api import expect

from tests.acceptance.cli.browser import PHONE, check_layout, chromium_page, sign_in, tap
from tests.acceptance.cli.world import AUTO, eventually
from tests.ntfy import ntfy
from tests.prometheus import free_port

__all__ = ["ntfy"]

pytestmark = pytest.mark.needs("chromium", "ntfy")
POLICY = (
    AUTO
    + """  - {kind: restart_service, target: shop, tier: approval_required}
  - {kind: rollback_service, target: shop, tier: approval_required}
"""
)
REGISTRY = """version: 1
services:
  - name: shop
    version: "%s"
    watch: {window_s: 3, poll_s: 1, grace_s: 2}
    process:
      command: [python, -m, http.server, --bind, 127.0.0.1, "{port}"]
      port: %d
      health: {tcp: "{port}"}
      versions: {"1.1": {}, "1.2": {command: [python, -c, "import payments"]}}
"""
NOTIFY = """version: 1
targets: {oncall: {url: "%s"}}
routes:
  - {kind: [incident, approval], to: [oncall]}
  - {severity: [critical, error], to: [oncall]}
"""


def crash(world, port):
    os.kill(world.pids("shop")[0], signal.SIGKILL)


def release(world, port):
    world.write("fleet.yml", REGISTRY % ("1.2", port))


def answers(port):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=10):
            return True
    except OSError:
        return False


@pytest.mark.deep
@pytest.mark.parametrize(
    ("fault", "title", "button"),
    [
        (crash, "shop is down. Approve the restart of replica 0?", "Approve the restart of replica 0"),
        (release, "shop is down: 1.2 failed. Go back to 1.1?", "Approve the rollback to 1.1"),
    ],
    ids=["crash", "bad release"],
)
def test_two_taps_restore_the_service(world, ntfy, fault, title, button):
    port, console = free_port(), free_port()
    world.write("fleet.yml", REGISTRY % ("1.1", port))
    world.write("policy.yml", POLICY)
    world.write("notify.yml", NOTIFY % ntfy.url("oncall"))
    plane = world.up(FLEET_HTTP_PORT=str(console), FLEET_PUBLIC_URL=f"http://127.0.0.1:{console}")
    eventually(lambda: world.ask("/watches?state=success")["items"])
    with chromium_page(plane.url, **PHONE) as page:
        sign_in(page, plane.token)
        fault(world, port)
        eventually(lambda: ntfy.messages("oncall"))
        [message] = ntfy.messages("oncall")
        assert (message["title"], f"{button}: {message['click']}" in message["message"]) == (title, True)
        assert not answers(port)

        # Another site, as a chat or ntfy's web page is.
        page.goto(
            f"data:text/html,<meta name=viewport content='width=device-width'><a href='{message['click']}'>open</a>"
        )
        tap(page, "open", role="link")
        expect(page.get_by_role("heading", level=1)).to_contain_text("0 of 1 ready")
        check_layout(page, f"two-taps-{fault.__name__}", audit=False)
        assert world.ask("/approvals?state=pending")["items"]
        tap(page, button)
        eventually(lambda: answers(port))
        eventually(lambda: len(ntfy.messages("oncall")) > 1)
    _, resolve = ntfy.messages("oncall")
    assert resolve["title"].startswith(("shop is up again", "shop is back up on 1.1"))
