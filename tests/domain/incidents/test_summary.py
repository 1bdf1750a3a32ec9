import pytest

from fleetwarden.domain.incidents import suggestions
from fleetwarden.domain.incidents.grouping import Group
from fleetwarden.domain.incidents.lifecycle import advanced
from fleetwarden.domain.incidents.model import Fault, IncidentKind, NextStep
from fleetwarden.domain.lifecycles import FaultState
from fleetwarden.domain.next_steps import Verb

APPROVAL = NextStep(verb=Verb.GRANT, label="Approve the rollback", command="", ref="A-1")


@pytest.mark.parametrize(
    "advice", [suggestions.try_it("a", "X-1", None), suggestions.fix_forward("a"), suggestions.reunite("a")[0]]
)
@pytest.mark.parametrize("order", [1, -1])
def test_the_approval_of_one_member_comes_before_advice_on_another(advice, order):
    faults = tuple(
        Fault(
            service=name,
            state=FaultState.FAILING,
            since=0,
            kind=IncidentKind.FAILED_RELEASE,
            title=name,
            application="shop",
            steps=(step,),
        )
        for name, step in (("a", advice), ("b", APPROVAL))
    )
    assert advanced(Group(faults=faults[::order]), 0).steps == (APPROVAL,)


def test_services_that_fail_together_each_keep_their_way_back():
    faults = tuple(
        Fault(
            service=name,
            state=FaultState.FAILING,
            since=0,
            kind=IncidentKind.FAILED_RELEASE,
            title=name,
            steps=(suggestions.inspect(name), suggestions.roll_back_update(name, "2.0", 1)),
        )
        for name in "abc"
    )
    steps = advanced(Group(faults=faults), 0).steps
    assert [step.service for step in steps if step.verb is Verb.ROLL_BACK_WITH_DATA] == ["a", "b", "c"]
