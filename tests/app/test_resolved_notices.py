"""A notice about a condition is followed by one resolve under its key when the condition ends."""

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.controllers.maintenance import epochs
from fleetwarden.ports.stores import Page
from fleetwarden.testing import Delivery
from tests.app.site import site as site  # noqa: PLC0414


def alerts(store, kind):
    """The key and `closed` of each keyed notice of this kind, oldest first."""
    entries = store.read(lambda tx: tx.journal.list(Page(kind="notice", limit=500)))[::-1]
    details = [entry.detail for entry in entries if entry.detail.get("notification") == kind]
    return [(detail["key"], detail.get("closed", False)) for detail in details if "key" in detail]


def test_a_registry_that_is_corrected_while_the_plane_is_down_is_resolved(site):
    site.declare("")
    site.restart()
    (site.folder / "fleet.yml").write_text("services: [")
    site.run(20)
    site.stop()
    site.declare("")
    for _ in range(2):
        site.restart()
        site.run(20)
    key = "configuration:registry"
    assert alerts(site.plane.store, "configuration") == [(key, False), (key, True)]


def test_releasing_a_restored_store_resolves_its_page(site):
    site.declare("")
    site.restart()
    store = site.plane.store
    store.transact("restore", lambda tx: epochs.begin_restored(tx, {}, at=tx.now(), highest={}, by="ada"))
    store.transact("release", lambda tx: epochs.release(tx, by="ada", reason="checked"))
    assert alerts(store, "restore") == [("restore:store", False), ("restore:store", True)]


def test_settling_an_unknown_outcome_resolves_its_page(site):
    site.substrate.boot("web", 2)
    site.restart()
    site.substrate._deliver = lambda _: Delivery(lands=False)
    site.propose("restart")
    site.run(4)
    site.plane.administration.settle(local_admin(), "X-1", outcome="succeeded", reason="checked")
    key = "unknown_outcome:X-1"
    assert alerts(site.plane.store, "unknown_outcome") == [(key, False), (key, True)]
