"""The console says when the plane cannot write to its store."""


def test_the_fleet_page_is_marked_stale_while_the_store_is_read_only(fleet):
    fleet.start(web={})
    user = fleet.user()
    for read_only in (True, False):
        fleet.plane.store._connection.execute(f"PRAGMA query_only = {read_only}")
        fleet.plane.tick("store_probe")
        assert ("This status is stale" in user.open("/")) is read_only
