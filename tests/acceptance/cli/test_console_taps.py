"""Taps in Chromium, while a colleague changes the list every second: each acts only on what the page had shown."""

import itertools
import random
import threading

import pytest

from fleetwarden.domain.errors import FleetError
from tests.acceptance.cli.test_console_updates import console, reject, request
from tests.web.console.world import Console

pytestmark = [pytest.mark.needs("chromium"), pytest.mark.deep]
TAPS = 200
# The middle of a random button in view, and the request on whose card it is.
AIM = """(draw) => {
    const buttons = [...document.querySelectorAll("#requests button:enabled")].filter((button) => {
        const { left, top, width, height } = button.getBoundingClientRect();
        return document.elementFromPoint(left + width / 2, top + height / 2) === button;
    });
    const button = buttons[Math.floor(draw * buttons.length)];
    const box = button?.getBoundingClientRect();
    return button && [box.left + box.width / 2, box.top + box.height / 2, button.value];
}"""
RECORD = """() => {
    window.submitted = [];
    document.addEventListener("submit", ({ submitter }) => submitted.push(submitter.value));
}"""


def keep_changing(fleet, names, ends):
    """Every second, reject one request, and add requests until there are eight."""
    draw, fresh = random.Random(1), iter(names)
    while not ends.wait(1):
        pending = fleet.pending()
        for name in itertools.islice(fresh, max(1, 8 - len(pending))):
            request(fleet, draw.choice(["restart", "stop"]), name)
        try:
            reject(fleet, draw.choice(pending).id if pending else "")
        except FleetError:  # the browser's user was faster
            continue


def test_200_taps_act_only_on_what_was_shown(tmp_path):
    fleet, names, ends = Console(tmp_path), [f"s{number:03}" for number in range(600)], threading.Event()
    fleet.policy(restart="approval_required", stop="approval_required")
    fleet.start(**{name: {} for name in names})
    colleague = threading.Thread(target=keep_changing, args=(fleet, names, ends))
    colleague.start()
    draw, sent = random.Random(2), []
    try:
        with console(fleet, "/approvals", viewport={"width": 1280, "height": 1200}) as page:
            page.evaluate(RECORD)
            for _ in range(TAPS):
                x, y, meant = page.wait_for_function(AIM, arg=draw.random()).json_value()
                page.wait_for_timeout(draw.uniform(100, 500))  # the finger is on its way
                page.mouse.click(x, y)
                sent += [(answer, meant) for answer in page.evaluate("submitted.splice(0)")]
    finally:
        ends.set()
        colleague.join()
        fleet.stop()
    assert [(answer, meant) for answer, meant in sent if answer != meant] == []
    assert len(sent) > TAPS / 10
