"""Check what has changed since a commit: lint those files, check types, and run the fast tests that mirror them."""

import argparse
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
SOURCE, TESTS = Path("src/fleetwarden"), Path("tests")
DOCS_TESTS = TESTS / "architecture/test_docs.py"
NO_TESTS_SELECTED = 5  # pytest's exit status
FILES_MAX = 5  # for a module without a test file of its own


def changed_files(since: str) -> list[Path]:
    """Return the files that differ from the commit, untracked ones included, and without those that were deleted."""
    commands = ["diff", "--name-only", "-z", since, "--"], ["ls-files", "--others", "--exclude-standard", "-z"]
    listings = (subprocess.check_output(["git", *each], cwd=ROOT, text=True) for each in commands)
    files = {Path(name) for listing in listings for name in listing.split("\0")}
    return sorted(each for each in files if (ROOT / each).is_file())


def mirror_of(file: Path, root: Path = ROOT) -> list[Path]:
    """Return the test files that mirror a file. All paths are relative to `root`."""
    if file.suffix == ".md":
        return [DOCS_TESTS]
    if file.is_relative_to(TESTS) and file.match("test_*.py"):
        return [file]
    if not file.is_relative_to(SOURCE):
        return []
    module = file.relative_to(SOURCE).with_suffix("")
    folder = next(each for each in (TESTS / module).parents if any((root / each).glob("test_*.py")) or each == TESTS)
    beside = sorted(each.relative_to(root) for each in (root / folder).glob("test_*.py"))
    named = [each for each in beside if each.stem == f"test_{module.name}"]
    return named or _importers(module, folder, root) or beside[:FILES_MAX]


def _importers(module: Path, folder: Path, root: Path) -> list[Path]:
    """Return the test files that import the module, those nearest to `folder` first."""
    package = ".".join(("fleetwarden", *module.parent.parts))
    statements = f"from {package}.{module.name} import", f"from {package} import {module.name}"
    texts = {each.relative_to(root): each.read_text() for each in (root / TESTS).rglob("test_*.py")}
    found = sorted(test for test, text in texts.items() if any(statement in text for statement in statements))
    return sorted(found, key=lambda each: not each.is_relative_to(folder))[:FILES_MAX]


def tool(*words: str | Path) -> subprocess.Popen[bytes]:
    return subprocess.Popen([sys.executable, "-m", *words], cwd=ROOT)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("since", nargs="?", default="HEAD", help="a commit (default: HEAD)")
    try:
        files = changed_files(since := parser.parse_args().since)
    except subprocess.CalledProcessError:
        return 2  # git has said why
    if not files:
        print(f"Nothing has changed since {since}. To check earlier commits too, run: make quick SINCE=COMMIT")
        return 0
    checks = {}
    if python := [each for each in files if each.suffix == ".py"]:
        checks["lint"] = tool("ruff", "check", "--quiet", "--force-exclude", *python)
        checks["format"] = tool("ruff", "format", "--check", "--quiet", "--force-exclude", *python)
    if any(each.is_relative_to(SOURCE) for each in python):
        checks["types"] = tool("mypy", "--no-error-summary")
    if tests := sorted({test for file in files for test in mirror_of(file)}):
        print("Tests:", *tests, flush=True)
        checks["tests"] = tool("pytest", "--quiet", "--tier=fast", *tests)
    statuses = {name: process.wait() for name, process in checks.items()}
    if statuses.get("tests") == NO_TESTS_SELECTED:
        print("Those files have no fast test. Run them whole with .venv/bin/python -m pytest.")
        del statuses["tests"]
    failed = [name for name, status in statuses.items() if status]
    print(f"Failed: {', '.join(failed)}" if failed else f"Passed: {', '.join(statuses) or 'no check applies'}")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
