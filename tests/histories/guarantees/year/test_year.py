"""A few releases of the year. `pytest -s` prints the figures."""

from collections import Counter

import pytest

from tests.histories.guarantees.soak.sites import NEEDS
from tests.histories.guarantees.story import COMPOSE
from tests.histories.guarantees.year.play import START_FIRST, play
from tests.histories.guarantees.year.releases import BAD, KINDS, generate, releases_of
from tests.histories.guarantees.year.report import figures, report
from tests.histories.guarantees.year.stack import Order

pytestmark = pytest.mark.deep
STEPS = [
    ("incompatible_migration", "prune"),
    ("failing_migration", "backup"),
    ("crash_at_boot", ""),
    ("long_migration", "reboot_in_watch"),
    ("crash_after_ready", ""),
]


def test_a_seed_decides_the_order_of_the_releases_but_not_their_mix():
    assert generate(1, 50) == generate(1, 50) != generate(2, 50)
    assert Counter(each.kind for each in generate(2, 50)) == {name: kind.count for name, kind in KINDS.items()}


@pytest.mark.needs(*NEEDS[COMPOSE])
@pytest.mark.parametrize("rollout", [{}, START_FIRST], ids=["default", "start-first"])
def test_good_releases_arrive_and_bad_ones_end_serving_with_every_acknowledged_order(tmp_path, rollout):
    year = play(releases_of(STEPS), tmp_path, rollout)
    print(report(year))

    assert year.findings == []
    assert [figures(year, stack, ["failing_migration"]).people for stack in year.stacks] == [0, 1]
    assert figures(year, year.managed, BAD).downtime_s < figures(year, year.twin, BAD).downtime_s
    year.managed.client.orders.append(Order("never_placed", 0, "1"))
    assert year.lost(year.managed) == {"never_placed"}
