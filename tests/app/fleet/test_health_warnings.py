"""A slow pass is reported as such, and not as a failure of what it checks."""

from contextlib import closing

from tests.acceptance.http.world import ApiSite


def test_a_slow_pass_is_one_warning_that_blames_no_dependency(tmp_path):
    with closing(ApiSite(tmp_path)) as world:
        world.look()
        usual = set(world.client().get("/status").json()["warnings"])
        world.clock.advance(600)
        [warning] = set(world.client().get("/status").json()["warnings"]) - usual
    assert warning.startswith("the reconciler is slow: its last pass began 600 s ago")
