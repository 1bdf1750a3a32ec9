import pytest

from fleetwarden.domain.parsing.nodes import Findings, located
from fleetwarden.domain.specs.rollout import Before, RolloutBlock, SnapshotBlock, check_steps, read_rollout
from fleetwarden.domain.specs.watch import SignalCheck, read_watch

PROCESS, CONTAINER = {"stepped": True, "adopts": False}, {"stepped": True, "adopts": True}
PLATFORM = {"stepped": False, "adopts": True}


def read(reader, value, **capabilities):
    findings = Findings()
    found = reader(findings, located(value, "fleet.yml", 7), **capabilities)
    assert all(problem.line == 7 for problem in findings.problems)
    return found, [problem.reason for problem in findings.problems]


@pytest.mark.parametrize(
    ("value", "substrate", "block"),
    [
        ({}, PROCESS, RolloutBlock()),
        ({"steps": [1, "50%"]}, PROCESS, RolloutBlock(steps=(1, "50%"), pause_s=120)),
        ({"steps": [1], "pause_s": 0, "drain_s": 0}, PROCESS, RolloutBlock(steps=(1,), pause_s=0, drain_s=0)),
        (
            {"order": "start-first", "share_volumes": True},
            CONTAINER,
            RolloutBlock(order="start-first", share_volumes=True),
        ),
        ({"before": {"command": ["dump"]}}, CONTAINER, RolloutBlock(before=Before(command=("dump",), timeout_s=600))),
        ({"jobs": "run"}, CONTAINER, RolloutBlock(runs_jobs=True)),
        ({"jobs": "ask"}, CONTAINER, RolloutBlock()),
        ({"snapshot": ["/data/", "/é x"]}, CONTAINER, RolloutBlock(snapshot=SnapshotBlock(paths=("/data", "/é x")))),
        (
            {"snapshot": {"paths": ["/data"], "max_mb": 5, "keep": 1, "timeout_s": "2m", "image": "localhost/tools"}},
            CONTAINER,
            RolloutBlock(
                snapshot=SnapshotBlock(paths=("/data",), max_mb=5, keep=1, timeout_s=120, image="localhost/tools")
            ),
        ),
        ({"roll_back_external": True}, PLATFORM, RolloutBlock(roll_back_external=True)),
        ({"start_allowance_s": "1h"}, PLATFORM, RolloutBlock(start_allowance_s=3600)),
        ({"reversible": False, "start_allowance_s": 60}, PROCESS, RolloutBlock(reversible=False, start_allowance_s=60)),
    ],
)
def test_a_valid_block_is_read_with_its_defaults(value, substrate, block):
    assert read(read_rollout, value, **substrate) == (block, [])


