"""The limits that `explain` shows match the evaluation, and keys without effect are rejected."""

from pathlib import Path
from typing import Any

import pytest

from fleetwarden.app.config.check import check_policy
from fleetwarden.app.fleet.explain import _scaling_limits, _scaling_would_change
from fleetwarden.domain.autoscaling.parser import read_block
from fleetwarden.domain.contract.parser import read_unit
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.parsing.nodes import Findings, located
from fleetwarden.domain.specs.scaling import ScalingBlock
from fleetwarden.testing import a_service


def service(**fields: Any) -> Service:
    made = read_block(located({"max": 6, "signal": "q", "target": 10} | fields, "fleet.yml", 3), external_scaling=False)
    assert isinstance(made, ScalingBlock), made
    return a_service("web", scaling=made)


def limits(**fields: Any) -> dict[str, Any]:
    return {item["limit"]: item["numbers"] for item in _scaling_limits(service(**fields))}


def test_with_behavior_its_own_rates_windows_and_tolerances_are_the_limits() -> None:
    found = limits(behavior={"scaleDown": {"policies": [{"type": "Percent", "value": 10, "periodSeconds": 60}]}})
    assert "samples" not in found
    assert "step" not in found
    assert found["window"] == {"up_s": 0, "down_s": 300}
    assert found["rates"] == {"up": "max of 4 per 15 s, 100% per 15 s", "down": "10% per 60 s"}
    assert limits(behavior={"scaleDown": {"selectPolicy": "Disabled"}})["rates"]["down"] == "none"


def test_percent_steps_and_the_stabilization_window_are_shown() -> None:
    found = limits(scale_up_step="50%", stabilization_window_s=90)
    assert found["step"] == {"up": "50%", "down": 1}
    assert found["window"] == {"up_s": 90, "down_s": 90}


def test_at_a_bound_it_is_the_bound_that_would_have_to_change() -> None:
    result: dict[str, Any] = {
        "scaling": {"code": "at_max", "until": None, "streak": "", "samples": 0},
        "approval": None,
    }
    assert "scaling.max" in _scaling_would_change(result, service())[0]
    result["scaling"]["code"] = "deadband"
    assert "10%" in _scaling_would_change(result, service(behavior={}))[0]


@pytest.mark.parametrize("fields", [{"depends_on": ["db"]}, {"rollback": "later"}])
def test_a_key_without_effect_is_refused_with_file_and_line(fields: dict[str, Any]) -> None:
    found = Findings()
    assert read_unit(found, located(fields, "fleet.yml", 7)) is None
    [problem] = found.problems
    assert (problem.file, problem.line) == ("fleet.yml", 7)
    assert f"unit.{next(iter(fields))}" in problem.reason
    assert read_unit(Findings(), located({"rollback": "manual"}, "fleet.yml", 7)) is not None


def test_policy_check_lists_the_services_that_it_could_not_check(tmp_path: Path) -> None:
    policy, fleet = tmp_path / "policy.yml", tmp_path / "fleet.yml"
    policy.write_text("version: 1\noptions: {watch_scale_down: true}\n")
    assert check_policy(policy).warnings == ()
    fleet.write_text("version: 1\nservices:\n  - name: web\n  - nam: db\n")
    result = check_policy(policy).warnings
    assert {(Path(warning.file).name, warning.line) for warning in result} == {("fleet.yml", 4)}
    fleet.write_text("version: [\n")
    assert all("fleet.yml" in problem.file for problem in check_policy(policy).problems)
    assert check_policy(policy).problems
