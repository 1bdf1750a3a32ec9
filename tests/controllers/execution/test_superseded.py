"""A superseded rollout is not reported as a failure."""

from fleetwarden.ports.stores import Page
from tests.controllers.watches.conftest import site

__all__ = ["site"]  # the fixture


def test_a_deploy_that_a_newer_one_supersedes_is_no_error(site):
    site.running(replicas=2, rollout={"steps": [1], "pause_s": 30})
    site.declare("web", version="2")
    site.reaches("paused")
    site.declare("web", version="3")
    site.until(lambda: site.substrate.serving("web") == ["3"] * 2, step=5)
    notices = site.store.read(lambda tx: tx.journal.list(Page(kind="notice", limit=500)))
    assert any("the deploy of 2 was cancelled" in notice.summary for notice in notices)
    assert {notice.severity for notice in notices} == {"info"}
