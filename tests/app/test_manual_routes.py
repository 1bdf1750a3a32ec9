"""The manual's first routes deliver an incident, its pending approval and its resolve to a real ntfy server."""

import textwrap
from pathlib import Path

import pytest

from tests.app.site import PASSES
from tests.app.site import site as site  # noqa: PLC0414
from tests.ntfy import ntfy as ntfy  # noqa: PLC0414

MANUAL = Path(__file__).parents[2] / "docs/how-to/send-notifications.md"


@pytest.mark.deep
@pytest.mark.needs("ntfy")
def test_a_crash_that_needs_approval_is_paged_with_links_and_resolved(site, ntfy):
    example = next(block for block in MANUAL.read_text().split("\n\n") if "routes:" in block)
    site.write("notify.yml", textwrap.dedent(example))
    site.write("oncall.url", ntfy.url("oncall"))
    site.write("policy.yml", "version: 1\ndefaults: {tier: approval_required}\n")
    site.environment["FLEET_PUBLIC_URL"] = "https://plane.example/fleet"
    passes = (*PASSES, "incidents", "messages")
    site.substrate.boot("web", 2)
    site.restart()
    site.substrate.crash("web", 0)
    site.substrate.crash("web", 1)
    site.run(90, step=5, passes=passes)
    [page] = ntfy.messages("oncall")  # the incident's page stands for the approval of its repair
    assert (page["click"], page["priority"]) == ("https://plane.example/fleet/incidents/INC-1", 4)
    assert "Approve the restart" in page["message"]
    site.write("policy.yml", "version: 1\ndefaults: {tier: auto}\n")
    site.run(400, step=10, passes=passes)
    titles = [message["title"] for message in ntfy.messages("oncall")]
    levels = sorted(title.split()[0] for title in titles if not title.startswith("[warning]"))
    assert levels == ["[critical]", "[info]", "[resolved]"]
    assert any(title.startswith("[info] web: the restart") for title in titles)