@pytest.mark.parametrize(
    ("value", "substrate", "reason"),
    [
        ("start-first", PROCESS, "expected a block such as {order: start-first}"),
        ({"step": [1]}, PROCESS, "did you mean 'steps'?"),
        ({"order": "start_first"}, PROCESS, "start-first"),
        ({"steps": 1}, PROCESS, "expected a list of 1 to 20"),
        ({"steps": []}, PROCESS, "expected a list of 1 to 20"),
        ({"steps": list(range(1, 22))}, PROCESS, "expected a list of 1 to 20"),
        *(
            ({"steps": [step]}, PROCESS, "neither a count above 0 nor a share")
            for step in (0, -1, True, 0.5, "2", "0%", "101%", None, [1], {"weight": 20})
        ),
        ({"steps": [2, 2]}, PROCESS, "does not rise"),
        ({"steps": ["50%", 3, "25%"]}, PROCESS, "does not rise"),
        ({"pause_s": "soon"}, PROCESS, "expected a number"),
        ({"pause_s": -1}, PROCESS, "out of range"),
        ({"drain_s": 301}, PROCESS, "out of range"),
        ({"share_volumes": "yes"}, CONTAINER, "neither true nor false"),
        ({"share_volumes": True}, PROCESS, "is for containers"),
        ({"roll_back_external": True}, PROCESS, "no other tool releases this service"),
        ({"reversible": "no"}, CONTAINER, "neither true nor false"),
        ({"start_allowance_s": 0}, CONTAINER, "out of range"),
        ({"start_allowance_s": 60}, PROCESS, "set reversible: false"),
        ({"start_allowance_s": 60, "reversible": True}, CONTAINER, "set reversible: false"),
        ({"before": "dump"}, CONTAINER, "expected a block such as {command:"),
        ({"before": {"command": "dump --all"}}, CONTAINER, "rollout before command"),
        ({"before": {"command": ["dump"], "timeout_s": 0}}, CONTAINER, "out of range"),
        ({"before": {"command": ["dump"]}}, PROCESS, "is for containers and Compose"),
        ({"before": {"command": ["dump"]}}, PLATFORM, "is for containers and Compose"),
        ({"jobs": True}, CONTAINER, "rollout jobs"),
        *(({"jobs": "run"}, each, "is for containers and Compose") for each in (PROCESS, PLATFORM)),
        *(({"snapshot": ["/data"]}, each, "is for containers and Compose") for each in (PROCESS, PLATFORM)),
        *(({"snapshot": each}, CONTAINER, "or a list of 1 to 16") for each in ("/data", True, [], {"paths": []})),
        *(({"snapshot": [path]}, CONTAINER, "name each folder once") for path in ("/", "data", "/data/../etc")),
        ({"snapshot": {"paths": ["/data"], "keep": 0}}, CONTAINER, "out of range"),
        ({"snapshot": ["/data"], "order": "start-first"}, CONTAINER, "does not go with snapshot"),
        ({"snapshot": ["/data"], "reversible": True}, CONTAINER, "does not go with snapshot"),
        ({"snapshot": ["/data"], "steps": [1]}, CONTAINER, "does not go with snapshot"),
        ({"steps": [1]}, PLATFORM, "set its own update strategy"),
        ({"order": "start-first"}, PLATFORM, "set its own update strategy"),
    ],
)
def test_a_mistake_is_refused_with_its_reason(value, substrate, reason):
    found, problems = read(read_rollout, value, **substrate)
    assert found is None
    assert len(problems) == 1
    assert reason in problems[0]


@pytest.mark.parametrize(("total", "counts"), [(1, [1, 1, 1]), (5, [1, 1, 3]), (20, [1, 2, 10])])
def test_a_share_is_rounded_up(total, counts):
    assert RolloutBlock(steps=(1, "10%", "50%")).counts(total) == counts


def test_a_check_takes_a_failure_limit_and_a_comparison():
    written = {"signal": "errors", "max": 1, "failure_limit": 2, "compare": True}
    block, problems = read(read_watch, {"checks": [written]})
    assert (block.checks, problems) == ((SignalCheck(**written),), [])


@pytest.mark.parametrize(
    ("keys", "reason"),
    [
        ({"failure_limit": -1}, "out of range"),
        ({"failure_limit": 1001}, "out of range"),
        ({"failure_limit": 1.5}, "whole number"),
        ({"failureLimit": 1}, "did you mean 'failure_limit'?"),
        ({"compare": "stable"}, "neither true nor false"),
    ],
)
def test_a_mistake_in_a_check_is_refused_with_its_reason(keys, reason):
    found, [problem] = read(read_watch, {"checks": [{"signal": "errors", "max": 1, **keys}]})
    assert found is None
    assert reason in problem


@pytest.mark.parametrize(
    ("steps", "replicas", "named"),
    [([10, 50, 100], 4, "10"), ([10, 50, 100], None, "100"), ([1, "50%"], 1, ""), ([2, 10], None, "")],
)
def test_steps_that_were_written_as_weights_get_a_warning(steps, replicas, named):
    findings = Findings()
    check_steps(findings, located({}, "fleet.yml", 7), RolloutBlock(steps=tuple(steps)), replicas)
    assert [each.reason.rpartition(" ")[2] for each in findings.warnings] == [f'"{named}%"'] * bool(named)


def test_a_duration_in_words_is_told_its_short_form():
    _, [reason] = read(read_rollout, {"pause_s": "2 days"}, **PROCESS)
    assert reason.endswith("expected a number from 0 to 86,400; a duration is written 2d")
