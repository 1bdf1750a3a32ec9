"""If the rollback of a failed release fails too, the fault quotes the error of that rollback."""

import pytest

from fleetwarden.domain.failures import Failing, Halted
from fleetwarden.domain.incidents.evidence import cause_and_output
from fleetwarden.domain.incidents.model import Incident, Output
from fleetwarden.domain.reasons import Reason, untyped
from fleetwarden.domain.releases.history import Failure, FailureCause, Origin
from tests.domain.incidents.situations import DOWN, STARTING, UP, after, at, failed_release, release, seen, situation

ERROR = "Can't handle RDB format version 12"


@pytest.mark.parametrize("status", [DOWN, STARTING, UP])
def test_the_error_of_a_failed_rollback_is_quoted_whatever_the_failed_release_does_next(status):
    refused = Halted.ENDED_DURING_START.of(replica="web-1", state="exited with code 1", output=ERROR)
    failure = Failure(cause=FailureCause.UNHEALTHY, at=at(20), reason=refused)
    rollback = release("1", number=3, origin=Origin.ROLLBACK, runs=False, failure=failure)
    crashed = seen(DOWN, version="2", replica={"detail": "exited with code 1"})
    later = seen(status, version="2", replica={"detail": "exited with code 1"})
    fault = after(situation(0, crashed, **failed_release()), situation(21, later, latest=rollback, **failed_release()))
    of_release = Output(service="web", replica="0", lines=("FATAL: module search failed",))
    incident = Incident(opened_at=0, kind=fault.kind, title="", cause=fault.cause, output=of_release)
    cause, output = cause_and_output(incident)
    assert output == ERROR
    assert untyped("it crashed") in cause.parts()
    assert Failing.ROLLBACK_FAILED_TOO in [each.code for each in cause.parts() if isinstance(each, Reason)]
