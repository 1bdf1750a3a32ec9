"""Chart samples cover a day, survive a restart and stay bounded."""

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.fleet import strips, trends

PASSES = ("fleet_reconciler", "supervision")


def ready(fleet, name="web"):
    return [value for _, value in fleet.plane.trends.of(local_admin(), name)["ready"]]


def segments(fleet):
    return fleet.plane.store.read(lambda tx: tx.charts.of("web", 0))


def test_a_chart_survives_a_restart_with_a_gap_and_without_being_viewed(fleet):
    fleet.policy(restart="approval_required")
    fleet.start(**{f"s{number}": {} for number in range(120)}, web={"replicas": 2})
    fleet.run(5, step=5, passes=PASSES)
    fleet.substrate.crash("web", 0)
    fleet.run(5, step=5, passes=PASSES)
    fleet.restart()
    assert ready(fleet)[:4] == [2, 1, None, 1]


def test_an_idle_service_costs_four_rows_a_day_and_old_ones_are_deleted(fleet):
    fleet.start(web={})
    fleet.run(3 * 86_400, step=7200, passes=PASSES)
    assert 4 <= len(segments(fleet)) <= 6
    samples = fleet.plane.trends.of(local_admin(), "web")["ready"]
    assert (round(samples[-1][0] - samples[0][0]), {value for _, value in samples}) == (86_400, {1})


def test_a_flapping_service_is_stored_once_in_five_minutes(fleet):
    fleet.policy(restart="forbidden")
    fleet.start(web={})
    for _ in range(10):
        fleet.substrate.crash("web", 0)
        fleet.run(30, step=30, passes=PASSES)
        fleet.substrate.boot("web", 1)
        fleet.run(30, step=30, passes=PASSES)
    assert len(segments(fleet)) <= 3
    assert ready(fleet).count(0) == 10


def test_a_long_series_is_reduced_without_losing_an_outage():
    samples = [(float(at), 0 if at == 1234 else 3) for at in range(5000)]
    shown = trends._reduced(samples, 0, lowest=True)
    assert (1234, 0) in shown
    assert len(shown) <= trends.POINTS_MAX


def test_a_signal_keeps_the_peak_of_each_interval():
    track = trends._Track()
    for at, jobs in ((0, 41), (5, 174), (10, 90), (31, 41), (62, 41)):
        track.record(at, {"jobs": jobs})
    assert [sample for _, sample in track.buffered] == [(0, 41), (5, 174), (10, 90), (31, 41)]


def test_the_fall_of_a_signal_is_drawn_before_the_scale_down_that_it_causes():
    track = trends._Track()
    for at, jobs, replicas in ((0, 20, 1), (5, 900, 1), (10, 900, 4), (15, 20, 4), (25, 20, 1), (60, 20, 1)):
        track.record(at, {"replicas": replicas, "jobs": jobs})
    assert trends._by_series(track.buffered) == {
        "jobs": [(0, 20), (5, 900), (15, 20)],
        "replicas": [(0, 1), (10, 4), (25, 1)],
    }


def test_a_strip_shows_outages_and_releases_but_no_planned_restart():
    hour, now = 3600, 100 * 3600 + 60
    ready = [(96 * hour, 1), (97 * hour, 0), (97 * hour + 5, 1), (98 * hour, 0), (98 * hour + 90, 1)]
    hours = strips.strip(now, {"ready": ready, "replicas": [(96 * hour, 1)]}, [], [99 * hour + 1])
    assert hours[-6:] == ["unknown", "up", "up", "down", "release", "up"]
