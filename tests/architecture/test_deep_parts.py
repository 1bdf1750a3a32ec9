"""The parts of the deep tier leave no test out, and run none twice."""

from scripts import deep
from tests.architecture.test_style import ROOT
from tests.docker_rig import CONFIGURATIONS


def selects(arguments, node):
    skipped = tuple(each.removeprefix("--deselect=") for each in arguments if each.startswith("--deselect="))
    return node.startswith(tuple(each for each in arguments if each[0] != "-")) and not node.startswith(skipped)


def test_each_test_without_an_engine_is_in_one_part():
    files = [f"{path.relative_to(ROOT)}::test_it" for path in (ROOT / "tests").rglob("test_*.py")]
    for node in (*files, f"{deep.HISTORIES}::{deep.GENERAL}0]"):
        assert sum(selects(deep.selection(part), node) for part in deep.PARTS) == 1, node


def test_each_docker_configuration_is_a_part():
    assert set(deep.DOCKER) == set(CONFIGURATIONS)
