"""The invariants of rollouts hold in seeded histories, and each planted fault breaks its own."""

import pytest
from msgspec.structs import replace

from fleetwarden.controllers.execution import rollout_policy, rollouts
from fleetwarden.domain.rollouts import new_copy, replacement, steps
from tests.histories.protocol.rollout_histories import play

BLOCK = 50


@pytest.mark.parametrize(
    "seeds",
    [range(4), *(pytest.param(range(first, first + BLOCK), marks=pytest.mark.deep) for first in range(4, 400, BLOCK))],
    ids=str,
)
def test_the_invariants_hold_in_every_history(seeds):
    reports = [f"seed {seed}\n{report}" for seed in seeds if (report := play(seed)[2])]
    assert not reports, "\n\n".join(reports[:3])


def no_wait_for_readiness(patch):
    patch.setattr(new_copy.Turn, "is_ready", True)


def halt_is_forgotten(patch):
    decide = steps.next_step
    patch.setattr(steps, "next_step", lambda rollout, *more: decide(replace(rollout, halt=None), *more))


def freeze_is_ignored(patch):
    patch.setattr(rollout_policy, "_HOLDS", ())


def fence_is_not_stored(patch):
    fence = rollouts.RolloutController._fence

    def undone(self, turn, lease, tx):
        before, after = tx.outbox.get(turn.record.seq), fence(self, turn, lease, tx)
        if after is not None and not after.idle:
            tx.outbox.roll(before)
        return after

    patch.setattr(rollouts.RolloutController, "_fence", undone)


def no_wait_for_the_exit(patch):
    patch.setattr(replacement, "retire", lambda *_, **__: None)


@pytest.mark.parametrize(
    ("plant", "first_seed", "finding"),
    [
        (no_wait_for_readiness, 0, "start-first took a ready replica away"),
        pytest.param(fence_is_not_stored, 0, "a step without its fence", marks=pytest.mark.deep),
        pytest.param(halt_is_forgotten, 0, "a halted release reached another replica", marks=pytest.mark.deep),
        pytest.param(freeze_is_ignored, 0, "a held rollout reached another replica", marks=pytest.mark.deep),
        pytest.param(no_wait_for_the_exit, 3, "more extra copies than the order allows", marks=pytest.mark.deep),
    ],
)
def test_a_planted_fault_is_found(monkeypatch, plant, first_seed, finding):
    plant(monkeypatch)
    assert any(finding in play(seed)[0] for seed in range(first_seed, first_seed + BLOCK))
