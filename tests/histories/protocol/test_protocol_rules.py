"""Each rule of the action protocol has a planted fault, as docs/development/testing.md says."""

from tests.histories.protocol.__main__ import ALL

FAULTS_BY_RULE = {
    "cas_put": ["PutOverAnyRevision"],
    "recheck": ["NoPolicyAtCommit1", "NoFreezeAtCommit1"],
    "recheck_in_txn": ["PolicyOutsideCommit1", "FilesOutsideTransactions", "IntentOutsideCommit1"],
    "outbox_first": ["CallBeforeTheFence"],
    "key_once": ["CalledAgain"],
    "fence_commit1": ["NoLeaseAtCommit1", "PutUnderAnOldLease"],
    "fence_commit2": ["NoLeaseAtCommit2"],
    "unknown_is_pending": ["UnknownIsFailed"],
    "newer_evidence": ["OldEvidence"],
    "digest": ["GrantForWhatIsNeededNow"],
    "close_with_outcome": ["OpenAfterCommit2"],
    "budget_txn": ["BudgetOutsideTransaction"],
    "one_open_per_target": ["TwoOpenRecords"],
    "no_supersede_open": ["PutOverWhatRuns"],
    "cooldown_at_commit1": ["NoCooldownAtCommit1"],
    "start_deadline": ["NoStartWindow"],
    "negative_after_horizon": ["NegativeBeforeHorizon"],
    "operator_after_horizon": ["OperatorBeforeHorizon"],
    "hold_until_horizon": ["NoHoldUntilHorizon"],
    "stamp_at_read": ["StampedAtArrival"],
    "cooldown_stamp": ["DatedByTheCall"],
    "end_closes": ["OpenAfterSettlement", "EndsWithoutItsApproval"],
    "approval_guard": ["ExpiresWhileRunning"],
    "refusal_move": ["RefusedStaysAccepted"],
    "own_orphans": ["OwnOrphansIgnored"],
    "adoption": ["OthersOrphansIgnored"],
    "decide_with_put": ["PreparedLater", "PutLater"],
}


def test_each_protocol_rule_has_an_existing_planted_fault() -> None:
    named = {name for faults in FAULTS_BY_RULE.values() for name in faults}
    assert named <= {fault.__name__ for fault in ALL}
