"""The scripts behind `make` rebuild the environment exactly when its inputs change."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from scripts import components, quick, venv

ROOT = Path(__file__).resolve().parents[2]


@pytest.fixture
def environment(tmp_path: Path) -> Path:
    """A fake environment with a python executable and no stamp."""
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "python").touch()
    return tmp_path


def stamp(environment: Path, content: str) -> None:
    """Write the stamp of a complete install."""
    made = {"content": content, "digest": venv.digest(content)}
    (environment / venv.STAMP).write_text(json.dumps(made))


def test_an_environment_without_a_stamp_is_not_trusted(environment: Path) -> None:
    assert not venv.is_current(environment, "runtime")


def test_a_stamped_environment_is_reused_until_a_lock_changes(
    environment: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    lock = tmp_path / "requirements.lock"
    lock.write_text("one==1\n")
    monkeypatch.setitem(venv.LOCKS, "runtime", lock)
    stamp(environment, "runtime")
    assert venv.is_current(environment, "runtime")
    lock.write_text("one==2\n")
    assert not venv.is_current(environment, "runtime")


def test_a_dev_environment_satisfies_runtime_but_not_the_reverse(environment: Path) -> None:
    stamp(environment, "dev")
    assert venv.is_current(environment, "runtime")
    stamp(environment, "runtime")
    assert not venv.is_current(environment, "dev")


def test_an_environment_of_another_python_is_replaced_and_keeps_its_components(environment: Path) -> None:
    assert venv.runs_this_python(Path(sys.prefix))
    stamp(environment, "dev")
    (environment / "conda").mkdir()
    (environment / "bin" / "python").write_text(f"#!/bin/sh\necho {sys.base_prefix} {sys.hexversion + 0x10000}\n")
    (environment / "bin" / "python").chmod(0o755)
    assert not venv.runs_this_python(environment)
    venv.remove_interpreter(environment)
    assert [path.name for path in environment.iterdir()] == ["conda"]


def test_a_pin_is_taken_from_the_lock_with_all_its_hashes() -> None:
    entry = venv.pin_of("pip", venv.LOCKS["runtime"])
    assert entry.startswith("pip==")
    assert entry.count("--hash=sha256:") >= 2
    assert entry.count("==") == 1


def test_an_unsuitable_python_is_refused_with_the_requirement() -> None:
    found = subprocess.run(
        [ROOT / "scripts" / "find-python"],
        env={"PATH": "/usr/bin:/bin", "PYTHON": "no-such-python"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert found.returncode == 2
    assert "3.15 or newer" in found.stderr
    assert "no-such-python" in found.stderr


def test_every_component_has_install_instructions() -> None:
    for name, component in components.COMPONENTS.items():
        assert component.name == name
        assert all(package in component.how_to_get for package in component.packages)
        assert component.used_for


@pytest.mark.parametrize(
    ("changed", "selected"),
    [
        ("src/fleetwarden/domain/named.py", ["tests/domain/test_named.py"]),
        ("src/fleetwarden/domain/imported.py", ["tests/web/test_pages.py"]),
        ("src/fleetwarden/domain/deeper/unknown.py", ["tests/domain/test_named.py", "tests/domain/test_other.py"]),
        ("src/fleetwarden/web/templates/page.html", ["tests/web/test_pages.py"]),
        ("tests/domain/test_other.py", ["tests/domain/test_other.py"]),
        ("docs/tutorial.md", ["tests/architecture/test_docs.py"]),
        ("Makefile", []),
    ],
)
def test_make_quick_selects_the_tests_that_mirror_a_file(tmp_path, changed, selected):
    files = {
        "domain/test_named.py": "",
        "domain/test_other.py": "",
        "web/test_pages.py": "from fleetwarden.domain import imported",
    }
    for name, text in files.items():
        (file := tmp_path / "tests" / name).parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    assert quick.mirror_of(Path(changed), tmp_path) == list(map(Path, selected))
