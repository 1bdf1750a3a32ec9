"""The sentences about an action that has ended."""

from fleetwarden.domain.actions import Outcome
from fleetwarden.domain.failures import Halted, Note, as_observed
from fleetwarden.domain.rollout_state import Halt, JobProgress, Rollout
from fleetwarden.domain.rollouts.report import excerpt, failure_report
from fleetwarden.domain.sentences import prose
from fleetwarden.wording.outputs import in_full
from fleetwarden.wording.speaker import say


def test_a_failure_has_its_cause_and_then_its_state_and_keeps_output_out_of_its_sentence():
    state = as_observed("health check failed", "no token 5")
    halt = Halt(code="not_up", reason=Halted.DID_NOT_COME_UP.of(replica="web-1", state=state, output="no customer 17"))
    rollout = Rollout(halt=halt, jobs={"migrate": JobProgress.DONE}, notes=(Note.DATA_STAYS.of(),))
    report = failure_report(rollout, Outcome(ok=False))
    assert [each.code for each in report.args["text"]] == [Halted.DID_NOT_COME_UP, Note.JOBS_HAD_RUN, Note.DATA_STAYS]
    for output in ("no token 5", "no customer 17"):
        assert (output in say(report), output in in_full(report)) == (False, True)


def test_names_keep_their_case_and_commands_get_no_full_stop():
    text = prose("done", "shop-1 has moved", "shop-1 has moved", "to keep it: docker tag a b", "it runs")
    assert text == "done. shop-1 has moved. To keep it: docker tag a b; it runs"


def test_an_excerpt_begins_with_the_last_error():
    output = ["Traceback", "KeyError: 'URL'", "", "worker exits", "shutting down", "failed to boot"]
    assert excerpt(output * 2) == "KeyError: 'URL' | shutting down | failed to boot"
    assert excerpt(["a", "b", "c", "d", "d"]) == "b | c | d"
