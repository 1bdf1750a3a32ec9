"""The parts of the deep tier leave no test out, and run none twice."""

import json
import subprocess
import sys

import pytest

from scripts import deep
from tests.architecture.test_style import ROOT
from tests.docker_rig import CONFIGURATIONS


def selects(arguments, node):
    skipped = tuple(each.removeprefix("--deselect=") for each in arguments if each.startswith("--deselect="))
    return node.startswith(tuple(each for each in arguments if each[0] != "-")) and not node.startswith(skipped)


def test_each_test_without_an_engine_is_in_one_part():
    files = [f"{path.relative_to(ROOT)}::test_it" for path in (ROOT / "tests").rglob("test_*.py")]
    for node in (*files, f"{deep.HISTORIES}::{deep.GENERAL}0]"):
        assert sum(selects(deep.selection(group), node) for group in deep.GROUPS) == 1, node


@pytest.mark.deep
def test_the_shards_of_a_part_have_each_of_its_tests_once():
    def collected(*shard):
        command = [sys.executable, "-m", "pytest", "--collect-only", "--verbosity=-1", *shard, __file__]
        output = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout
        return [line for line in output.splitlines() if "::" in line]

    shards = [collected(each) for part in deep.parts_of("crash") for each in deep.selection(part) if "--shard" in each]
    assert all(shards)
    assert sorted(node for shard in shards for node in shard) == sorted(collected())


def test_each_docker_configuration_is_a_part():
    assert set(deep.DOCKER) == set(CONFIGURATIONS)


@pytest.fixture
def checkout(tmp_path, monkeypatch):
    """At its commit, `kills` has passed and `units` has failed."""
    monkeypatch.setattr(deep, "ROOT", tmp_path)
    monkeypatch.setattr(deep, "RESULTS", tmp_path / "results")
    for name in ("src/a.py", "README.md"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@localhost", "-c", "commit.gpgsign=false"]
    for words in (["init"], ["add", "."], ["commit", "--message=first"]):
        subprocess.run([*git, *words], cwd=tmp_path, check=True)
    deep.RESULTS.mkdir()
    for part, result in (("kills", "passed"), ("units", "failed")):
        recorded = {"result": result, "commit": deep.commit(), "minutes": 3}
        (deep.RESULTS / f"{part}.json").write_text(json.dumps(recorded))
    return tmp_path


def test_a_new_result_is_no_uncommitted_change(checkout):
    assert not deep.commit().endswith("+")
    (checkout / "README.md").write_text("changed")
    assert deep.commit().endswith("+")


@pytest.mark.parametrize(("changed", "outdated"), [("src/a.py", True), ("README.md", False)])
def test_a_result_of_another_source_is_marked_and_its_part_remains(checkout, monkeypatch, changed, outdated):
    (checkout / changed).write_text("changed")
    [line] = (each for each in deep.summary().splitlines() if "kills" in each)
    assert line.endswith("3 min (another source)" if outdated else "3 min")
    started = []
    monkeypatch.setattr(deep, "run", lambda part, _: started.append(part))
    monkeypatch.setattr(sys, "argv", ["deep.py", "--remaining", "kills", "units", "kubernetes"])
    deep.main()
    assert started == [*["kills"] * outdated, "units", "kubernetes"]
