"""The trial's verdicts report each kind of harm, and tolerate the noise of a busy machine."""

import pytest

from tests.live.recovery import repair, table
from tests.live.recovery.faults import FAULTS
from tests.live.recovery.known_failures import KNOWN_FAILURES
from tests.live.recovery.load import Response
from tests.live.recovery.runner import CASES
from tests.live.recovery.shapes import SHAPES
from tests.live.recovery.verdict import (
    Count,
    Outcome,
    Result,
    Sample,
    message_harms,
    release_harms,
    repair_harms,
    scaling_harms,
)


def outcome(ready, *, failed=0, disruptions=0):
    """`ready` has one digit per sample, out of 3 replicas; the first `failed` requests fail."""
    samples = [Sample(int(digit), served=index >= failed) for index, digit in enumerate(ready.ljust(60, ready[-1]))]
    return Outcome(3, samples, list(range(len(samples))), disruptions)


def counts(needed, *phases):
    """Each phase is a desired count and its number of samples."""
    return [Count(needed, desired) for desired, samples in phases for _ in range(samples)]


@pytest.mark.parametrize(("ready", "recovery_s"), [("3", 0), ("3223", 3), ("23323", 4), ("32", None), ("234", 1)])
def test_recovery_is_the_end_of_the_last_shortage(ready, recovery_s):
    assert outcome(ready).recovery_s == recovery_s


def test_a_failing_extra_replica_is_not_a_recovery():
    assert Outcome(3, [Sample(3, served=True, failing=1)], [0], 0).recovery_s is None


@pytest.mark.parametrize(
    ("alone", "managed", "harms"),
    [
        (outcome("23", failed=4), outcome("2222223", failed=15), []),
        (outcome("23", failed=4), outcome("23", failed=16), ["more failed requests"]),
        (outcome("3"), outcome("2223"), []),
        (outcome("2"), outcome("211112"), ["fewer ready replicas"]),
        (outcome("3", disruptions=2), outcome("3", disruptions=2), []),
        (outcome("3", disruptions=2), outcome("3", disruptions=3), ["needless restarts or job runs"]),
        (outcome("23"), outcome("2"), ["no recovery"]),
        (outcome("2"), outcome("2"), []),
    ],
)
def test_only_a_difference_beyond_the_tolerance_is_harm(alone, managed, harms):
    assert repair_harms(alone, managed, hang=False) == harms


def test_only_the_repair_of_a_hang_may_cost_the_replicas_that_share_its_processes():
    assert repair_harms(outcome("2"), outcome("211113"), hang=True, collateral=1) == []
    assert repair_harms(outcome("2"), outcome("200003"), hang=True, collateral=1) == ["fewer ready replicas"]
    assert repair_harms(outcome("2"), outcome("211113"), hang=False, collateral=1) == ["fewer ready replicas"]


def test_a_hang_must_be_repaired_although_the_platform_leaves_it():
    assert repair_harms(outcome("2"), outcome("2"), hang=True) == ["hang not repaired"]
    assert repair_harms(outcome("2"), outcome("223"), hang=True) == []


@pytest.mark.parametrize(
    ("plane", "harms"),
    [
        (counts(6, (2, 45), (6, 55)), []),
        (counts(6, (6, 100)), []),
        (counts(6, (2, 47), (6, 53)), ["fewer replicas than the HPA"]),
        (counts(6, (2, 10), (9, 1), (6, 89)), ["more replicas than the HPA"]),
        (counts(6, (6, 20), (2, 1), (6, 79)), ["needed replicas withdrawn"]),
    ],
)
def test_the_plane_may_trail_the_hpa_by_two_periods(plane, harms):
    assert scaling_harms(counts(6, (2, 10), (6, 90)), plane) == harms


@pytest.mark.parametrize(
    ("status", "body", "harms"),
    [
        (200, "1 7\n", []),
        (200, "", ["failed requests"]),
        (502, "Bad Gateway\n", ["failed requests"]),
        ("TimeoutError", "timed out", ["failed requests"]),
    ],
)
def test_one_failed_or_truncated_response_fails_a_release(status, body, harms):
    assert release_harms([Response(0, False, 200, "1 7\n")] * 999 + [Response(1, True, status, body)]) == harms


def test_the_table_tells_known_failures_from_new_ones_and_errors(monkeypatch):
    monkeypatch.setattr(table, "KNOWN_FAILURES", {"old": "It stays down.", "fixed": "It stayed down."})
    harmed, unharmed = Result({"Actions": "1"}, ["no recovery"]), Result({"Actions": "0"}, [])
    text = table.render({"old": harmed, "new": harmed, "fixed": unharmed, "broken": OSError("no engine")})
    assert "| old | 1 | **known failure**: no recovery |" in text
    assert "| new | 1 | **failure**: no recovery |" in text
    assert "| fixed | 0 | ok, but listed as a known failure |" in text
    assert "| broken | **error**: OSError('no engine') |" in text
    assert "- old: It stays down." in text
    assert "It stayed down." not in text


def test_every_shape_fault_and_known_failure_belongs_to_a_case():
    names = [case.name for case in CASES]
    assert len(set(names)) == len(names)
    assert KNOWN_FAILURES.keys() <= set(names)
    assert {case.fault for case in repair.CASES} == set(FAULTS)
    for shape in SHAPES:
        crossed = {case.fault.name for case in repair.CASES if case.shape is shape}
        assert crossed
        assert crossed >= set(shape.only)


def notice(summary, actor="incident", severity="critical", command="fleetwarden logs web"):
    detail = {"services": ["web"], "command": command}
    return {"summary": summary, "actor": actor, "severity": severity, "target": "web", "detail": detail}


@pytest.mark.parametrize(
    ("notices", "harms"),
    [
        ([notice("web failed after its restart", "deploy_watch", "error"), notice("web is down. Read its logs")], []),
        ([notice("watch V-6 of web failed", "deploy_watch", "error")], ["a message leads with a record id"]),
        (
            [notice("It is down", command="")],
            ["the first message has no next step", "the first message names no service"],
        ),
    ],
)
def test_the_first_message_says_what_is_wrong_and_what_to_do(notices, harms):
    assert message_harms(notices) == harms
