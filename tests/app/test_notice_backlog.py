"""The relay keeps up with a burst of notices."""

from tests.app.site import Site


def test_a_full_batch_of_notices_is_followed_by_another_without_waiting(tmp_path):
    site = Site(tmp_path)
    site.restart()
    try:
        plane, woken = site.plane, site.plane.wakes.event("notifier")
        for _ in range(101):
            plane.store.transact("fill", lambda tx: tx.journal.write(topic="notice", actor="test", summary="text"))
        woken.clear()
        assert plane.tick("notifier") == 100
        assert woken.is_set()
        woken.clear()
        assert 0 < plane.tick("notifier") < 100
        assert not woken.is_set()
    finally:
        site.stop()
