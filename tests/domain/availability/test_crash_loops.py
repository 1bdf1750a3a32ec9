"""One rule says for containers and Swarm tasks whether a run belongs to a crash loop."""

import pytest

from fleetwarden.domain.availability.crash_loops import EndedRun, is_crash_loop
from fleetwarden.domain.identifiers import SECOND


@pytest.mark.parametrize(
    ("lengths_s", "clean", "age_s", "looping"),
    [
        ((20, 20, 20), False, 5, True),
        ((20, 20, 20, 9000), False, 5, True),
        ((20, 20), False, 5, False),
        ((20, 300, 20), False, 5, False),
        ((20, 20, 20), False, 40, False),
        ((20, 20, 20), True, 5, False),
        ((3, 3, 3), True, 1, True),
    ],
)
def test_a_run_is_in_a_loop_after_three_early_crashes_until_it_outlasts_them(lengths_s, clean, age_s, looping):
    earlier = [EndedRun(length=each * SECOND, clean=clean) for each in lengths_s]
    assert is_crash_loop(earlier, age_s * SECOND) is looping
