from types import SimpleNamespace

import pytest

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollout_waits import WaitReason, wait_for
from fleetwarden.domain.rollouts.stalls import stall_of
from fleetwarden.wording.speaker import say


@pytest.mark.parametrize("reason", WaitReason)
def test_every_wait_has_a_text_that_keeps_the_words_of_its_detail(reason):
    text = wait_for(reason, "{a}", "{b}").text
    assert text
    assert "{" not in text.replace("{a}", "").replace("{b}", "")


@pytest.mark.parametrize(
    ("reason", "severity", "advice"),
    [
        (WaitReason.APPROVAL, "warning", "approve: fleetwarden rollout promote web"),
        (WaitReason.RISKS, "error", "approve: fleetwarden rollout promote web"),
        (WaitReason.NO_SIGNAL, "warning", "go on: fleetwarden rollout promote web"),
        (WaitReason.HELD_AFTER_JOB, "critical", "fleetwarden explain web"),
        (WaitReason.JOB_OVERDUE, "warning", "fleetwarden rollout abort web"),
        (WaitReason.STEP_STALLED, "warning", "do not start its containers by hand"),
        (WaitReason.RESTORE_FAILED, "warning", "fleetwarden rollout accept web"),
    ],
)
def test_a_stall_names_the_command_that_ends_it(reason, severity, advice):
    rollout = Rollout(kind=Kind.DEPLOY, release=True, wait=wait_for(reason, "a", "b"))
    stall = stall_of(
        SimpleNamespace(seq=1, id="X-1", rollout=rollout, request=SimpleNamespace(target="web", asked_by="ann"))
    )
    assert stall.severity == severity
    assert advice in say(stall.reason)
