"""The sentences about an action that has ended."""

from fleetwarden.domain.actions import Outcome
from fleetwarden.domain.redaction import without_output
from fleetwarden.domain.rollout_state import Halt, JobProgress, Rollout
from fleetwarden.domain.rollouts.report import excerpt, failure_report
from fleetwarden.domain.sentences import prose


def test_a_failure_has_its_cause_then_its_state_and_its_output_last():
    rollout = Rollout(
        halt=Halt(code="not_up", reason="web-1 crashed"),
        jobs={"migrate": JobProgress.DONE},
        notes=("last output: no customer 17", "its data stays as the release left it"),
    )
    report = failure_report(rollout, Outcome(ok=False))
    state = "web-1 crashed. The job migrate had run. Its data stays as the release left it. Its last output:"
    assert (report, without_output(report)) == (f"{state} no customer 17", f"{state} ***")


def test_names_keep_their_case_and_commands_get_no_full_stop():
    text = prose("done", "shop-1 has moved", "shop-1 has moved", "to keep it: docker tag a b", "it runs")
    assert text == "done. shop-1 has moved. To keep it: docker tag a b; it runs"


def test_an_excerpt_begins_with_the_last_error():
    output = ["Traceback", "KeyError: 'URL'", "", "worker exits", "shutting down", "failed to boot"]
    assert excerpt(output * 2) == "KeyError: 'URL' | shutting down | failed to boot"
    assert excerpt(["a", "b", "c", "d", "d"]) == "b | c | d"
