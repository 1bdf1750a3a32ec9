"""No command in a random sequence passes a rule for its caller, and neither does an action that it sets off."""

from collections import Counter

import pytest

from tests.histories.policy.commands import play

OPERATIONS = ("put_override", "freeze", "thaw", "clear", "command", "reassert")


@pytest.mark.slow
@pytest.mark.parametrize(
    "seeds", [range(50), pytest.param(range(50, 2050), marks=pytest.mark.deep)], ids=["few", "many"]
)
def test_every_command_is_judged_as_its_callers(tmp_path, seeds):
    seen = Counter()
    for sequence in play(tmp_path, seeds):
        assert not sequence.findings, "\n".join(sequence.trace)
        seen += sequence.seen
    assert seen.keys() >= {f"{name} {result}" for name in OPERATIONS for result in ("passed", "refused")}
    assert seen.keys() >= {"start_service", "stop_service", "scale_service", "deploy_service", "rollback_service"}
    assert seen.keys() >= {f"{name} played" for name in ("overridden", "drifted", "watched", "quarantined")}
    assert seen.keys() >= {"self_approval", "vote counted"}
