"""The artifacts of `make dist`, and the hosted workflows that call it."""

import re
import subprocess
import sys
import tomllib
import zipfile
from pathlib import Path

import pytest
import yaml

import fleetwarden
from scripts.components import COMPONENTS
from scripts.dist import semantic

ROOT = Path(__file__).resolve().parents[2]


def test_the_wheel_contains_every_package_file(tmp_path: Path) -> None:
    """YAML, templates, static files and migrations are read at run time, so an install needs them all."""
    build = [sys.executable, "-P", "scripts/dist.py", "wheel", "--folder", tmp_path]
    built = subprocess.run(build, cwd=ROOT, capture_output=True, text=True, check=False)
    assert built.returncode == 0, built.stdout + built.stderr
    (wheel,) = tmp_path.glob(f"*/fleetwarden-{fleetwarden.__version__}-*.whl")
    with zipfile.ZipFile(wheel) as archive:
        shipped = set(archive.namelist())
    package = ROOT / "src" / "fleetwarden"
    files = {
        f"fleetwarden/{path.relative_to(package).as_posix()}"
        for path in package.rglob("*")
        if path.is_file() and "__pycache__" not in path.parts and not path.name.startswith(".")
    }
    assert files - shipped == set()
    for page in ("how-to/why-is-it-waiting", "explanation/limits", "tutorial", "glossary"):
        assert f"fleetwarden/data/{page}.md" in shipped
    assert any(name.endswith("licenses/LICENSE") for name in shipped)


def test_the_chart_has_the_version_of_the_package_and_a_release_needs_its_tag():
    chart, version = yaml.safe_load((ROOT / "deploy/helm/fleetwarden/Chart.yaml").read_text()), fleetwarden.__version__
    assert (chart["version"], chart["appVersion"]) == (semantic(version), version)
    assert list(map(semantic, ("1.2.3", "1.2.3rc1", "1.2.3.dev0"))) == ["1.2.3", "1.2.3-rc1", "1.2.3-dev0"]
    command = [sys.executable, "-P", "scripts/dist.py", "--tag", "v0.0.1"]
    assert "the tag is v0.0.1" in subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False).stderr


@pytest.mark.needs("actionlint")
def test_the_workflows_are_valid_and_call_existing_targets():
    files = sorted((ROOT / ".github/workflows").iterdir())
    linted = subprocess.run([COMPONENTS["actionlint"].find(), *files], capture_output=True, text=True, check=False)
    assert linted.returncode == 0, linted.stdout + linted.stderr
    targets = set(re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE))
    release, test = (yaml.safe_load(file.read_text())["jobs"] for file in files)
    matrix = test["test"]["strategy"]["matrix"]
    assert {*matrix["target"], *re.findall(r"make (\w+)", str(release))} <= targets


def test_one_python_is_required_found_by_make_and_built_into_the_image():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    version = (ROOT / ".python-version").read_text().strip()
    assert project["project"]["requires-python"] == f">={version}"
    assert re.findall(r"Python :: (3\.\d+)", str(project["project"]["classifiers"])) == [version]
    assert re.findall(r"python(3\.\d+)", (ROOT / "scripts/find-python").read_text()) == [version]
    assert f"PYTHON=python:{version}-" in (ROOT / "deploy/Containerfile").read_text()
    assert "python_version" not in project["tool"]["mypy"]
