"""Every change of state, count or revision in a random history was allowed under each of its kinds."""

from collections import Counter

import pytest

from tests.histories.policy.authority import KINDS
from tests.histories.policy.history import play

OBJECTIONS = ("forbidden", "frozen", "over its rate limit", "not approved")
SPECIAL_CASES = (
    "approved", "break-glass", "irreversible", "autoscaled to or from 0", "beside a failed revision",
)  # fmt: skip


def audit(folder, seeds):
    """Play the histories, and count what happened and what was held back."""
    happened, held = Counter(), Counter()
    for seed in seeds:
        stage = play(folder / str(seed), seed)
        assert not stage.oracle.findings, "\n".join([f"seed {seed}", *stage.trace])
        assert not stage.replicas.alive()
        happened += stage.oracle.seen
        held += stage.held
    return happened, held


def missing(counted, *names):
    return [name for name in names if not counted[name]]


@pytest.mark.slow
def test_every_change_was_allowed(tmp_path):
    happened, held = audit(tmp_path, range(8))
    assert missing(happened, *KINDS) == []
    assert missing(held, *KINDS) == []


@pytest.mark.deep
def test_a_crash_after_a_start_that_started_nothing_does_not_fail_the_pending_edit(tmp_path):
    audit(tmp_path, [100])  # the failed revision's restarts would no longer count, and a later one exceed the limit


@pytest.mark.slow
@pytest.mark.deep
def test_every_change_was_allowed_in_histories_that_reach_each_special_case(tmp_path):
    happened, held = audit(tmp_path, range(8, 40))
    assert missing(happened, *KINDS, *SPECIAL_CASES) == []
    assert missing(held, *KINDS, *OBJECTIONS) == []


@pytest.mark.deep
@pytest.mark.parametrize("first", range(40, 200, 40))
def test_every_change_was_allowed_in_many_histories(tmp_path, first):
    happened, held = audit(tmp_path, range(first, first + 40))
    assert missing(happened, *KINDS) == []
    assert missing(held, *KINDS, *OBJECTIONS) == []
