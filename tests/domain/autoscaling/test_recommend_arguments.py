"""`recommend` with what callers really hand in: NumPy's numbers, iterators, and things of the wrong shape."""

from typing import Any

import numpy as np
import pytest

from fleetwarden.autoscaler import Recommendation, recommend
from fleetwarden.domain.errors import Misconfigured

BLOCK = {"max": 9, "signal": "q", "target": 10, "stabilization_window_s": 60}


def ask(**over: Any) -> Recommendation:
    given: dict[str, Any] = {"scaling": BLOCK, "current": 2, "signals": {"q": 50}, "aggregation": {}, **over}
    return recommend(**given)


@pytest.mark.parametrize("name", ["scaling", "signals", "aggregation", "history", "changes"])
@pytest.mark.parametrize("wrong", [None, "text", 3])
def test_an_argument_of_the_wrong_shape_is_named(name: str, wrong: object) -> None:
    with pytest.raises(Misconfigured, match=name):
        ask(**{name: wrong})


def test_a_number_too_long_to_print_is_out_of_range() -> None:
    with pytest.raises(Misconfigured, match=r"target: .* out of range"):
        ask(scaling=BLOCK | {"target": 10**5000})


def test_numbers_of_numpy_and_iterators_count_as_plain_ones() -> None:
    assert ask(current=np.int64(2), signals={"q": np.float64(50)}) == ask()
    assert ask(history=iter([(5, 2), [9, 2]])).reason == "window"


def test_a_paused_block_recommends_no_change() -> None:
    found = ask(scaling=BLOCK | {"paused": True})
    assert (found.desired, found.reason, found.limits) == (2, "skip_paused", ("paused",))
