"""The auditor catches each planted fault within a few histories, and those histories pass without the fault.

`-rP` prints the seed that caught it. The bound leaves room for histories to change.
"""

import pytest

from tests.histories.protocol.__main__ import ALL
from tests.histories.protocol.history import run
from tests.histories.protocol.plan import draw
from tests.histories.protocol.reporting import told

HISTORIES_MAX = 400
# The seed that last caught each fault, where the search starts.  If histories change, a later seed catches it;
# these numbers affect only the run time.
BEGIN_AT = {
    "PolicyOutsideCommit1": 40,
    "NoFreezeAtCommit1": 174,
    "FilesOutsideTransactions": 302,
    "NoLeaseAtCommit1": 335,
    "NoLeaseAtCommit2": 254,
    "NoBackoff": 149,
    "RejectedRuns": 114,
    "NotNeededAnyMore": 247,
    "NoStartWindow": 41,
    "NoFreezeFileBeforeTheCall": 83,
    "OwnOrphansIgnored": 5,
    "OthersOrphansIgnored": 18,
    "LiveThreadsMarked": 91,
    "OpenAfterSettlement": 22,
    "StaleFirstRun": 61,
    "OverridesIgnored": 87,
    "PutUnderAnOldLease": 9,
    "PutOverAnyRevision": 9,
    "PutOverWhatRuns": 234,
    "StaleIntentAtCommit1": 50,
    "IntentOutsideCommit1": 50,
    "NoCooldownAtCommit1": 88,
    "NoBoundsAtCommit1": 22,
    "PausedIsScaled": 17,
    "StaleGrant": 4,
    "WithdrawnIsExecuted": 25,
    "RefusedStaysAccepted": 12,
    "EndsWithoutItsApproval": 40,
    "WithdrawnWithoutItsIntent": 11,
    "BadSamplesCount": 17,
    "MissingIsZero": 12,
    "ReplaysCount": 37,
    "DeclaredCountPutBack": 3,
    "WindowRestarts": 9,
    "SuccessBeforeDeadline": 9,
    "UnobservedIsSuccess": 125,
    "BackToAnotherCount": 12,
    "StormNotRechecked": 317,
    "StormNeverOpens": 15,
    "UnknownIsHandedOut": 12,
    "RolledBackIsDeployed": 45,
    "BackToWhatRanBefore": 8,
    "NoRollback": 15,
    "QuarantinedIsStarted": 4,
    "NoHoldUntilHorizon": 47,
    "UnknownIsFailed": 73,
    "OperatorBeforeHorizon": 18,
    "OpenAfterCommit2": 5,
    "ExpiresWhileRunning": 17,
    "GrantForWhatIsNeededNow": 5,
    "BudgetOutsideTransaction": 44,
    "NotifiedDespiteRollback": 114,
    "NoCooldown": 17,
    "NoPolicyAtTheClaim": 6,
    "AnybodySeals": 15,
    "NobodyClaims": 3,
    "AnyHostSettles": 47,
    "LiveHostsMarked": 7,
    "NoPolicyAtCommit1": 24,
    "NothingIsPublished": 1,
}


SAMPLED = [pytest.param(fault, marks=[pytest.mark.deep] * bool(index % 12)) for index, fault in enumerate(ALL)]


@pytest.mark.parametrize("fault", SAMPLED, ids=lambda fault: fault.__name__)
@pytest.mark.slow
def test_the_planted_fault_is_caught(fault) -> None:
    begin = BEGIN_AT.get(fault.__name__, 0)
    for seed in range(begin, begin + HISTORIES_MAX):
        verdict = run(seed, fault())
        if any(fault.shows_as in finding for finding in verdict.findings):
            break
    else:
        pytest.fail(f"{HISTORIES_MAX} histories did not show that {fault.name}")
    print(f"{fault.name}: caught by seed {seed}, looked for from {begin} on: {verdict.findings[0]}")
    without_fault = run(seed, plan=fault().plan(draw(seed)))
    assert not without_fault.findings, told(without_fault)


def test_start_seeds_name_existing_faults() -> None:
    assert set(BEGIN_AT) <= {fault.__name__ for fault in ALL}
