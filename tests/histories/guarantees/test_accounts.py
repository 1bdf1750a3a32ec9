"""No action does more than its shown effect, and no field of an outcome is false."""

from collections import Counter

import pytest

from fleetwarden.controllers.state import effects
from fleetwarden.domain.reconciliation.effect import Effect
from tests.histories.guarantees.accounts import AuditedHistory
from tests.histories.guarantees.simulated.world import SimulatedWorld
from tests.histories.guarantees.story import (
    generate_application,
    generate_decisions,
    generate_fixes,
    generate_halts,
    generate_rejections,
    generate_releases,
)

GENERATORS = (generate_application, generate_decisions, generate_halts, generate_releases, generate_fixes)
FIRST_SEED = 10_000  # no other test plays these
RESTORE = generate_rejections(4000)


def audit(story):
    with SimulatedWorld(story) as world:
        history = AuditedHistory(story, world.start())
        history.play()
        return history.false_accounts(), history.checked


@pytest.mark.slow
def test_the_accounts_of_an_approved_restore_are_true():
    false, checked = audit(RESTORE)
    assert (false, all(checked.values())) == ([], True), checked


@pytest.mark.deep
def test_an_outcome_names_the_version_that_is_rolling_out():
    false, checked = audit(generate_application(8200402))
    assert (false, checked["outcomes"]) == ([], 1)


@pytest.mark.deep
def test_an_effect_that_leaves_out_the_stops_and_the_data_is_found(monkeypatch):
    monkeypatch.setattr(effects, "of_rollout", lambda *_: Effect())
    assert any("lost its writes" in each for each in audit(RESTORE)[0])


@pytest.mark.deep
@pytest.mark.parametrize("first", range(FIRST_SEED, FIRST_SEED + 500, 50))
def test_the_accounts_are_true_in_500_histories(first):
    false, checked = {}, Counter()
    for seed in range(first, first + 50):
        generate = GENERATORS[seed % len(GENERATORS)]
        false[generate.__name__, seed], counts = audit(generate(seed // len(GENERATORS)))
        checked.update(counts)
    assert {story: found for story, found in false.items() if found} == {}
    assert all(checked.values()), checked
